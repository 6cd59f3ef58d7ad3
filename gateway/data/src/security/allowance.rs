use std::sync::Arc;
use std::time::Duration;

use esker_metadata_core::QuotaKind;
use tokio::time::Instant;

use super::Security;
use crate::security::quotas::{Quotas, User};

/// How soon a waiting stream notices that its quota was raised or removed.
const RECHECK: Duration = Duration::from_secs(1);

/// What a client of the native door may use up. All its streams share it.
#[derive(Clone)]
pub struct Allowance {
    pub security: Arc<Security>,
    /// As rules name it.
    pub principal: Arc<str>,
    /// What it calls itself.
    pub client: String,
}

impl Allowance {
    /// Counts bytes, or what else it is, and waits for as long as the quota is used up.
    pub async fn use_up(&self, kind: QuotaKind, amount: usize) {
        let wait = self.security.view.read(|state| self.security.quotas.used(state, kind, self.user(), amount as f64));
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
    }

    /// Waits until the bytes counted before these are paid off, so that all streams together keep the rate and take turns.
    /// Cancel-safe: a dropped call counts nothing.
    pub async fn admit(&self, kind: QuotaKind, bytes: usize) {
        let Security { view, quotas, .. } = &*self.security;
        let mut wait = view.read(|state| quotas.reserve(state, kind, self.user(), bytes as f64));
        if wait.is_zero() {
            return;
        }
        let (turn, mut reserved) = (Instant::now() + wait, Reserved { allowance: self, kind, bytes });
        while !wait.is_zero() {
            tokio::time::sleep(wait.min(RECHECK)).await;
            let owed = view.read(|state| quotas.owed(state, kind, self.user()));
            wait = owed.min(turn.saturating_duration_since(Instant::now()));
        }
        reserved.bytes = 0;
    }

    /// See [`Quotas::response_bytes_max`].
    pub fn response_bytes_max(&self) -> usize {
        self.security.view.read(|state| Quotas::response_bytes_max(state, self.user()))
    }

    fn user(&self) -> User<'_> {
        User { principal: &self.principal, client: &self.client }
    }
}

/// Bytes that are refunded on drop.
struct Reserved<'a> {
    allowance: &'a Allowance,
    kind: QuotaKind,
    bytes: usize,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        let Security { view, quotas, .. } = &*self.allowance.security;
        view.read(|state| quotas.refund(state, self.kind, self.allowance.user(), self.bytes as f64));
    }
}
