//! Checks the permissions of a later step, without a change.

use esker_client::ErrorCode;
use esker_client::native::{AclInfo, MirrorOffset, QuotaInfo, QuotaRate};

use crate::error::{Result, lacks};
use crate::fence;
use crate::mirror::{Mirror, Progress, Topic};
use crate::retry::Retry;
use crate::source::{SourceError, acl};

impl Mirror {
    /// The source's topics to which `broker`, or any broker, does not let the mirror write now.
    pub(crate) async fn unwritable(&self, topics: &[Topic], broker: Option<&str>) -> Result<Vec<String>, SourceError> {
        let seen = self.source.topic_operations(broker).await?;
        let may_write = |name: &str| seen.topics.get(name).is_some_and(|at| acl::permits(at.operations, acl::WRITE));
        Ok(topics.iter().map(|topic| topic.at_source.clone()).filter(|name| !may_write(name)).collect())
    }

    /// Read and Write on the source's topics. The fence hides Write from the broker's report, so the ACLs are evaluated.
    pub(crate) async fn check_source_topics(&self, topics: &[Topic], progress: Progress<'_>) -> Result<()> {
        let (all, principal) = (self.source_acls().await?.unwrap_or_default(), self.config.source_principal.as_deref());
        // Read second, because another `back` can lift the fence meanwhile.
        let seen = Retry::run(&self.source, || self.source.topic_operations(None)).await?;
        let fences = fence::installed(&all);
        for name in topics.iter().map(|topic| &topic.at_source) {
            let may = |operation| seen.topics.get(name).is_some_and(|at| acl::permits(at.operations, operation));
            let is_fenced = fences.iter().any(|acl| acl.name == *name);
            let needed = [acl::READ, acl::DESCRIBE_CONFIGS].into_iter().chain((!is_fenced).then_some(acl::WRITE));
            let missing: Vec<&str> = needed.filter(|operation| !may(*operation)).map(acl::name).collect();
            if !missing.is_empty() {
                return Err(lacks(&format!("{} on topic {name}", missing.join(" and "))));
            }
            match if may(acl::WRITE) { Some(true) } else { fence::may_write_without(&all, name, principal) } {
                Some(true) => {}
                Some(false) => {
                    let principal = principal.unwrap_or("it");
                    return Err(lacks(&format!(
                        "Write on topic {name} (no ACL allows it for {principal}; see source-principal)"
                    )));
                }
                None => progress(&format!(
                    "warning: Write on the source's {name} is checked only after the fence is lifted, because it depends on \
                     the mirror's host or on source-principal; without it, the changes are undone"
                )),
            }
        }
        Ok(())
    }

    /// Read on a group and on topics of the target.
    pub(crate) async fn check_target_read(&self, group: &str, topics: Vec<&str>) -> Result<()> {
        let offsets = topics.into_iter().map(|topic| MirrorOffset::new(topic, 0, -1, "")).collect();
        authorized(self.admin().mirror_offsets(group, offsets).await)
    }

    pub(crate) async fn check_target_acls(&self) -> Result<()> {
        authorized(self.admin().create_acls(vec![AclInfo { resource: u32::MAX, ..AclInfo::default() }]).await)
    }

    pub(crate) async fn check_target_quotas(&self) -> Result<()> {
        let rates = vec![QuotaRate { key: String::new(), rate: None }];
        authorized(
            self.admin().alter_quota(QuotaInfo { user: Some(String::new()), rates, ..QuotaInfo::default() }).await,
        )
    }
}

/// The outcome of an invalid request. The target reports a missing permission first.
fn authorized<T>(outcome: Result<T, esker_client::Error>) -> Result<()> {
    match outcome {
        Err(error) if error.code() != Some(ErrorCode::InvalidRequest) => Err(error.into()),
        _ => Ok(()),
    }
}
