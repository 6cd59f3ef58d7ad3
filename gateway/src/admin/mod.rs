//! What users and operators ask and change, whichever door they come by. What changes metadata goes through the quorum; what
//! asks is answered from this gateway's copy, or by the partition's owner where only it knows.

pub mod about;
pub mod bill;
pub mod bucket;
pub mod cluster;
pub mod force_close;
pub mod groups;
pub mod locate;
pub mod members;
pub mod metadata;
pub mod moves;
pub mod nodes;
pub mod partitions;
pub mod placement;
pub mod quorum;
pub mod quotas;
pub mod rights;
pub mod segments;
pub mod topics;
pub mod transactions;
pub mod usage;

use std::sync::Arc;

use esker_metadata_core::PartitionRecord;
use esker_metadata_core::rights::{Operation, ResourceKind};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::PartitionName;

use crate::auth::{Principal, Resource};
use crate::gateway::{Allowance, Gateway};
use crate::groups::Groups;
use crate::transactions::Transactions;

/// Who asks, and what there is to answer with.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub gateway: &'a Arc<Gateway>,
    pub groups: &'a Groups,
    pub transactions: &'a Transactions,
    pub principal: &'a Principal,
    pub quota: &'a Allowance,
    /// Number of the caller's connection: later ones have higher numbers.
    pub connection: u64,
}

impl Caller<'_> {
    /// For who wants to do it now: a refusal is noted.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.gateway.admits(self.principal, operation, resource)
    }

    /// For lists, and where something else may allow it too.
    fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.gateway.allows(self.principal, operation, resource)
    }

    /// Begins the names of users and rules that it looks after, if those are not all.
    fn home(&self) -> Option<String> {
        self.gateway.tenant_ruled_by(self.principal).map(|tenant| format!("{tenant}."))
    }

    fn allows_some(&self, operation: Operation, kind: ResourceKind) -> bool {
        self.gateway.allows_some(self.principal, operation, kind)
    }

    /// Refuses who may not do it.
    fn demand(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorInfo> {
        match self.allows(operation, resource) {
            true => Ok(()),
            false => {
                let message = format!("{} may not {operation:?}: {resource:?}", self.principal.name);
                Err(ErrorInfo::new(ErrorCode::NotAuthorized, message))
            }
        }
    }

    /// The partition that is named, if the caller may do it with its topic.
    async fn resolve(
        &self,
        name: Option<&PartitionName>,
        operation: Operation,
    ) -> Result<Arc<PartitionRecord>, ErrorInfo> {
        self.gateway.resolve(name, |topic| self.allows(operation, Resource::Topic(topic))).await
    }
}
