//! Runs the `credential_process` of an AWS profile.

use std::process::Stdio;
use std::time::{Duration, SystemTime};

use object_store::aws::AwsCredential;
use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::io::AsyncReadExt;
use tokio::process::Command;

const OUTPUT_MAX: u64 = 1 << 20;
const REFRESH_BEFORE_EXPIRY: Duration = Duration::from_secs(300);
const REUSE_MIN: Duration = Duration::from_secs(10);
const REUSE_MAX: Duration = Duration::from_secs(3_600);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Output {
    version: u32,
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
    expiration: Option<String>,
}

/// Returns the keys, and the time until their refresh. No shell is involved, and dropping the future kills the process. An
/// error never quotes the arguments or the output, which can hold secrets.
pub(super) async fn run(line: &str) -> Result<(AwsCredential, Duration), String> {
    let words = shlex::split(line).unwrap_or_default();
    let (program, arguments) = words.split_first().ok_or("its command line is not valid")?;
    let failed = |error: std::io::Error| format!("cannot run {program}: {error}");
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
    let (mut child, mut bytes) = (command.spawn().map_err(failed)?, Vec::new());
    if let Some(stdout) = child.stdout.take() {
        stdout.take(OUTPUT_MAX).read_to_end(&mut bytes).await.map_err(failed)?;
    }
    let status = child.wait().await.map_err(failed)?;
    if !status.success() {
        return Err(format!("{program} ended with {status}"));
    }
    let output = serde_json::from_slice(&bytes).ok().filter(|output: &Output| output.version == 1);
    let output = output.ok_or("its output is not JSON with Version 1, AccessKeyId and SecretAccessKey")?;
    let mut reuse = REUSE_MAX;
    if let Some(text) = &output.expiration {
        let expiry = OffsetDateTime::parse(text, &Rfc3339).map_err(|_| "its Expiration is not an RFC 3339 time")?;
        let left = SystemTime::from(expiry).duration_since(SystemTime::now()).map_err(|_| "its keys have expired")?;
        reuse = left.saturating_sub(REFRESH_BEFORE_EXPIRY).clamp(REUSE_MIN, REUSE_MAX);
    }
    let Output { access_key_id: key_id, secret_access_key: secret_key, session_token: token, .. } = output;
    Ok((AwsCredential { key_id, secret_key, token }, reuse))
}
