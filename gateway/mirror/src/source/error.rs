//! Errors of requests to the source.

use esker_kafka::{Api, bounded, code};

pub const BROKER_NOT_AVAILABLE: i16 = 8;
pub const REPLICA_NOT_AVAILABLE: i16 = 9;
pub const NETWORK_EXCEPTION: i16 = 13;
pub const NOT_ENOUGH_REPLICAS_AFTER_APPEND: i16 = 20;
pub const INVALID_TIMESTAMP: i16 = 32;
pub const NOT_CONTROLLER: i16 = 41;
pub const SECURITY_DISABLED: i16 = 54;
const DENIED: [i16; 3] =
    [code::TOPIC_AUTHORIZATION_FAILED, code::GROUP_AUTHORIZATION_FAILED, code::CLUSTER_AUTHORIZATION_FAILED];

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum SourceError {
    /// The connection failed or timed out. The request may have been executed.
    #[error("{address}: {reason}")]
    Unreachable { address: String, during: Option<Api>, reason: String },
    /// TLS or SASL failed.
    #[error("{address}: {reason}")]
    Authentication { address: String, reason: String },
    /// The response is malformed, or the broker lacks the API.
    #[error("{address}: {reason}")]
    Protocol { address: String, reason: String },
    #[error("{address}: a response of {bytes} bytes exceeds the limit of {max}")]
    TooLarge { address: String, bytes: usize, max: usize },
    /// The broker returned an error code.
    #[error("{what}: {}{detail}", describe(*code))]
    Rejected { what: String, code: i16, detail: String },
}

impl SourceError {
    pub fn rejected(what: impl Into<String>, code: i16) -> Self {
        Self::Rejected { what: what.into(), code, detail: String::new() }
    }

    pub fn code(&self) -> Option<i16> {
        if let Self::Rejected { code, .. } = self { Some(*code) } else { None }
    }

    pub fn is_denied(&self) -> bool {
        self.code().is_some_and(|code| DENIED.contains(&code))
    }

    pub fn retriable(&self) -> bool {
        const RETRIABLE: [i16; 21] = [
            code::UNKNOWN_TOPIC_OR_PARTITION,
            code::LEADER_NOT_AVAILABLE,
            code::NOT_LEADER_OR_FOLLOWER,
            code::REQUEST_TIMED_OUT,
            BROKER_NOT_AVAILABLE,
            REPLICA_NOT_AVAILABLE,
            NETWORK_EXCEPTION,
            code::COORDINATOR_LOAD_IN_PROGRESS,
            code::COORDINATOR_NOT_AVAILABLE,
            code::NOT_COORDINATOR,
            code::NOT_ENOUGH_REPLICAS,
            NOT_ENOUGH_REPLICAS_AFTER_APPEND,
            NOT_CONTROLLER,
            code::KAFKA_STORAGE_ERROR,
            code::FENCED_LEADER_EPOCH,
            code::UNKNOWN_LEADER_EPOCH,
            code::OFFSET_NOT_AVAILABLE,
            code::UNSTABLE_OFFSET_COMMIT,
            code::THROTTLING_QUOTA_EXCEEDED,
            code::UNKNOWN_TOPIC_ID,
            code::INCONSISTENT_TOPIC_ID,
        ];
        matches!(self, Self::Unreachable { .. }) || self.code().is_some_and(|code| RETRIABLE.contains(&code))
    }
}

/// Turns the error code of a response into a result. `what` names the request and its object.
pub fn accepted(code: i16, message: Option<&str>, what: impl FnOnce() -> String) -> Result<(), SourceError> {
    if code == code::NONE {
        return Ok(());
    }
    // With these codes, Kafka's message is a dump of the request.
    let detail = message
        .filter(|text| !text.is_empty() && !DENIED.contains(&code))
        .map(|text| format!(" ({})", printable(text)));
    Err(SourceError::Rejected { what: what(), code, detail: detail.unwrap_or_default() })
}

/// Text from the source, made safe for a terminal and a log line.
pub fn printable(text: &str) -> String {
    bounded(text).replace(char::is_control, " ")
}

fn describe(code: i16) -> String {
    let text = match code {
        code::OFFSET_OUT_OF_RANGE => "OFFSET_OUT_OF_RANGE",
        code::CORRUPT_MESSAGE => "CORRUPT_MESSAGE",
        code::UNKNOWN_TOPIC_OR_PARTITION => "UNKNOWN_TOPIC_OR_PARTITION",
        code::LEADER_NOT_AVAILABLE => "LEADER_NOT_AVAILABLE",
        code::NOT_LEADER_OR_FOLLOWER => "NOT_LEADER_OR_FOLLOWER",
        code::REQUEST_TIMED_OUT => "REQUEST_TIMED_OUT",
        code::MESSAGE_TOO_LARGE => "MESSAGE_TOO_LARGE; raise the topic's max.message.bytes",
        code::COORDINATOR_LOAD_IN_PROGRESS => "COORDINATOR_LOAD_IN_PROGRESS",
        code::COORDINATOR_NOT_AVAILABLE => "COORDINATOR_NOT_AVAILABLE",
        code::NOT_COORDINATOR => "NOT_COORDINATOR",
        code::NOT_ENOUGH_REPLICAS | NOT_ENOUGH_REPLICAS_AFTER_APPEND => "NOT_ENOUGH_REPLICAS",
        code::UNKNOWN_MEMBER_ID => "UNKNOWN_MEMBER_ID; the group has active members",
        code::TOPIC_AUTHORIZATION_FAILED => "TOPIC_AUTHORIZATION_FAILED; `esker mirror check` prints the ACLs",
        code::GROUP_AUTHORIZATION_FAILED => "GROUP_AUTHORIZATION_FAILED; `esker mirror check` prints the ACLs",
        code::CLUSTER_AUTHORIZATION_FAILED => "CLUSTER_AUTHORIZATION_FAILED; `esker mirror check` prints the ACLs",
        INVALID_TIMESTAMP => "INVALID_TIMESTAMP; raise the topic's limits on timestamps",
        code::UNSUPPORTED_SASL_MECHANISM => "UNSUPPORTED_SASL_MECHANISM",
        code::ILLEGAL_SASL_STATE => "ILLEGAL_SASL_STATE; this listener does not use SASL",
        code::UNSUPPORTED_VERSION => "UNSUPPORTED_VERSION",
        code::INVALID_REQUEST => "INVALID_REQUEST",
        code::POLICY_VIOLATION => "POLICY_VIOLATION",
        SECURITY_DISABLED => "SECURITY_DISABLED; the cluster has no authorizer",
        code::KAFKA_STORAGE_ERROR => "KAFKA_STORAGE_ERROR",
        code::SASL_AUTHENTICATION_FAILED => "SASL_AUTHENTICATION_FAILED",
        code::FENCED_LEADER_EPOCH => "FENCED_LEADER_EPOCH",
        code::UNKNOWN_LEADER_EPOCH => "UNKNOWN_LEADER_EPOCH",
        code::OFFSET_NOT_AVAILABLE => "OFFSET_NOT_AVAILABLE",
        code::INVALID_RECORD => "INVALID_RECORD",
        code::UNSTABLE_OFFSET_COMMIT => "UNSTABLE_OFFSET_COMMIT; an open transaction holds the offset",
        code::UNKNOWN_TOPIC_ID => "UNKNOWN_TOPIC_ID",
        other => return format!("Kafka error code {other}"),
    };
    text.to_owned()
}
