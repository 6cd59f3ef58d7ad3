//! Authentication, authorization, quotas and the audit log.

mod allowance;
pub mod audit;
pub mod audit_log;
pub mod auth;
mod forwarding;
pub mod login;
pub mod quotas;
pub mod rights;
mod standing;
pub mod strangers;
pub mod tokens;

use std::net::SocketAddr;
use std::sync::Arc;

use esker_metadata_client::{MetadataStore, View};
use esker_metadata_core::State;
use esker_metadata_core::rights::{ANY_NAME, CLUSTER_NAME, Caller, Operation, ResourceKind};
use tokio::sync::watch;

pub use self::allowance::Allowance;
use self::audit::{Attempt, Audit};
use self::auth::{Principal, Resource};
use self::login::Passwords;
use self::quotas::Quotas;
pub use self::standing::Standing;
use self::strangers::Strangers;
use crate::config::{Config, Rights};
use crate::telemetry::metrics::Metrics;

pub struct Security {
    pub passwords: Passwords,
    pub quotas: Quotas,
    /// Connections that have not authenticated yet.
    pub strangers: Strangers,
    pub audit: Audit,
    /// Changes when users or ACLs change.
    pub rights: watch::Sender<u64>,
    config: Arc<Config>,
    view: View,
    store: Arc<dyn MetadataStore>,
    metrics: Metrics,
}

impl Security {
    pub fn new(config: Arc<Config>, view: View, store: Arc<dyn MetadataStore>, metrics: Metrics) -> Self {
        Self {
            passwords: Passwords::new(view.clone(), &config.tokens),
            quotas: Quotas::default(),
            strangers: Strangers::default(),
            audit: Audit::new(metrics.audit_forgotten.clone()),
            rights: watch::Sender::new(0),
            config,
            view,
            store,
            metrics,
        }
    }

    /// May this client do that?
    pub fn allows(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        let (kind, name) = (resource.kind(), resource.name());
        !resource.is_kept(operation == Operation::Write)
            && self.judge(principal, operation, name, |state, caller| state.allows(caller, operation, kind, name))
    }

    /// The same for who wants to do it now: the audit notes a refusal.
    pub fn admits(&self, principal: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        let may = self.allows(principal, operation, resource);
        if !may {
            let what = format!("{operation:?} {:?} {}", resource.kind(), resource.name());
            self.audit.refused(&principal.name, principal.host(), &what);
        }
        may
    }

    /// Whether it may change users and rules: with a name those of its tenant that begin like this, else all.
    pub fn may_alter_rights(&self, principal: &Principal, name: Option<&str>) -> bool {
        let about = name.unwrap_or(CLUSTER_NAME);
        self.judge(principal, Operation::Alter, about, |state, caller| state.may_alter_rights(caller, name))
    }

    /// The tenant that it looks after, if that is all.
    pub fn tenant_ruled_by(&self, principal: &Principal) -> Option<String> {
        let caller = (&*principal.name, principal.host());
        let is_asked = principal.rights == Rights::Rules;
        is_asked.then(|| {
            self.view.read(|state| Some(state.tenant_ruled_by(Caller::new(&[caller.0], caller.1))?.to_owned()))
        })?
    }

    /// Whether there may be any resource of a kind with which it may.
    pub fn allows_some(&self, principal: &Principal, operation: Operation, kind: ResourceKind) -> bool {
        self.judge(principal, operation, ANY_NAME, |state, caller| state.allows_some(caller, operation, kind))
    }

    fn judge(
        &self,
        principal: &Principal,
        operation: Operation,
        name: &str,
        decide: impl FnOnce(&State, Caller<'_>) -> bool,
    ) -> bool {
        let decide = || self.view.read_within(|state| decide(state, Caller::new(&[&principal.name], principal.host())));
        match principal.rights {
            Rights::Rules => decide(),
            Rights::Observe => {
                if !decide() {
                    self.metrics.rights_observed.inc();
                    tracing::debug!(who = %principal.name, from = %principal.from, ?operation, name, "no ACL allows it");
                }
                true
            }
            Rights::All | Rights::Auto => true,
        }
    }

    /// Counts, audits and logs a client certificate that did not authenticate.
    pub fn certificate_rejected(&self, listener: &str, from: SocketAddr, reason: &str) {
        self.metrics.logins_refused.inc();
        self.audit.login_refused(Attempt { door: listener, mechanism: "certificate", from: from.ip() }, None, reason);
    }

    /// Ends when the client's login does.
    pub async fn logged_out(&self, principal: &Principal) {
        let mut rights = self.rights.subscribe();
        while self.view.read(|state| principal.is_in(state)) {
            if rights.changed().await.is_err() {
                return;
            }
        }
    }
}
