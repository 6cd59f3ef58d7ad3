//! Commands that look after the nodes of a cluster.

use clap::Subcommand;

use super::{Connect, Output};

#[derive(Subcommand)]
pub enum BookieAdmin {
    /// Storage nodes with state and space. Example: esker bookie list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Place no new segments on a node, and copy what it holds to others. Example: esker bookie drain bookie-2 --wait
    Drain {
        #[arg(value_name = "NAME")]
        id: String,
        #[arg(long, conflicts_with = "wait")]
        undo: bool,
        /// Show how much is left, and end when the node can be stopped
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Let a bookie whose disk is gone start with an empty one, once; the others copy to it what it had. The old disk is never
    /// taken again. Example: esker bookie replace bookie-2
    Replace {
        name: String,
        /// Also if it may have records that too few others have
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Give up records that only bookies have which are gone for good, so that the partition serves again. Says first what
    /// would be lost, and asks. Example: esker bookie force-close logs/0
    ForceClose {
        #[arg(value_name = "TOPIC/PARTITION")]
        partition: String,
        /// Don't ask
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
    /// Brokers with the number of partitions each owns. Example: esker gateway list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Move all partitions away from a broker. Example: esker gateway drain gateway-2
    Drain {
        name: String,
        #[arg(long)]
        undo: bool,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Subcommand)]
pub enum NodeAdmin {
    /// Take a gateway or bookie that will not come back off all lists. Gateways that were stopped in order are forgotten after
    /// a day. Example: esker node forget bookie-2
    Forget {
        name: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}
