//! What operators see of a subscription on one partition.

use std::fmt;
use std::sync::Arc;

use esker_metadata_core::mirror::TimersDone;
use esker_types::Offset;
use esker_types::condition::Utc;

use super::api::{Member, Name};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// None: the timers of the partition.
    pub subscription: Option<Name>,
    /// All below is acked: Kafka's share-partition start offset. It is the oldest unacked record if `backlog` is not 0.
    pub start: Offset,
    /// This offset and all above were never delivered.
    pub next: Offset,
    /// Offsets that are not acked, up to the high watermark.
    pub backlog: u64,
    pub in_flight: u64,
    /// Records that wait for redelivery, or for their time.
    pub waiting: u64,
    /// Records that wait to be dead-lettered.
    pub rejected: u64,
    pub blocked_keys: u64,
    pub consumers: Vec<ConsumerStatus>,
    /// Why no further record is delivered now.
    pub reason: Reason,
    /// What the oldest unacked record waits for, if it was delivered before.
    pub oldest: Option<Reason>,
    pub counters: Counters,
    /// Only for timers.
    pub done: Option<TimersDone>,
    pub pending: Vec<Pending>,
}

/// Work that is due now and needs no consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pending {
    /// What waits, such as `dead letters`.
    pub work: &'static str,
    /// The work is stalled for as long as this number stays the same.
    pub progress: i64,
    pub reason: Reason,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerStatus {
    pub member: Member,
    pub connected: bool,
    pub in_flight: u64,
    pub credit: u64,
}

/// Records since this machine started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Including redeliveries.
    pub delivered: u64,
    pub redelivered: u64,
    pub acked: u64,
    pub expired: u64,
    pub filtered: u64,
    /// Indexed by `Cause as usize`. Includes `dropped`.
    pub dead: [u64; Cause::ALL.len()],
    /// Dead letters without a dead-letter topic.
    pub dropped: u64,
    /// Timers that were forwarded, and the sum of their lateness in milliseconds.
    pub forwarded: u64,
    pub late_ms: u64,
    pub cancelled: u64,
    /// Timers whose record was deleted before it was forwarded.
    pub missing: u64,
    /// Timers whose delivery time looks like seconds instead of milliseconds.
    pub in_seconds: u64,
}

/// Why a record became a dead letter. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected = 0,
    /// The last delivery was nacked, or the last retry delay is used up.
    DeliveryLimit = 1,
    /// The lease of the last delivery expired, or its consumer was lost.
    LeaseExpired = 2,
    /// A timer header does not parse.
    BadHeader = 3,
    /// A prepared record was neither confirmed nor cancelled.
    Undecided = 4,
    /// The target of a timer cannot take the record.
    TargetRefused = 5,
}

impl Cause {
    pub const ALL: [Self; 6] = [
        Self::Rejected,
        Self::DeliveryLimit,
        Self::LeaseExpired,
        Self::BadHeader,
        Self::Undecided,
        Self::TargetRefused,
    ];

    /// The value of the header `esker.dead.cause`, and the metric label.
    pub fn name(self) -> &'static str {
        match self {
            Self::Rejected => "rejected",
            Self::DeliveryLimit => "delivery-limit",
            Self::LeaseExpired => "lease-expired",
            Self::BadHeader => "bad-header",
            Self::Undecided => "undecided",
            Self::TargetRefused => "target-refused",
        }
    }

    /// The message of a dead letter that has none of its own.
    pub fn description(self) -> &'static str {
        match self {
            Self::Rejected => "the consumer rejected the record",
            Self::DeliveryLimit => "the record reached the delivery limit",
            Self::LeaseExpired => "the lease of the last delivery expired",
            Self::BadHeader => "a timer header is invalid",
            Self::Undecided => "the prepared record was neither confirmed nor cancelled",
            Self::TargetRefused => "the target topic does not accept the record",
        }
    }
}

/// Why nothing is delivered. Times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    Loading,
    EndOfLog,
    OpenTransaction {
        offset: Offset,
    },
    NoConsumer,
    /// Also if pull consumers are attached and none is fetching.
    NoCredit,
    Quota,
    /// Another consumer is the active one of a failover or exclusive subscription.
    Standby {
        active: Member,
    },
    /// The record at `offset` is in flight. In `Status::reason`, records with its key wait for it.
    KeyBusy {
        offset: Offset,
        consumer: Member,
        until_ms: i64,
    },
    InFlight {
        offset: Offset,
        consumer: Member,
        until_ms: i64,
    },
    DueAt {
        offset: Offset,
        at_ms: i64,
    },
    Limit(Limit),
    /// A dead-letter topic, or the target of timers.
    TargetUnavailable {
        topic: Arc<str>,
        error: String,
    },
    Forwarding,
    Reading {
        offset: Offset,
    },
    ReadFailed {
        offset: Offset,
        error: String,
    },
    /// Acks must be committed before their key moves to another consumer (S15).
    Committing,
    Moving,
    Paused,
}

/// A limit at which new records wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    InFlight,
    Waiting,
    BlockedKeys,
    StateBytes,
    TimeIndex,
}

impl Reason {
    /// A stable name for JSON and metric labels.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Loading => "loading",
            Self::EndOfLog => "end-of-log",
            Self::OpenTransaction { .. } => "open-transaction",
            Self::NoConsumer => "no-consumer",
            Self::NoCredit => "no-credit",
            Self::Quota => "quota",
            Self::Standby { .. } => "standby",
            Self::KeyBusy { .. } => "key-busy",
            Self::InFlight { .. } => "in-flight",
            Self::DueAt { .. } => "not-due",
            Self::Limit(Limit::InFlight) => "in-flight-limit",
            Self::Limit(Limit::Waiting) => "waiting-limit",
            Self::Limit(Limit::BlockedKeys) => "blocked-keys-limit",
            Self::Limit(Limit::StateBytes) => "state-size-limit",
            Self::Limit(Limit::TimeIndex) => "time-index-limit",
            Self::TargetUnavailable { .. } => "target-unavailable",
            Self::Forwarding => "forwarding",
            Self::Reading { .. } => "reading",
            Self::ReadFailed { .. } => "read-failed",
            Self::Committing => "committing",
            Self::Moving => "moving",
            Self::Paused => "paused",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loading => f.write_str("the subscription is loading"),
            Self::EndOfLog => f.write_str("there are no new records"),
            Self::OpenTransaction { offset } => write!(f, "a transaction is open at offset {offset}"),
            Self::NoConsumer => f.write_str("no consumer is connected"),
            Self::NoCredit => f.write_str("no consumer is asking for more records"),
            Self::Quota => f.write_str("the consumers are throttled by their quota"),
            Self::Standby { active } => write!(f, "consumer {active:?} is the active one"),
            Self::KeyBusy { offset, consumer, until_ms } => {
                let until = Utc(*until_ms);
                write!(f, "records wait for offset {offset} with the same key, leased to {consumer:?} until {until}")
            }
            Self::InFlight { offset, consumer, until_ms } => {
                write!(f, "offset {offset} is leased to {consumer:?} until {}", Utc(*until_ms))
            }
            Self::DueAt { offset, at_ms } => write!(f, "offset {offset} is due at {}", Utc(*at_ms)),
            Self::Limit(Limit::InFlight) => {
                f.write_str("too many records are in flight; ack them or raise share.partition.max.record.locks")
            }
            Self::Limit(Limit::Waiting) => f.write_str("too many records wait for redelivery or dead-lettering"),
            Self::Limit(Limit::BlockedKeys) => f.write_str("too many keys wait for earlier records"),
            Self::Limit(Limit::StateBytes) => {
                f.write_str("the subscriptions of this partition have too much unacked state")
            }
            Self::Limit(Limit::TimeIndex) => f.write_str("the time index is full"),
            Self::TargetUnavailable { topic, error } => write!(f, "cannot write to topic {topic:?}: {error}"),
            Self::Forwarding => f.write_str("records are being copied to another topic"),
            Self::Reading { offset } => write!(f, "offset {offset} is being read"),
            Self::ReadFailed { offset, error } => write!(f, "cannot read offset {offset}: {error}"),
            Self::Committing => f.write_str("acks are being committed"),
            Self::Moving => f.write_str("the partition is moving to another gateway"),
            Self::Paused => f.write_str("forwarding is paused"),
        }
    }
}
