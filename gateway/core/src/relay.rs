//! The decisions of an entry gateway: the one that a client has reached through a shared address (rules Z7 to Z11).

use core::net::{AddrParseError, SocketAddr};
use std::collections::VecDeque;
use std::marker::PhantomData;

use esker_types::{Rule, Rules};

/// The result of one attempt to append a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    Stored,
    /// It was certainly not stored, and another attempt may succeed.
    Misdirected,
    /// The leader or the link was lost. It may be stored.
    Interrupted,
    /// Any other error. It may be stored.
    Failed,
}

pub trait Forwarded {
    fn is_idempotent(&self) -> bool;
    /// On the client's connection, no earlier batch of its producer was outstanding.
    fn is_oldest(&self) -> bool;
    /// It does not wait for the spool.
    fn is_ready(&self) -> bool;
}

/// The batches of one connection for one partition. `L` identifies a leader.
pub struct ForwardQueue<R, L, B> {
    /// These three are in the client's order. The first is sent again when the second is empty.
    returned: Vec<B>,
    in_flight: VecDeque<B>,
    waiting: VecDeque<B>,
    leader: Option<L>,
    /// The leader has lost the partition, so the batches in flight will probably fail too.
    is_interrupted: bool,
    round: u32,
    rules: PhantomData<R>,
}

pub struct Dispatch<'a, B> {
    pub batch: &'a mut B,
    /// After a misdirected batch, a leader rejects the rest of its round.
    pub round: u32,
    pub oldest: bool,
}

impl<R, L, B> Default for ForwardQueue<R, L, B> {
    fn default() -> Self {
        let (returned, in_flight, waiting) = Default::default();
        Self { returned, in_flight, waiting, leader: None, is_interrupted: false, round: 0, rules: PhantomData }
    }
}

impl<R: Rules, L: PartialEq, B: Forwarded> ForwardQueue<R, L, B> {
    pub fn push(&mut self, batch: B) {
        self.waiting.push_back(batch);
    }

    pub fn is_empty(&self) -> bool {
        self.in_flight.is_empty() && self.waiting.is_empty()
    }

    pub fn first_waiting(&mut self) -> Option<&mut B> {
        self.waiting.front_mut()
    }

    /// The batch that the next [`Self::finish`] is about.
    pub fn first_in_flight(&mut self) -> Option<&mut B> {
        self.in_flight.front_mut()
    }

    /// The next batch that may go to the current leader.
    pub fn dispatch(&mut self, leader: L) -> Option<Dispatch<'_, B>> {
        let is_new = self.leader.as_ref() != Some(&leader);
        if self.is_interrupted || (is_new && !self.in_flight.is_empty()) {
            return None;
        }
        let batch = match R::holds(Rule::ForwardInOrder) {
            true => self.waiting.pop_front_if(|batch| batch.is_ready())?,
            false => self.waiting.remove(self.waiting.iter().position(B::is_ready)?)?,
        };
        let oldest = batch.is_oldest() || (is_new && !R::holds(Rule::EntryNamesOldest));
        self.leader = Some(leader);
        self.in_flight.push_back(batch);
        Some(Dispatch { batch: self.in_flight.back_mut()?, round: self.round, oldest })
    }

    /// Returns the batches whose last result goes to the client. `has_time`: this one may still be sent again.
    pub fn finish(&mut self, attempt: Attempt, has_time: bool) -> Vec<B> {
        let Some(batch) = self.in_flight.pop_front() else { return Vec::new() };
        self.is_interrupted |= matches!(attempt, Attempt::Misdirected | Attempt::Interrupted);
        let is_safe = attempt == Attempt::Misdirected || batch.is_idempotent() || !R::holds(Rule::ForwardResendsSafely);
        let resends = attempt != Attempt::Stored && self.is_interrupted && is_safe && has_time;
        self.returned.push(batch);
        // If this one may be stored, the earlier ones could only follow it.
        let finished = if resends { Vec::new() } else { std::mem::take(&mut self.returned) };
        if self.is_interrupted && self.in_flight.is_empty() {
            self.returned.drain(..).rev().for_each(|batch| self.waiting.push_front(batch));
            (self.is_interrupted, self.round) = (false, self.round.wrapping_add(1));
        }
        finished
    }
}

/// A transaction coordinator ignores a producer's older connections, and orders links by the time they opened. An entry gateway
/// that was paused does not know how old a request is. Only a retry is certain to be newer than the link.
#[derive(Default)]
pub struct TransactionGate {
    has_requested_retry: bool,
}

impl TransactionGate {
    /// For an open link. False: respond with a retriable error.
    pub fn admits<R: Rules>(&mut self) -> bool {
        std::mem::replace(&mut self.has_requested_retry, true) || !R::holds(Rule::RelayLinkFirst)
    }
}

/// RELAY_OPEN: the client as the entry gateway has authenticated it (Z11).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RelayedClient {
    #[prost(string, tag = "1")]
    pub principal: String,
    #[prost(uint64, optional, tag = "2")]
    pub generation: Option<u64>,
    #[prost(string, tag = "3")]
    pub address: String,
    #[prost(string, tag = "4")]
    pub listener: String,
    /// The listener of the entry gateway does.
    #[prost(bool, tag = "5")]
    pub enforces_acls: bool,
}

impl RelayedClient {
    /// The address that host ACLs apply to. `link` is the entry gateway's.
    pub fn host<R: Rules>(&self, link: &str) -> Result<SocketAddr, AddrParseError> {
        if R::holds(Rule::RelayKeepsClient) { &self.address } else { link }.parse()
    }

    /// The listeners of two gateways differ during a rolling restart. The stricter one applies.
    pub fn needs_acls(&self, are_enforced_here: bool) -> bool {
        self.enforces_acls || are_enforced_here
    }
}
