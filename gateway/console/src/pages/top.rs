//! What every page has at its top: where one is, who one is, and whether the cluster needs a person.

use esker_client::native::ClusterStatus;
use esker_types::{ConditionInfo, Severity};

use crate::caller::Caller;

pub struct Top {
    /// The word in the menu that is marked.
    pub page: &'static str,
    pub health: Health,
    pub user: Option<String>,
    pub token: String,
}

pub struct Health {
    /// `ok`, `warn`, `page` or `unknown`: a class, and a sign beside it.
    pub tone: &'static str,
    pub line: String,
    /// Without what changes every second: it is read out when it changes.
    pub short: String,
    /// Conditions beside the one in `line`.
    pub more: usize,
}

impl Top {
    pub async fn of(caller: &Caller, page: &'static str) -> Self {
        let health = match caller.link.status().await {
            Ok(status) => Health::of(&status),
            Err(error) => Health::new("unknown", format!("Cluster health is unknown: {error}")),
        };
        Self { page, health, user: caller.user.clone(), token: caller.token.clone() }
    }
}

impl Health {
    pub fn new(tone: &'static str, line: impl Into<String>) -> Self {
        let line = line.into();
        Self { tone, short: line.clone(), line, more: 0 }
    }

    /// The first line of `esker cluster status`.
    pub fn of(status: &ClusterStatus) -> Self {
        match status.conditions.as_slice() {
            [] if status.checked => match status.silence() {
                Some(silence) => Self::new("warn", silence),
                None => Self::new("ok", "All is well"),
            },
            [] => Self::new("unknown", "The gateway runs an older version, which does not report cluster health"),
            [worst, others @ ..] => {
                let short = format!("{}: {}", worst.title, worst.what);
                Self { tone: tone(worst), line: worst.to_string(), short, more: others.len() }
            }
        }
    }

    pub fn sign(&self) -> &'static str {
        sign(self.tone)
    }
}

pub fn tone(condition: &ConditionInfo) -> &'static str {
    if condition.severity() == Severity::Page { "page" } else { "warn" }
}

/// Colour never says it alone.
pub fn sign(tone: &str) -> &'static str {
    match tone {
        "ok" => "✓",
        "warn" => "!",
        "page" => "✕",
        _ => "?",
    }
}
