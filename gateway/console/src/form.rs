use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;
use serde::de::DeserializeOwned;

use crate::trouble::Trouble;

/// Enough for the offsets of some ten thousand partitions.
const BYTES_MAX: usize = 1 << 20;

/// What a form of ours has sent.
#[derive(Clone, Debug, Default)]
pub struct Form(Arc<Vec<(String, String)>>);

impl Form {
    pub async fn read(body: Body) -> Result<Self, Trouble> {
        let body = to_bytes(body, BYTES_MAX).await;
        let body =
            body.map_err(|_| Trouble::new(axum::http::StatusCode::PAYLOAD_TOO_LARGE, "the request is too large"))?;
        Ok(Self(Arc::new(url::form_urlencoded::parse(&body).into_owned().collect())))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// The field without surrounding white space; empty if it is missing.
    pub fn text(&self, name: &str) -> &str {
        self.get(name).unwrap_or_default().trim()
    }

    /// Whether a checkbox is checked.
    pub fn is_on(&self, name: &str) -> bool {
        !self.text(name).is_empty()
    }

    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The field, if it differs from what the page showed. Sending only these keeps the changes of other users.
    pub fn changed(&self, name: &str) -> Option<&str> {
        Some(self.text(name)).filter(|text| *text != self.text(&format!("was.{name}")))
    }

    pub fn need(&self, name: &str) -> Result<&str, Trouble> {
        self.get(name).ok_or_else(|| Trouble::bad(format!("the field {name} is missing")))
    }
}

/// What stands behind the question mark.
#[derive(Clone, Copy, Debug)]
pub struct Params<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Params<T> {
    type Rejection = Trouble;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Trouble> {
        let Query(params) = Query::try_from_uri(&parts.uri).map_err(|rejection| Trouble::bad(rejection.body_text()))?;
        Ok(Self(params))
    }
}
