//! ACLs. Listing requires Describe on the cluster and changing requires Alter; a tenant admin does both inside its tenant.

use std::net::IpAddr;
use std::sync::Arc;

use esker_metadata_core::rights::{ANY_NAME, Acl, AclFilter, Pattern, Permission, ResourceKind};
use esker_metadata_core::{Command, CreateAcl, DeleteAcls, Reply};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::Caller;

/// The visible ACLs that match. A filter of None matches nothing.
pub fn list(caller: Caller<'_>, filter: Option<&AclFilter>) -> Result<Vec<Arc<Acl>>, ErrorInfo> {
    let prefix = caller.visible_prefix()?;
    let Some(filter) = filter else { return Ok(Vec::new()) };
    // The cluster's name has no dot, so no tenant's prefix matches it.
    Ok(caller
        .gateway
        .cluster
        .view
        .read(|state| state.acls().filter(|acl| filter.means(acl) && acl.name.starts_with(&prefix)).cloned().collect()))
}

/// Creates each ACL on its own. Returns revisions.
pub async fn create_each(caller: Caller<'_>, acls: Vec<Result<Acl, ErrorInfo>>) -> Vec<Result<u64, ErrorInfo>> {
    let commands = acls.into_iter().map(|acl| creation(caller, acl)).collect();
    caller.propose_each(commands).await.into_iter().map(|outcome| Ok(outcome?.0)).collect()
}

/// Proposes nothing unless every ACL passes the gateway's checks, which here include that an allow ACL can match. Returns the revision.
pub async fn create_all(caller: Caller<'_>, acls: Vec<Result<Acl, ErrorInfo>>) -> Result<u64, ErrorInfo> {
    let mut commands = Vec::with_capacity(acls.len());
    for acl in acls {
        let matchable = acl.as_ref().map_or(Ok(()), check_matchable);
        commands.push(Ok(creation(caller, acl)?));
        matchable?;
    }
    let outcomes = caller.propose_each(commands).await;
    outcomes
        .into_iter()
        .try_fold(caller.gateway.cluster.view.revision(), |revision, outcome| Ok(revision.max(outcome?.0)))
}

fn creation(caller: Caller<'_>, acl: Result<Acl, ErrorInfo>) -> Result<Command, ErrorInfo> {
    let acl = acl.or_else(|error| authorize_some(caller).and(Err(error)))?;
    caller.demand_security_admin(Some(acl.name.as_str()).filter(|_| acl.resource != ResourceKind::Cluster))?;
    // A deny ACL that never matches leaves open what the operator believes closed. An allow ACL that never matches is harmless,
    // and tools that copy ACLs from Kafka expect it to be stored.
    if acl.permission == Permission::Deny {
        check_matchable(&acl)?;
    }
    Ok(CreateAcl { by: caller.principal.asker(), acl }.into())
}

/// Returns the deleted ACLs of each filter. A tenant admin's filter matches only inside its tenant.
pub async fn delete(
    caller: Caller<'_>,
    filters: Vec<Result<AclFilter, ErrorInfo>>,
) -> Vec<Result<Vec<Arc<Acl>>, ErrorInfo>> {
    let authorized = authorize_some(caller);
    let deletion = |filter| DeleteAcls { by: caller.principal.asker(), filter }.into();
    let commands = filters.into_iter().map(|filter| authorized.clone().and(filter).map(deletion)).collect();
    let outcomes = caller.propose_each(commands).await.into_iter().map(|outcome| match outcome? {
        (_, Reply::Acls(deleted)) => Ok(deleted.acls),
        _ => Err(ErrorInfo::new(ErrorCode::Internal, "the metadata quorum returned an unexpected reply")),
    });
    outcomes.collect()
}

/// Passes if the caller may change any ACL at all.
fn authorize_some(caller: Caller<'_>) -> Result<(), ErrorInfo> {
    caller.demand_security_admin(caller.tenant_prefix().as_deref())
}

/// Rejects an ACL that no request can match.
fn check_matchable(acl: &Acl) -> Result<(), ErrorInfo> {
    let Acl { principal, host, name, .. } = acl;
    let is_wildcard = acl.pattern == Pattern::Literal && name == ANY_NAME;
    let is_topic_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'));
    let reason = match principal.split_once(':') {
        Some(("Group" | "Tenant", ANY_NAME)) => format!("principal {principal:?} is not a wildcard; only User:* is"),
        Some((kind, _)) if !["User", "Group", "Tenant"].contains(&kind) => {
            format!("principal type {kind:?} is unknown; use User, Group or Tenant (case-sensitive)")
        }
        _ if host != ANY_NAME && host.parse::<IpAddr>().is_err() => {
            format!("host {host:?} must be one IP address or *; host names and CIDR ranges are not supported")
        }
        _ if acl.resource == ResourceKind::Topic && !is_wildcard && !is_topic_name => {
            format!(
                "{name:?} is not a valid topic name or prefix; use letters, digits, '.', '_' and '-', or * alone for all topics"
            )
        }
        _ => return Ok(()),
    };
    Err(ErrorInfo::new(ErrorCode::InvalidRequest, format!("the ACL can never match: {reason}")))
}
