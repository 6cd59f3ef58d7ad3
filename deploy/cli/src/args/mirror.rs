//! `esker mirror`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use esker_types::Interval;

use super::{Connect, Output};

#[derive(Subcommand)]
pub enum Mirror {
    /// Report what would block or slow a migration, and change nothing. Example: esker mirror check client.properties
    Check {
        #[command(flatten)]
        clusters: Clusters,
        #[command(flatten)]
        output: Output,
    },
    /// Copy records, group offsets, topic configs, ACLs and quotas until stopped. Example: esker mirror run old.toml
    Run {
        #[command(flatten)]
        clusters: Clusters,
        /// Listen address for health checks and metrics [default: none]
        #[arg(long, env = "ESKER_MIRROR_HTTP", value_name = "ADDRESS")]
        http: Option<String>,
    },
    /// Show lag, time left and stopped partitions; exit status 1 if one is stopped. Example: esker mirror status old.toml
    Status {
        /// The mirror's configuration. Without it, the source's ends are those that the mirror last reported
        file: Option<PathBuf>,
        /// Override a key of the configuration
        #[arg(long = "set", value_name = "KEY=VALUE", requires = "file")]
        sets: Vec<String>,
        /// Wait until the target has all that the source has now; fail after this time, or if the mirror stalls
        #[arg(long, value_name = "DURATION", requires = "file")]
        wait: Option<Interval>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Compare the committed records of both clusters. Example: esker mirror verify old.toml 'orders-*'
    Verify {
        #[command(flatten)]
        clusters: Clusters,
        /// Topic names, with the wildcards * and ? [default: all mirror topics]
        #[arg(value_name = "TOPIC")]
        patterns: Vec<String>,
        #[command(flatten)]
        output: Output,
    },
    /// Wait until a group has no members at the source, then copy its last offsets. Example: esker mirror move-group
    /// old.toml billing
    MoveGroup {
        #[command(flatten)]
        clusters: Clusters,
        /// Group name at the source
        group: String,
        /// Fail if the group has not moved after this time
        #[arg(long, value_name = "DURATION", default_value = "10m")]
        wait: Interval,
    },
    /// Fence the source, copy the rest, and make the topics writable here. Example: esker mirror promote old.toml
    /// 'orders-*'
    Promote {
        #[command(flatten)]
        clusters: Clusters,
        #[command(flatten)]
        topics: Topics,
        /// Run the checks, print the changes, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Undo an interrupted promotion: follow the source again, and lift the fence
        #[arg(long, conflicts_with = "skip_verify")]
        cancel: bool,
        /// Do not fence the source, because all its producers are stopped. Required if it has no authorizer
        #[arg(long)]
        producers_stopped: bool,
        /// Do not compare log start offsets and compacted topics first
        #[arg(long)]
        skip_verify: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Make mirror topics writable without the source; records that are not copied yet are lost. Example: esker mirror
    /// failover 'orders-*'
    Failover {
        #[command(flatten)]
        topics: Topics,
        /// Run the checks, print the lag and the changes, and change nothing
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Copy the records of promoted topics back to Kafka, at the same offsets, until stopped. Example: esker mirror back
    /// old.toml 'orders-*' --finish
    Back {
        #[command(flatten)]
        clusters: Clusters,
        #[command(flatten)]
        topics: Topics,
        /// Make the topics read-only here, copy the rest and the group offsets, and exit
        #[arg(long)]
        finish: bool,
        /// Run the checks, print the changes, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Make existing topics mirrors, if the source continues their logs. Example: esker mirror adopt standby.toml
    /// 'orders-*'
    Adopt {
        #[command(flatten)]
        clusters: Clusters,
        #[command(flatten)]
        topics: Topics,
        /// Run the checks, print the changes, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Make an archive an ordinary mirror, which deletes what its source has deleted. Example: esker mirror unarchive
    /// clicks --yes
    Unarchive {
        /// Topic name in this cluster
        topic: String,
        /// Confirm that the history is deleted
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        connect: Connect,
    },
}

/// The source, and the target that the usual options name.
#[derive(Args)]
pub struct Clusters {
    /// The mirror's configuration: a TOML file, or a Kafka client.properties
    pub file: PathBuf,
    /// Override a key of the configuration, for example topics='orders-*'
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub sets: Vec<String>,
    #[command(flatten)]
    pub connect: Connect,
}

#[derive(Args)]
pub struct Topics {
    /// Topic names, with the wildcards * and ?
    #[arg(value_name = "TOPIC", required = true)]
    pub patterns: Vec<String>,
}
