//! Commands about a cluster as a whole, and about its metadata quorum.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches, Subcommand};

use super::{Check, Connect, Output};

#[derive(Subcommand)]
pub enum MetadataAdmin {
    /// Add a running metadata node to the quorum. Example: esker metadata add metadata-4=10.0.0.4:4441
    Add {
        /// Name and internal address of the node
        #[arg(value_name = "NAME=ADDRESS")]
        node: String,
        #[command(flatten)]
        reach: Reach,
    },
    /// Remove a node from the quorum. Example: esker metadata remove metadata-2
    Remove {
        /// Name of the node
        name: String,
        #[command(flatten)]
        reach: Reach,
    },
    /// List the members of the quorum. Example: esker metadata list
    List {
        #[command(flatten)]
        reach: Reach,
        #[command(flatten)]
        output: Output,
    },
}

/// How to reach the metadata quorum itself: its ports are for nodes, so it is asked with a node's certificate.
#[derive(Args, Clone)]
pub struct Quorum {
    /// Internal addresses of metadata nodes, comma-separated
    #[arg(long, env = "ESKER_METADATA", default_value = "127.0.0.1:4441", value_delimiter = ',')]
    pub metadata: Vec<String>,
    /// CA certificate of the cluster
    #[arg(long)]
    pub tls_ca: Option<PathBuf>,
    /// Client certificate with the role `admin`
    #[arg(long)]
    pub tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert
    #[arg(long)]
    pub tls_key: Option<PathBuf>,
    /// Directory of `esker tls init`; supplies the certificates that no option names
    #[arg(long, value_name = "DIR", default_value = "tls")]
    pub tls_dir: PathBuf,
}

// For what both gateways and metadata nodes can be asked.
#[derive(Args)]
pub struct Reach {
    // First: the others take their values out of what it looks at.
    #[command(flatten)]
    pub way: Way,
    #[command(flatten)]
    pub connect: Connect,
    #[command(flatten)]
    pub quorum: Quorum,
}

/// Follows from what was named, and how. The default of the other kind of node may be another cluster's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Way {
    Gateways,
    GatewaysElseMetadata,
    Metadata,
}

impl FromArgMatches for Way {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let named = |option| matches.value_source(option).filter(|source| *source != ValueSource::DefaultValue);
        let (server, metadata) = (named("server"), named("metadata").max(named("tls_cert")));
        Ok(match server {
            _ if metadata.is_some() && metadata >= server => Self::Metadata,
            Some(ValueSource::CommandLine) => Self::Gateways,
            _ => Self::GatewaysElseMetadata,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|way| *self = way)
    }
}

impl Args for Way {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

#[derive(Subcommand)]
pub enum Cluster {
    /// Bootstrap a new cluster. Example: esker cluster init --voters metadata-1=127.0.0.1:4441
    Init {
        /// Names and internal addresses of the metadata nodes, comma-separated
        #[arg(long, value_name = "NAME=ADDRESS", value_delimiter = ',', required = true)]
        voters: Vec<String>,
        /// Succeed without a change if the cluster is already bootstrapped
        #[arg(long)]
        if_needed: bool,
        /// Create topics automatically (auto.create.topics.enable)
        #[arg(long)]
        auto_create_topics: bool,
        /// Default number of partitions of a topic (num.partitions)
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
        default_partitions: u32,
        #[command(flatten)]
        quorum: Quorum,
        #[command(flatten)]
        output: Output,
    },
    /// Show the cluster's health, nodes and storage. Example: esker cluster status
    Status {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Show each gateway's load and the planned partition moves. Example: esker cluster plan
    Plan {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Estimate each topic's monthly cost from gateway.prices. Example: esker cluster bill
    Bill {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// List recent events: conditions and node state changes. Example: esker cluster events | tail
    Events {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// List conditions that need operator action; exit status 1 if there is one. Example: esker cluster check || mail
    /// -s esker admin
    Check(Check),
    /// Test every gateway, listener, zone and the bucket with a temporary topic. Example: esker cluster verify
    Verify(super::Verify),
    /// Take the bucket back after `esker recover` has given it to a restored cluster, or restore a missing claim.
    /// Example: esker cluster reclaim-bucket
    ReclaimBucket {
        #[command(flatten)]
        connect: Connect,
    },
    /// Show or set how much a restore from the bucket can lose. Example: esker cluster recovery-point --max-age 2m
    RecoveryPoint(super::RecoveryPoint),
    /// Wait until everything acked so far is restorable from the bucket. Example: esker cluster flush
    Flush(super::Flush),
    /// Finalize an upgrade: raise cluster.version after all nodes run the new release. Example: esker cluster finalize
    Finalize {
        #[command(flatten)]
        reach: Reach,
    },
}
