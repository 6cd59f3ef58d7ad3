//! Tells before a node's certificate ends: after it nobody talks to the node.

use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use esker_metadata_client::Board;
use esker_metadata_core::conditions;
use tokio_util::sync::CancellationToken;

const LOOK_EVERY: Duration = Duration::from_secs(60);

/// The certificate that ends first.
struct Certificate {
    file: String,
    /// Seconds since the Unix epoch.
    ends: i64,
}

/// None: there is none. Of one that can't be read whoever loads it says more.
fn first_to_end(files: &[PathBuf]) -> Option<Certificate> {
    let read = |path: &PathBuf| -> Option<Certificate> {
        let ends = esker_net::certificate_end(esker_text::pem::read(path).ok()?.as_bytes()).ok()?;
        Some(Certificate { file: path.display().to_string(), ends })
    };
    files.iter().filter_map(read).min_by_key(|certificate| certificate.ends)
}

/// Looks each minute, until `cancel`: files that are replaced are in use soon after.
pub async fn watch(files: Vec<PathBuf>, node: String, board: Board, cancel: CancellationToken) {
    loop {
        if let Some(Certificate { file, ends }) = first_to_end(&files) {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            let left = ends.saturating_sub_unsigned(now);
            board.look("certificate", conditions::certificate(&node, &file, left));
        }
        if cancel.run_until_cancelled(tokio::time::sleep(LOOK_EVERY)).await.is_none() {
            return;
        }
    }
}
