//! Client quotas.

use std::collections::BTreeMap;

use esker_client::ErrorCode;
use esker_client::native::{QuotaInfo, QuotaRate};

use crate::config::AclMode;
use crate::error::Result;
use crate::mirror::Mirror;
use crate::names::matches_any;
use crate::source::printable;

/// User, client id, address and the key of the rate.
type Key = (Option<String>, Option<String>, Option<String>, String);

impl Mirror {
    async fn quota_changes(&self, mode: AclMode) -> Result<Vec<(Key, Option<f64>)>> {
        // With a prefix the target has other tenants, which defaults and the quotas of clients and addresses would hit too.
        let is_shared = !self.config.names.prefix().is_empty();
        let mut wanted: BTreeMap<Key, f64> = BTreeMap::new();
        for (entity, rates) in self.source.quotas().await? {
            let part = |kind: &str| entity.get(kind).cloned();
            if !is_shared || part("user").is_some_and(|user| !user.is_empty()) {
                wanted.extend(
                    rates.into_iter().map(|(key, rate)| ((part("user"), part("client-id"), part("ip"), key), rate)),
                );
            }
        }
        let admin = self.admin();
        let mut present: BTreeMap<Key, f64> = BTreeMap::new();
        for quota in admin.list_quotas().await?.into_iter().filter(|quota| quota.tenant.is_none()) {
            for QuotaRate { key, rate } in quota.rates {
                present.extend(
                    rate.map(|rate| ((quota.user.clone(), quota.client.clone(), quota.address.clone(), key), rate)),
                );
            }
        }
        let mut changes: Vec<(Key, Option<f64>)> = Vec::new();
        changes.extend(
            wanted
                .iter()
                .filter(|(key, rate)| present.get(*key) != Some(*rate))
                .map(|(key, rate)| (key.clone(), Some(*rate))),
        );
        if mode == AclMode::Exact && !is_shared {
            let is_spared = |key: &Key| {
                key.0.as_ref().is_some_and(|user| matches_any(&self.config.keep_acls_of, &format!("User:{user}")))
            };
            changes.extend(
                present.into_keys().filter(|key| !wanted.contains_key(key) && !is_spared(key)).map(|key| (key, None)),
            );
        }
        Ok(changes)
    }

    /// The quotas that a copy would set. Fails if the user may not set them.
    pub(crate) async fn plan_quotas(&self) -> Result<Vec<String>> {
        let changes = self.quota_changes(AclMode::Add).await?;
        if !changes.is_empty() {
            self.check_target_quotas().await?;
        }
        let line = |(key, rate): &(Key, Option<f64>)| {
            format!("set {} to {} on the target", describe(key), rate.unwrap_or_default())
        };
        Ok(changes.iter().map(line).collect())
    }

    pub(super) async fn copy_quotas(&self, mode: AclMode) -> Result<Vec<String>> {
        let (admin, mut problems) = (self.admin(), Vec::new());
        for (key, rate) in self.quota_changes(mode).await? {
            let (what, (user, client, address, key)) = (describe(&key), key);
            match admin
                .alter_quota(QuotaInfo { user, client, address, tenant: None, rates: vec![QuotaRate { key, rate }] })
                .await
            {
                Ok(_) => {}
                Err(error) if matches!(error.code(), Some(ErrorCode::InvalidRequest | ErrorCode::InvalidConfig)) => {
                    problems.push(format!("{what}: {error}"));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(problems)
    }
}

fn describe((user, client, address, key): &Key) -> String {
    printable(&format!("the quota {key} of {:?}", [user, client, address].into_iter().flatten().collect::<Vec<_>>()))
}
