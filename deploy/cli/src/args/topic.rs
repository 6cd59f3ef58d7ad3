use clap::{Args, Subcommand};

use super::{Connect, Order, Output};

#[derive(Subcommand)]
pub enum Topic {
    /// Create a topic. Example: esker topic create logs --partitions 4 --config retention.ms=86400000
    Create {
        /// Topic name
        name: String,
        /// Number of partitions
        #[arg(long, default_value_t = 1)]
        partitions: u32,
        /// Number of replicas of each record; sets esker.write.quorum [default: the cluster's write quorum]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
        replication_factor: Option<u8>,
        /// Topic config; repeat the flag for each one
        #[arg(long = "config", value_name = "KEY=VALUE")]
        settings: Vec<String>,
        /// Validate the request and create nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// List topics with their partitions, throughput and size per tier. Example: esker topic list --sort in
    List {
        /// Sort order; numbers are sorted largest first
        #[arg(long, value_enum, default_value_t = Order::Name)]
        sort: Order,
        /// List the deleted topics that can still be undeleted
        #[arg(long, conflicts_with = "sort")]
        deleted: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Show a topic's configs, partitions, leaders and offsets. Example: esker topic describe logs
    Describe {
        /// Topic name
        name: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Change a topic's configs, or add partitions. Example: esker topic alter logs --partitions 8 --config
    /// retention.ms=-1
    Alter {
        /// Topic name
        name: String,
        /// New total number of partitions; it cannot decrease
        #[arg(long)]
        partitions: Option<u32>,
        /// Topic config to set; repeat the flag for each one
        #[arg(long = "config", value_name = "KEY=VALUE")]
        settings: Vec<String>,
        /// Validate the request and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Delete a topic; it can be undeleted during the grace period (esker.topic.undelete.ms). Example: esker topic delete logs
    Delete {
        /// Topic name
        name: String,
        /// Delete it permanently, without a grace period
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Restore a deleted topic with its records, configs and committed offsets. Example: esker topic undelete logs
    Undelete {
        /// Topic name
        name: String,
        /// Topic id, from `esker topic list --deleted` [default: the most recently deleted topic of this name]
        #[arg(long)]
        id: Option<esker_types::TopicId>,
        /// Restore it under this name; committed offsets do not follow
        #[arg(long = "as", value_name = "NAME")]
        new_name: Option<String>,
        #[command(flatten)]
        connect: Connect,
    },
    /// Permanently remove a deleted topic before its grace period ends. Example: esker topic purge logs
    Purge {
        /// Topic name
        name: String,
        /// Topic id; required if several deleted topics have this name
        #[arg(long)]
        id: Option<esker_types::TopicId>,
        #[command(flatten)]
        connect: Connect,
    },
    /// Delete the records before an offset. Example: esker topic delete-records logs --partition 0 --before 1000
    DeleteRecords {
        /// Topic name
        name: String,
        /// Partition number
        #[arg(long)]
        partition: u32,
        /// First offset to keep
        #[arg(long)]
        before: i64,
        /// Delete them permanently, without a grace period; this includes records that were deleted earlier
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Restore deleted records at their offsets, during the grace period (esker.records.undelete.ms). Example: esker topic
    /// undelete-records logs
    UndeleteRecords(UndeleteRecords),
    /// List which records were deleted or lost, when and why. Example: esker topic deletions logs
    Deletions {
        /// Topic name
        name: String,
        /// End the condition records-lost and the warning history-deleted for this topic
        #[arg(long)]
        acknowledge: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Args)]
pub struct UndeleteRecords {
    /// Topic name
    pub name: String,
    /// Partition number [default: all partitions]
    #[arg(long)]
    pub partition: Option<u32>,
    /// First offset to restore [default: the oldest one that is still stored]
    #[arg(long, value_name = "OFFSET")]
    pub from: Option<i64>,
    /// Leave out the records that retention would delete again, instead of failing
    #[arg(long)]
    pub skip_expired: bool,
    #[command(flatten)]
    pub connect: Connect,
}
