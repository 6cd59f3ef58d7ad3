//! OAuth access tokens for the source.

use std::time::Duration;

use serde::Deserialize;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::config::Tokens;

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 256 << 10;

/// The newest token of an identity provider, and when to replace it.
#[derive(Debug, Default)]
pub struct TokenCache(Mutex<Option<(String, Instant)>>);

#[derive(Deserialize)]
struct Granted {
    access_token: String,
    /// Seconds. Some providers send a string, which is ignored.
    #[serde(default)]
    expires_in: serde_json::Value,
}

impl TokenCache {
    pub async fn token(&self, tokens: &Tokens) -> Result<String, String> {
        let (url, client, secret, scope) = match tokens {
            Tokens::Endpoint { url, client, secret, scope } => (url, client, secret, scope),
            Tokens::File(path) => {
                let read = esker_text::read(path).map(|text| text.trim().to_owned());
                return read.map_err(|error| format!("cannot read a token from {}: {error}", path.display()));
            }
        };
        // Held during the request, so that many new connections cause one request.
        let mut cached = self.0.lock().await;
        if let Some((token, _)) = cached.as_ref().filter(|(_, until)| Instant::now() < *until) {
            return Ok(token.clone());
        }
        let granted = request(url, client, &secret.0, scope.as_deref()).await;
        let granted = granted.map_err(|reason| format!("cannot get a token from {url}: {reason}"))?;
        let lifetime = Duration::from_secs(granted.expires_in.as_u64().unwrap_or(60).min(3600));
        *cached = Some((granted.access_token.clone(), Instant::now() + lifetime / 2));
        Ok(granted.access_token)
    }
}

fn form(scope: Option<&str>) -> String {
    let mut form = url::form_urlencoded::Serializer::new(String::new());
    form.append_pair("grant_type", "client_credentials").extend_pairs(scope.map(|scope| ("scope", scope))).finish()
}

async fn request(url: &str, client: &str, secret: &str, scope: Option<&str>) -> Result<Granted, String> {
    let failed = |error: reqwest::Error| {
        let error = error.without_url();
        let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
        causes.map(ToString::to_string).collect::<Vec<_>>().join(": ")
    };
    let http = reqwest::Client::builder().timeout(TIMEOUT).redirect(reqwest::redirect::Policy::none());
    let request = http.build().map_err(failed)?.post(url).basic_auth(client, Some(secret));
    let request = request.header("content-type", "application/x-www-form-urlencoded").body(form(scope));
    let mut response = request.send().await.and_then(reqwest::Response::error_for_status).map_err(failed)?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend_from_slice(&chunk);
        if body.len() > RESPONSE_BYTES_MAX {
            return Err(format!("the response is larger than {RESPONSE_BYTES_MAX} bytes"));
        }
    }
    serde_json::from_slice(&body).map_err(|_| "the response has no access_token".to_owned())
}
