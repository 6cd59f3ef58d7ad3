use std::time::Duration;

use esker_gateway_data::security::quotas::User;
use esker_metadata_core::QuotaKind;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::Caller;

/// What happens to a request of a client that exceeds its `controller_mutation_rate`. It depends on what the protocol can express.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverQuota {
    /// The request waits, and then proceeds.
    Wait,
    /// The request proceeds, and the listener throttles the client afterwards.
    Throttle,
    /// The request fails with `Overloaded`.
    Reject,
}

/// Charges the partitions that one request creates or deletes to the client's quota.
pub struct Mutations<'a> {
    client_id: &'a str,
    over_quota: OverQuota,
    /// How long the listener must throttle the client.
    pub throttle: Duration,
}

impl<'a> Mutations<'a> {
    pub fn new(client_id: &'a str, over_quota: OverQuota) -> Self {
        Self { client_id, over_quota, throttle: Duration::ZERO }
    }

    pub(super) async fn charge(&mut self, caller: Caller<'_>, partitions: usize) -> Result<(), ErrorInfo> {
        let (view, quotas, kind) =
            (&caller.gateway.cluster.view, &caller.gateway.security.quotas, QuotaKind::Mutations);
        let (user, amount) = (User { principal: &caller.principal.name, client: self.client_id }, partitions as f64);
        if self.over_quota == OverQuota::Reject {
            return view.read(|state| quotas.take(state, kind, user, amount)).map_err(|wait| {
                self.throttle = self.throttle.max(wait);
                let message =
                    format!("the controller_mutation_rate quota is exceeded: retry in {} ms", wait.as_millis());
                ErrorInfo::new(ErrorCode::Overloaded, message)
            });
        }
        let wait = view.read(|state| quotas.used(state, kind, user, amount));
        match self.over_quota {
            OverQuota::Wait if !wait.is_zero() => tokio::time::sleep(wait).await,
            _ => self.throttle = self.throttle.max(wait),
        }
        Ok(())
    }
}
