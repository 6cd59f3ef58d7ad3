//! Reads the state of a stopped voter, as the source for rebuilding a lost quorum.

use std::path::Path;
use std::sync::Arc;

use esker_metadata_core::{CommandBatch, State};
use esker_types::AllRules;
use openraft::EntryPayload;
use prometheus_client::registry::Registry;

use crate::error::StartError;
use crate::metrics::Metrics;
use crate::raft::disk::Disk;
use crate::raft::snapshot::SnapshotDir;
use crate::server::{LOG_FILE, SNAPSHOTS};

/// Returns the state after the last entry that the voter knew to be committed (R51). Later entries of its log may have been
/// replaced by another leader's.
///
/// # Errors
/// The directory is not that of a metadata node, is in use, or is damaged.
pub fn read_survivor(data_dir: &Path) -> Result<State, StartError> {
    let fail = |reason: String| StartError::DataDir { path: data_dir.to_owned(), reason };
    let log = data_dir.join(LOG_FILE);
    std::fs::metadata(&log).map_err(|error| fail(format!("cannot open {LOG_FILE}: {error}")))?;
    let (_disk, stored) = Disk::open(&log, Arc::new(Metrics::new(&mut Registry::default())))?;
    let snapshots = SnapshotDir::open(data_dir.join(SNAPSHOTS)).map_err(|error| fail(error.to_string()))?;
    let (first, mut state) = match snapshots.load()? {
        Some((meta, state, _)) => (meta.last_log_id.map_or(0, |id| id.index + 1), state),
        None => (0, State::default()),
    };
    let end = stored.committed.map_or(0, |id| id.index + 1);
    let committed = stored.entries.iter().filter(|entry| (first..end).contains(&entry.log_id.index));
    for (index, entry) in (first..).zip(committed) {
        if entry.log_id.index != index {
            return Err(fail(format!("entry {index} is neither in the snapshot nor in the log")));
        }
        if let EntryPayload::Normal(payload) = &entry.payload {
            let batch = CommandBatch::decode(&payload.0).map_err(|error| fail(format!("entry {index}: {error}")))?;
            state.apply::<AllRules>(batch.wall_ms, &batch.commands);
        }
    }
    Ok(state)
}
