//! Commands that look after the nodes of a cluster.

use clap::Subcommand;

use super::{Connect, Output};

#[derive(Subcommand)]
pub enum BookieAdmin {
    /// List bookies with their state and disk usage. Example: esker bookie list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Decommission a bookie: stop placing segments on it and re-replicate its data. Example: esker bookie drain
    /// bookie-2 --wait
    Drain {
        /// Name of the bookie
        #[arg(value_name = "NAME")]
        id: String,
        /// Cancel the drain
        #[arg(long, conflicts_with = "wait")]
        undo: bool,
        /// Show progress, and wait until the bookie can be stopped
        #[arg(long)]
        wait: bool,
        /// Run the checks, print what would be re-replicated, and change nothing
        #[arg(long, conflicts_with = "undo")]
        dry_run: bool,
        /// Proceed even if topics stop accepting writes
        #[arg(long, conflicts_with = "undo")]
        force: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Allow a bookie to start once with an empty disk; its segments are re-replicated. The old disk is never accepted
    /// again. Example: esker bookie replace bookie-2
    Replace {
        /// Name of the bookie
        name: String,
        /// Proceed even if too few other bookies hold its records
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Declare records lost whose bookies are permanently lost, so that the partition can continue. Lists the offsets
    /// and asks for confirmation. Example: esker bookie force-close logs/0
    ForceClose {
        /// Partition that is stalled
        #[arg(value_name = "TOPIC/PARTITION")]
        partition: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Subcommand)]
pub enum GatewayAdmin {
    /// List gateways with the number of partitions that each leads. Example: esker gateway list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Move all partitions off a gateway. Example: esker gateway drain gateway-2
    Drain {
        /// Name of the gateway
        name: String,
        /// Cancel the drain
        #[arg(long)]
        undo: bool,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Subcommand)]
pub enum NodeAdmin {
    /// Remove a permanently lost gateway or bookie. A gateway that shut down gracefully is removed automatically after
    /// a day. Example: esker node forget bookie-2
    Forget {
        /// Name of the node
        name: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}
