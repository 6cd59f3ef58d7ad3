//! What ties the metadata to its bucket: the claim (R79), and the lineage that exposes a rollback (R78).
//!
//! ```text
//! leader a: 1 .. 40 | 41 .. 55       a backup at revision 55 names leader a
//!                   | leader b: 41 .. 70      the disk was restored from a snapshot of revision 40
//! ```
//! A rollback restarts the metadata nodes, so the two histories name different leaders for every revision after it.

use esker_types::{BootId, Rule, Rules};

use crate::command::Command;
use crate::feature;
use crate::records::ClusterRecord;
use crate::state::State;

/// Tenures in the cluster record. Each leader that reaches the bucket writes a backup, so one or two are usually enough.
pub const LINEAGE_MAX: usize = 32;

crate::messages! {
    /// Precedes the first command that a metadata leader proposes.
    pub struct BeginTenure {
        1 leader: u64 = [fixed64],
    }

    /// Stores the claim that a gateway has found in its bucket.
    pub struct StoreClaim {
        1 by: BootId = [bytes = "vec"],
        /// Set by `esker cluster reclaim-bucket`: replaces a stored claim, and clears `bucket_ahead`.
        2 reclaim: bool = [bool],
    }

    /// The bucket holds a backup that the metadata does not descend from.
    pub struct NoteBucketAhead {
        1 backup: String = [string],
    }
}

impl ClusterRecord {
    /// Whether the commands of this module may be proposed.
    pub fn tracks_bucket(&self) -> bool {
        self.version >= feature::CHECKED_DELETION
    }

    pub fn leader(&self) -> Option<u64> {
        self.lineage.last().map(|tenure| tenure.leader)
    }
}

impl State {
    pub fn bucket_ahead(&self) -> Option<&str> {
        self.cluster()?.bucket_ahead.as_deref()
    }

    /// What [`Ancestry::includes`] needs of this state.
    pub fn ancestry(&self) -> Option<Ancestry> {
        Some(Ancestry { revision: self.revision(), cluster: self.cluster()?.clone() })
    }
}

/// The history that has led to a state.
#[derive(Clone, Debug)]
pub struct Ancestry {
    pub revision: u64,
    pub cluster: std::sync::Arc<ClusterRecord>,
}

impl Ancestry {
    /// Whether `backup`, a state of the same incarnation, is part of this history. One that predates the whole lineage counts
    /// as part of it.
    pub fn includes<R: Rules>(&self, backup: &State) -> bool {
        let lineage = &self.cluster.lineage;
        let tenure = lineage.iter().rfind(|tenure| tenure.revision <= backup.revision());
        let is_forgotten = tenure.is_none() && lineage.len() >= LINEAGE_MAX;
        let matches = tenure == backup.cluster().and_then(|cluster| cluster.lineage.last());
        backup.revision() <= self.revision && (matches || is_forgotten || !R::holds(Rule::BackupLineage))
    }
}

/// The error of every request that is rejected because the bucket is ahead.
pub fn ahead_message(backup: &str) -> String {
    format!(
        "the bucket is ahead of the metadata, which does not include backup {backup}; the data directory may be an old \
         snapshot: stop the cluster and run `esker recover`"
    )
}

/// Nodes can join and running leaders continue. No partition gets a new leader, because its recovery would write to bookies
/// that can hold newer segments.
pub(crate) fn is_allowed_while_ahead(command: &Command) -> bool {
    matches!(
        command,
        Command::BeginTenure(_)
            | Command::StoreClaim(_)
            | Command::NoteBucketAhead(_)
            | Command::InitCluster(_)
            | Command::AllocProducerIds(_)
            | Command::RegisterGateway(_)
            | Command::RegisterBookie(_)
            | Command::ReportBookie(_)
            | Command::OpenSession(_)
            | Command::ExpireSession(_)
            | Command::DrainGateway(_)
            | Command::Open(_)
            | Command::Roll(_)
            | Command::Release(_)
    )
}
