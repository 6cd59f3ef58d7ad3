//! Keeps a tenant admin's changes to users inside its tenant.
//!
//! A tenant admin can authenticate as any user whose password it sets. So it must not gain control of a user, or add members to a
//! group, that an ACL outside the tenant names. Only `Tenant:NAME` shares an outside resource with everyone in the tenant.

use std::collections::BTreeSet;

use esker_types::ErrorCode;

use super::decision::{GROUP, USER};
use super::{Caller, Permission, ResourceKind};
use crate::command::{AlterUser, Asker, Command};
use crate::feature;
use crate::reply::Reject;
use crate::state::State;

impl State {
    /// Whether the leader must call [`State::precheck`] before it proposes this command: until the cluster is finalized, apply
    /// has to decide as older voters do.
    pub fn needs_precheck(&self, command: &Command) -> bool {
        let version = self.cluster().map_or(0, |cluster| cluster.version);
        (matches!(command, Command::AlterUser(_)) || asker(command).is_some())
            && (feature::ACLS..feature::TENANT_ISOLATION).contains(&version)
    }

    /// Rejects what apply rejects from `cluster.version` 8 on, and deletions that would not lock the user out.
    pub fn precheck(&self, command: &Command) -> Result<(), Reject> {
        if !self.needs_precheck(command) {
            return Ok(());
        }
        if let Some(by) = asker(command)
            && by.name.strip_prefix(USER).and_then(|name| self.user(name)).is_some_and(|user| user.disabled)
        {
            return Err(Reject::new(ErrorCode::NotAuthorized, format!("{} is disabled", by.name)));
        }
        let Command::AlterUser(change) = command else { return Ok(()) };
        let by_tenant_admin = self.check_isolation(change)?;
        let is_external = self.user(&change.name).is_some() && self.credentials(&change.name).next().is_none();
        if change.delete && (by_tenant_admin || is_external) {
            let reason = format!(
                "cannot delete user {:?} before `esker cluster finalize`: a token or certificate with this name would still \
                 authenticate; run `esker user set NAME --disabled true` instead",
                change.name
            );
            return Err(Reject::new(ErrorCode::NewerVersion, reason));
        }
        Ok(())
    }

    /// Returns whether a tenant admin requests the change. Errors name nothing outside the tenant.
    pub(crate) fn check_isolation(&self, change: &AlterUser) -> Result<bool, Reject> {
        let Some(by) = &change.by else { return Ok(false) };
        let host = by.host.parse().map_err(|_| Reject::precondition(format!("{:?} is not an IP address", by.host)))?;
        let names = [by.name.as_str()];
        let caller = Caller::new(&names, host);
        if self.may_alter_rights(caller, None) {
            return Ok(false);
        }
        let deny = |reason: String| Err(Reject::new(ErrorCode::NotAuthorized, reason));
        let Some(tenant) = self.tenant_ruled_by(caller) else {
            return deny(format!("{} is not authorized to alter users", by.name));
        };
        let (prefix, name) = (format!("{tenant}."), &change.name);
        let row = self.user(name);
        if !name.starts_with(&prefix) || row.is_some_and(|row| row.tenant != tenant) {
            return deny(format!("user {name:?} does not belong to tenant {tenant:?}"));
        }
        if change.delete {
            return Ok(true);
        }
        let outside = self.acls().filter(|acl| acl.resource == ResourceKind::Cluster || !acl.name.starts_with(&prefix));
        let outside: BTreeSet<(Permission, &str)> = outside.map(|acl| (acl.permission, &*acl.principal)).collect();
        let is_named = |permission, kind: &str, name: &str| outside.contains(&(permission, &format!("{kind}{name}")));

        let old = row.map_or(&[][..], |row| &row.groups);
        let new = change.groups.as_ref().map_or(old, |groups| &groups.names);
        let added = new.iter().filter(|group| !old.contains(group)).map(|group| (group, Permission::Allow));
        let removed = old.iter().filter(|group| !new.contains(group)).map(|group| (group, Permission::Deny));
        for (group, widens) in added.chain(removed) {
            if !group.starts_with(&prefix) {
                return deny(format!(
                    "an admin of tenant {tenant:?} can add and remove only groups whose names start with {prefix:?}"
                ));
            }
            if is_named(widens, GROUP, group) {
                return deny(format!(
                    "an ACL outside tenant {tenant:?} names group {group:?}: ask a cluster admin to change its members"
                ));
            }
        }

        let is_own = by.name.strip_prefix(USER) == Some(name);
        let changes_password = !(change.credentials.is_empty() && change.without.is_empty());
        let gains_control = row.is_none_or(|row| row.deleted || (row.disabled && change.disabled == Some(false)))
            || (changes_password && !is_own);
        let reaches_outside = is_named(Permission::Allow, USER, name)
            || old.iter().any(|group| is_named(Permission::Allow, GROUP, group));
        if gains_control && reaches_outside {
            return deny(format!(
                "user {name:?} has ACLs outside tenant {tenant:?}: ask a cluster admin to create or enable the user, or to \
                 change its password"
            ));
        }
        Ok(true)
    }
}

fn asker(command: &Command) -> Option<&Asker> {
    match command {
        Command::AlterUser(c) => c.by.as_ref(),
        Command::CreateAcl(c) => c.by.as_ref(),
        Command::DeleteAcls(c) => c.by.as_ref(),
        Command::AlterQuota(c) => c.by.as_ref(),
        _ => None,
    }
}
