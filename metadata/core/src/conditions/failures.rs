//! The rule of background jobs: work that keeps failing raises a condition with its cause.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use esker_types::Time;
use esker_types::condition::Spoken;

use super::{Code, Finding};

/// The work items of a job whose last attempt failed.
#[derive(Clone, Debug)]
pub struct Failures<K>(BTreeMap<K, Failure>);

#[derive(Clone, Debug)]
struct Failure {
    code: Code,
    since: Time,
    cause: String,
}

impl<K> Default for Failures<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord> Failures<K> {
    pub fn failed(&mut self, now: Time, item: K, code: Code, cause: impl Display) {
        let since = self.0.get(&item).map_or(now, |failure| failure.since);
        self.0.insert(item, Failure { code, since, cause: cause.to_string() });
    }

    /// The item made progress, or has no work left.
    pub fn worked(&mut self, item: &K) {
        self.0.remove(item);
    }

    pub fn retain(&mut self, mut is_pending: impl FnMut(&K) -> bool) {
        self.0.retain(|item, _| is_pending(item));
    }

    /// One finding per code, about the item that has failed longest, if that is at least `timeout`.
    pub fn findings(&self, now: Time, timeout: Duration, node: &str, name: impl Fn(&K) -> String) -> Vec<Finding> {
        let mut stalled: Vec<_> = self.0.iter().filter(|(_, failure)| now.since(failure.since) >= timeout).collect();
        stalled.sort_by_key(|(_, failure)| (failure.code, failure.since));
        let finding = |same: &[(&K, &Failure)]| {
            let (item, Failure { code, since, cause }) = same[0];
            let more = if same.len() > 1 { format!(" and {} more", same.len() - 1) } else { String::new() };
            let (item, time) = (name(item), Spoken(now.since(*since)));
            Finding::new(*code, node, format!("{node} has made no progress on {item}{more} for {time}: {cause}"))
        };
        stalled.chunk_by(|a, b| a.1.code == b.1.code).map(finding).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_uninterrupted_failures_are_reported_with_their_last_cause() {
        let (mut failures, at) = (Failures::default(), |seconds: u64| Time::from_millis(seconds * 1_000));
        let found = |failures: &Failures<char>, now| -> Vec<String> {
            let findings = failures.findings(at(now), Duration::from_secs(10), "g", char::to_string);
            findings.into_iter().map(|finding| finding.what).collect()
        };
        failures.failed(at(0), 'a', Code::OffloadStalled, "timeout");
        failures.failed(at(1), 'b', Code::OffloadStalled, "timeout");
        failures.worked(&'a');
        failures.failed(at(5), 'a', Code::OffloadStalled, "timeout");
        failures.failed(at(9), 'b', Code::OffloadStalled, "denied");
        assert!(found(&failures, 10).is_empty());
        assert_eq!(found(&failures, 15), ["g has made no progress on b and 1 more for 14 s: denied"]);
        failures.retain(|item| *item == 'a');
        assert_eq!(found(&failures, 15), ["g has made no progress on a for 10 s: timeout"]);
    }
}
