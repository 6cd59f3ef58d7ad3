//! Users, ACLs, and the permissions for the cut-over and the way back.

use std::collections::BTreeSet;

use esker_kafka::describe_user_scram_credentials;

use super::{Check, Level};
use crate::config::AclMode;
use crate::error::{Error, Result};
use crate::fence::UNBOUND;
use crate::source::SECURITY_DISABLED;

impl Check<'_> {
    pub(super) async fn access(&mut self) {
        let level = if self.mirror.config.acls == AclMode::Off { Level::Warning } else { Level::Blocker };
        let done = self.acls_and_users().await;
        self.unless(done, level, "acls");
        match self.mirror.plan_fence(&self.topics).await {
            Ok(_) => self.note(Level::Ok, "cut-over", format!("promote can fence the source; {UNBOUND}")),
            Err(error) => self.note(Level::Warning, "cut-over", error.to_string()),
        }
        if self.configs.values().any(|configs| configs.is_esker()) {
            return self.note(Level::Ok, "way back", "the source is an Esker cluster: use `esker mirror adopt` there");
        }
        let Some(topic) = self.topics.first() else { return };
        match self.mirror.source.may_write_markers(topic).await {
            Ok(Some(true)) => self.note(Level::Ok, "way back", "back can copy transactions and gaps"),
            Ok(Some(false)) => {
                let message = "to copy transactions and gaps, back requires Alter on the cluster, or before Kafka 3.8 \
                               ClusterAction";
                self.note(Level::Warning, "way back", message);
            }
            Ok(None) => {
                let message = "back cannot copy transactions and gaps: the source does not support WriteTxnMarkers";
                self.note(Level::Warning, "way back", message);
            }
            Err(error) => self.note(Level::Warning, "way back", error.to_string()),
        }
    }

    async fn acls_and_users(&mut self) -> Result<()> {
        let (mirror, copies) = (self.mirror, self.mirror.config.acls != AclMode::Off);
        let acls = match mirror.wanted_acls().await {
            Err(Error::Source(error)) if error.code() == Some(SECURITY_DISABLED) && !copies => BTreeSet::new(),
            acls => acls?,
        };
        if copies {
            mirror.target_acls().await?;
            let quotas = mirror.source.quotas().await?.len();
            self.note(Level::Ok, "acls", format!("{} ACLs and {quotas} quotas to copy", acls.len()));
        } else if !acls.is_empty() {
            self.note(
                Level::Warning,
                "acls",
                format!("the source has {} ACLs; set acls = \"add\" to copy them", acls.len()),
            );
        }
        let listed = mirror.source.call_any(describe_user_scram_credentials::Request { users: None }).await;
        let scram: BTreeSet<String> =
            listed.into_iter().flat_map(|listed| listed.results).map(|found| found.user).collect();
        let named = acls.iter().filter_map(|acl| acl.principal.strip_prefix("User:"));
        let named: BTreeSet<&str> =
            named.filter(|name| !["*", "ANONYMOUS"].contains(name) && !scram.contains(*name)).collect();
        if scram.is_empty() && named.is_empty() {
            return Ok(());
        }
        let users: BTreeSet<String> = mirror.admin().list_users().await?.into_iter().map(|user| user.name).collect();
        let what = "Kafka does not export passwords; create these SCRAM users with `esker user set`";
        self.note_each(Level::Warning, "users", what, scram.difference(&users));
        let what = "ACLs name these principals, which need a user, certificate or token on the target";
        self.note_each(Level::Warning, "users", what, named.into_iter().filter(|name| !users.contains(*name)));
        Ok(())
    }
}
