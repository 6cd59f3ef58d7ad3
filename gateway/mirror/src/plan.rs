//! The changes of one command. Its checks collect them before the first is made, and a dry run prints them.

use std::collections::BTreeMap;

use esker_client::native::{MirrorChange, MirrorState};
use esker_gateway_core::mirror::{Command, Step};
use esker_types::AllRules;

use crate::error::{Error, Result};
use crate::mirror::{Progress, Topic};
use crate::source::Acl;

pub struct Plan {
    pub command: Command,
    /// In the states that the checks saw.
    pub topics: Vec<Topic>,
    /// The ACLs to add or delete.
    pub fence: Vec<Acl>,
    /// The ACLs of [`Step::FenceOthers`].
    pub denials: Vec<Acl>,
    /// The operator has stopped the source's producers.
    pub producers_stopped: bool,
    /// The source's timer topics, each with the topic to which it forwards.
    pub timers: BTreeMap<String, String>,
    changes: Vec<(Step, String)>,
}

impl Plan {
    /// Fails unless `command` is valid in the state of each topic.
    pub fn new(command: Command, topics: Vec<Topic>) -> Result<Self> {
        if let Some(topic) = topics.iter().find(|topic| command.outcome(topic.state()).is_none()) {
            return Err(Error::Rejected(format!("cannot run `{}`: {}", command.name(), topic.advice())));
        }
        Ok(Self {
            command,
            topics,
            fence: Vec::new(),
            denials: Vec::new(),
            producers_stopped: false,
            timers: BTreeMap::new(),
            changes: Vec::new(),
        })
    }

    /// Each change starts with a verb. A step without a change is skipped.
    pub fn add(&mut self, step: Step, changes: impl IntoIterator<Item = String>) {
        self.changes.extend(changes.into_iter().map(|change| (step, change)));
    }

    pub fn add_for_topics(&mut self, step: Step, change: impl Fn(&str) -> String) {
        self.changes.extend(self.topics.iter().map(|topic| (step, change(topic.name()))));
    }

    pub fn add_fence(&mut self, step: Step, fence: Vec<Acl>) {
        let change = match step {
            Step::Fence | Step::FenceOthers => "add an ACL at the source",
            Step::LiftFence => "delete an ACL at the source",
            _ => "delete an ACL on the target",
        };
        self.add(step, fence.iter().map(|acl| format!("{change}: {acl}")));
        match step {
            Step::FenceOthers => self.denials = fence,
            _ => self.fence = fence,
        }
    }

    /// Prints the changes of each step just before it yields that step. A dry run prints them all, and yields none.
    pub fn steps<'a>(&'a self, dry_run: bool, progress: Progress<'a>) -> impl Iterator<Item = Step> + 'a {
        let changes = move |step: Step| self.changes.iter().filter(move |(of, _)| *of == step);
        let mut steps = self.command.steps::<AllRules>().to_vec();
        steps.retain(|step| changes(*step).next().is_some());
        let (total, verb) = (steps.len(), if dry_run { "would" } else { "will" });
        (1..).zip(steps).filter_map(move |(number, step): (usize, Step)| {
            progress(&format!("step {number} of {total}"));
            changes(step).for_each(|(_, change)| progress(&format!("  {verb} {change}")));
            (!dry_run).then_some(step)
        })
    }

    /// `from` None: the state that the checks saw.
    pub fn enter(&self, from: Option<MirrorState>, to: MirrorState) -> Vec<MirrorChange> {
        let change = |at: &Topic| MirrorChange::new(at.name(), &at.on_target.id, from.unwrap_or(at.state()), to);
        self.topics.iter().map(change).collect()
    }

    pub fn names(&self) -> Vec<String> {
        self.topics.iter().map(|topic| topic.name().to_owned()).collect()
    }
}
