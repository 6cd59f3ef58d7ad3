//! Requests as clouds charge for them, by the partition that they were made for.

use std::collections::HashMap;
use std::sync::Arc;

use esker_types::{ObjectKey, PageKey, PartitionId};
use parking_lot::Mutex;

/// Each try is counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// Listings too, which cost the same.
    pub writes: u64,
    pub reads: u64,
}

/// Clones count together.
#[derive(Clone, Debug, Default)]
pub struct Billed(Arc<Mutex<HashMap<Option<PartitionId>, Requests>>>);

impl Billed {
    pub(super) fn count(&self, operation: &str, key: &str) {
        let (writes, reads) = match operation {
            "delete" | "abort" => return,
            "read" | "read the end of" | "look up" => (0, 1),
            _ => (1, 0),
        };
        let whose = partition_of(key);
        let mut all = self.0.lock();
        let requests = all.entry(whose).or_default();
        requests.writes += writes;
        requests.reads += reads;
    }

    /// Those since this was asked last. None: of no single partition.
    pub fn take(&self) -> HashMap<Option<PartitionId>, Requests> {
        std::mem::take(&mut self.0.lock())
    }
}

fn partition_of(key: &str) -> Option<PartitionId> {
    match key.parse::<ObjectKey>() {
        Ok(object) => (!object.shared).then_some(object.partition),
        Err(_) => key.parse::<PageKey>().ok().map(|page| page.partition),
    }
}

#[cfg(test)]
mod tests {
    use esker_types::Epoch;

    use super::*;

    #[test]
    fn objects_and_pages_count_for_their_partition_and_shared_ones_for_none() {
        let (billed, partition, epoch) = (Billed::default(), PartitionId(7), Epoch(1));
        let object = ObjectKey { incarnation: 1, partition, n: 1, epoch, attempt: 1, shared: false };
        for operation in ["begin", "send a part of", "write", "read", "delete"] {
            billed.count(operation, &object.to_string());
        }
        billed.count("read", &PageKey { incarnation: 1, partition, epoch, seq: 1 }.to_string());
        billed.count("write", &ObjectKey { shared: true, ..object }.to_string());
        billed.count("list", "");
        let expected = [(Some(partition), Requests { writes: 3, reads: 2 }), (None, Requests { writes: 2, reads: 0 })];
        assert_eq!(billed.take(), HashMap::from(expected));
        assert!(billed.take().is_empty());
    }
}
