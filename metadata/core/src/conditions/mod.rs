//! **Conditions**: what needs a person, as one list behind the status of the cluster, its check, alerts and runbooks.
//!
//! Whoever looks at something makes [`Finding`]s of what should not be so; a [`Table`] turns them into conditions, which begin
//! and end a little later, so that none flickers. Each process holds those of its own, the leader of the metadata quorum
//! those of the cluster. Here is all of it that needs no clock and no links.

mod catalogue;
mod cluster;
mod events;
mod failures;
mod health;
mod node;
mod offline;
mod pace;
mod survey;
mod table;
mod unreadable;

pub use catalogue::{Code, Entry};
pub use cluster::{Voters, bucket_ahead, newborn, nodes, versions, voters};
pub use events::{Events, Roster, merge_events};
pub use failures::Failures;
pub use node::{certificates, credentials_stale, quorum};
pub use offline::{Cause, Stalls, names_partition, offline};
pub use pace::{Filling, Late};
pub use survey::{Survey, Tally};
pub use table::{Condition, Table};
pub use unreadable::OnBookies;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use esker_types::{ConditionInfo, Severity};

/// Something that should not be so, as somebody sees it now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub code: Code,
    pub severity: Severity,
    /// A node, a topic, `cluster`. There is one condition of a code for each subject.
    pub subject: String,
    /// What is so, in words and numbers: `1 of 2 bookies needed`.
    pub what: String,
    /// What to do first: a sentence without its full stop.
    pub next: String,
}

impl Finding {
    pub fn new(code: Code, subject: impl Into<String>, what: impl Into<String>) -> Self {
        let Entry { severity, next, .. } = code.entry();
        Self { code, severity: *severity, subject: subject.into(), what: what.into(), next: (*next).to_owned() }
    }

    /// Something nearer at hand than what the catalogue says.
    pub fn next(self, next: impl Into<String>) -> Self {
        Self { next: next.into(), ..self }
    }

    pub fn severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }
}

/// The lists of several nodes as one, the worst first: what two of them tell is told once, by the one that knows it longest.
pub fn merge(told: impl IntoIterator<Item = ConditionInfo>) -> Vec<ConditionInfo> {
    let mut by_subject: BTreeMap<(String, String), ConditionInfo> = BTreeMap::new();
    for condition in told {
        let key = (condition.code.clone(), condition.subject.clone());
        let known = by_subject.get(&key).map(|known| (known.severity, known.age_ms));
        if known.is_none_or(|known| known < (condition.severity, condition.age_ms)) {
            by_subject.insert(key, condition);
        }
    }
    let mut all: Vec<ConditionInfo> = by_subject.into_values().collect();
    // One that only a newer program knows comes behind those of its severity.
    let weight = |condition: &ConditionInfo| Code::from_name(&condition.code).map_or(usize::MAX, |code| code as usize);
    all.sort_by_key(|condition| (Reverse(condition.severity), weight(condition), Reverse(condition.age_ms)));
    all
}
