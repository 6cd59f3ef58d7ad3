//! Decides which pod of a StatefulSet to replace next.
//!
//! With `podManagementPolicy: Parallel`, Kubernetes' own rolling update ignores unavailable pods with a lower ordinal than the one
//! that it deletes. `OrderedReady` cannot start a quorum, and the field is immutable.

use std::time::Duration;

/// A pod that is unready for this long is not just starting or waiting for an election.
const STUCK_AFTER: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Not created yet, or terminating.
    Absent,
    /// Pending, or waiting for a restart after a crash.
    NotRunning,
    Unready,
    Ready,
}

#[derive(Clone, Copy, Debug)]
pub struct Pod {
    pub is_outdated: bool,
    pub health: Health,
    /// Time since its readiness last changed.
    pub stable_for: Duration,
}

/// The numbers are ordinals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Done,
    WaitFor(usize),
    /// Replace a ready pod, if the disruption budget allows it.
    Evict(usize),
    /// Replace a pod that is already unavailable.
    Delete(usize),
}

/// Pods are replaced in ascending order. After a rollback to a chart that uses Kubernetes' descending update, that update then
/// reaches the unavailable pod before any updated one.
pub fn next_step(pods: &[Pod], min_ready: Duration) -> Step {
    let is_available = |pod: &Pod| pod.health == Health::Ready && pod.stable_for >= min_ready;
    let is_stuck = |pod: &Pod| pod.health != Health::Absent && pod.stable_for >= STUCK_AFTER;
    let outdated = |health| pods.iter().position(|pod| pod.is_outdated && pod.health == health);
    if let Some(ordinal) = outdated(Health::NotRunning) {
        return Step::Delete(ordinal);
    }
    // An unready metadata node still votes, so it is not restarted while another one may be recovering.
    let unavailable = || pods.iter().filter(|pod| !is_available(pod));
    if let Some(ordinal) = outdated(Health::Unready)
        && (unavailable().count() == 1 || unavailable().all(is_stuck))
    {
        return Step::Delete(ordinal);
    }
    match outdated(Health::Ready) {
        Some(ordinal) => pods.iter().position(|pod| !is_available(pod)).map_or(Step::Evict(ordinal), Step::WaitFor),
        None => pods.iter().position(|pod| pod.health != Health::Ready).map_or(Step::Done, Step::WaitFor),
    }
}

#[cfg(test)]
mod tests {
    use super::Health::{Absent, NotRunning, Ready, Unready};
    use super::*;

    fn old(health: Health, seconds: u64) -> Pod {
        Pod { is_outdated: true, health, stable_for: Duration::from_secs(seconds) }
    }

    fn new(health: Health, seconds: u64) -> Pod {
        Pod { is_outdated: false, ..old(health, seconds) }
    }

    fn step(pods: [Pod; 3]) -> Step {
        next_step(&pods, Duration::from_secs(10))
    }

    #[test]
    fn a_ready_pod_is_replaced_only_while_all_others_are_available() {
        for blocker in [old(Absent, 999), new(NotRunning, 999), new(Unready, 999), new(Ready, 9), old(Ready, 9)] {
            for ordinal in 0..3 {
                let mut pods = [old(Ready, 999); 3];
                pods[ordinal] = blocker;
                assert_eq!(step(pods), Step::WaitFor(ordinal), "{pods:?}");
            }
        }
        assert_eq!(step([new(Ready, 10), old(Ready, 10), old(Ready, 10)]), Step::Evict(1));
        assert_eq!(step([new(Ready, 0); 3]), Step::Done);
    }

    #[test]
    fn broken_pods_are_replaced_first_but_not_during_an_election() {
        assert_eq!(step([old(Ready, 99), old(Unready, 0), new(Ready, 99)]), Step::Delete(1));
        assert_eq!(step([new(Unready, 0), old(NotRunning, 0), old(NotRunning, 0)]), Step::Delete(1));
        assert_eq!(step([new(NotRunning, 999), old(Unready, 5), old(Unready, 5)]), Step::WaitFor(0));
        assert_eq!(step([new(Unready, 120), old(Unready, 999), old(Unready, 999)]), Step::Delete(1));
        assert_eq!(step([old(Absent, 999), old(Unready, 999), old(Unready, 999)]), Step::WaitFor(0));
    }
}
