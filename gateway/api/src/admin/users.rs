//! Users and their credentials. The permissions are those of [`super::acls`].

use std::sync::Arc;

use esker_gateway_data::ids::random;
use esker_metadata_core::{AlterUser, CredentialRecord, Groups, Mechanism, Secret, UserRecord};
use esker_types::error::ErrorInfo;

use super::Caller;

/// A user without its secrets.
pub struct User {
    pub record: Arc<UserRecord>,
    /// Mechanism and iteration count of each SCRAM credential.
    pub credentials: Vec<(Mechanism, u32)>,
}

/// Creates, changes or deletes a user. What is not set stays as it is.
#[derive(Default)]
pub struct UserChange {
    pub admin: Option<bool>,
    pub disabled: Option<bool>,
    pub set_credentials: Vec<CredentialRecord>,
    pub delete_credentials: Vec<Mechanism>,
    /// Close the user's connections.
    pub log_out: bool,
    pub delete: bool,
    /// Empty: no tenant.
    pub tenant: Option<String>,
    pub groups: Option<Vec<String>>,
}

/// The visible users whose names pass `wanted`, in the order of names.
pub fn list(caller: Caller<'_>, wanted: impl Fn(&str) -> bool) -> Result<Vec<User>, ErrorInfo> {
    let prefix = caller.visible_prefix()?;
    Ok(caller.gateway.cluster.view.read(|state| {
        let users = state.users().filter(|user| user.name.starts_with(&prefix) && wanted(&user.name));
        // A user of another tenant, or of none, can have a name with this tenant's prefix.
        let users = users.filter(|user| prefix.is_empty() || user.home() == prefix);
        let user = |record: &Arc<UserRecord>| User {
            credentials: state.credentials(&record.name).map(|row| (row.mechanism, row.iterations)).collect(),
            record: record.clone(),
        };
        users.map(user).collect()
    }))
}

/// Returns the revision. An error in `change` is returned only to an authorized caller.
pub async fn alter(caller: Caller<'_>, name: &str, change: Result<UserChange, ErrorInfo>) -> Result<u64, ErrorInfo> {
    caller.demand_security_admin(Some(name))?;
    let change = change?;
    let command = AlterUser {
        by: caller.principal.asker(),
        name: name.to_owned(),
        admin: change.admin,
        disabled: change.disabled,
        credentials: change.set_credentials,
        without: change.delete_credentials,
        log_out: change.log_out,
        delete: change.delete,
        decoy: Secret(random()?.to_vec()),
        tenant: change.tenant,
        groups: change.groups.map(|names| Groups { names }),
    };
    Ok(caller.propose(command).await?.0)
}
