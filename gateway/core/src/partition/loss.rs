//! Transactions next to a range of lost offsets (R32). A restore or a force-close can lose markers, and the producer snapshots
//! that list aborted transactions.
//!
//! ```text
//!  [ segment ][ segment ]( lost )[ segment ][ open ...
//!  |<- object footers, or a replay ->|<- the leader's list
//! ```
//! A segment is offloaded only when its transactions are decided, so its footer is complete even if the markers are lost. For a
//! segment without an object, a transaction that is open where the lost range begins is aborted.

use esker_bookie_core::recovery::{ChainReader, ReadOutcome, ReadRequest};
use esker_metadata_core::{ClosedSegment, PartitionInfo};
use esker_types::{AllRules, Offset, Rule, Rules};

use super::Partition;
use super::snapshot::Rebuild;
use crate::producers::{TableLimits, Transactions};

impl<R: Rules> Partition<R> {
    /// [`Partition::transactions`] lists every aborted transaction of the records from this offset on. For earlier records
    /// the list can be incomplete. None: this is not the recovered leader.
    pub fn aborted_known_from(&self) -> Option<Offset> {
        let lost = self.common.record()?.lost.last().filter(|_| R::holds(Rule::AbortsOutliveLoss));
        Some(self.transactions()?.known_from().max(lost.map_or(0, |lost| lost.to)))
    }

    /// No record from this offset on belongs to a transaction that is aborted so far.
    pub fn aborted_to(&self) -> Offset {
        self.transactions().map(Transactions::aborted_to).max(self.aborted_known_from()).unwrap_or(0)
    }

    /// Whether the log can hold records of an aborted transaction.
    pub fn may_have_aborted(&self) -> bool {
        self.transactions().is_some_and(Transactions::has_aborted) || self.aborted_known_from() > Some(0)
    }
}

/// The first segment that ends at or after `end` and is followed by a lost range.
pub fn segment_before_loss(info: &PartitionInfo, end: Offset) -> Option<&ClosedSegment> {
    let lost = info.record.lost.iter().find(|lost| lost.to > end)?;
    let before = info.chain.iter().take_while(|row| row.end_offset <= lost.from).last()?;
    (before.end_offset >= end).then_some(&**before)
}

/// Rebuilds the transactions at the end of a segment whose successor is lost, from the segment's last producer snapshot.
pub struct LossReplay {
    reader: ChainReader,
    rebuild: Rebuild<AllRules>,
    end_offset: Offset,
}

impl LossReplay {
    pub fn new(row: &ClosedSegment) -> Self {
        let mut reader = ChainReader::from_snapshot(row.segment, row.seg_epoch, row.last + 1, Some(row.digest));
        reader.set_sources(row.holders.clone());
        Self { reader, rebuild: Rebuild::new(TableLimits::default()), end_offset: row.end_offset }
    }

    /// The next read. None: the replay is complete, or no replica is left to try.
    pub fn request(&mut self) -> Option<ReadRequest> {
        self.reader.request()
    }

    pub fn on_read(&mut self, outcome: ReadOutcome) {
        self.reader.on_read(outcome).iter().for_each(|entry| self.rebuild.push(entry));
    }

    /// The transactions, with those that were still open listed as aborted. None: the segment could not be read.
    pub fn finish(mut self) -> Option<Transactions> {
        let (producers, _) = self.rebuild.finish().filter(|_| self.reader.is_done())?;
        let mut transactions = producers.transactions().clone();
        transactions.abort_open(self.end_offset);
        Some(transactions)
    }
}
