//! Permissions of idempotent and transactional producers.

use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::rights::{Operation, ResourceKind};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::{Caller, Denied};

/// A producer id requires Write on any topic, or IdempotentWrite on the cluster.
pub fn authorize_idempotent(caller: Caller<'_>) -> Result<(), Denied> {
    match caller.gateway.security.allows_some(caller.principal, Operation::Write, ResourceKind::Topic) {
        true => Ok(()),
        false => caller.authorize(Operation::IdempotentWrite, Resource::Cluster),
    }
}

pub fn authorize_transactional(caller: Caller<'_>, id: &str) -> Result<(), Denied> {
    caller.authorize(Operation::Write, Resource::TransactionalId(id))
}

/// [`authorize_transactional`], after checking that the id is valid and that the cluster supports transactions.
pub fn check_transactional(caller: Caller<'_>, id: &str) -> Result<(), ErrorInfo> {
    let invalid = |reason: &str| Err(ErrorInfo::new(ErrorCode::InvalidRequest, reason));
    if !caller.transactions.are_on() {
        return invalid(
            "the cluster has no transactions yet: run `esker cluster finalize` when all its nodes are updated",
        );
    }
    if id.is_empty() {
        return invalid("a transactional id can't be empty");
    }
    Ok(authorize_transactional(caller, id)?)
}
