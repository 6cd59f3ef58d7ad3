//! A topic that is mirrored from another cluster by two processes, and then promoted or failed over while its producers retry.
//!
//! The guarantee: at each offset below `mirrored_to`, a committed consumer gets what the source gave, or a gap that the source had.

mod check;
mod source;
mod writer;

use std::time::Duration;

use esker_gateway_core::groups::{clamp_mirrored, may_mirror};
use esker_gateway_core::mirror::{Drain, Ends};
use esker_metadata_core::mirror::{MirrorChange, MirrorSource, MirrorState, SetMirror};
use esker_types::random::Rng;
use esker_types::{Offset, Rules};

use self::source::Source;
use self::writer::{Request, Writer};
use crate::sometimes::Case;
use crate::world::{What, World};

/// What one step counts as for the quiet time of a cut-over.
const STEP: Duration = Duration::from_millis(400);
/// Steps for which the mirrors and the source continue after the promotion.
const LATE_STEPS: u32 = 12;

pub struct Mirror {
    rng: Rng,
    source: Source,
    writers: [Writer; 2],
    streams: u64,
    requests: Vec<Request>,
    keeps_history: bool,
    steps: u32,
    /// The step at which the operator starts.
    cut_over_at: u32,
    /// The step from which the source rejects producers.
    fenced_at: u32,
    stage: Stage,
    drain: Drain,
    /// The promotion has drained the source, so the copy must be complete.
    is_planned: bool,
    group: Group,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Following,
    Promoting,
    Promoted { at: u32 },
}

/// A consumer group's offset in this cluster.
#[derive(Clone, Copy, Debug, Default)]
struct Group {
    mirrored: Option<Offset>,
    /// Whether the stored offset is the group's own commit.
    is_local: bool,
    has_moved: bool,
}

impl Mirror {
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::new(seed ^ 0x0031_7707);
        Self {
            source: Source::new(&mut rng),
            writers: Default::default(),
            streams: 0,
            requests: Vec::new(),
            keeps_history: rng.chance(500),
            steps: 0,
            cut_over_at: rng.range(10, 70) as u32,
            fenced_at: u32::MAX,
            stage: Stage::Following,
            drain: Drain::default(),
            is_planned: rng.chance(600),
            group: Group::default(),
            rng,
        }
    }

    pub fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Promoted { at } if self.steps > at + LATE_STEPS)
    }
}

impl<R: Rules> World<R> {
    pub fn start_mirror(&mut self) {
        self.set_mirror(None, MirrorState::Following);
        self.queue.after_ns(self.plan.metadata_us * 4_000, What::Mirror);
    }

    pub fn on_mirror_step(&mut self) {
        let mirror = &mut self.mirror;
        mirror.steps += 1;
        // A request that was authorized before the fence can arrive one step after it.
        match mirror.steps > mirror.fenced_at.saturating_add(1) {
            false => mirror.source.step(&mut mirror.rng),
            true if mirror.rng.chance(150) => mirror.source.end_transaction(&mut mirror.rng),
            true => {}
        }
        self.step_writer(0);
        if self.mirror.rng.chance(250) {
            self.step_writer(1);
        }
        self.step_group();
        self.step_operator();
        if !self.mirror.is_done() {
            let plan = &self.plan;
            let mean = (plan.nemesis_us / 4).max(plan.network_us).max(plan.disk_us / 2).max(plan.metadata_us / 2);
            let pause = self.mirror.rng.latency_ns(mean);
            self.queue.after_ns(pause, What::Mirror);
        }
    }

    fn step_operator(&mut self) {
        let (steps, copied) = (self.mirror.steps, self.mirrored_end());
        let mirror = &mut self.mirror;
        mirror.is_planned &= !mirror.writers.iter().any(|writer| writer.has_stopped);
        match mirror.stage {
            Stage::Following if steps < mirror.cut_over_at => {}
            Stage::Following if mirror.is_planned => {
                mirror.fenced_at = steps + mirror.rng.range(0, 6) as u32;
                mirror.stage = Stage::Promoting;
                self.set_mirror(Some(MirrorState::Following), MirrorState::Promoting);
            }
            Stage::Following => self.promote(MirrorState::Following),
            Stage::Promoting if !mirror.is_planned => self.promote(MirrorState::Promoting),
            Stage::Promoting => {
                let Some(copied) = copied else { return };
                let ends = Ends { last_stable: mirror.source.last_stable(), high_watermark: mirror.source.end, copied };
                if mirror.drain.observe::<R>(STEP * steps, steps >= mirror.fenced_at, &[ends]) {
                    self.promote(MirrorState::Promoting);
                }
            }
            Stage::Promoted { .. } => {}
        }
    }

    fn promote(&mut self, from: MirrorState) {
        self.cases.hit(if self.mirror.is_planned { Case::MirrorPromoted } else { Case::MirrorFailedOver });
        self.mirror.stage = Stage::Promoted { at: self.mirror.steps };
        self.set_mirror(Some(from), MirrorState::Promoted);
    }

    fn set_mirror(&mut self, from: Option<MirrorState>, to: MirrorState) {
        let Some(topic) = self.record(self.partitions[0]).map(|record| record.topic) else { return };
        let source = from.is_none().then(|| MirrorSource { cluster: "source".to_owned(), topic: None });
        let changes = vec![MirrorChange { topic, from, to: Some(to), source, archive: None }];
        if let Some(Err(reject)) = self.apply_now(&[SetMirror { changes, validate_only: false }.into()]).pop() {
            self.oracle.fail("setup", reject.reason);
        }
    }

    /// As a gateway finds it: from the metadata after a promotion, else from the leader.
    fn mirrored_end(&self) -> Option<Offset> {
        let id = self.partitions[0];
        let from_leader = || Some(self.hosted_by_owner(id)?.partition.bounds().ok()?.high_watermark);
        self.record(id)?.mirrored_to().or_else(from_leader)
    }

    /// The group consumes at the source, and at some time moves here.
    fn step_group(&mut self) {
        let Some(end) = self.mirrored_end() else { return };
        let Mirror { rng, source, group, .. } = &mut self.mirror;
        if rng.chance(10) {
            (group.is_local, group.has_moved) = (true, true);
        } else if rng.chance(300)
            && may_mirror::<R>((group.mirrored.is_some() || group.is_local).then_some(!group.is_local))
        {
            (group.mirrored, group.is_local) = (Some(clamp_mirrored::<R>(source.last_stable(), end)), false);
        }
    }
}
