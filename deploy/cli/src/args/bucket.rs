//! Commands that work on a bucket.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Connect, Output, Quorum};
use crate::parse::quorum_of_topics;

#[derive(Subcommand)]
pub enum Bucket {
    /// Create an S3 bucket if it does not exist, add a rule for incomplete uploads, and check lifecycle rules and
    /// versioning. Credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_PROFILE, or the role of the
    /// pod or instance. Example: esker bucket setup s3://logs/prod?region=eu-central-1
    Setup {
        /// Bucket URL
        #[arg(value_name = "URL")]
        url: String,
        #[command(flatten)]
        output: Output,
    },
    /// Delete unreferenced objects that are older than gateway.objects.sweep-age, such as uploads of a gateway that
    /// crashed. Gateways do this automatically every gateway.objects.sweep-interval. Example: esker bucket sweep
    /// --dry-run
    Sweep {
        /// List the unreferenced objects and delete nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// List the unreferenced objects that the sweep keeps because they may hold the only copy of some records, or delete
    /// them. Example: esker bucket unexplained
    Unexplained {
        /// Permanently delete these objects, if they are still unexplained
        #[arg(long, value_name = "KEY", num_args = 1..)]
        delete: Vec<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// List the metadata backups in a bucket, newest first; `esker recover --backup` takes their names.
    /// Example: esker bucket backups --from s3://logs/prod?region=eu-central-1
    Backups {
        /// Bucket URL
        #[arg(long, value_name = "URL")]
        from: String,
        #[command(flatten)]
        output: Output,
    },
    /// Declare offsets lost whose objects are missing or corrupt, so that consumers read past them. Reads the objects of the
    /// range, lists the unreadable offsets, and asks for confirmation. Offsets in an intact object are never declared lost.
    /// Example: esker bucket declare-lost logs/0 --from 1000 --to 2000
    DeclareLost(DeclareLost),
    /// Test that a bucket supports reads, writes, conditional creates, range reads, multipart uploads and deletes.
    /// Example: esker bucket check file:///srv/esker
    Check {
        /// Bucket URL
        #[arg(value_name = "URL")]
        url: String,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Args)]
pub struct DeclareLost {
    /// Partition to check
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
    /// Print an object's segments, offsets, timestamps and block index. Example: esker object dump
    /// s3://logs/prod/0/7/4/3-1?region=eu-central-1
    Dump {
        /// A file, or a bucket URL followed by the object's key
        #[arg(value_name = "FILE-or-URL")]
        object: String,
        /// Also print every record
        #[arg(long)]
        records: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Verify an object's checksums, entry order and digest. Example: esker object verify 3-1
    Verify {
        /// A file, or a bucket URL followed by the object's key
        #[arg(value_name = "FILE-or-URL")]
        object: String,
        #[command(flatten)]
        output: Output,
    },
}

/// Restores topics, configs and all records in the bucket, at their original offsets. Stop all nodes of the old cluster
/// first: its gateways would otherwise keep serving clients.
///
/// With --voters and without --give-up-bookies, the command rebuilds a lost metadata quorum and keeps all records on the
/// bookies, which must be running.
///
/// Only missing or corrupt objects are declared lost. If the store denies access to an object (a disabled key, an
/// archived object, a missing permission), the command fails and restores nothing.
#[derive(Args)]
#[command(after_help = "Example: esker recover --from s3://logs/prod?region=eu-central-1 --dry-run
         esker recover --from s3://logs/prod?region=eu-central-1 --voters m1=10.0.0.1:4441 --survivor metadata.old
         esker recover --from s3://logs/prod?region=eu-central-1 --data esker-data --give-up-bookies")]
pub struct Recover {
    /// Bucket URL of the cluster to restore
    #[arg(long, value_name = "URL")]
    pub from: String,
    /// Restore into this directory, for `esker standalone`; it must not contain metadata
    #[arg(long, default_value = "esker-data")]
    pub data: PathBuf,
    /// Restore into these running metadata nodes, which must have empty data directories
    #[arg(long, value_name = "NAME=ADDRESS", value_delimiter = ',', conflicts_with = "data")]
    pub voters: Vec<String>,
    /// Use this metadata backup instead of the newest; `esker bucket backups` lists them
    #[arg(long, value_name = "NAME")]
    pub backup: Option<String>,
    /// Set the write quorum and ack quorum of all topics, for a cluster of a different size
    #[arg(long = "quorum", value_name = "W/A", value_parser = quorum_of_topics)]
    pub quorum_of_topics: Option<esker_types::Quorum>,
    /// Declare the old bookies' data lost, even if their disks still exist. Records that are not in the bucket are
    /// discarded
    #[arg(long)]
    pub give_up_bookies: bool,
    /// Declare offsets lost even if an intact object holds them but conflicts with other segments; --dry-run lists them
    #[arg(long)]
    pub accept_loss: bool,
    #[command(flatten)]
    pub adopt: super::adopt::Adopt,
    /// Create a copy that reads the bucket and never changes it. The original cluster can keep running
    #[arg(long, conflicts_with = "take_over")]
    pub read_only: bool,
    /// Take the bucket even if the original cluster is running. That cluster is then superseded
    #[arg(long)]
    pub take_over: bool,
    /// How long to wait for a reply from the original cluster before assuming that it is down
    #[arg(long, value_name = "DURATION", default_value = "5s")]
    pub probe_timeout: esker_types::Interval,
    #[command(flatten)]
    pub from_point: super::FromPoint,
    /// List what would be restored and change nothing
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub quorum: Quorum,
    #[command(flatten)]
    pub output: Output,
}
