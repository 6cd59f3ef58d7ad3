use esker_metadata_core::{QuotaFor, QuotaRecord};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{AlterQuota, Done, ListQuotas, ListedQuotas, QuotaInfo, QuotaRate};

use super::only;
use crate::admin::Caller;
use crate::admin::quotas::{self, QuotaChange};

/// Rows in one response.
const ROWS_MAX: usize = 500;

pub async fn alter(caller: Caller<'_>, request: AlterQuota) -> Result<Done, ErrorInfo> {
    let quota = request.quota.ok_or_else(|| ErrorInfo::new(ErrorCode::InvalidRequest, "the request names no quota"));
    let change = quota.map(|QuotaInfo { user, client, address, tenant, rates }| QuotaChange {
        entity: QuotaFor { user, client, address, tenant },
        rates: rates.into_iter().map(|QuotaRate { key, rate }| (key, rate)).collect(),
    });
    Ok(Done { revision: only(quotas::alter(caller, vec![change], false).await)? })
}

pub async fn list(caller: Caller<'_>, request: ListQuotas) -> Result<ListedQuotas, ErrorInfo> {
    let all = quotas::list(caller)?;
    let rest = all.get(request.skip as usize..).unwrap_or_default();
    Ok(ListedQuotas {
        quotas: rest.iter().take(ROWS_MAX).map(|quota| info(quota)).collect(),
        more: rest.len() > ROWS_MAX,
    })
}

fn info(quota: &QuotaRecord) -> QuotaInfo {
    let QuotaFor { user, client, address, tenant } = quota.whom.clone();
    let rates = quotas::rates(quota).map(|(key, rate)| QuotaRate { key, rate: Some(rate) });
    QuotaInfo { user, client, address, tenant, rates: rates.collect() }
}
