use super::acl::{CLUSTER_NAME, Operation, ResourceKind};
use super::rules::Caller;
use crate::records::UserRecord;
use crate::state::State;

/// In front of a user's name, where rules mean it.
pub const USER: &str = "User:";
pub(super) const GROUP: &str = "Group:";
const TENANT: &str = "Tenant:";

/// Over what a caller may do everything.
#[derive(Clone, Copy, PartialEq)]
enum Admin {
    Nothing,
    /// What is its tenant's.
    Tenant,
    Cluster,
}

impl State {
    /// The one decision on who may do what.
    pub fn allows(&self, caller: Caller<'_>, operation: Operation, resource: ResourceKind, name: &str) -> bool {
        self.known(caller, |caller, admin| match admin {
            Admin::Cluster => true,
            Admin::Tenant if caller.owns(resource, name) => true,
            _ => self.rules().allow(caller, operation, resource, name),
        })
    }

    /// Whether there may be a resource of this kind with which the caller may do it.
    pub fn allows_some(&self, caller: Caller<'_>, operation: Operation, resource: ResourceKind) -> bool {
        self.known(caller, |caller, admin| match admin {
            Admin::Cluster => true,
            Admin::Tenant if resource != ResourceKind::Cluster => true,
            _ => self.rules().allow_some(caller, operation, resource),
        })
    }

    /// Who may change users and rules: all of them, or with a name those of its tenant that begin like this.
    pub fn may_alter_rights(&self, caller: Caller<'_>, name: Option<&str>) -> bool {
        let owns =
            |name| self.known(caller, |caller, admin| admin == Admin::Tenant && caller.owns(ResourceKind::Topic, name));
        self.allows(caller, Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME) || name.is_some_and(owns)
    }

    /// The tenant that an admin has who may not change the cluster.
    pub fn tenant_ruled_by(&self, caller: Caller<'_>) -> Option<&str> {
        let user = self.row_of(caller).filter(|user| user.admin && !user.tenant.is_empty())?;
        (!self.may_alter_rights(caller, None)).then_some(user.tenant.as_str())
    }

    /// Whether the caller is a disabled or deleted user. Such a caller is authorized for nothing.
    pub(crate) fn is_locked_out(&self, caller: Caller<'_>) -> bool {
        self.any_row_of(caller).is_some_and(|user| user.disabled)
    }

    fn row_of(&self, caller: Caller<'_>) -> Option<&UserRecord> {
        self.any_row_of(caller).filter(|user| !user.disabled)
    }

    fn any_row_of(&self, caller: Caller<'_>) -> Option<&UserRecord> {
        caller.names.iter().find_map(|name| self.user(name.strip_prefix(USER)?)).map(|user| &**user)
    }

    /// Decides with all that the caller's row says of it.
    fn known(&self, caller: Caller<'_>, decide: impl FnOnce(Caller<'_>, Admin) -> bool) -> bool {
        let Some(user) = self.any_row_of(caller) else { return decide(caller, Admin::Nothing) };
        if user.disabled {
            return false;
        }
        let admin = match user.admin {
            true if user.tenant.is_empty() => Admin::Cluster,
            true => Admin::Tenant,
            false => Admin::Nothing,
        };
        if user.tenant.is_empty() && user.groups.is_empty() {
            return decide(caller, admin);
        }
        let tenant = Some(&user.tenant).filter(|tenant| !tenant.is_empty()).map(|tenant| format!("{TENANT}{tenant}"));
        let more: Vec<String> = user.groups.iter().map(|group| format!("{GROUP}{group}")).chain(tenant).collect();
        let names: Vec<&str> = caller.names.iter().copied().chain(more.iter().map(String::as_str)).collect();
        decide(Caller::new(&names, caller.host).at_home(&user.home()), admin)
    }
}
