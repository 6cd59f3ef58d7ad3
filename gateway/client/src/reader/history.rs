//! Closed segments that a reader takes from where they lie, without a gateway between.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use esker_types::transactions::Aborted;
use esker_types::{Offset, opcode};
use esker_wire::native::{Locate, Located, OffsetRange, PartitionName, StoredSegment};

use super::pushed::Pushed;
use super::{Reader, Start};
use crate::call::{self, Call};
use crate::cluster::Cluster;
use crate::error::Error;

/// A direct source of closed segments. `esker-replay` implements it for a cluster's bucket.
///
/// Gateways provide the segments' locations, and serve the records that cannot be read this way.
pub trait History: Debug + Send + Sync {
    /// Reads segments of a partition, those that `located` names first, from `offset` on.
    ///
    /// # Errors
    /// In words.
    fn scan(&self, located: &Located, offset: Offset) -> Result<Box<dyn Scan>, String>;
}

/// What [`Scan::next`] will give.
pub type Batches<'a> = Pin<Box<dyn Future<Output = Result<Option<Vec<Bytes>>, String>> + Send + 'a>>;

/// A sequential scan over the segments of one partition.
pub trait Scan: Debug + Send + Sync {
    /// Appends a segment that follows those fed before.
    ///
    /// # Errors
    /// In words.
    fn feed(&mut self, segment: &StoredSegment) -> Result<(), String>;

    /// Whether the next segment should be fed now, so that reading ahead can go on.
    fn hungry(&self) -> bool;

    /// Pieces of whole record batches in the order of offsets, or none when all that was fed has been read. The first may begin
    /// before the offset asked for. Must be cancel safe.
    fn next(&mut self) -> Batches<'_>;

    /// Transactions that were taken back, of those that have records in what came last.
    fn aborted(&self) -> Vec<Aborted> {
        Vec::new()
    }

    /// Whether offsets may be missing in what came last, since compaction.
    fn compacted(&self) -> bool {
        false
    }
}

/// A reader's way through the history.
#[derive(Debug)]
pub(super) struct Direct {
    scan: Box<dyn Scan>,
    /// Of the last block, not yet handed out.
    pieces: std::vec::IntoIter<Bytes>,
    partition: PartitionName,
    /// Where it began.
    from: Offset,
    /// End of the last segment that was fed; none when there are no more.
    fed_to: Option<Offset>,
}

/// What a gateway said of an offset.
enum Found {
    Here(Direct),
    /// A permanently lost range.
    Lost(Offset, Offset),
    /// A gateway has to serve it.
    No,
}

impl Direct {
    async fn open(
        cluster: &Cluster,
        history: &Arc<dyn History>,
        mut partition: PartitionName,
        offset: Offset,
    ) -> Result<Found, String> {
        let located = locate(cluster, &partition, offset).await.map_err(|e| e.to_string())?;
        if let Some(lost) = located.lost {
            return Ok(Found::Lost(lost.from, lost.to));
        }
        let Some(last) = located.segments.last() else { return Ok(Found::No) };
        let mut scan = history.scan(&located, offset)?;
        located.segments.iter().try_for_each(|segment| scan.feed(segment))?;
        let fed_to = Some(last.end_offset);
        partition.topic_id = located.topic_id;
        Ok(Found::Here(Self { scan, pieces: Vec::new().into_iter(), partition, from: offset, fed_to }))
    }

    /// The next batches; none when the history ends here. Cancel safe.
    async fn next(&mut self, cluster: &Cluster) -> Result<Option<Pushed>, String> {
        loop {
            if let Some(piece) = self.pieces.next() {
                return Ok(Some(Pushed::new(piece, self.scan.aborted(), self.scan.compacted())));
            }
            if self.scan.hungry()
                && let Some(at) = self.fed_to
            {
                // What can't be told now is asked for again when it is needed.
                let more =
                    locate(cluster, &self.partition, at).await.map(|located| located.segments).unwrap_or_default();
                self.fed_to = more.last().map(|segment| segment.end_offset);
                more.iter().try_for_each(|segment| self.scan.feed(segment))?;
            }
            match self.scan.next().await? {
                Some(pieces) => self.pieces = pieces.into_iter(),
                None => return Ok(None),
            }
        }
    }
}

async fn locate(cluster: &Cluster, partition: &PartitionName, offset: Offset) -> Result<Located, Error> {
    let request = Locate { partition: Some(partition.clone()), offset };
    call::any(cluster, Call::new("locate", opcode::client::CALL_LOCATE, &request), None).await
}

impl Reader {
    /// Goes on without a gateway, if what comes next is there to be read. Whatever speaks against it, a gateway will say better.
    pub(super) async fn enter_history(&mut self) -> bool {
        match self.find_history().await {
            Ok(true) => return true,
            Ok(false) => self.config.history = None,
            Err(reason) => self.leave_history(&reason),
        }
        false
    }

    async fn find_history(&mut self) -> Result<bool, String> {
        let Some(history) = self.config.history.clone().filter(|_| self.config.start != Start::Latest) else {
            return Ok(false);
        };
        if self.high_watermark < 0 {
            let start = self.next.map_or(self.config.start, Start::Offset);
            let listed = self.client.admin().list_offsets(&self.topic, self.partition, start).await;
            let listed = listed.map_err(|e| e.to_string())?;
            (self.next, self.log_start) = (Some(listed.offset), listed.log_start);
            self.high_watermark = listed.high_watermark;
        }
        while let Some(next) = self.next {
            match Direct::open(&self.client.cluster, &history, self.name(), next).await? {
                Found::Here(direct) => {
                    self.topic_id = direct.partition.topic_id.clone();
                    self.direct = Some(direct);
                    return Ok(true);
                }
                // A range that ends at the high watermark is left to the gateway, whose push reports that the end is reached.
                Found::Lost(from, to) if self.config.skip_lost && to > next && to != self.high_watermark => {
                    self.lost.push(OffsetRange { from, to });
                    self.next = Some(to);
                }
                Found::Lost(..) | Found::No => break,
            }
        }
        Ok(false)
    }

    pub(super) async fn advance_in_history(&mut self) {
        let Some(direct) = &mut self.direct else { return };
        match direct.next(&self.client.cluster).await {
            Ok(Some(batches)) => self.pushed = Some(if self.uncommitted { batches.whole() } else { batches }),
            // There may be more by now; otherwise the gateways have it.
            Ok(None) if self.next > Some(direct.from) => self.direct = None,
            Ok(None) => self.leave_history("it does not hold what it should"),
            Err(reason) if self.next > Some(direct.from) => {
                tracing::debug!(topic = self.topic, partition = self.partition, reason, "reading history again");
                self.direct = None;
            }
            Err(reason) => self.leave_history(&reason),
        }
    }

    /// For good: what went wrong twice at one place would do so again.
    pub(super) fn leave_history(&mut self, reason: &str) {
        let (topic, partition) = (&self.topic, self.partition);
        tracing::warn!(topic, partition, reason, "cannot read closed segments directly; reading them through gateways");
        (self.direct, self.config.history) = (None, None);
    }
}
