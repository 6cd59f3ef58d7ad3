//! What the subscriptions and timers of one machine share.

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_types::{Offset, Rule};

use super::api::{DeliveryId, LogBounds, Name};
use super::event::{Event, JobId};
use super::settings::Limits;
use crate::machine::Seq;

/// A time that never comes.
pub const NEVER: i64 = i64::MAX;

/// How much longer a delay can become if the wall clock is wrong.
const AGES_LAG_MAX_MS: i64 = 30_000;

pub struct Context {
    pub limits: Limits,
    /// A function, not a type parameter: the machine is then compiled once, with this crate's optimisation.
    pub holds: fn(Rule) -> bool,
    pub topic: Arc<str>,
    pub topic_id: Arc<str>,
    pub partition: i32,
    pub bounds: LogBounds,
    /// Milliseconds since the Unix epoch: the wall clock at the first event, plus monotonic time. It times leases and backoff.
    pub clock: i64,
    /// Dates the records that are written.
    pub wall: i64,
    /// The clock that does not leap ahead. It times timers and retention. None before the first tick.
    pub ages: Option<i64>,
    /// `clock` at the last tick. Only a tick reads `ages`, so requests must not postpone the next one.
    pub ticked: i64,
    /// The append that the current event makes, if it makes one.
    pub appending: Seq,
    pub committed: Seq,
    /// The subscriptions together have reached [`Limits::state_bytes`].
    pub is_full: bool,
    /// Nothing is delivered before this time, because the partition is about to move.
    pub moving_until: i64,
    pub events: Vec<Event>,
    /// Events that leave when all appends up to the current one are committed.
    pub after_commit: Vec<Event>,
    /// The owner of each job in progress.
    pub jobs: BTreeMap<JobId, Name>,
    last_job: JobId,
    last_delivery: DeliveryId,
}

impl Context {
    pub fn new(limits: Limits, holds: fn(Rule) -> bool) -> Self {
        Self {
            limits,
            holds,
            topic: "".into(),
            topic_id: "".into(),
            partition: 0,
            bounds: LogBounds::default(),
            clock: 0,
            wall: 0,
            ages: None,
            ticked: 0,
            appending: 1,
            committed: 0,
            is_full: false,
            moving_until: 0,
            events: Vec::new(),
            after_commit: Vec::new(),
            jobs: BTreeMap::new(),
            last_job: 0,
            last_delivery: 0,
        }
    }

    pub fn holds(&self, rule: Rule) -> bool {
        (self.holds)(rule)
    }

    /// The time from which a delay counts. `ages` trails the true time by a varying amount, so a delay that began at
    /// `ages` could end early.
    pub fn delay_start(&self, ages: i64) -> i64 {
        self.wall.clamp(ages, ages.saturating_add(AGES_LAG_MAX_MS))
    }

    pub fn job(&mut self, owner: &Name) -> JobId {
        self.last_job += 1;
        self.jobs.insert(self.last_job, owner.clone());
        self.last_job
    }

    /// Derived from the clock, so that a late ack for an earlier leader's delivery matches none of ours.
    pub fn delivery(&mut self) -> DeliveryId {
        self.last_delivery = (self.last_delivery + 1).max(self.clock.unsigned_abs() << 12);
        self.last_delivery
    }

    /// Records may be read up to this offset, exclusive (S4).
    pub fn readable(&self, committed: bool) -> Offset {
        match committed && self.holds(Rule::QueueStopsAtStable) {
            true => self.bounds.stable,
            false => self.bounds.high_watermark,
        }
    }
}
