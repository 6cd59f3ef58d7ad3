//! The commands that are valid in each state of a mirror topic, and the order of their steps.

use esker_types::rules::{Rule, Rules};
use esker_wire::native::MirrorState::{self, Following, Promoted, Promoting, ReadOnly};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    Promote,
    Cancel,
    Failover,
    Back,
    Finish,
    Adopt,
}

/// A change in one of the clusters. Each can be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Copies topic configs, ACLs and quotas to the target.
    CopySettings,
    /// Sets the state of the target's topics.
    Enter(MirrorState),
    Fence,
    /// Copies the last records and group offsets to the target.
    Drain,
    /// Denies Write at the source to each principal that has it, except the mirror.
    FenceOthers,
    LiftFence,
    /// Deletes the fence that a promotion in the other direction left on the target.
    LiftTargetFence,
    ReturnRecords,
    ReturnGroups,
}

/// The state after each command, in the order of [`Command`]. None: the command is rejected.
#[rustfmt::skip]
const STATES: [(MirrorState, [Option<MirrorState>; 6]); 5] = [
    (MirrorState::None, [None,           None,            None,           None,           None,           Some(Following)]),
    (Following,         [Some(Promoted), Some(Following), Some(Promoted), None,           None,           Some(Following)]),
    (Promoting,         [Some(Promoted), Some(Following), Some(Promoted), None,           None,           None]),
    (Promoted,          [Some(Promoted), None,            Some(Promoted), Some(Promoted), Some(ReadOnly), Some(Following)]),
    (ReadOnly,          [None,           None,            Some(Promoted), Some(ReadOnly), Some(ReadOnly), Some(Following)]),
];

impl Command {
    pub fn name(self) -> &'static str {
        match self {
            Self::Promote => "promote",
            Self::Cancel => "promote --cancel",
            Self::Failover => "failover",
            Self::Back => "back",
            Self::Finish => "back --finish",
            Self::Adopt => "adopt",
        }
    }

    /// The state after this command. None: it is not valid in `state`.
    pub fn outcome(self, state: MirrorState) -> Option<MirrorState> {
        STATES.iter().find(|(from, _)| *from == state)?.1[self as usize]
    }

    pub fn steps<R: Rules>(self) -> &'static [Step] {
        use Step::{CopySettings, Drain, Enter, Fence, LiftFence, LiftTargetFence, ReturnGroups, ReturnRecords};
        match self {
            Self::Promote => &[CopySettings, Enter(Promoting), Fence, Drain, Enter(Promoted)],
            // The first step fails if another process has promoted the topics.
            Self::Cancel => &[Enter(Following), LiftFence],
            Self::Failover => &[Enter(Promoted)],
            Self::Back => &[Step::FenceOthers, LiftFence, ReturnRecords],
            Self::Finish if R::holds(Rule::CutOverClosesFirst) => {
                &[Enter(ReadOnly), LiftFence, ReturnRecords, ReturnGroups]
            }
            Self::Finish => &[LiftFence, Enter(ReadOnly), ReturnRecords, ReturnGroups],
            Self::Adopt => &[Enter(Following), LiftTargetFence],
        }
    }
}

/// What a state means for the operator. It follows the topic's name.
pub fn advice(state: MirrorState) -> &'static str {
    match state {
        Following => "is not promoted, so the source has all its records",
        Promoting => "is not promoted yet: run `esker mirror promote` again, with or without --cancel",
        Promoted => "is promoted already; `esker mirror back --finish` returns it to the source",
        ReadOnly => {
            "is read-only since `back --finish`, and the source's new records are not copied; to migrate it again, run \
             `esker mirror adopt`"
        }
        _ => "is not a mirror; `esker mirror adopt` makes it one",
    }
}

/// Whether every user has access to a source topic without ACLs (M8). None: only the operator knows.
///
/// `reported` has each broker's `allow.everyone.if.no.acl.found`, or None if the broker hides it. That the mirror can
/// read the topic proves nothing, because an authorizer can grant that by a role.
pub fn is_open<R: Rules>(stated: Option<bool>, reported: &[Option<bool>]) -> Option<bool> {
    let agreed = reported.first().filter(|first| reported.iter().all(|value| value == *first));
    stated.or(agreed.copied().flatten()).or((!R::holds(Rule::FenceNeverWidens)).then_some(true))
}

#[cfg(test)]
mod tests {
    use esker_types::AllRules;
    use esker_types::testing::{OneBroken, without};

    use super::Command::{Adopt, Back, Cancel, Failover, Finish, Promote};
    use super::*;

    #[test]
    fn the_manual_has_the_table_of_states() {
        let commands = [Promote, Cancel, Failover, Back, Finish, Adopt];
        let mut table = format!("| State | `{}` |\n|{}\n", commands.map(Command::name).join("` | `"), "---|".repeat(7));
        for (state, _) in STATES {
            let cells = commands.map(|command| command.outcome(state).map_or("-", MirrorState::name));
            table += &format!("| `{}` | {} |\n", state.name(), cells.join(" | "));
        }
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/docs/mirror-topics.md");
        assert!(std::fs::read_to_string(page).expect("the manual").contains(&table), "{table}");
    }

    /// Explores every sequence of planned commands, each interrupted after any step.
    fn both_can_be_writable<R: Rules>() -> bool {
        let (mut seen, mut next) = (vec![(Following, false, false)], 0);
        while let Some(start) = seen.get(next).copied() {
            next += 1;
            for command in [Promote, Cancel, Back, Finish, Adopt] {
                let Some(outcome) = command.outcome(start.0) else { continue };
                let (mut state, mut all, mut others) = start;
                for step in command.steps::<R>() {
                    match step {
                        Step::Enter(entered) => state = *entered,
                        Step::Fence => all = true,
                        Step::FenceOthers => others = true,
                        Step::LiftFence => (all, others) = (false, others && command == Back),
                        _ => {}
                    }
                    assert_eq!(command.outcome(state), Some(outcome), "{command:?} can be repeated after {step:?}");
                    if !seen.contains(&(state, all, others)) {
                        seen.push((state, all, others));
                    }
                }
                assert_eq!(state, outcome);
            }
        }
        seen.contains(&(Promoted, false, false))
    }

    #[test]
    fn at_most_one_cluster_accepts_producers() {
        assert!(!both_can_be_writable::<AllRules>());
        assert!(without(Rule::CutOverClosesFirst, both_can_be_writable::<OneBroken>));
    }

    #[test]
    fn a_topic_is_open_only_if_that_is_stated() {
        for reported in [&[][..], &[None], &[Some(true), None], &[Some(true), Some(false)]] {
            assert_eq!(is_open::<AllRules>(None, reported), None);
            assert_eq!(without(Rule::FenceNeverWidens, || is_open::<OneBroken>(None, reported)), Some(true));
        }
        assert_eq!(is_open::<AllRules>(None, &[Some(true); 2]), Some(true));
        assert_eq!(is_open::<AllRules>(Some(false), &[Some(true)]), Some(false));
    }
}
