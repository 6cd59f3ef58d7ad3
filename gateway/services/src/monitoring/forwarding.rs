//! The condition `forwarding-stalled`: timers or dead letters are due and make no progress.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_metadata_core::conditions::{Code, Finding};
use esker_types::Time;
use esker_types::condition::Spoken;

use crate::queues::Pending;

const FINDINGS_MAX: usize = 20;

#[derive(Default)]
pub struct Stalls {
    /// When work was first seen, by subject, partition, kind of work and progress.
    since: BTreeMap<(String, u32, String, i64), Time>,
}

impl Stalls {
    /// Takes all pending work, with its subject and partition. Returns at most one finding per subject.
    pub fn look(
        &mut self,
        now: Time,
        limit: Duration,
        all: impl Iterator<Item = (String, u32, Pending)>,
    ) -> Vec<Finding> {
        let before = std::mem::take(&mut self.since);
        let mut stalled = Vec::new();
        for (subject, partition, Pending { work, progress, cause }) in all {
            let key = (subject, partition, work, progress);
            let since = before.get(&key).copied().unwrap_or(now);
            if now.since(since) > limit {
                stalled.push((key.clone(), now.since(since), cause));
            }
            self.since.insert(key, since);
        }
        stalled.sort();
        stalled.dedup_by(|(a, ..), (b, ..)| a.0 == b.0);
        let found = stalled.into_iter().take(FINDINGS_MAX).map(|((subject, partition, work, _), waited, cause)| {
            let what =
                format!("the {work} of {subject} in partition {partition} have waited for {}: {cause}", Spoken(waited));
            Finding::new(Code::ForwardingStalled, subject, what)
        });
        found.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_stalled_only_without_progress() {
        let mut stalls = Stalls::default();
        let mut look = |seconds: u64, progress: Option<i64>| {
            let pending =
                progress.map(|progress| Pending { work: "due timers".to_owned(), progress, cause: "why".to_owned() });
            let all = (0..300).filter_map(|partition| Some(("t/s".to_owned(), partition, pending.clone()?)));
            stalls.look(Time::from_millis(seconds * 1_000), Duration::from_secs(60), all).len()
        };
        let looks = [(0, Some(1)), (70, Some(2)), (130, Some(2)), (131, Some(2)), (135, None), (140, Some(2))];
        assert_eq!(looks.map(|(seconds, progress)| look(seconds, progress)), [0, 0, 0, 1, 0, 0]);
    }
}
