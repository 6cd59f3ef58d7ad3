//! Group APIs: between Kafka's encodings and the coordinators' plain requests. Whatever a coordinator decides is decided
//! there; here stand only names and versions. `crate::admin` authorizes.

pub mod admin;
pub mod consumer;
pub mod members;
pub mod offsets;

use std::collections::BTreeSet;
use std::time::Duration;

use esker_gateway_core::groups as core;
use esker_gateway_data::ids::random;
use esker_kafka::code;
use esker_types::ErrorCode;

use super::errors;
use super::session::Session;

/// The coordinator's response, or the code of a missing permission.
async fn ask(session: &Session, request: core::Request) -> Result<core::Response, i16> {
    crate::admin::groups::call(session.caller(), request).await.map_err(errors::denied)
}

/// The code for a result of [`ask`] that is not the expected success.
fn failure(result: Result<core::Response, i16>) -> i16 {
    result.map_or_else(|code| code, |response| response.refusal().map_or(code::UNKNOWN_SERVER_ERROR, ErrorCode::kafka))
}

/// Each name once, in the order of the request.
fn distinct(mut names: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

/// Of an outcome that says nothing else.
fn error_code<T>(outcome: &Result<T, ErrorCode>) -> i16 {
    outcome.as_ref().err().map_or(code::NONE, |code| code.kafka())
}

/// Milliseconds of a client; negative ones are none at all.
fn duration(milliseconds: i32) -> Duration {
    Duration::from_millis(u64::try_from(milliseconds).unwrap_or(0))
}

/// What makes a member id unique. None: the system gives no random numbers.
fn fresh() -> Option<[u8; 16]> {
    random().ok()
}
