//! From the subject of a certificate to the name of a user, as Kafka does it: rules that were made for it hold here.

use esker_metadata_client::View;
use esker_metadata_core::rights::USER;
use esker_metadata_core::{State, feature};
use tokio::time::Instant;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::former::FormerRules;
use super::rule::Rule;
use super::subject::rfc2253;
use crate::telemetry::log_limit::LogLimit;

/// Distinct renamed principals that are logged per minute.
const WARNINGS_MAX: usize = 1_000;

/// `ssl.principal.mapping.rules`.
#[derive(Debug)]
pub struct Names {
    rules: Vec<Rule>,
    former: Option<FormerRules>,
    warnings: LogLimit,
}

impl Names {
    /// Each entry is one rule, or several separated by commas.
    pub fn new(entries: &[String]) -> Result<Self, String> {
        let mut rules = Vec::new();
        for entry in entries {
            let parsed = Rule::parse_list(entry).map_err(|why| format!("{entry:?}: {why}"))?;
            if parsed.is_empty() {
                return Err(format!("{entry:?} holds no rule"));
            }
            rules.extend(parsed);
        }
        if entries.is_empty() {
            rules.push(Rule::Default);
        }
        Ok(Self { rules, former: FormerRules::new(entries), warnings: LogLimit::new(WARNINGS_MAX) })
    }

    /// The user that a verified certificate identifies, or why there is none.
    pub fn of(&self, certificate: &[u8], view: &View) -> Result<String, String> {
        let (_, parsed) =
            X509Certificate::from_der(certificate).map_err(|error| format!("malformed certificate: {error}"))?;
        let subject = rfc2253(parsed.subject().as_raw()).ok_or("the certificate's subject is malformed")?;
        let name = self.map(&subject);
        let former = self.former.as_ref().and_then(|rules| rules.name(parsed.subject()));
        let name = match former.filter(|former| Some(former) != name.as_ref()) {
            Some(former) => view.read(|state| self.renamed(state, former, name))?,
            None => name,
        };
        let name = name.ok_or_else(|| format!("no principal rule matches the certificate's subject {subject}"))?;
        match view.read(|state| state.user(&name).is_some_and(|user| user.disabled)) {
            true => Err(format!("the certificate's user {name} is disabled or deleted")),
            false => Ok(name),
        }
    }

    pub(super) fn map(&self, subject: &str) -> Option<String> {
        self.rules.iter().find_map(|rule| rule.apply(subject)).filter(|name| !name.is_empty())
    }

    /// Chooses between two different principals of one certificate.
    fn renamed(&self, state: &State, former: String, name: Option<String>) -> Result<Option<String>, String> {
        let (warns, new) = (self.warnings.admits(&former, Instant::now()), name.as_deref().unwrap_or_default());
        if !state.supports(feature::KAFKA_PRINCIPALS) {
            if warns {
                tracing::warn!(
                    old = %former.escape_debug(),
                    new = %new.escape_debug(),
                    "certificate principal changes at `esker cluster finalize`: copy its ACLs, quotas and user first"
                );
            }
            return Ok(Some(former));
        }
        // A new name must not lift a revocation or a tenant's limits.
        let is_restricted = state.user(&former).is_some_and(|user| user.disabled || !user.tenant.is_empty());
        if is_restricted && name.is_some() && state.user(new).is_none() {
            return Err(format!(
                "user {former} is disabled or in a tenant, but this certificate's principal is now {new}"
            ));
        }
        if warns && state.acls().any(|acl| acl.principal.strip_prefix(USER) == Some(&former)) {
            tracing::warn!(
                old = %former.escape_debug(),
                new = %new.escape_debug(),
                "ACLs name a certificate's former principal and no longer apply to it: move them to the new principal"
            );
        }
        Ok(name)
    }
}
