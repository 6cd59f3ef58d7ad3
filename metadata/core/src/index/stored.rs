//! How much a partition stores in each tier. The root of the manifest has its totals, so no page is read.

use super::lookup::is_on_bookies;
use crate::records::PartitionRecord;
use crate::state::State;

/// Totals of the closed segments, including those below the log start whose space is not freed yet. Only the leader knows the
/// size of the open segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// Each counted once, whichever tiers hold it.
    pub segments: u64,
    /// Bytes on bookies, of one replica.
    pub on_bookies: u64,
    /// Bytes on bookies, of all replicas.
    pub on_disks: u64,
    /// Bytes in the bucket before compression.
    pub in_objects: u64,
    /// Bytes in the bucket after compression, estimated from the compression ratio of the rows.
    pub compressed: u64,
}

impl State {
    pub fn stored(&self, record: &PartitionRecord) -> Stored {
        let (segments, in_objects) = record.root.as_ref().map_or((0, 0), |root| (root.segments, root.bytes));
        let mut stored = Stored { segments, in_objects, ..Stored::default() };
        let (mut raw, mut packed) = (0u128, 0u128);
        for row in self.chain(record.id) {
            if is_on_bookies(row, record.copies_from) {
                stored.on_bookies += row.bytes;
                stored.on_disks += row.bytes * row.holders.len() as u64;
            }
            if row.segment.n > record.folded_to() {
                stored.segments += 1;
                stored.in_objects += if row.object.is_some() { row.bytes } else { 0 };
            }
            if let Some(object) = &row.object {
                (raw, packed) = (raw + u128::from(row.bytes), packed + u128::from(object.len));
            }
        }
        let compressed = (u128::from(stored.in_objects) * packed + raw / 2).checked_div(raw);
        stored.compressed = compressed.map_or(stored.in_objects, |bytes| u64::try_from(bytes).unwrap_or(u64::MAX));
        stored
    }
}
