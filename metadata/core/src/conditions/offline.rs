//! Partitions that cannot be written or read, whatever the cause. The metadata leader reports those that the state shows, and
//! each gateway those that it leads.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_types::{Offset, PartitionId, Time};

use super::{Code, Finding};
use crate::state::State;

/// A partition at its leader counts as offline after this long without progress. The condition's own delay adds to it.
const STALLED_AFTER: Duration = Duration::from_secs(3);
/// Topics that get a condition of their own from one observer. One more condition counts the rest.
const TOPICS_MAX: usize = 100;
/// Up to this many partitions are written out in full, as `orders/0, orders/3`. More become `orders/0-7,9`.
const SPELLED_MAX: usize = 8;
/// Ranges in one list.
const RANGES_MAX: usize = 500;

/// Why a partition is offline. If several causes hold for a topic, the first one gives the advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    NoLeader,
    LeaderUnreachable,
    TooFewBookies,
    TooFewZones,
    Unreadable,
    NotLoaded,
    Recovering,
    Stopped,
    Unacked,
}

impl Cause {
    fn what(self) -> &'static str {
        match self {
            Self::NoLeader => "no leader",
            Self::LeaderUnreachable => "the leader does not respond and cannot be replaced without a metadata quorum",
            Self::TooFewBookies => "fewer writable bookies than the ack quorum",
            Self::TooFewZones => "too few zones have a writable bookie",
            Self::Unreadable => "no running bookie has some of the segments",
            Self::NotLoaded => "assigned to the gateway but not loaded",
            Self::Recovering => "recovery does not finish",
            Self::Stopped => "stopped by its leader after an error",
            Self::Unacked => "appends are not acknowledged",
        }
    }

    fn next(self) -> &'static str {
        match self {
            Self::NoLeader => "Start the gateways that are down",
            Self::LeaderUnreachable => "Start the metadata nodes and gateways that are down",
            Self::TooFewBookies => "Start the bookies that are down, or free space on those that are full",
            Self::TooFewZones => "Start the bookies of another zone, or drain them if that zone is permanently lost",
            Self::Unreadable => "Start the bookies that are down",
            Self::Recovering | Self::Unacked => {
                "Start the bookies that are down, and check that the gateway reaches bookies and metadata nodes"
            }
            Self::NotLoaded | Self::Stopped => "Read the gateway's log, then restart the gateway",
        }
    }
}

/// One finding for each topic with offline partitions. `gateway` is their leader, if it is known: findings of different
/// gateways then have different subjects and do not replace each other.
pub fn offline(state: &State, gateway: Option<&str>, partitions: &[(PartitionId, Cause)]) -> Vec<Finding> {
    let mut topics: BTreeMap<(bool, &str), BTreeMap<Cause, Vec<u32>>> = BTreeMap::new();
    for (id, cause) in partitions {
        let Some((partition, topic)) = state.partition(*id).and_then(|p| Some((p, state.topic(p.topic)?))) else {
            continue;
        };
        let causes = topics.entry((topic.internal, topic.name.as_str())).or_default();
        causes.entry(*cause).or_default().push(partition.index);
    }
    let at = gateway.map(|gateway| format!(" on {gateway}")).unwrap_or_default();
    let mut topics = topics.into_iter();
    let mut found = Vec::new();
    for ((_, topic), causes) in topics.by_ref().take(TOPICS_MAX) {
        let next = causes.keys().next().map_or("", |cause| cause.next());
        let parts =
            causes.into_iter().map(|(cause, indexes)| format!("{}{at}: {}", list(topic, indexes), cause.what()));
        let what = parts.collect::<Vec<_>>().join("; ");
        found.push(Finding::new(Code::PartitionOffline, format!("{topic}{at}"), what).next(next));
    }
    let others = topics.len();
    if others > 0 {
        let count: usize = topics.map(|(_, causes)| causes.values().map(Vec::len).sum::<usize>()).sum();
        let what = format!("{count} partitions of {others} more topics{at}");
        found.push(Finding::new(Code::PartitionOffline, format!("other topics{at}"), what));
    }
    found
}

/// Whether the text of a condition names this partition, alone or in a list.
pub fn names_partition(what: &str, topic: &str, index: u32) -> bool {
    let words = what.split_whitespace().filter_map(|word| word.trim_end_matches([',', ':']).rsplit_once('/'));
    words.filter(|(name, _)| *name == topic).flat_map(|(_, ranges)| ranges.split(',')).any(|range| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        matches!((first.parse::<u32>(), last.parse::<u32>()), (Ok(first), Ok(last)) if (first..=last).contains(&index))
    })
}

fn list(topic: &str, mut indexes: Vec<u32>) -> String {
    indexes.sort_unstable();
    if indexes.len() <= SPELLED_MAX {
        return indexes.iter().map(|index| format!("{topic}/{index}")).collect::<Vec<_>>().join(", ");
    }
    let mut runs = indexes.chunk_by(|a, b| b - a == 1);
    let range = |run: &[u32]| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    };
    let ranges = runs.by_ref().take(RANGES_MAX).map(range).collect::<Vec<_>>().join(",");
    match runs.map(<[u32]>::len).sum::<usize>() {
        0 => format!("{topic}/{ranges}"),
        more => format!("{topic}/{ranges} and {more} more"),
    }
}

/// Tells a partition that is stalled at its leader from one that is only busy.
#[derive(Debug, Default)]
pub struct Stalls {
    /// Since when each partition has been waiting, and its high watermark then.
    waiting: BTreeMap<PartitionId, (Time, Offset)>,
}

impl Stalls {
    /// Takes all partitions that wait for something now, each with its high watermark. Returns those that have waited without
    /// progress for too long. A change of the cause is no progress.
    pub fn look(
        &mut self,
        now: Time,
        waiting: impl IntoIterator<Item = (PartitionId, Cause, Offset)>,
    ) -> Vec<(PartitionId, Cause)> {
        let (before, mut stalled) = (std::mem::take(&mut self.waiting), Vec::new());
        for (id, cause, high_watermark) in waiting {
            let unchanged = before.get(&id).filter(|(_, known)| high_watermark <= *known);
            let (since, known) = unchanged.copied().unwrap_or((now, high_watermark));
            self.waiting.insert(id, (since, known));
            if now.since(since) >= STALLED_AFTER {
                stalled.push((id, cause));
            }
        }
        stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_names_exactly_its_partitions() {
        let scattered: Vec<u32> = (0..300).filter(|index| index % 7 != 3 && index % 7 != 5).collect();
        for indexes in [vec![3], vec![10, 1], (0..300).collect(), scattered] {
            let what = format!("{}: no leader", list("a-b", indexes.clone()));
            assert!((0..310).all(|index| names_partition(&what, "a-b", index) == indexes.contains(&index)), "{what}");
            assert!(!names_partition(&what, "b", indexes[0]));
        }
        assert_eq!(list("t", vec![3, 0]), "t/0, t/3");
        assert_eq!(list("t", (0..9).chain([11]).collect()), "t/0-8,11");
        assert!(list("t", (0..1_100).step_by(2).collect()).ends_with(",998 and 50 more"));
    }

    #[test]
    fn only_an_unbroken_wait_without_acks_is_a_stall() {
        let (mut stalls, busy, stuck, brief) = (Stalls::default(), PartitionId(1), PartitionId(2), PartitionId(3));
        for second in 0..6u32 {
            let cause = if second < 2 { Cause::NotLoaded } else { Cause::Recovering };
            let mut waiting = vec![(busy, Cause::Unacked, Offset::from(second)), (stuck, cause, 0)];
            waiting.extend((second != 2).then_some((brief, Cause::Unacked, 7)));
            let expected = if second < 3 { Vec::new() } else { vec![(stuck, Cause::Recovering)] };
            assert_eq!(stalls.look(Time::from_millis(u64::from(second) * 1_000), waiting), expected, "{second}");
        }
    }
}
