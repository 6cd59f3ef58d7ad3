//! Users and ACLs.

use std::sync::Arc;

use esker_gateway_data::security::login::digest_of;
use esker_metadata_core::rights::{Acl, AclFilter, PatternFilter};
use esker_metadata_core::wire::Wire;
use esker_metadata_core::{CredentialRecord, Secret};
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_wire::native::{self, AclInfo, Done, ListedAcls, ListedUsers, UserInfo};

use super::only;
use crate::admin::users::{self, User, UserChange};
use crate::admin::{Caller, acls};

/// Rows in one answer: a few hundred bytes each.
const ROWS_MAX: usize = 500;

fn code<T: Wire<Proto = u32>>(number: u32, what: &str) -> Result<T, ErrorInfo> {
    T::from_wire(number).map_err(|_| ErrorInfo::new(ErrorCode::InvalidRequest, format!("there is no {what} {number}")))
}

pub async fn alter_user(caller: Caller<'_>, request: native::AlterUser) -> Result<Done, ErrorInfo> {
    let credential = |of: native::UserCredential| {
        Ok::<_, ErrorInfo>(CredentialRecord {
            user: request.name.clone(),
            mechanism: code(of.mechanism, "mechanism")?,
            iterations: of.iterations,
            salt: Secret(of.salt),
            stored_key: Secret(of.stored_key),
            server_key: Secret(of.server_key),
        })
    };
    let credentials: Result<Vec<_>, _> = request.credentials.into_iter().map(credential).collect();
    let change = credentials.map(|set_credentials| UserChange {
        admin: request.admin,
        disabled: request.disabled,
        set_credentials,
        delete_credentials: Vec::new(),
        log_out: request.log_out,
        delete: request.delete,
        tenant: request.tenant,
        groups: request.groups.map(|groups| groups.names),
    });
    Ok(Done { revision: users::alter(caller, &request.name, change).await? })
}

pub async fn list_users(caller: Caller<'_>, request: native::ListUsers) -> Result<ListedUsers, ErrorInfo> {
    let users = users::list(caller, |name| name > request.after.as_str())?;
    let info = |User { record, credentials }: &User| UserInfo {
        name: record.name.clone(),
        admin: record.admin,
        disabled: record.disabled,
        mechanisms: credentials.iter().map(|(mechanism, _)| digest_of(*mechanism).mechanism().to_owned()).collect(),
        tenant: record.tenant.clone(),
        groups: record.groups.clone(),
    };
    Ok(ListedUsers { users: users.iter().take(ROWS_MAX).map(info).collect(), more: users.len() > ROWS_MAX })
}

pub async fn create_acls(caller: Caller<'_>, request: native::CreateAcls) -> Result<Done, ErrorInfo> {
    let acl = |of: AclInfo| {
        Ok::<_, ErrorInfo>(Acl {
            resource: code(of.resource, "kind of resource")?,
            pattern: code(of.pattern, "pattern")?,
            name: of.name,
            principal: of.principal,
            host: of.host,
            operation: code(of.operation, "operation")?,
            permission: code(of.permission, "permission")?,
        })
    };
    Ok(Done { revision: acls::create_all(caller, request.acls.into_iter().map(acl).collect()).await? })
}

fn filter(request: &native::FilterAcls) -> Result<AclFilter, ErrorInfo> {
    Ok(AclFilter {
        resource: request.resource.map(|number| code(number, "kind of resource")).transpose()?,
        name: request.name.clone(),
        pattern: request.pattern.map_or(Ok(PatternFilter::Any), |number| code(number, "pattern"))?,
        principal: request.principal.clone(),
        operation: request.operation.map(|number| code(number, "operation")).transpose()?,
        ..AclFilter::ALL
    })
}

fn info(acl: &Acl) -> AclInfo {
    AclInfo {
        resource: acl.resource as u32,
        pattern: acl.pattern as u32,
        name: acl.name.clone(),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: acl.operation as u32,
        permission: acl.permission as u32,
    }
}

fn page(acls: &[Arc<Acl>]) -> ListedAcls {
    ListedAcls { acls: acls.iter().take(ROWS_MAX).map(|acl| info(acl)).collect(), more: acls.len() > ROWS_MAX }
}

pub async fn list_acls(caller: Caller<'_>, request: native::FilterAcls) -> Result<ListedAcls, ErrorInfo> {
    let all = acls::list(caller, Some(&filter(&request)?))?;
    Ok(page(all.get(request.skip as usize..).unwrap_or_default()))
}

/// Returns the first page of the deleted ACLs.
pub async fn delete_acls(caller: Caller<'_>, request: native::FilterAcls) -> Result<ListedAcls, ErrorInfo> {
    Ok(page(&only(acls::delete(caller, vec![filter(&request)]).await)?))
}
