use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Config;

/// How clients prove who they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Mechanism {
    #[serde(rename = "scram-sha-256", alias = "SCRAM-SHA-256")]
    ScramSha256,
    #[serde(rename = "scram-sha-512", alias = "SCRAM-SHA-512")]
    ScramSha512,
    /// The password itself, so that it needs TLS.
    #[serde(alias = "PLAIN")]
    Plain,
    /// A token of an identity provider, which needs it too.
    #[serde(alias = "OAUTHBEARER")]
    Oauthbearer,
}

impl Mechanism {
    /// As clients name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
            Self::Plain => "PLAIN",
            Self::Oauthbearer => "OAUTHBEARER",
        }
    }

    /// Whoever reads along could log in.
    pub fn tells(self) -> bool {
        matches!(self, Self::Plain | Self::Oauthbearer)
    }
}

/// What a door asks about those who come in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Rights {
    /// `rules` if the door has a login, else `all`.
    #[default]
    Auto,
    /// Everybody may do what a rule allows.
    Rules,
    /// Everybody may do everything, and what no rule allows is counted: to close a running cluster in steps.
    Observe,
    /// Everybody may do everything.
    All,
}

impl Rights {
    /// Of a door that knows its callers, or does not.
    pub fn of(self, knows_callers: bool) -> Self {
        match self {
            Self::Auto if knows_callers => Self::Rules,
            Self::Auto => Self::All,
            chosen => chosen,
        }
    }
}

impl Config {
    /// Whether any client listener authenticates clients or evaluates ACLs.
    pub fn has_access_control(&self) -> bool {
        let checks = |knows_callers, rights| knows_callers || matches!(rights, Rights::Rules | Rights::Observe);
        checks(self.quic.knows_callers(), self.quic.rights)
            || checks(self.kafka.listener().knows_callers(), self.kafka.rights)
            || self.listeners.values().any(|listener| checks(listener.knows_callers(), listener.rights))
    }
}
