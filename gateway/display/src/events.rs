//! Events with their moments, by the clock of whoever asks.

use std::time::{SystemTime, UNIX_EPOCH};

use esker_client::{Admin, Error};
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Event {
    pub at_ms: i64,
    /// `condition`, `over` or `node`.
    pub kind: String,
    pub what: String,
    /// Who saw it.
    pub node: String,
}

/// The newest first.
pub async fn list(admin: &Admin) -> Result<Vec<Event>, Error> {
    // Nodes tell ages at once, and the answer may wait for one that is silent.
    let now = now_ms();
    let told = admin.events().await?.into_iter();
    Ok(told
        .map(|of| Event { at_ms: now.saturating_sub_unsigned(of.age_ms), kind: of.kind, what: of.what, node: of.node })
        .collect())
}

pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
