//! The result of an append at its leader.

use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::partition::Handle;
use esker_gateway_data::telemetry::usage::Door;
use esker_gateway_data::write::append::Submitted;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

/// Also the response to APPEND.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Appended {
    #[prost(message, optional, tag = "1")]
    pub error: Option<ErrorInfo>,
    #[prost(int64, tag = "2")]
    pub base_offset: i64,
    #[prost(int64, tag = "3")]
    pub append_time_ms: i64,
    #[prost(int64, tag = "4")]
    pub log_start: i64,
}

impl Appended {
    pub fn failed(error: ErrorInfo) -> Self {
        Self { error: Some(error), base_offset: -1, append_time_ms: -1, log_start: -1 }
    }

    pub async fn wait(gateway: &Gateway, handle: &Handle, submitted: Submitted) -> Self {
        let Ok(outcome) = submitted.outcome.await else {
            return Self::failed(ErrorInfo::new(ErrorCode::Moved, "the partition moved while the batch was in flight"));
        };
        let log_start = handle.news().log_start;
        match outcome {
            Ok(completed) => {
                handle.counters(&gateway.telemetry.usage).taken(Door::Kafka, submitted.amount);
                Self {
                    error: None,
                    base_offset: completed.base_offset,
                    append_time_ms: submitted.append_time_ms,
                    log_start,
                }
            }
            Err(refusal) => Self { log_start, ..Self::failed(ErrorInfo::new(refusal.code, refusal.reason)) },
        }
    }
}
