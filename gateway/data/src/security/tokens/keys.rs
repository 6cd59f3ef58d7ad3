//! The public keys of an identity provider. They change now and then, and the new one is used at once.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use jsonwebtoken::jwk::{Jwk, JwkSet};
use jsonwebtoken::{Algorithm, DecodingKey};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::TokenError;

/// Minimum time between two fetches for an unknown key, which any client can trigger. Also the longest retry backoff.
const PAUSE: Duration = Duration::from_secs(10);
const FIRST_RETRY: Duration = Duration::from_millis(250);
/// Refresh interval: a revoked key is accepted for at most this long.
const AGE_MAX: Duration = Duration::from_secs(300);
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const BYTES_MAX: usize = 1 << 20;

pub struct Keys {
    /// A file, or an address.
    from: String,
    known: ArcSwap<JwkSet>,
    /// Held during a fetch, so that concurrent logins share it.
    fetches: Mutex<Fetches>,
}

struct Fetches {
    for_unknown_key: Option<Instant>,
    /// Why the last one failed.
    failure: Option<String>,
}

impl Keys {
    pub fn new(from: &str) -> Self {
        let fetches = Fetches { for_unknown_key: None, failure: Some("not fetched yet".to_owned()) };
        Self {
            from: from.to_owned(),
            known: ArcSwap::from_pointee(JwkSet { keys: Vec::new() }),
            fetches: Mutex::new(fetches),
        }
    }

    /// Fetches now, and then periodically. Never returns.
    pub async fn follow(&self) {
        let mut backoff = FIRST_RETRY;
        loop {
            let is_fetched = self.refresh(&mut *self.fetches.lock().await).await;
            tokio::time::sleep(if is_fetched { AGE_MAX } else { backoff }).await;
            backoff = if is_fetched { FIRST_RETRY } else { PAUSE.min(backoff * 2) };
        }
    }

    /// The key with this id; without one the only key that fits.
    pub async fn find(&self, id: Option<&str>, algorithm: Algorithm) -> Result<Jwk, TokenError> {
        let known = || find(&self.known.load(), id, algorithm);
        if let Some(key) = known() {
            return Ok(key);
        }
        let mut fetches = self.fetches.lock().await;
        if known().is_none() && fetches.for_unknown_key.is_none_or(|at| at.elapsed() >= PAUSE) {
            fetches.for_unknown_key = Some(Instant::now());
            self.refresh(&mut fetches).await;
        }
        known().ok_or_else(|| match &fetches.failure {
            Some(why) => TokenError::Unverifiable(format!("cannot read tokens.keys: {why}")),
            None => TokenError::Invalid(format!("tokens.keys has no {algorithm:?} key with id {:?}", id.unwrap_or(""))),
        })
    }

    /// After a failure the previous keys stay in use.
    async fn refresh(&self, fetches: &mut Fetches) -> bool {
        let failure = read(&self.from).await.map(|keys| self.known.store(Arc::new(keys))).err();
        if let Some(reason) = failure.as_deref().filter(|_| failure != fetches.failure) {
            tracing::warn!(from = self.from, reason, "cannot read the JWKS at tokens.keys; retrying");
        }
        fetches.failure = failure;
        fetches.failure.is_none()
    }
}

fn find(keys: &JwkSet, id: Option<&str>, algorithm: Algorithm) -> Option<Jwk> {
    let fits = |key: &&Jwk| {
        let named = key.common.key_algorithm.is_none_or(|named| named.to_string() == format!("{algorithm:?}"));
        let family = DecodingKey::from_jwk(key).map(|key| key.family());
        named
            && family.is_ok_and(|family| family == algorithm.family())
            && id.is_none_or(|id| key.common.key_id.as_deref() == Some(id))
    };
    let mut all = keys.keys.iter().filter(fits);
    all.next().filter(|_| id.is_some() || all.next().is_none()).cloned()
}

async fn read(from: &str) -> Result<JwkSet, String> {
    let bytes = match from.contains("://") {
        true => fetch(from).await.map_err(|error| error.to_string())?,
        false => tokio::fs::read(from).await.map_err(|error| error.to_string())?,
    };
    let text = esker_text::read_from(&bytes[..]).map_err(|error| error.to_string())?;
    serde_json::from_str(&text).map_err(|error| format!("it is not a JWKS: {error}"))
}

async fn fetch(from: &str) -> Result<Vec<u8>, reqwest::Error> {
    let client =
        reqwest::Client::builder().timeout(FETCH_TIMEOUT).redirect(reqwest::redirect::Policy::none()).build()?;
    let mut answer = client.get(from).send().await?.error_for_status()?;
    let mut bytes = Vec::new();
    while let Some(chunk) = answer.chunk().await? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > BYTES_MAX {
            break;
        }
    }
    Ok(bytes)
}
