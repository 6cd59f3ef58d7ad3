//! Rules by which the store itself deletes and moves: one for abandoned uploads must be there, others may do harm.

use aws_sdk_s3::types::{
    AbortIncompleteMultipartUpload, BucketLifecycleConfiguration, ExpirationStatus, LifecycleRule, LifecycleRuleFilter,
};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};

use crate::admin::{Admin, StepResult};
use crate::error::Error;
use crate::rules::{Reach, harm, reach};

const RULE: &str = "esker-abort-incomplete-uploads";
/// Longer than any upload lasts, short enough that what a crash leaves costs little.
const ABORT_AFTER_DAYS: i32 = 1;

impl Admin {
    /// What becomes of abandoned uploads, and of objects in use. Parts of uploads that nobody will finish cost like objects and
    /// are seen by no listing.
    pub(crate) async fn lifecycle(&self) -> Result<[StepResult; 2], Error> {
        let found = self.client.get_bucket_lifecycle_configuration().bucket(&self.bucket).send().await;
        let rules = match found {
            Ok(found) => found.rules().to_vec(),
            Err(error) => match Error::new("read the lifecycle rules", &error) {
                Error::Missing { .. } => Vec::new(),
                Error::Unsupported { detail, .. } => {
                    return Ok([unsupported(&detail), StepResult::Already("the store has no such rules".to_owned())]);
                }
                error => return Err(error),
            },
        };
        let harms = rules.iter().filter(|rule| reach(rule, &self.prefix) != Reach::Nothing).filter_map(harm);
        let harms: Vec<String> = harms.collect();
        let harms = match harms.is_empty() {
            true => StepResult::Already("no rule deletes or archives what is in use".to_owned()),
            false => StepResult::Warning(format!("{}: exclude Esker's prefix from the rule", harms.join("; "))),
        };
        Ok([self.have_uploads_aborted(rules).await?, harms])
    }

    async fn have_uploads_aborted(&self, mut rules: Vec<LifecycleRule>) -> Result<StepResult, Error> {
        let aborts = |rule: &&LifecycleRule| {
            rule.abort_incomplete_multipart_upload().is_some() && reach(rule, &self.prefix) == Reach::All
        };
        if let Some(rule) = rules.iter().find(aborts) {
            return Ok(StepResult::Already(format!("removed by rule {:?}", rule.id().unwrap_or_default())));
        }
        let rule = abort_rule(&rules, &self.prefix)?;
        rules.push(rule);
        let rules = BucketLifecycleConfiguration::builder().set_rules(Some(rules)).build();
        let rules = rules.map_err(|e| failed(e.to_string()))?;
        let request = self.client.put_bucket_lifecycle_configuration().bucket(&self.bucket);
        let request = request.lifecycle_configuration(rules).customize().mutate_request(|request| {
            // Compatible stores know this one, and not the checksum that the library sends instead.
            if let Some(sum) = request.body().bytes().map(|body| BASE64_STANDARD.encode(Md5::digest(body))) {
                request.headers_mut().insert("content-md5", sum);
            }
        });
        match request.send().await.map_err(|e| Error::new("write the lifecycle rules", &e)) {
            Ok(_) => Ok(StepResult::Done(format!("removed by the store after {ABORT_AFTER_DAYS} day"))),
            Err(Error::Unsupported { detail, .. }) => Ok(unsupported(&detail)),
            Err(error) => Err(error),
        }
    }
}

/// For what is below `prefix` alone: others may share the bucket. Its name is not one of `rules`.
fn abort_rule(rules: &[LifecycleRule], prefix: &str) -> Result<LifecycleRule, Error> {
    let is_free = |id: &String| rules.iter().all(|rule| rule.id() != Some(id));
    let names = (2..).map(|n| format!("{RULE}-{n}"));
    let id = std::iter::once(RULE.to_owned()).chain(names).find(is_free);
    let start = if prefix.is_empty() { String::new() } else { format!("{prefix}/") };
    let abort = AbortIncompleteMultipartUpload::builder().days_after_initiation(ABORT_AFTER_DAYS).build();
    let rule = LifecycleRule::builder()
        .set_id(id)
        .status(ExpirationStatus::Enabled)
        .filter(LifecycleRuleFilter::builder().prefix(start).build())
        .abort_incomplete_multipart_upload(abort)
        .build();
    rule.map_err(|e| failed(e.to_string()))
}

fn failed(detail: String) -> Error {
    Error::Other { action: "build the lifecycle rules", detail }
}

fn unsupported(detail: &str) -> StepResult {
    StepResult::Warning(format!(
        "the store has no lifecycle rules ({detail}): remove incomplete uploads older than a day by its own means"
    ))
}
