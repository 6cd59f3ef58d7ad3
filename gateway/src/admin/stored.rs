//! How much is stored where, of what is closed. Of an open segment its owner knows it: [`crate::owners`].

use esker_metadata_core::{PartitionRecord, State};

/// Bytes of closed segments on bookies, stored once, however many copies there are.
pub fn on_bookies(state: &State, record: &PartitionRecord) -> u64 {
    let kept = state.chain(record.id).filter(|s| !s.holders.is_empty() && s.segment.n >= record.copies_from);
    kept.map(|segment| segment.bytes).sum()
}

/// Bytes of entries, like those on bookies: in the bucket they are compressed.
pub fn in_objects(state: &State, record: &PartitionRecord) -> u64 {
    let folded_to = record.root.as_ref().map_or(0, |root| root.folded_to);
    let folded = record.root.as_ref().map_or(0, |root| root.bytes);
    let rows = state.chain(record.id).filter(|segment| segment.object.is_some() && segment.segment.n > folded_to);
    folded + rows.map(|segment| segment.bytes).sum::<u64>()
}

/// Bytes of all copies of closed segments on bookies.
pub fn on_disks(state: &State, record: &PartitionRecord) -> u64 {
    let kept = state.chain(record.id).filter(|segment| segment.segment.n >= record.copies_from);
    kept.map(|segment| segment.bytes * segment.holders.len() as u64).sum()
}

/// Bytes in the bucket after compression. Metadata knows that of the newest segments: older ones are taken to have shrunk alike.
pub fn compressed(state: &State, record: &PartitionRecord) -> u64 {
    let known = state.chain(record.id).filter_map(|segment| Some((segment.bytes, segment.object.as_ref()?.len)));
    let (before, after) = known.fold((0, 0), |sum, of| (sum.0 + of.0, sum.1 + of.1));
    let share = if before == 0 { 1.0 } else { after as f64 / before as f64 };
    (in_objects(state, record) as f64 * share).round() as u64
}
