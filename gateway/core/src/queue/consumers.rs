//! The consumers of one subscription on one partition. This is not durable: only their leases are.

use std::collections::BTreeMap;

use esker_types::Offset;

use super::api::{Leaving, MEMBER_BYTES_MAX, Member, Refusal};
use super::context::{Context, NEVER};

/// A pull consumer without leases is forgotten this long after its last request.
const IDLE_MS: i64 = 60_000;

#[derive(Debug, Default)]
pub struct Consumer {
    /// Order of arrival. The earliest is the active consumer of a failover subscription.
    arrival: u64,
    /// Set by `Join`.
    pub session: Option<u64>,
    /// Push credit. The last delivery can overdraw the bytes.
    pub records: i64,
    pub bytes: i64,
    /// When it last added credit.
    pub credited: i64,
    /// Its last `Acquire` was empty and it has not been woken since.
    pub is_waiting: bool,
    pub seen: i64,
    pub throttled_until: i64,
    /// It is not connected. At this time its leases end.
    pub leaves: Option<(i64, Leaving)>,
    /// The record that it was last given for a final attempt.
    pub final_attempt: Option<Offset>,
}

impl Consumer {
    pub fn is_attached(&self) -> bool {
        self.leaves.is_none()
    }

    /// When it is to be removed. `held`: it has leases.
    pub fn expiry(&self, held: impl FnOnce() -> bool) -> i64 {
        match self.leaves {
            Some((at, _)) => at,
            None if self.session.is_none() && !self.is_waiting && !held() => self.seen + IDLE_MS,
            None => NEVER,
        }
    }
}

#[derive(Debug, Default)]
pub struct Consumers {
    pub all: BTreeMap<Member, Consumer>,
    arrivals: u64,
}

impl Consumers {
    /// Finds or adds a consumer and marks it as connected.
    pub fn attach(&mut self, cx: &Context, member: &Member) -> Result<&mut Consumer, Refusal> {
        if member.is_empty() || member.len() > MEMBER_BYTES_MAX {
            return Err(Refusal::Invalid("the member id must have 1 to 512 bytes"));
        }
        if self.all.len() >= cx.limits.consumers && !self.all.contains_key(member) {
            return Err(Refusal::TooManyConsumers(self.all.len()));
        }
        let consumer = self.entry(member);
        (consumer.leaves, consumer.seen) = (None, cx.clock);
        Ok(consumer)
    }

    pub fn entry(&mut self, member: &Member) -> &mut Consumer {
        self.arrivals += 1;
        let arrival = self.arrivals;
        self.all.entry(member.clone()).or_insert_with(|| Consumer { arrival, ..Consumer::default() })
    }

    pub fn attached(&self) -> impl Iterator<Item = (&Member, &Consumer)> {
        self.all.iter().filter(|(_, consumer)| consumer.is_attached())
    }

    /// The only one that gets records in the modes `failover` and `exclusive`.
    pub fn active(&self) -> Option<&Member> {
        self.attached().min_by_key(|(_, consumer)| consumer.arrival).map(|(member, _)| member)
    }
}
