//! Certificates and keys that are replaced while a process runs.

use std::path::PathBuf;
use std::time::Duration;

use esker_types::checksum::crc32c;
use tokio_util::sync::CancellationToken;

/// Between two looks at the files.
const LOOK: Duration = Duration::from_secs(10);

/// Calls `renew` whenever what is in the files has changed, until `cancel`. What can't be used leaves the old in force.
pub async fn follow_files(files: Vec<PathBuf>, cancel: CancellationToken, renew: impl Fn() -> Result<(), String>) {
    let mut known = read(&files).await;
    while cancel.run_until_cancelled(tokio::time::sleep(LOOK)).await.is_some() {
        let now = read(&files).await;
        // Files that are being replaced, one after the other, are looked at again.
        if now == known || now.iter().any(Option::is_none) {
            continue;
        }
        match renew() {
            Ok(()) => tracing::info!(?files, "reloaded the certificates"),
            Err(reason) => tracing::warn!(?files, reason, "cannot load the new certificates; keeping the old ones"),
        }
        known = now;
    }
}

/// What tells each from what was there before. None: it can't be read.
async fn read(files: &[PathBuf]) -> Vec<Option<(usize, u32)>> {
    let mut found = Vec::with_capacity(files.len());
    for file in files {
        found.push(tokio::fs::read(file).await.ok().map(|bytes| (bytes.len(), crc32c(&bytes))));
    }
    found
}
