//! Groups that are further behind than the operator allows.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use esker_metadata_core::conditions::{Code, Finding};
use esker_types::Interval;
use esker_types::condition::Spoken;

use super::behind::Lag;

/// Stands for all groups without a limit of their own.
const ANY: &str = "*";
/// Of one gateway, those furthest behind: all conditions travel in one answer.
const TOLD_MAX: usize = 20;
const NAME_MAX: usize = 255;

/// `lags`: by group and topic.
pub fn late(lags: &BTreeMap<(String, String), Lag>, limits: &BTreeMap<String, Interval>) -> Vec<Finding> {
    let over = lags.iter().filter_map(|((group, topic), lag)| {
        let limit = limits.get(group).or_else(|| limits.get(ANY))?.0;
        let behind = Duration::from_secs(lag.seconds.unsigned_abs());
        (!limit.is_zero() && behind > limit).then_some((Reverse(behind), group, topic, limit))
    });
    let mut told = BTreeSet::new();
    let worst = over.collect::<BTreeSet<_>>().into_iter().filter(|(_, group, ..)| told.insert(*group));
    let found = worst.take(TOLD_MAX).map(|(Reverse(behind), group, topic, limit)| {
        // Clients choose it, and it goes to terminals and logs.
        let group = group[..group.floor_char_boundary(NAME_MAX)].escape_debug().to_string();
        let what = format!("{group} is {} behind in {topic}; its limit is {}", Spoken(behind), Spoken(limit));
        Finding::new(Code::GroupLate, group, what)
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_late_by_its_own_limit_in_its_worst_topic() {
        let lags =
            [("billing", "a", 70), ("billing", "b", 90), ("nightly", "a", 9_000), ("x\n", "a", 900), ("y", "a", 600)];
        let lags =
            lags.map(|(group, topic, seconds)| ((group.to_owned(), topic.to_owned()), Lag { records: 1, seconds }));
        let lags = BTreeMap::from(lags);
        assert_eq!(late(&lags, &BTreeMap::new()), []);
        let limits =
            [("billing", 60), ("nightly", 0), (ANY, 600)].map(|(group, s)| (group.to_owned(), Interval::secs(s)));
        let told: Vec<String> = late(&lags, &limits.into()).into_iter().map(|finding| finding.what).collect();
        assert_eq!(
            told,
            ["x\\n is 15 min behind in a; its limit is 10 min", "billing is 90 s behind in b; its limit is 60 s"]
        );
    }
}
