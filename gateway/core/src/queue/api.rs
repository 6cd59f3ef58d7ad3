//! Requests to the queue machine of one partition, and its responses.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use esker_types::Offset;

use super::event::{Delivery, Event, Forwarded, JobId, Target};
use super::scan::Chunk;
use super::settings::{Settings, TimerSettings};
use super::status::{Reason, Status};

/// The name of a subscription: a group id. Never empty.
pub type Name = Arc<str>;
/// Identifies a consumer across connections and leaders. Leases belong to it, so the caller includes the principal.
pub type Member = Arc<str>;
/// Identifies one delivery of a partition. It rises, across leaders as far as their clocks agree.
pub type DeliveryId = u64;

/// Longest [`Member`], in bytes.
pub const MEMBER_BYTES_MAX: usize = 512;
/// The message of a reject is cut to this many bytes.
pub const MESSAGE_BYTES_MAX: usize = 256;

/// Offsets from `first` to `last`, both inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub first: Offset,
    pub last: Offset,
}

impl Span {
    pub const fn new(first: Offset, last: Offset) -> Self {
        Self { first, last }
    }

    pub const fn one(offset: Offset) -> Self {
        Self::new(offset, offset)
    }

    pub const fn count(self) -> u64 {
        self.last.abs_diff(self.first).saturating_add(1)
    }

    /// Whether a log can have these offsets.
    pub const fn is_valid(self) -> bool {
        0 <= self.first && self.first <= self.last && self.last < Offset::MAX
    }
}

/// Unless a variant says otherwise, the response is [`Response::Done`] or [`Response::Refused`] and is sent at once.
#[derive(Clone, Debug)]
pub enum Request {
    /// Attaches a push consumer, without credit. It replaces an earlier `session` of the same member and keeps its leases.
    Join { subscription: Name, member: Member, session: u64 },
    /// Adds credit. A delivery uses [`Delivery::records`] and [`Delivery::charged`] of it.
    Credit { subscription: Name, member: Member, session: u64, records: u32, bytes: u64 },
    /// Detaches a consumer. Ignored if the member has joined with another session since; pull consumers use session 0.
    /// Answered when committed.
    Leave { subscription: Name, member: Member, session: u64, leases: Leaving },
    /// The consumer is over its quota: it gets no lease for this long, and its leases are extended by as much.
    Throttle { subscription: Name, member: Member, duration: Duration },
    /// Leases what is available now; no `Join` is needed. [`Response::Acquired`]. If that is empty, one [`Event::Ready`] follows
    /// when it is worth asking again.
    Acquire(Acquire),
    /// [`Response::Acked`], when committed.
    Ack(Ack),

    /// Acks records as an operator. They must be unacked or directly follow what was delivered. [`Response::Changed`], when
    /// committed.
    Skip { subscription: Name, span: Span },
    /// Makes acked records unacked again, with delivery count 0; all or none. [`Response::Redriven`], when committed.
    Redrive { subscription: Name, spans: Vec<Span> },
    /// [`Response::Described`], when the state that it shows is committed. None: all subscriptions and the timers.
    Describe { subscription: Option<Name> },

    /// [`Response::Events`], as soon as there is one. A second request ends the first with an empty list.
    Events,
    /// Answered when the start offsets of new subscriptions are committed.
    Configure(Config),
    /// The current bounds of the data log. `probe` names the [`Event::Probe`] after which they were read.
    Log { bounds: LogBounds, probe: Option<JobId> },
    /// The result of [`Event::Read`].
    Read(Chunk),
    /// The result of [`Event::Route`]. The error is shown to operators, and the machine asks again after a second.
    Routed { job: JobId, target: Result<Target, String> },
    /// The result of [`Event::Forward`].
    Forwarded { job: JobId, outcome: Forwarded },
    /// The result of [`Event::Index`]: the offset of the committed batch.
    Indexed { job: JobId, offset: Result<Offset, String> },
    /// [`Response::Floor`], when the state that it rests on is committed.
    Floor,
    /// [`Response::Copy`], when that state is committed.
    Copy,
    /// Before a planned move: stops deliveries for 5 s and appends all leases. Answered when committed.
    Drain,
}

#[derive(Clone, Debug)]
pub enum Response {
    Done,
    Refused(Refusal),
    Acquired(Result<Delivery, Reason>),
    /// `refused`: offsets that are not leased to this member (under this delivery). The others were applied.
    /// `revoked`: leases that ended because they follow a nacked or released record on its ordering key (S7).
    Acked {
        refused: Vec<Span>,
        revoked: Vec<Span>,
    },
    Changed {
        records: u64,
    },
    /// `gone`: offsets below the log start. Records that compaction removed count in `records`, and are acked when they are read.
    Redriven {
        records: u64,
        gone: Vec<Span>,
    },
    Described(Vec<Status>),
    Events(Vec<Event>),
    /// Retention must keep this offset and all above. `Offset::MAX`: nothing is held back.
    Floor(Offset),
    /// The backup for the bucket. Equal `changes` of one machine mean equal bytes.
    Copy {
        bytes: Bytes,
        changes: u64,
    },
}

/// Why a request changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No `Configure` has listed it yet. Retriable.
    #[error("the subscriptions of this partition are loading; retry")]
    Loading,
    #[error("the subscription does not exist on this partition")]
    UnknownSubscription,
    #[error("the consumer is not attached to this partition; subscribe again")]
    UnknownConsumer,
    #[error("the subscription is exclusive and already has consumer {0:?}")]
    Exclusive(Member),
    #[error("the subscription already has {0} consumers on this partition")]
    TooManyConsumers(usize),
    /// Kafka's INVALID_REQUEST.
    #[error("{0}")]
    Invalid(&'static str),
    /// Only with [`Ack::atomic`]. Kafka's INVALID_RECORD_STATE.
    #[error("offset {0} is not leased to this consumer")]
    NotLeased(Offset),
    #[error(
        "offset {offset} has not been delivered yet (the next is {next}); to skip ahead, run `esker subscription reset`"
    )]
    NotDelivered { offset: Offset, next: Offset },
    /// Retriable.
    #[error("the subscription would have more than {0} unacked records on this partition; let its consumers catch up")]
    Full(u64),
}

/// What happens to the leases of a consumer that leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leaving {
    /// They end at once and the deliveries are not counted.
    Release,
    /// They end at once as failed deliveries.
    Nack,
    /// The connection was lost: they stay for 1 s, then end as failed deliveries unless the member is back.
    Lost,
}

#[derive(Clone, Debug)]
pub struct Acquire {
    pub subscription: Name,
    pub member: Member,
    pub records: u32,
    /// The first batch is delivered even if it is larger.
    pub bytes: u64,
    /// Never exceed `records`. Otherwise the last batch is leased to its end.
    pub strict: bool,
}

#[derive(Clone, Debug)]
pub struct Ack {
    pub subscription: Name,
    pub member: Member,
    /// Ascending and disjoint if `atomic`; otherwise applied in this order.
    pub ranges: Vec<AckRange>,
    /// All or none, as share groups require; offsets below the start offset are ignored. Otherwise each offset is judged alone,
    /// and a repeated `Accept` succeeds.
    pub atomic: bool,
    /// The append may wait for the host's linger. False if the consumer is idle until it has the response.
    pub may_wait: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AckRange {
    pub span: Span,
    /// If set, only leases of this delivery match.
    pub delivery: Option<DeliveryId>,
    pub verdict: Verdict,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Also for offsets without a record (Kafka's Gap).
    Accept,
    /// A failed delivery (Kafka's Release). Without a delay the subscription's backoff applies.
    Nack { delay: Option<Duration> },
    /// Dead-letter it now.
    Reject { message: Arc<str> },
    /// The application never saw it: deliver it again at once, and do not count this delivery.
    Release,
    /// Restart the lease.
    Renew,
}

/// `start <= stable <= high_watermark`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogBounds {
    pub start: Offset,
    /// The last stable offset, exclusive.
    pub stable: Offset,
    pub high_watermark: Offset,
}

/// All that the metadata says about the queues of this partition.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// Name and partition index of the data topic, for the headers of dead letters.
    pub topic: Arc<str>,
    pub partition: i32,
    /// Its id, which a recreated topic of the same name does not have.
    pub topic_id: Arc<str>,
    /// Every gateway can read the number of blocked records in the state log.
    pub stores_blocked_records: bool,
    /// State of a subscription that is not listed is deleted, unless its id is above this: then this view is too old to know it.
    pub as_of: u64,
    pub subscriptions: Vec<SubscriptionSpec>,
    /// None deletes pending timers. To keep them without forwarding, set [`TimerSettings::paused`].
    pub timers: Option<TimerSettings>,
}

#[derive(Clone, Debug)]
pub struct SubscriptionSpec {
    pub name: Name,
    /// Higher for a subscription that is created later under the same name, for example the metadata index of its creation.
    pub id: u64,
    /// Used only if the machine has no state for it (S17).
    pub start: Offset,
    pub settings: Settings,
}
