use esker_types::opcode::client as op;
use esker_wire::native::{
    AclInfo, AlterQuota, AlterUser, CreateAcls, Done, FilterAcls, GroupNames, ListQuotas, ListUsers, ListedAcls,
    ListedQuotas, ListedUsers, QuotaInfo, UserInfo,
};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;
use crate::login::credentials;

/// Changes to a user. Fields that are `None` stay unchanged.
#[derive(Clone, Debug, Default)]
pub struct UserChange {
    pub password: Option<String>,
    /// Whether the user is a superuser.
    pub admin: Option<bool>,
    /// Whether the user is disabled.
    pub disabled: Option<bool>,
    /// Closes the user's connections.
    pub log_out: bool,
}

/// A user's tenant and user groups. Fields that are `None` stay unchanged.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// The user's tenant. Empty: none.
    pub tenant: Option<String>,
    /// Replaces the user's groups.
    pub groups: Option<Vec<String>>,
}

impl Admin {
    /// Creates or changes a user.
    pub async fn alter_user(&self, name: &str, change: &UserChange) -> Result<Done, Error> {
        self.alter_member(name, change, &Membership::default()).await
    }

    /// Like [`Admin::alter_user`], and also sets the tenant and user groups.
    pub async fn alter_member(&self, name: &str, change: &UserChange, at: &Membership) -> Result<Done, Error> {
        let credentials = change.password.as_deref().map(credentials).transpose()?.unwrap_or_default();
        let UserChange { admin, disabled, log_out, .. } = *change;
        let name = name.to_owned();
        let groups = at.groups.clone().map(|names| GroupNames { names });
        let tenant = at.tenant.clone();
        let request = AlterUser { name, admin, disabled, credentials, log_out, delete: false, tenant, groups };
        self.change(Call::new("alter user", op::CALL_ALTER_USER, &request)).await
    }

    /// Deletes a user and closes its connections. ACLs that name the user remain.
    pub async fn delete_user(&self, name: &str) -> Result<Done, Error> {
        let request = AlterUser { name: name.to_owned(), delete: true, ..AlterUser::default() };
        self.change(Call::new("delete user", op::CALL_ALTER_USER, &request)).await
    }

    pub async fn list_users(&self) -> Result<Vec<UserInfo>, Error> {
        let mut users: Vec<UserInfo> = Vec::new();
        loop {
            let after = users.last().map(|user| user.name.clone()).unwrap_or_default();
            let request = ListUsers { after };
            let page: ListedUsers = self.any(Call::new("list users", op::CALL_LIST_USERS, &request)).await?;
            users.extend(page.users);
            if !page.more {
                return Ok(users);
            }
        }
    }

    /// Creates ACLs. An existing ACL is left unchanged.
    pub async fn create_acls(&self, acls: Vec<AclInfo>) -> Result<Done, Error> {
        self.change(Call::new("create ACLs", op::CALL_CREATE_ACLS, &CreateAcls { acls })).await
    }

    /// Lists the ACLs that match `filter`.
    pub async fn list_acls(&self, filter: &FilterAcls) -> Result<Vec<AclInfo>, Error> {
        let mut acls = Vec::new();
        loop {
            let request = FilterAcls { skip: u32::try_from(acls.len()).unwrap_or(u32::MAX), ..filter.clone() };
            let page: ListedAcls = self.any(Call::new("list ACLs", op::CALL_LIST_ACLS, &request)).await?;
            acls.extend(page.acls);
            if !page.more {
                return Ok(acls);
            }
        }
    }

    /// Sets the given rates of a quota. Other rates stay unchanged.
    pub async fn alter_quota(&self, quota: QuotaInfo) -> Result<Done, Error> {
        self.change(Call::new("alter quota", op::CALL_ALTER_QUOTA, &AlterQuota { quota: Some(quota) })).await
    }

    pub async fn list_quotas(&self) -> Result<Vec<QuotaInfo>, Error> {
        let mut quotas = Vec::new();
        loop {
            let request = ListQuotas { skip: u32::try_from(quotas.len()).unwrap_or(u32::MAX) };
            let page: ListedQuotas = self.any(Call::new("list quotas", op::CALL_LIST_QUOTAS, &request)).await?;
            quotas.extend(page.quotas);
            if !page.more {
                return Ok(quotas);
            }
        }
    }

    /// Deletes the ACLs that match `filter`, and returns the first 500 of them.
    pub async fn delete_acls(&self, filter: &FilterAcls) -> Result<Vec<AclInfo>, Error> {
        let gone: ListedAcls = self.any(Call::new("delete ACLs", op::CALL_DELETE_ACLS, filter)).await?;
        Ok(gone.acls)
    }
}
