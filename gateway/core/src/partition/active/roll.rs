//! Closing the open segment while its owner lives (R6), up to the freeze: pick members for the next one, make sure that
//! metadata answers, let what is in flight settle. Until then it can be given up; what follows is in [`frozen`].

mod frozen;

use std::time::Duration;

use esker_types::{Rule, Rules, SessionId, Time};

use self::frozen::Frozen;
use super::roll_policy::Why;
use super::{Active, Tail};
use crate::partition::close::ProposedEnd;
use crate::partition::common::Common;
use crate::partition::event::{MemberChoice, Tag};

/// A partition without appends for so long gets no new segment when its old one is closed for its age.
const IDLE_AFTER: Duration = Duration::from_secs(10);

/// A roll under way. Also the handover of an idle partition, which has no segment to close.
pub(super) struct Roll {
    why: Why,
    /// Handover to this session, as far as that can still work.
    to: Option<SessionId>,
    /// The ack quorum is out of reach and too few bookies are above suspicion: suspects may be named again.
    any_member: bool,
    step: Step,
}

enum Step {
    Picking(Tag),
    /// A roll that nobody answers would stop acks for nothing: is metadata there?
    Probing(Tag, Option<MemberChoice>),
    /// New batches wait for the next segment. What is in flight may still be acked, until then.
    Settling(Time, Option<MemberChoice>),
    Frozen(Box<Frozen>),
}

impl Roll {
    pub fn is_handover(&self) -> bool {
        self.to.is_some()
    }

    /// New batches wait for the next segment.
    pub fn holds_appends(&self) -> bool {
        matches!(self.step, Step::Settling(..) | Step::Frozen(_))
    }

    pub fn deadline(&self) -> Option<Time> {
        match &self.step {
            Step::Settling(until, _) => Some(*until),
            Step::Frozen(frozen) => frozen.deadline(),
            Step::Picking(_) | Step::Probing(..) => None,
        }
    }
}

impl<R: Rules> Active<R> {
    /// Begins what is due: a roll, a handover, the next try of either.
    pub(super) fn tick_roll(&mut self, now: Time, common: &mut Common) {
        self.hurry(now);
        if let Some(roll) = &mut self.roll {
            return match &mut roll.step {
                Step::Frozen(frozen) => frozen.tick(now, common),
                _ => self.freeze_if_settled(now, common),
            };
        }
        if !matches!(self.tail, Tail::Opening(_))
            && let Some(to) = self.leaving.take_move()
        {
            return self.begin_roll(now, common, Why::Move, Some(to));
        }
        if let Some(why) = self.facts(common).and_then(|facts| self.policy.roll_now(now, &facts)) {
            self.begin_roll(now, common, why, None);
        }
    }

    /// When nothing is acked any more, a roll for another reason that is not frozen yet makes way.
    fn hurry(&mut self, now: Time) {
        if !self.tail.writing().is_some_and(|writing| writing.is_quorum_lost()) {
            return;
        }
        let Some(roll) = self.roll.as_mut().filter(|roll| !roll.is_handover() && roll.why != Why::QuorumLost) else {
            return;
        };
        match &mut roll.step {
            Step::Picking(_) | Step::Probing(..) => self.roll = None,
            Step::Settling(until, _) => *until = now,
            Step::Frozen(_) => {}
        }
    }

    fn begin_roll(&mut self, now: Time, common: &mut Common, why: Why, to: Option<SessionId>) {
        let unused = why == Why::Time && self.pipeline.idle_for(now) >= IDLE_AFTER;
        let step = if why == Why::Drain || unused {
            // Nothing more will come, or not soon: close without a successor.
            Step::Probing(common.read_record(), None)
        } else {
            let suspects = self.tail.writing().map(|writing| writing.owner.suspects(now).map(|m| m.bookie).collect());
            Step::Picking(common.pick_members(common.settings.quorum, suspects.unwrap_or_default()))
        };
        self.roll = Some(Roll { why, to, any_member: false, step });
    }

    /// Not now: the segment goes on. Only before the freeze.
    fn give_up_roll(&mut self, now: Time, common: &mut Common) {
        let frozen = self.tail.writing().is_some_and(|writing| writing.owner.is_frozen());
        assert!(!frozen, "a frozen segment never goes on");
        if let Some(roll) = self.roll.take() {
            self.policy.on_given_up(now, roll.why, &common.config);
        }
        self.pump(now, common);
    }

    pub(super) fn on_roll_members(&mut self, now: Time, common: &mut Common, tag: Tag, choice: Option<MemberChoice>) {
        let is_complete = self.facts(common).is_some_and(|facts| facts.is_complete(now));
        let Some(roll) = &mut self.roll else { return };
        match &mut roll.step {
            Step::Picking(asked) if *asked == tag => {}
            Step::Frozen(frozen) => return frozen.on_members(common, self.epoch, roll.to, tag, choice.as_ref()),
            _ => return,
        }
        if choice.is_none() && roll.why == Why::QuorumLost && !std::mem::replace(&mut roll.any_member, true) {
            // There are not enough others. A member that was silent, or in limbo for the old segment, may well take a
            // new one: without them the partition would stand still although all are back.
            roll.step = Step::Picking(common.pick_members(common.settings.quorum, Vec::new()));
            return;
        }
        let full = choice.as_ref().is_some_and(|choice| choice.quorum.write >= common.full_width());
        let good_enough = match roll.why {
            Why::Widen | Why::Lag => full,
            // Without members for a successor, appends wait: that is better than acks from one zone.
            Why::Misplaced | Why::Move | Why::Drain => true,
            // Bookies that take no new segment take no entries either, and full disks get no room before this one is closed
            // and in the bucket.
            Why::Size | Why::Time => choice.is_some() || (is_complete && self.pipeline.is_empty()),
            Why::QuorumLost => choice.is_some() || is_complete,
        };
        match good_enough {
            true => roll.step = Step::Probing(common.read_record(), choice),
            false => self.give_up_roll(now, common),
        }
    }

    /// A linearizable read came back and left the segment open under our epoch, or failed.
    pub(super) fn on_roll_read(&mut self, now: Time, common: &mut Common, tag: Tag, answered: bool) {
        let Some(roll) = &mut self.roll else { return };
        match &mut roll.step {
            Step::Probing(asked, _) if *asked == tag && !answered => self.give_up_roll(now, common),
            Step::Probing(asked, choice) if *asked == tag => {
                let until = if roll.why == Why::QuorumLost { now } else { now + common.config.drain };
                roll.step = Step::Settling(until, choice.take());
                self.freeze_if_settled(now, common);
            }
            Step::Frozen(_) => self.on_frozen_read(now, common, tag, answered),
            _ => {}
        }
    }

    /// Early when everything assigned is acked.
    fn freeze_if_settled(&mut self, now: Time, common: &mut Common) {
        let Some(Roll { to, step: Step::Settling(until, choice), .. }) = &mut self.roll else { return };
        // The zones have changed since the members were picked. The next append opens a segment with other members.
        choice.take_if(|choice| common.zones.is_misplaced(choice.quorum, &choice.members) && R::holds(Rule::ZoneLimit));
        let in_flight = self.tail.writing().is_some_and(|writing| writing.owner.lac() < writing.owner.assigned());
        if in_flight && now < *until {
            return;
        }
        let enforce = if to.is_some() { R::holds(Rule::HandoverFreezes) } else { R::holds(Rule::FreezeBeforeRoll) };
        let end = self.tail.writing_mut().map(|writing| {
            let base_offset = writing.owner.spec().base_offset;
            ProposedEnd::new(writing.owner.freeze(enforce), base_offset)
        });
        let frozen = Frozen::propose(common, self.epoch, *to, end, choice.as_ref());
        match (frozen, &mut self.roll) {
            (Some(frozen), Some(roll)) => roll.step = Step::Frozen(Box::new(frozen)),
            _ => self.give_up_roll(now, common),
        }
    }
}
