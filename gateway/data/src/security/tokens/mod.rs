//! Tokens of an identity provider (OAuth) as logins: who one says its bearer is, and until when.

mod keys;
mod provider;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation, decode, decode_header};
use serde_json::{Map, Value};

use self::keys::Keys;
use crate::config::TokensConfig;

/// Allowed clock skew for `nbf`, in seconds.
const LEEWAY: u64 = 30;
/// Keeps a far `exp` from overflowing an `Instant`.
const LIFETIME_MAX: Duration = Duration::from_secs(10 * 365 * 86_400);
/// ES512 is missing because `ring` does not implement P-521.
const ALGORITHMS: &str = "RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 EdDSA";

/// What a client hears whose token is refused, whatever is wrong with it (RFC 7628).
pub const REFUSAL: &[u8] = br#"{"status":"invalid_token"}"#;

/// Who the client of a SASL exchange wants to be, empty if it does not say, and its token: `n,a=NAME,^Aauth=Bearer TOKEN^A^A`.
pub fn read(message: &[u8]) -> Option<(&str, &str)> {
    let (head, pairs) = std::str::from_utf8(message).ok()?.split_once('\x01')?;
    let acting = head.strip_prefix("n,")?.strip_suffix(',')?;
    let acting = if acting.is_empty() { "" } else { acting.strip_prefix("a=")? };
    let auth = pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth="))?;
    let (kind, token) = auth.split_once(' ')?;
    kind.eq_ignore_ascii_case("bearer").then(|| (acting, token.trim()))
}

/// The reasons are for the log and the audit, not for the client.
#[derive(Debug, PartialEq, Eq)]
pub enum TokenError {
    Invalid(String),
    /// The provider's keys cannot be read: the token may be valid.
    Unverifiable(String),
}

/// Checks tokens.
pub struct Tokens {
    config: TokensConfig,
    keys: Keys,
}

/// What a good token says.
#[derive(Debug, PartialEq, Eq)]
pub struct Bearer {
    pub name: String,
    /// It is good for so long.
    pub lasts: Duration,
}

impl Tokens {
    pub fn new(config: &TokensConfig) -> Self {
        provider::install();
        Self { config: config.clone(), keys: Keys::new(&config.keys) }
    }

    /// Keeps the provider's keys up to date. Returns at once if tokens are not configured, otherwise never.
    pub async fn follow_keys(&self) {
        if self.config.are_taken() {
            self.keys.follow().await;
        }
    }

    pub async fn check(&self, token: &str) -> Result<Bearer, TokenError> {
        let header = header(token).map_err(TokenError::Invalid)?;
        let key = self.keys.find(header.kid.as_deref(), header.alg).await?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let claims = verified_claims(token, &key, header.alg).map_err(TokenError::Invalid)?;
        self.bearer(&claims, now).map_err(TokenError::Invalid)
    }

    /// `now`: since the Unix epoch.
    fn bearer(&self, claims: &Map<String, Value>, now: Duration) -> Result<Bearer, String> {
        let TokensConfig { issuer, audience, audience_claim, name_claim, .. } = &self.config;
        for (claim, key, expected) in [("iss", "issuer", issuer), (audience_claim.as_str(), "audience", audience)] {
            match claims.get(claim) {
                Some(Value::String(found)) if found == expected => {}
                Some(Value::Array(found)) if found.iter().any(|one| one.as_str() == Some(expected)) => {}
                Some(found) => return Err(format!("the token's {claim} is {found}, but tokens.{key} is {expected:?}")),
                None => return Err(format!("the token has no {claim} claim to compare with tokens.{key}")),
            }
        }
        let name = claims.get(name_claim).and_then(Value::as_str).unwrap_or_default();
        if !(1..=255).contains(&name.len()) {
            return Err(format!("the token has no {name_claim} claim of 1 to 255 bytes: check tokens.name-claim"));
        }
        let end = claims.get("exp").and_then(Value::as_f64).unwrap_or(0.0).max(0.0);
        let lasts = Duration::try_from_secs_f64(end).unwrap_or(Duration::MAX).saturating_sub(now);
        // No leeway: clients read a session lifetime of 0 ms as unlimited.
        if lasts < Duration::from_millis(1) {
            return Err(format!("the token of {name:?} has expired"));
        }
        Ok(Bearer { name: name.to_owned(), lasts: lasts.min(LIFETIME_MAX) })
    }
}

fn header(token: &str) -> Result<Header, String> {
    let json = URL_SAFE_NO_PAD.decode(token.split('.').next().unwrap_or_default()).unwrap_or_default();
    let fields: Value = serde_json::from_slice(&json).unwrap_or_default();
    match fields["alg"].as_str() {
        Some(algorithm) if !ALGORITHMS.split(' ').any(|supported| supported == algorithm) => {
            Err(format!("the token's algorithm {algorithm:?} is not supported: use one of {ALGORITHMS}"))
        }
        _ => decode_header(token).map_err(|_| "the token is not a JWT".to_owned()),
    }
}

/// Checks the signature, `nbf`, and that there is an `exp`.
fn verified_claims(token: &str, key: &Jwk, algorithm: Algorithm) -> Result<Map<String, Value>, String> {
    let mut validation = Validation::new(algorithm);
    validation.leeway = LEEWAY;
    (validation.validate_nbf, validation.validate_exp, validation.validate_aud) = (true, false, false);
    validation.set_required_spec_claims(&["exp"]);
    let decoded = DecodingKey::from_jwk(key).and_then(|key| decode::<Map<String, Value>>(token, &key, &validation));
    decoded.map(|token| token.claims).map_err(|error| match error.kind() {
        ErrorKind::InvalidSignature => "the token's signature does not match the key in tokens.keys".to_owned(),
        ErrorKind::ImmatureSignature => "the token is not valid yet (nbf): check the clocks".to_owned(),
        _ => format!("the token is invalid: {error}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_message_holds_a_token() {
        assert_eq!(read(b"n,,\x01auth=Bearer a.b.c\x01\x01"), Some(("", "a.b.c")));
        assert_eq!(read(b"n,a=ann,\x01host=x\x01auth=bearer t\x01trace=1\x01\x01"), Some(("ann", "t")));
        for wrong in
            ["", "n,,", "n,,\x01auth=Basic t\x01\x01", "y,,\x01auth=Bearer t\x01\x01", "n,b=c,\x01auth=Bearer t\x01"]
        {
            assert_eq!(read(wrong.as_bytes()), None, "{wrong:?}");
        }
    }
}
