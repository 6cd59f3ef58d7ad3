//! Reads acknowledged records from the tail cache, from bookies or from the bucket. A [`ReadSource`] says how much of a
//! partition this gateway can read.

mod aborted;
mod ahead;
mod before_loss;
mod bucket;
mod check;
mod cold;
mod cut;
pub mod damage;
mod epoch;
pub mod follow;
mod index;
mod next_record;
pub mod open_segments;
mod partition;
mod position;
mod replicas;
mod scheduler;
mod source;
mod time;

pub use aborted::{aborted_in, aborted_of};
pub use check::{Checked, Checker, Depth};
pub use cold::ColdReader;
pub use cut::{Cut, cut, gap_before, records};
pub use epoch::end_of_epoch;
pub use index::{index_of, lookup};
pub use next_record::next_record;
pub use partition::{PartitionReader, skip_gap};
pub use position::{Found, find_position, out_of_range, outside};
pub use scheduler::{Ready, Replays, Scheduler};
pub use source::{BoundsWatch, ReadSource};
pub use time::{at_max_timestamp, first_at_time};

use std::sync::Arc;

use esker_types::Offset;
use esker_types::error::ErrorInfo;

use crate::admission::Admission;
use crate::cluster::Cluster;
use crate::config::Config;
use crate::storage::Storage;
use crate::storage::tail::CachedEntry;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::usage::Tier;
use crate::write::shard::Shards;

/// What the read path uses.
pub struct ReadPath {
    pub config: Arc<Config>,
    pub metrics: Metrics,
    pub storage: Arc<Storage>,
    pub cluster: Arc<Cluster>,
    /// Only a partition's shard knows its open segment.
    pub shards: Shards,
    /// Bounds decompression for lookups by time.
    pub admission: Arc<Admission>,
    pub followers: follow::Followers,
}

/// What lies at an offset.
#[derive(Debug)]
pub enum Chunk {
    /// Entries in offset order; the first holds the offset asked for, or is the first behind it.
    Entries(Vec<CachedEntry>),
    /// [from, to) is lost for good.
    Lost { from: Offset, to: Offset },
    /// The high watermark is here.
    End,
}

/// Where entries came from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Origin {
    /// The tail cache.
    #[default]
    Tail,
    /// Bookies, which alone have them.
    Bookies,
    /// Bookies, which have copies of what is in the bucket already.
    Copies,
    Bucket,
}

impl Origin {
    pub fn tier(self) -> Tier {
        match self {
            Self::Tail => Tier::Memory,
            Self::Bookies | Self::Copies => Tier::Bookies,
            Self::Bucket => Tier::Bucket,
        }
    }
}

/// Why nothing can be read here; the client is told.
pub type ReadError = ErrorInfo;
