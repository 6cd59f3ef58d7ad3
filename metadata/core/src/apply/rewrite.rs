//! Compaction of segments that have rows: on bookies one segment takes the place of its neighbours, in the bucket a row gets a new object.

use std::collections::BTreeSet;
use std::sync::Arc;

use esker_types::{ErrorCode, Quorum, SegmentId};

use super::Tx;
use crate::change::{Change, IntentKey, SegmentKey};
use crate::command::{NoteCleaned, ReplaceObject, Rewrite};
use crate::feature;
use crate::records::{ClosedSegment, PASSES_MAX, PartitionRecord, Rewritten};
use crate::reply::{CommandResult, Reject, Reply};

impl Tx<'_> {
    pub(super) fn rewrite(&mut self, c: &Rewrite) -> CommandResult {
        self.since(feature::BOOKIE_COMPACTION, "compaction without a bucket needs")?;
        let partition = self.partition_at(c.partition, c.epoch)?;
        let stored = SegmentId { partition: c.partition, n: c.stored_n };
        if self.state.stored_as(stored).is_some() {
            return Ok(Reply::DONE);
        }
        if stored.rewritten_at() != Some(c.epoch) {
            let reason = format!("{stored} is no name that epoch {} gives out", c.epoch);
            return Err(Reject::new(ErrorCode::InvalidRequest, reason));
        }
        let rows = self.replaced(&partition, c)?;
        let (first, last) = (&rows[0], &rows[rows.len() - 1]);
        let quorum = self.rewrite_quorum(&partition, last);
        self.check_written(stored, quorum, c)?;
        let segment = ClosedSegment {
            seg_epoch: c.epoch,
            quorum,
            members: c.holders.clone(),
            holders: c.holders.clone(),
            base_offset: first.base_offset,
            last: c.last,
            digest: c.digest,
            bytes: c.bytes,
            first_ts: first.first_ts,
            max_ts: c.max_ts,
            opened: first.opened,
            // Whoever copied the old one can't name himself as a holder of this.
            ver: last.ver + 1,
            object: None,
            rewritten: Some(Rewritten { first_n: first.first_n(), stored_n: c.stored_n, digest: c.stored_digest }),
            ..ClosedSegment::clone(last)
        };
        for holder in &c.holders {
            self.put(Change::IntentGone(IntentKey { segment: stored, instance: holder.instance }));
        }
        for row in &rows[..rows.len() - 1] {
            self.put(Change::SegmentGone(SegmentKey { id: row.segment }));
        }
        self.put_compacted(partition, segment);
        Ok(Reply::DONE)
    }

    pub(super) fn replace_object(&mut self, c: &ReplaceObject) -> CommandResult {
        self.since(feature::COMPACT_NEWEST, "compaction of the newest closed segment needs")?;
        let partition = self.partition_at(c.partition, c.epoch)?;
        let id = SegmentId { partition: c.partition, n: c.of.n };
        let row = self.state.segment(id).filter(|row| row.object.is_some() && id.n <= partition.folded_to());
        if row.is_some_and(|row| row.object.as_ref() == Some(&c.place)) {
            return Ok(Reply::DONE);
        }
        let Some(row) = row.filter(|row| row.digest == c.of.digest) else {
            return Err(Reject::precondition(format!("segment {id} has changed, or is not in the manifest")));
        };
        let key = c.place.key;
        // Erasure moves a segment unchanged, together with others of its partition. Its replicas stay valid.
        let is_moved =
            self.cluster().version >= feature::CHECKED_DELETION && (c.digest, c.last) == (row.digest, row.last);
        let fits = if key.shared { is_moved } else { key.n == id.n };
        if !fits || (key.partition, key.incarnation) != (id.partition, self.cluster().incarnation) {
            return Err(Reject::new(ErrorCode::InvalidRequest, format!("object {key} cannot hold segment {id}")));
        }
        if is_moved {
            let segment = ClosedSegment { object: Some(c.place.clone()), ..ClosedSegment::clone(row) };
            self.put(Arc::new(segment));
            return Ok(Reply::DONE);
        }
        let segment = ClosedSegment {
            members: Vec::new(),
            holders: Vec::new(),
            last: c.last,
            digest: c.digest,
            bytes: c.bytes,
            max_ts: c.max_ts,
            ver: row.ver + 1,
            object: Some(c.place.clone()),
            rewritten: None,
            ..ClosedSegment::clone(row)
        };
        self.put_compacted(partition, segment);
        Ok(Reply::DONE)
    }

    /// A new leader verifies the newest closed segment against the partition record, so both change together.
    fn put_compacted(&mut self, mut partition: PartitionRecord, segment: ClosedSegment) {
        if let Some(last) = partition.last.as_mut().filter(|last| last.n == segment.segment.n) {
            (last.last, last.digest) = (segment.last, segment.digest);
            self.put(Arc::new(partition));
        }
        self.put(Arc::new(segment));
    }

    /// The quorum of the last replaced segment, or the topic's if it has been lowered since: the bookies for the old one may be gone.
    fn rewrite_quorum(&self, partition: &PartitionRecord, last: &ClosedSegment) -> Quorum {
        let topic = self.state.topic(partition.topic).filter(|_| self.cluster().version >= feature::COMPACT_NEWEST);
        topic.map(|topic| topic.settings.quorum).filter(|quorum| quorum.ack < last.quorum.ack).unwrap_or(last.quorum)
    }

    /// The rows that go: neighbours without a hole, on bookies alone. Before [`feature::COMPACT_NEWEST`] never the newest: older
    /// gateways cannot read producer state from a rewritten segment.
    fn replaced(&self, partition: &PartitionRecord, c: &Rewrite) -> Result<Vec<Arc<ClosedSegment>>, Reject> {
        let (Some(first), Some(last)) = (c.of.first(), c.of.last()) else {
            return Err(Reject::new(ErrorCode::InvalidRequest, "a segment that takes the place of none"));
        };
        let within = |row: &&Arc<ClosedSegment>| (first.n..=last.n).contains(&row.segment.n);
        let rows: Vec<Arc<ClosedSegment>> = self.state.chain(partition.id).filter(within).cloned().collect();
        let same = rows.iter().map(|row| (row.segment.n, row.digest)).eq(c.of.iter().map(|of| (of.n, of.digest)));
        let follow = rows.windows(2).all(|pair| pair[0].end_offset == pair[1].base_offset);
        // The object of a released segment gets its grave from the manifest, so the row need not name it.
        let is_released = |row: &ClosedSegment| {
            self.cluster().version >= feature::CHECKED_DELETION
                && row.end_offset <= partition.kept_from()
                && row.segment.n <= partition.folded_to()
        };
        let here =
            rows.iter().all(|row| (row.object.is_none() || is_released(row)) && row.segment.n >= partition.copies_from);
        let keeps_newest = self.cluster().version < feature::COMPACT_NEWEST;
        let newest = partition.last.as_ref().is_none_or(|newest| keeps_newest && last.n >= newest.n);
        if !same || !follow || !here || newest {
            let reason = format!("segments {} to {} of partition {} are others now", first.n, last.n, partition.id);
            return Err(Reject::precondition(reason));
        }
        Ok(rows)
    }

    fn check_written(&self, stored: SegmentId, quorum: Quorum, c: &Rewrite) -> Result<(), Reject> {
        let holds = |holder: &&esker_types::Member| {
            self.state.member(**holder).is_some()
                && self.state.live_intent(stored, holder.instance).is_some_and(|intent| intent.member == **holder)
        };
        let holders: BTreeSet<_> = c.holders.iter().filter(holds).map(|holder| holder.bookie).collect();
        if holders.len() != c.holders.len() || holders.len() < usize::from(quorum.ack) {
            let reason = format!(
                "segment {stored} needs {} different holders with an intent, {:?} are named",
                quorum.ack, c.holders
            );
            return Err(Reject::precondition(reason));
        }
        Ok(())
    }

    pub(super) fn note_cleaned(&mut self, c: &NoteCleaned) -> CommandResult {
        self.since(feature::BOOKIE_COMPACTION, "compaction without a bucket needs")?;
        let mut partition = self.partition_at(c.partition, c.epoch)?;
        let in_order = c.cleaned.windows(2).all(|pair| pair[0].upto <= pair[1].upto);
        let newest = c.cleaned.last().map_or(0, |note| note.upto);
        let before = partition.cleaned.last().map_or(0, |note| note.upto);
        if !in_order || c.cleaned.len() > PASSES_MAX || newest < before || newest > partition.next_offset {
            let reason = format!("partition {} can't be clean up to {newest}", partition.id);
            return Err(Reject::precondition(reason));
        }
        partition.cleaned.clone_from(&c.cleaned);
        self.put(Arc::new(partition));
        Ok(Reply::DONE)
    }
}
