//! From our errors to Kafka's (R17). Each path has codes that its clients do not know what to do with.

use esker_kafka::code;
use esker_metadata_core::rights::ResourceKind;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use crate::admin::{Denied, Refusal};

/// For answers about topics, settings and the cluster.
pub fn general(error: &ErrorInfo) -> i16 {
    error.error_code().map_or(code::UNKNOWN_SERVER_ERROR, ErrorCode::kafka)
}

/// For answers about users, rules and quotas: who may not change them lacks a right to the cluster.
pub fn cluster(error: &ErrorInfo) -> i16 {
    match error.error_code() {
        Some(ErrorCode::NotAuthorized) => code::CLUSTER_AUTHORIZATION_FAILED,
        _ => general(error),
    }
}

pub fn denied(denied: Denied) -> i16 {
    match denied.kind {
        ResourceKind::Topic => code::TOPIC_AUTHORIZATION_FAILED,
        ResourceKind::Group => code::GROUP_AUTHORIZATION_FAILED,
        ResourceKind::TransactionalId => code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ResourceKind::Cluster => code::CLUSTER_AUTHORIZATION_FAILED,
    }
}

/// For requests to a coordinator.
pub fn refusal(refusal: Refusal) -> i16 {
    match refusal {
        Refusal::Denied(reason) => denied(reason),
        Refusal::Coordinator(code) => code.kafka(),
        Refusal::Invalid(error) => general(&error),
    }
}

/// For produce. Whatever comes of a move is retriable: the next owner tells duplicates.
pub fn produce(error: ErrorCode) -> i16 {
    match error {
        // An owner that still recovers will be ready soon, and is the right one to ask: Kafka's word for it.
        ErrorCode::Recovering | ErrorCode::FencedEpoch | ErrorCode::TopicDeleted => code::NOT_LEADER_OR_FOLLOWER,
        // A newer epoch is met by a new one or by a new producer id, not by giving up.
        ErrorCode::ProducerFenced => code::INVALID_PRODUCER_EPOCH,
        // Both pass, and nothing was stored. librdkafka gives records up for good when it hears of a quota here.
        ErrorCode::TooManyProducers | ErrorCode::Overloaded => code::NOT_ENOUGH_REPLICAS,
        // The transaction's coordinator can't say now whether the batch belongs to it.
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoading
        | ErrorCode::CoordinatorUnavailable
        | ErrorCode::NotCoordinator => code::NOT_ENOUGH_REPLICAS,
        error => error.kafka(),
    }
}

/// A deletion that met a change of the leader or of the metadata quorum is not a storage error.
pub fn delete_records(error: &ErrorInfo) -> i16 {
    match error.error_code() {
        Some(ErrorCode::TimedOutUnknown | ErrorCode::MetadataUnavailable) => code::REQUEST_TIMED_OUT,
        Some(ErrorCode::FencedEpoch) => code::NOT_LEADER_OR_FOLLOWER,
        _ => read(error),
    }
}

/// For fetches and lookups of offsets: only codes that consumers expect. OFFSET_OUT_OF_RANGE makes them jump, so that it
/// may come from a recovered owner alone.
pub fn read(error: &ErrorInfo) -> i16 {
    match error.error_code() {
        Some(
            error @ (ErrorCode::OffsetOutOfRange
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::UnknownTopic
            | ErrorCode::UnknownPartition
            | ErrorCode::NotAuthorized
            | ErrorCode::UnknownTopicId
            | ErrorCode::FencedEpoch
            | ErrorCode::UnknownEpoch
            // An object is missing or corrupt. Clients report this code; they would retry KAFKA_STORAGE_ERROR forever.
            | ErrorCode::CorruptBatch
            // Of DeleteRecords.
            | ErrorCode::PolicyViolation),
        ) => error.kafka(),
        Some(
            ErrorCode::NotOwner
            | ErrorCode::Moved
            | ErrorCode::Recovering
            | ErrorCode::ShuttingDown
            | ErrorCode::Fenced
            | ErrorCode::TopicDeleted,
        ) => code::NOT_LEADER_OR_FOLLOWER,
        _ => code::KAFKA_STORAGE_ERROR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_during_a_leader_change_gets_the_codes_of_kafka() {
        let errors = [ErrorCode::TimedOutUnknown, ErrorCode::FencedEpoch, ErrorCode::PolicyViolation];
        assert_eq!(errors.map(|error| delete_records(&ErrorInfo::new(error, ""))), [7, 6, 44]);
    }
}
