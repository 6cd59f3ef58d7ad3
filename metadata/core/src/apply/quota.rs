use std::sync::Arc;

use esker_types::ErrorCode;

use super::Tx;
use crate::change::{Change, QuotaKey};
use crate::command::{AlterQuota, Asker};
use crate::feature;
use crate::records::{QuotaFor, QuotaKind, QuotaRecord};
use crate::reply::{CommandResult, Reject, Reply};
use crate::rights::{CLUSTER_NAME, Caller, Operation, ResourceKind};

const QUOTAS_MAX: usize = 10_000;
const TEXT_MAX: usize = 255;

impl Tx<'_> {
    /// A quota of which nothing is left goes.
    pub(super) fn alter_quota(&mut self, c: &AlterQuota) -> CommandResult {
        self.may_alter_quotas(c.by.as_ref())?;
        if c.values.iter().any(|value| value.kind == QuotaKind::RequestTime) {
            self.since(feature::REQUEST_QUOTAS, "quotas of request time need")?;
        }
        if c.whom.tenant.is_some() || c.values.iter().any(|value| value.kind == QuotaKind::Mutations) {
            self.since(feature::TENANTS, "quotas of tenants, and of changes to topics, need")?;
        }
        let invalid = |reason: &str| Err(Reject::new(ErrorCode::InvalidRequest, reason));
        let QuotaFor { user, client, address, tenant } = &c.whom;
        if [user, client, address, tenant].into_iter().flatten().any(|name| name.len() > TEXT_MAX) {
            return invalid("names in quotas have up to 255 bytes");
        }
        if [user.is_some() || client.is_some(), address.is_some(), tenant.is_some()].iter().filter(|is| **is).count()
            != 1
        {
            return invalid("a quota is for a user, a client id, both, an address, or a tenant");
        }
        let fits = |kind| tenant.is_some() || (kind == QuotaKind::Connections) == address.is_some();
        if !c.values.iter().all(|value| fits(value.kind)) {
            return invalid(
                "connection_creation_rate applies to addresses and tenants; the other quotas apply to users, client ids and tenants",
            );
        }
        let old = self.state.quota_of(&c.whom).cloned();
        let mut new = old.as_deref().cloned().unwrap_or_else(|| QuotaRecord::none(c.whom.clone()));
        c.values.iter().for_each(|value| new.set(value.kind, value.rate));
        if old.is_none() && !new.is_empty() && self.state.quotas().len() >= QUOTAS_MAX {
            let reason = format!("the limit of {QUOTAS_MAX} quotas is reached");
            return Err(Reject::new(ErrorCode::PolicyViolation, reason));
        }
        if !c.validate_only && old.as_deref() != Some(&new) {
            match new.is_empty() {
                true if old.is_some() => self.put(Change::QuotaGone(QuotaKey { whom: c.whom.clone() })),
                true => {}
                false => self.put(Arc::new(new)),
            }
        }
        Ok(Reply::DONE)
    }

    fn may_alter_quotas(&self, by: Option<&Asker>) -> Result<(), Reject> {
        let Some(by) = by.filter(|_| self.cluster().version >= feature::QUOTA_ALTER_CONFIGS) else {
            return self.may_alter_rights(by, None);
        };
        let host = by.host.parse().map_err(|_| Reject::precondition(format!("{:?} is not an IP address", by.host)))?;
        let names = [by.name.as_str()];
        if self.state.allows(Caller::new(&names, host), Operation::AlterConfigs, ResourceKind::Cluster, CLUSTER_NAME) {
            return Ok(());
        }
        Err(Reject::new(
            ErrorCode::NotAuthorized,
            format!("{} lacks the AlterConfigs permission on the cluster", by.name),
        ))
    }
}
