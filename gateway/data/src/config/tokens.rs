use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Tokens of an identity provider (OAuth 2, OpenID Connect) as logins: `oauthbearer` among those of a Kafka listener.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct TokensConfig {
    /// The identity provider's public keys (JWKS): a file or an `https://` URL. Empty: OAuth is off.
    pub keys: String,
    /// The value that a token's `iss` claim must have.
    pub issuer: String,
    /// The value that a token's audience claim must be or contain.
    pub audience: String,
    /// The claim that holds the audience. Default: `aud`. Use `client_id` for Amazon Cognito's access tokens.
    pub audience_claim: String,
    /// The claim that holds the user name.
    pub name_claim: String,
}

impl Default for TokensConfig {
    fn default() -> Self {
        Self {
            keys: String::new(),
            issuer: String::new(),
            audience: String::new(),
            audience_claim: "aud".to_owned(),
            name_claim: "sub".to_owned(),
        }
    }
}

impl TokensConfig {
    pub fn are_taken(&self) -> bool {
        !self.keys.is_empty()
    }

    pub fn validate(&self) -> Result<(), String> {
        let local = ["http://127.0.0.1:", "http://localhost:", "http://[::1]:"];
        if self.keys.contains("://")
            && !self.keys.starts_with("https://")
            && !local.iter().any(|l| self.keys.starts_with(l))
        {
            return Err(format!("tokens.keys must be a file or begin with https://, it is {:?}", self.keys));
        }
        let needed = [
            ("issuer", &self.issuer),
            ("audience", &self.audience),
            ("audience-claim", &self.audience_claim),
            ("name-claim", &self.name_claim),
        ];
        match needed.into_iter().find(|(_, value)| self.are_taken() && value.is_empty()) {
            Some((key, _)) => Err(format!("tokens.{key} must be set where tokens.keys is")),
            None => Ok(()),
        }
    }
}
