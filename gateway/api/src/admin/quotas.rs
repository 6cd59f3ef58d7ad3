//! Quotas of users, client ids, addresses and tenants.

use std::sync::Arc;

use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::security::quotas::KINDS;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{AlterQuota, Command, QuotaFor, QuotaRecord, QuotaValue, Rate, feature};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::Caller;

pub struct QuotaChange {
    pub entity: QuotaFor,
    /// By Kafka's keys. None removes the limit.
    pub rates: Vec<(String, Option<f64>)>,
}

/// Requires DescribeConfigs on the cluster.
pub fn list(caller: Caller<'_>) -> Result<Vec<Arc<QuotaRecord>>, ErrorInfo> {
    caller.demand(Operation::DescribeConfigs, Resource::Cluster)?;
    Ok(caller.gateway.cluster.view.read(|state| state.quotas().cloned().collect()))
}

/// The limits that are set, by Kafka's keys.
pub fn rates(quota: &QuotaRecord) -> impl Iterator<Item = (String, f64)> {
    KINDS.into_iter().filter_map(|(key, kind)| Some((key.to_owned(), quota.rate(kind)?.get())))
}

/// Requires AlterConfigs on the cluster. Returns revisions.
pub async fn alter(
    caller: Caller<'_>,
    changes: Vec<Result<QuotaChange, ErrorInfo>>,
    validate_only: bool,
) -> Vec<Result<u64, ErrorInfo>> {
    let authorized = caller.demand(Operation::AlterConfigs, Resource::Cluster);
    let version = caller.gateway.cluster.view.read(|state| state.cluster().map_or(0, |cluster| cluster.version));
    // Before that version the state machine requires Alter of a named caller, so the command names none.
    let by = caller.principal.asker().filter(|_| version >= feature::QUOTA_ALTER_CONFIGS);
    let command = |change: QuotaChange| -> Result<Command, ErrorInfo> {
        let values = change.rates.iter().map(|(key, rate)| value(key, *rate)).collect::<Result<_, _>>()?;
        Ok(AlterQuota { by: by.clone(), whom: change.entity, values, validate_only }.into())
    };
    let commands = changes.into_iter().map(|change| authorized.clone().and(change).and_then(command)).collect();
    caller.propose_each(commands).await.into_iter().map(|outcome| Ok(outcome?.0)).collect()
}

fn value(key: &str, rate: Option<f64>) -> Result<QuotaValue, ErrorInfo> {
    let invalid = |reason: String| ErrorInfo::new(ErrorCode::InvalidRequest, reason);
    let Some((_, kind)) = KINDS.into_iter().find(|(name, _)| *name == key) else {
        return Err(invalid(format!(
            "there is no quota {key:?}; there are {}",
            KINDS.map(|(name, _)| name).join(", ")
        )));
    };
    let positive = |rate| Rate::new(rate).ok_or_else(|| invalid(format!("{key} must be above 0")));
    Ok(QuotaValue { kind, rate: rate.map(positive).transpose()? })
}
