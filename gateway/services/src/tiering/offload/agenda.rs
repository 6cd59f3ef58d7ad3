//! When the offload driver next examines each partition.

use std::collections::{BTreeSet, HashMap};

use esker_types::PartitionId;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Agenda {
    order: BTreeSet<(Instant, PartitionId)>,
    times: HashMap<PartitionId, Instant>,
}

impl Agenda {
    /// An earlier entry stays, so that frequent changes cannot postpone a partition.
    pub fn add(&mut self, id: PartitionId, at: Instant) {
        let time = self.times.entry(id).or_insert(at);
        self.order.remove(&(*time, id));
        *time = at.min(*time);
        self.order.insert((*time, id));
    }

    /// Removes the partition that has been due the longest.
    pub fn pop(&mut self, now: Instant) -> Option<PartitionId> {
        let (_, id) = *self.order.first().filter(|(at, _)| *at <= now)?;
        self.order.pop_first();
        self.times.remove(&id);
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn each_partition_comes_once_at_its_earliest_time() {
        let (mut agenda, start) = (Agenda::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        for (id, seconds) in [(1, 5), (2, 1), (3, 9), (1, 2), (2, 7)] {
            agenda.add(PartitionId(id), at(seconds));
        }
        let due = [0, 8, 8, 8, 9, 9].map(|seconds| agenda.pop(at(seconds)).map(|id| id.0));
        assert_eq!(due, [None, Some(2), Some(1), None, Some(3), None]);
    }
}
