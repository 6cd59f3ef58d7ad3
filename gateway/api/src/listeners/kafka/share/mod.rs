//! Share groups (KIP-932). Members are kept by the group coordinator, and records by [`esker_gateway_services::queues`]: a share group is a
//! subscription of each of its topics.

pub mod acks;
pub mod fetch;
pub mod members;
pub mod offsets;
mod sessions;

use std::collections::BTreeSet;

use esker_kafka::share_fetch::{Leader, NodeEndpoint};
use esker_kafka::{Uuid, bounded, code};
use esker_metadata_core::GroupSettings;
use esker_metadata_core::group_settings::queues::LOCK_DURATION;
use esker_metadata_core::queues::SubscriptionKind;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, TopicId};

pub use self::sessions::ShareSessions;
use esker_gateway_data::cluster::owner_hint;

use super::brokers::{self, Broker, broker_id};
use super::errors;
use super::session::Session;
use crate::admin::Refusal;

/// A topic id and a partition index, as the client sent them.
type Key = (Uuid, i32);

/// A Kafka error code with its message.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Failure {
    code: i16,
    message: String,
}

impl Failure {
    fn new(code: i16, message: impl Into<String>) -> Self {
        Self { code, message: bounded(message.into()) }
    }

    fn invalid(message: &str) -> Self {
        Self::new(code::INVALID_REQUEST, message)
    }

    /// For one partition of ShareFetch or ShareAcknowledge: only codes that share consumers expect.
    fn of_partition(error: ErrorInfo) -> Self {
        let code = match error.error_code() {
            // The next heartbeat creates the subscription, or reports why it cannot.
            Some(ErrorCode::UnknownGroup | ErrorCode::InconsistentGroupProtocol) => code::UNKNOWN_TOPIC_OR_PARTITION,
            Some(ErrorCode::Precondition) => code::INVALID_RECORD_STATE,
            Some(ErrorCode::InvalidRequest) => code::INVALID_REQUEST,
            Some(ErrorCode::OffsetOutOfRange | ErrorCode::PolicyViolation) => code::KAFKA_STORAGE_ERROR,
            _ => errors::read(&error),
        };
        Self::new(code, error.message)
    }
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        let message = match refusal.clone() {
            Refusal::Denied(denied) => ErrorInfo::from(denied).message,
            Refusal::Invalid(error) => error.message,
            Refusal::Coordinator(ErrorCode::UnknownGroup) => "the group is not a share group, or does not exist".into(),
            Refusal::Coordinator(ErrorCode::GroupNotEmpty) => "the group has members: stop them first".into(),
            Refusal::Coordinator(ErrorCode::InvalidGroupId) => "the group id is empty".into(),
            Refusal::Coordinator(_) => "the group's coordinator is not available".into(),
        };
        Self::new(errors::refusal(refusal), message)
    }
}

/// The error code and message of a response.
fn fields(failure: Option<Failure>) -> (i16, Option<String>) {
    failure.map_or((code::NONE, None), |failure| (failure.code, Some(failure.message)))
}

/// The APIs are always advertised, so that a client of a cluster that is not finalized gets this error. Some would wait forever.
fn check_version(session: &Session) -> Result<(), Failure> {
    match crate::admin::share::is_enabled(session.gateway()) {
        true => Ok(()),
        false => Err(Failure::new(
            code::UNSUPPORTED_VERSION,
            "share groups require cluster version 10: upgrade all nodes, then run `esker cluster finalize`",
        )),
    }
}

fn lock_timeout_ms(session: &Session, group: &str) -> i32 {
    let timeout = |settings: &GroupSettings| settings.queue_number(SubscriptionKind::Share, LOCK_DURATION);
    let own = session.gateway().cluster.view.read(|state| state.group(group).map(|group| timeout(&group.settings)));
    i32::try_from(own.unwrap_or_else(|| timeout(&GroupSettings::NONE))).unwrap_or(i32::MAX)
}

/// The leaders that one response names.
#[derive(Default)]
struct Leaders(BTreeSet<i32>);

impl Leaders {
    /// The current leader of the partition, if one of the codes says that it has changed.
    fn of(&mut self, session: &Session, (topic, index): Key, codes: &[i16]) -> Leader {
        if !codes.iter().any(|code| matches!(*code, code::NOT_LEADER_OR_FOLLOWER | code::FENCED_LEADER_EPOCH)) {
            return Leader::default();
        }
        let hint = session.gateway().cluster.view.read(|state| {
            let partition = state.live_topic(TopicId(topic.0))?.partitions.get(usize::try_from(index).ok()?)?;
            Some(owner_hint(state, *partition)).filter(|hint| hint.gateway != 0)
        });
        let Some(hint) = hint else { return Leader { leader_id: -1, leader_epoch: -1 } };
        let leader_id = broker_id(hint.gateway.into());
        self.0.insert(leader_id);
        Leader { leader_id, leader_epoch: i32::try_from(hint.epoch).unwrap_or(i32::MAX) }
    }

    fn endpoints(&self, session: &Session) -> Vec<NodeEndpoint> {
        let endpoint = |b: Broker| NodeEndpoint { node_id: b.id, host: b.host, port: b.port, rack: b.rack };
        brokers::named(session, &self.0).into_iter().map(endpoint).collect()
    }
}

/// Groups partitions, which are in the order of their keys, by topic.
fn by_topic<T>(partitions: impl Iterator<Item = (Key, T)>) -> Vec<(Uuid, Vec<T>)> {
    let mut topics: Vec<(Uuid, Vec<T>)> = Vec::new();
    for ((topic, _), partition) in partitions {
        match topics.last_mut() {
            Some((last, partitions)) if *last == topic => partitions.push(partition),
            _ => topics.push((topic, vec![partition])),
        }
    }
    topics
}
