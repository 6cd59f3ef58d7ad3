use std::sync::Arc;

use esker_types::ErrorCode;

use super::Tx;
use crate::change::{AclKey, Change, CredentialKey, UserKey};
use crate::command::{AlterUser, Asker, CreateAcl, DeleteAcls};
use crate::feature;
use crate::records::{CredentialRecord, Mechanism, Secret, UserRecord};
use crate::reply::{AclsReply, CommandResult, Reject, Reply};
use crate::rights::{Acl, CLUSTER_NAME, Caller, Operation, Pattern, ResourceKind};
use crate::state::NOBODY;

const USERS_MAX: usize = 10_000;
/// Users and tombstones together.
const USER_ROWS_MAX: usize = 100_000;
const ACLS_MAX: usize = 50_000;
/// Of names, principals and hosts, in bytes.
const TEXT_MAX: usize = 255;
const TENANT_MAX: usize = 100;
const GROUPS_MAX: usize = 100;
/// Kafka's bounds: fewer are quickly guessed, more keep gateways busy.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4_096..=16_384;

impl Tx<'_> {
    /// Whether the asker may still do it: with users and rules of this name, or with all.
    pub(super) fn may_alter_rights(&self, by: Option<&Asker>, name: Option<&str>) -> Result<(), Reject> {
        self.since(feature::ACLS, "users and ACLs need")?;
        let Some(by) = by else { return Ok(()) };
        let host = by.host.parse().map_err(|_| Reject::precondition(format!("{:?} is not an IP address", by.host)))?;
        let names = [by.name.as_str()];
        let caller = Caller::new(&names, host);
        // Older voters apply the ACLs of a disabled user, and old logs must replay to the same state.
        let by_old_rule = self.cluster().version < feature::TENANT_ISOLATION
            && self.state.is_locked_out(caller)
            && self.state.rules().allow(caller, Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME);
        match by_old_rule || self.state.may_alter_rights(caller, name) {
            true => Ok(()),
            false => Err(Reject::new(
                ErrorCode::NotAuthorized,
                format!("{} lacks the Alter permission on the cluster", by.name),
            )),
        }
    }

    /// The tenant of an asker who looks after that alone.
    fn ruled_by(&self, by: Option<&Asker>) -> Option<String> {
        let by = by?;
        self.state.tenant_ruled_by(Caller::new(&[&by.name], by.host.parse().ok()?)).map(str::to_owned)
    }

    pub(super) fn create_acl(&mut self, c: &CreateAcl) -> CommandResult {
        let about = Some(c.acl.name.as_str()).filter(|_| c.acl.resource != ResourceKind::Cluster);
        self.may_alter_rights(c.by.as_ref(), about)?;
        check(&c.acl)?;
        if self.state.has_acl(&c.acl) {
            return Ok(Reply::DONE);
        }
        if self.state.acls().len() >= ACLS_MAX {
            let reason = format!("the limit of {ACLS_MAX} ACLs is reached: replace similar ACLs with a prefixed one");
            return Err(Reject::new(ErrorCode::PolicyViolation, reason));
        }
        self.put(Arc::new(c.acl.clone()));
        Ok(Reply::DONE)
    }

    pub(super) fn delete_acls(&mut self, c: &DeleteAcls) -> CommandResult {
        let ruled = self.ruled_by(c.by.as_ref());
        if ruled.is_none() {
            self.may_alter_rights(c.by.as_ref(), None)?;
        }
        let home = ruled.map(|tenant| format!("{tenant}.")).unwrap_or_default();
        let means = |acl: &&Arc<Acl>| c.filter.means(acl) && acl.name.starts_with(&home);
        let acls: Vec<Arc<Acl>> = self.state.acls().filter(means).cloned().collect();
        acls.iter().for_each(|acl| self.put(Change::AclGone(AclKey { acl: acl.clone() })));
        Ok(Reply::Acls(AclsReply { acls }))
    }

    pub(super) fn alter_user(&mut self, c: &AlterUser) -> CommandResult {
        self.may_alter_rights(c.by.as_ref(), Some(&c.name))?;
        let ruled = self.ruled_by(c.by.as_ref());
        if c.name.is_empty() || c.name.len() > TEXT_MAX {
            let reason = format!("a user's name must have 1 to {TEXT_MAX} bytes");
            return Err(Reject::new(ErrorCode::UnacceptableCredential, reason));
        }
        c.credentials.iter().try_for_each(|credential| check_credential(&c.name, credential))?;
        let old = self.state.user(&c.name).cloned();
        if c.tenant.is_some() || c.groups.is_some() || ruled.is_some() {
            self.since(feature::TENANTS, "tenants and groups need")?;
        }
        c.tenant.iter().try_for_each(|tenant| check_tenant(tenant))?;
        if let Some(groups) = &c.groups
            && (groups.names.len() > GROUPS_MAX
                || groups.names.iter().any(|name| name.is_empty() || name.len() > TEXT_MAX))
        {
            let reason = format!("a user has up to {GROUPS_MAX} groups, whose names have 1 to {TEXT_MAX} bytes");
            return Err(Reject::new(ErrorCode::InvalidRequest, reason));
        }
        let theirs = |tenant: &String| ruled.as_ref().is_none_or(|ruled| ruled == tenant);
        if !old.iter().map(|old| &old.tenant).chain(&c.tenant).all(theirs) {
            let reason = format!("user {:?} does not belong to your tenant", c.name);
            return Err(Reject::new(ErrorCode::NotAuthorized, reason));
        }
        let isolates = self.cluster().version >= feature::TENANT_ISOLATION;
        if isolates {
            self.state.check_isolation(c)?;
        }
        let (tombstone, old) = if old.as_ref().is_some_and(|old| old.deleted) { (old, None) } else { (None, old) };
        if c.delete && old.is_none() {
            let reason = format!(
                "user {:?} does not exist; to lock out a token or certificate with this name, run `esker user set NAME \
                 --disabled true`",
                c.name
            );
            return Err(Reject::new(ErrorCode::UnknownUser, reason));
        }
        let had: Vec<Mechanism> = self.state.credentials(&c.name).map(|row| row.mechanism).collect();
        let unknown = || Reject::new(ErrorCode::UnknownUser, format!("there is no such credential of {:?}", c.name));
        if c.without.iter().any(|mechanism| !had.contains(mechanism)) {
            return Err(unknown());
        }
        if old.is_none() {
            self.check_user_limits(tombstone.is_some())?;
        }
        let gone: Vec<Mechanism> = had.into_iter().filter(|one| c.delete || c.without.contains(one)).collect();
        for mechanism in gone {
            self.put(Change::CredentialGone(CredentialKey { user: c.name.clone(), mechanism }));
        }
        if !(c.delete && isolates) {
            c.credentials.iter().for_each(|credential| self.put(Arc::new(credential.clone())));
        }
        if self.state.decoy().is_none() && !c.decoy.0.is_empty() {
            let none = || Secret(Vec::new());
            self.put(Arc::new(CredentialRecord {
                user: NOBODY.to_owned(),
                mechanism: Mechanism::ScramSha256,
                iterations: 0,
                salt: c.decoy.clone(),
                stored_key: none(),
                server_key: none(),
            }));
        }
        let logs_in = self.state.credentials(&c.name).next().is_some();
        let generation = self.state.revision();
        let fresh = UserRecord {
            name: c.name.clone(),
            admin: false,
            disabled: false,
            generation,
            tenant: ruled.unwrap_or_default(),
            groups: Vec::new(),
            deleted: false,
        };
        if let Some(old) = old.as_ref().filter(|_| c.delete && isolates) {
            self.put(Arc::new(UserRecord { disabled: true, deleted: true, tenant: old.tenant.clone(), ..fresh }));
            return Ok(Reply::DONE);
        }
        let mut user = old.as_deref().unwrap_or(&fresh).clone();
        user.tenant = c.tenant.clone().unwrap_or(user.tenant);
        user.groups = c.groups.as_ref().map_or(user.groups, |groups| groups.names.clone());
        user.admin = c.admin.unwrap_or(user.admin);
        user.disabled = c.disabled.unwrap_or(user.disabled);
        if c.log_out || user.disabled || !logs_in {
            user.generation = generation;
        }
        let is_more = user.admin || user.disabled || !(user.tenant.is_empty() && user.groups.is_empty());
        match c.delete || !(logs_in || is_more) {
            // Only an explicit `disabled: false` removes a tombstone without replacing it.
            true if old.is_some() || (tombstone.is_some() && c.disabled == Some(false)) => {
                self.put(Change::UserGone(UserKey { name: c.name.clone() }));
            }
            true => {}
            false if old.as_deref() != Some(&user) => self.put(Arc::new(user)),
            false => {}
        }
        Ok(Reply::DONE)
    }

    fn check_user_limits(&self, has_row: bool) -> Result<(), Reject> {
        let rows = self.state.user_rows().len();
        let reason = if rows >= USERS_MAX && self.state.users().count() >= USERS_MAX {
            format!("the cluster has reached its limit of {USERS_MAX} users")
        } else if rows >= USER_ROWS_MAX && !has_row {
            format!(
                "the cluster has reached its limit of {USER_ROWS_MAX} current and deleted users: release a deleted name with \
                 `esker user set NAME --disabled false`"
            )
        } else {
            return Ok(());
        };
        Err(Reject::new(ErrorCode::PolicyViolation, reason))
    }
}

/// It stands in front of topics' names, with a dot behind it.
fn check_tenant(name: &str) -> Result<(), Reject> {
    let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    match name.len() <= TENANT_MAX && name.chars().all(fits) {
        true => Ok(()),
        false => {
            let reason = format!("a tenant's name has up to {TENANT_MAX} letters, digits, - and _");
            Err(Reject::new(ErrorCode::InvalidRequest, reason))
        }
    }
}

fn check(acl: &Acl) -> Result<(), Reject> {
    let invalid = |reason: String| Err(Reject::new(ErrorCode::InvalidRequest, reason));
    let texts = [("name", &acl.name), ("principal", &acl.principal), ("host", &acl.host)];
    if let Some((what, _)) = texts.iter().find(|(_, text)| text.is_empty() || text.len() > TEXT_MAX) {
        return invalid(format!("the {what} of an ACL must have 1 to {TEXT_MAX} bytes"));
    }
    if acl.resource == ResourceKind::Cluster && (acl.name != CLUSTER_NAME || acl.pattern != Pattern::Literal) {
        return invalid(format!("the only cluster is named {CLUSTER_NAME}, not {:?}", acl.name));
    }
    match acl.principal.split_once(':') {
        Some((kind, name)) if !kind.is_empty() && !name.is_empty() => Ok(()),
        _ => invalid(format!("a principal is written like User:ann, not {:?}", acl.principal)),
    }
}

fn check_credential(user: &str, credential: &CredentialRecord) -> Result<(), Reject> {
    let bad = |reason: String| Err(Reject::new(ErrorCode::UnacceptableCredential, reason));
    let length = match credential.mechanism {
        Mechanism::ScramSha256 => 32,
        Mechanism::ScramSha512 => 64,
    };
    let CredentialRecord { iterations, salt, stored_key, server_key, .. } = credential;
    if !ITERATIONS.contains(iterations) {
        return bad(format!("iterations must be {} to {}, not {iterations}", ITERATIONS.start(), ITERATIONS.end()));
    }
    let fits = credential.user == user && !salt.0.is_empty() && salt.0.len() <= TEXT_MAX;
    match fits && stored_key.0.len() == length && server_key.0.len() == length {
        true => Ok(()),
        false => bad("the credential is not one of its mechanism".to_owned()),
    }
}
