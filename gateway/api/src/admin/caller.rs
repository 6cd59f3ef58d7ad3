use std::sync::Arc;

use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::security::auth::{Principal, Resource};
use esker_gateway_services::coordinators::groups::Groups;
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_gateway_services::queues::Queues;
use esker_metadata_core::PartitionRecord;
use esker_metadata_core::rights::{Operation, ResourceKind};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::PartitionName;

/// The client of a request, and the parts of the gateway that serve it.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub gateway: &'a Arc<Gateway>,
    pub groups: &'a Groups,
    pub transactions: &'a Transactions,
    pub queues: &'a Queues,
    pub principal: &'a Principal,
}

/// The caller lacks a permission.
#[derive(Clone, Debug)]
pub struct Denied {
    /// Kafka has an error code for each resource type.
    pub kind: ResourceKind,
    message: String,
}

/// Why a request to a coordinator failed as a whole.
#[derive(Clone, Debug)]
pub enum Refusal {
    Denied(Denied),
    Coordinator(ErrorCode),
    Invalid(ErrorInfo),
}

impl Caller<'_> {
    /// Checks a permission and records a denial in the audit log. Call it before looking the resource up, so that the error does
    /// not reveal whether the resource exists.
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        self.authorize_unnamed(operation, resource).map_err(|denied| match resource {
            Resource::Cluster => denied,
            _ => Denied { message: format!("{} {:?}", denied.message, resource.name()), ..denied },
        })
    }

    /// [`Caller::authorize`] for a resource that the client may not have named itself: the error leaves the name out.
    pub fn authorize_unnamed(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        if self.allows(operation, resource) {
            return Ok(());
        }
        let kind = resource.kind();
        let what = match kind {
            ResourceKind::Topic => "topic",
            ResourceKind::Group => "group",
            ResourceKind::TransactionalId => "transactional id",
            ResourceKind::Cluster => "cluster",
        };
        Err(Denied {
            kind,
            message: format!("{} lacks the {operation:?} permission on the {what}", self.principal.name),
        })
    }

    /// [`Caller::authorize`] with the usual error type.
    pub fn demand(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorInfo> {
        Ok(self.authorize(operation, resource)?)
    }

    /// [`Caller::authorize`] without an error.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.gateway.security.admits(self.principal, operation, resource)
    }

    /// Checks a permission without recording a denial: for filtering lists, and where another permission also suffices.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.gateway.security.allows(self.principal, operation, resource)
    }

    /// The name prefix of the users and ACLs that a tenant admin manages. None for every other caller.
    pub(super) fn tenant_prefix(&self) -> Option<String> {
        self.gateway.security.tenant_ruled_by(self.principal).map(|tenant| format!("{tenant}."))
    }

    /// The name prefix of the users and ACLs that the caller may list. Empty: all of them.
    pub(super) fn visible_prefix(&self) -> Result<String, ErrorInfo> {
        match self.tenant_prefix() {
            Some(prefix) if !self.may(Operation::Describe, Resource::Cluster) => Ok(prefix),
            _ => self.demand(Operation::Describe, Resource::Cluster).map(|()| String::new()),
        }
    }

    /// Authorizes a change to the user, or to the ACLs of the resource, with this name. None: a change outside any tenant.
    pub(super) fn demand_security_admin(&self, name: Option<&str>) -> Result<(), ErrorInfo> {
        match self.gateway.security.may_alter_rights(self.principal, name) {
            true => Ok(()),
            false => self.demand(Operation::Alter, Resource::Cluster),
        }
    }

    /// The partition that is named, if the caller has the permission on its topic.
    pub(super) async fn resolve(
        &self,
        name: Option<&PartitionName>,
        operation: Operation,
    ) -> Result<Arc<PartitionRecord>, ErrorInfo> {
        self.gateway.cluster.resolve(name, |topic| self.allows(operation, Resource::Topic(topic))).await
    }
}

impl From<Denied> for ErrorInfo {
    fn from(denied: Denied) -> Self {
        Self::new(ErrorCode::NotAuthorized, denied.message)
    }
}

impl From<Denied> for Refusal {
    fn from(denied: Denied) -> Self {
        Self::Denied(denied)
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Self::Coordinator(code)
    }
}
