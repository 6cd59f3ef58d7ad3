//! Commands that work on a bucket.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Connect, Output, Quorum};
use crate::commands::quorum_of_topics;

#[derive(Subcommand)]
pub enum Bucket {
    /// Create it if there is none, have abandoned uploads removed, warn of rules that delete or archive, look at versioning.
    /// Credentials are AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, keys of AWS_PROFILE, or the role of the pod or machine.
    /// Example: esker bucket setup s3://logs/prod?region=eu-central-1
    Setup {
        #[arg(value_name = "URL")]
        url: String,
        #[command(flatten)]
        output: Output,
    },
    /// Delete what nothing in the cluster's bucket reaches, such as objects of a gateway that died before it could commit
    /// them, once they are older than objects.sweep-age. Gateways do so by themselves every objects.sweep-interval.
    /// Example: esker bucket sweep --dry-run
    Sweep {
        /// Say what would be deleted
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// List the metadata backups in a bucket, newest first; `esker recover --backup` takes their names.
    /// Example: esker bucket backups --from s3://logs/prod?region=eu-central-1
    Backups {
        /// The bucket
        #[arg(long, value_name = "URL")]
        from: String,
        #[command(flatten)]
        output: Output,
    },
    /// Declare offsets lost whose objects are missing or corrupt, so that consumers read past them. Reads the objects of the
    /// range, lists the unreadable offsets, and asks for confirmation. Readable offsets are never declared lost.
    /// Example: esker bucket declare-lost logs/0 --from 1000 --to 2000
    DeclareLost(DeclareLost),
    /// Try reading, writing, conditional creation, ranged reads, uploads in parts and deleting, each by name.
    /// Example: esker bucket check file:///srv/esker
    Check {
        #[arg(value_name = "URL")]
        url: String,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Args)]
pub struct DeclareLost {
    #[arg(value_name = "TOPIC/PARTITION")]
    pub partition: String,
    /// Start the check at this offset
    #[arg(long, value_name = "OFFSET", default_value_t = 0)]
    pub from: i64,
    /// End the check before this offset [default: the end of the partition]
    #[arg(long, value_name = "OFFSET")]
    pub to: Option<i64>,
    /// List the unreadable offsets and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub connect: Connect,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Subcommand)]
pub enum Object {
    /// Print what an object holds: segments, offsets, times, block index, and the records if asked.
    /// Example: esker object dump s3://logs/prod/0/7/4/3-1?region=eu-central-1
    Dump {
        /// A file, or the URL of a store with the object's key behind it
        #[arg(value_name = "FILE-or-URL")]
        object: String,
        /// Read the blocks too, and print every record
        #[arg(long)]
        records: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Check every checksum, the order of entries and batches, and the digest. Example: esker object verify 3-1
    Verify {
        #[arg(value_name = "FILE-or-URL")]
        object: String,
        #[command(flatten)]
        output: Output,
    },
}

/// Topics, settings and all records that were in the bucket come back, at their offsets; what was on the lost storage nodes
/// alone is declared lost, and new records go on behind it. Stop what is left of the lost cluster before, its gateways
/// above all: from now on it deletes nothing in the bucket, but it would go on to serve its clients.
///
/// Only what the store says is not there, or what is damaged, is given up. If it refuses to show an object (a disabled key, an
/// archived object, missing permission), nothing is recovered, and the reason is told.
#[derive(Args)]
#[command(after_help = "Example: esker recover --from s3://logs/prod?region=eu-central-1 --dry-run
         esker recover --from s3://logs/prod?region=eu-central-1 --data esker-data --give-up-bookies")]
pub struct Recover {
    /// The bucket of the lost cluster
    #[arg(long, value_name = "URL")]
    pub from: String,
    /// Folder of a new standalone broker; its metadata must not exist yet
    #[arg(long, default_value = "esker-data")]
    pub data: PathBuf,
    /// Instead of a folder: blank metadata nodes that run
    #[arg(long, value_name = "NAME=ADDRESS", value_delimiter = ',', conflicts_with = "data")]
    pub voters: Vec<String>,
    /// A certain copy of the metadata instead of the newest, as named in the bucket: metadata/...
    #[arg(long, value_name = "NAME")]
    pub backup: Option<String>,
    /// Copies and acks of all topics, for a cluster of another size than the lost one
    #[arg(long = "quorum", value_name = "W/A", value_parser = quorum_of_topics)]
    pub quorum_of_topics: Option<esker_types::Quorum>,
    /// The data of the lost cluster's storage nodes may go: what they hold and no object does is not asked for, even if
    /// their disks are there
    #[arg(long)]
    pub give_up_bookies: bool,
    /// Create a copy that reads the bucket and never changes it. The original cluster can keep running
    #[arg(long, conflicts_with = "take_over")]
    pub read_only: bool,
    /// Take the bucket even if the original cluster is running. That cluster is then superseded
    #[arg(long)]
    pub take_over: bool,
    /// How long to wait for a reply from the original cluster before assuming that it is down
    #[arg(long, value_name = "DURATION", default_value = "5s")]
    pub probe_timeout: esker_types::Interval,
    /// Say what would come back, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub quorum: Quorum,
    #[command(flatten)]
    pub output: Output,
}
