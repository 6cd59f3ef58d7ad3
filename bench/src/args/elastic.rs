//! Options of the runs in which nodes come and go.

use std::path::PathBuf;

use clap::Args;
use esker_types::ByteCount;

use super::size::Own;

/// Which cluster, which load, and where the outcome goes.
#[derive(Args)]
pub struct Elastic {
    /// Partitions that our own client writes
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub partitions: u32,
    /// Partitions that Kafka's clients write: one `kcat` each
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=64))]
    pub kafka_partitions: u32,
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u32).range(16..=1_000_000))]
    pub record_bytes: u32,
    /// Bytes a second that all producers together want to write, at even intervals whatever the cluster does
    #[arg(long)]
    pub demand: Option<ByteCount>,
    /// Bytes a second that a gateway takes: our own gateways are set so (gateway.append.rate-max), others must be. 0: no bound
    #[arg(long)]
    pub cap: Option<ByteCount>,
    /// So many times as much for the first partition
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub hot: u32,
    /// Draw throughput, pauses and owners into this file
    #[arg(long, value_name = "FILE")]
    pub svg: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// A cluster that runs already, by its gateways, in place of processes of our own. Needs --start, --stop or --kill, as the run has it
    #[arg(long, value_delimiter = ',')]
    pub server: Vec<String>,
    /// Certificate authority of that cluster
    #[arg(long, env = "ESKER_CA", default_value = "esker-data/tls/ca.pem")]
    pub ca: PathBuf,
    /// Shell command that starts a node; returns when it runs. {name}, {role} and {host} are the node's.
    /// Example: --start 'ssh {host} systemctl start esker@{role}'
    #[arg(long, value_name = "COMMAND", requires = "server")]
    pub start: Option<String>,
    /// Shell command that ends a node in order
    #[arg(long, value_name = "COMMAND", requires = "server")]
    pub stop: Option<String>,
    /// Shell command that ends a node at once, as a crash would
    #[arg(long, value_name = "COMMAND", requires = "server")]
    pub kill: Option<String>,
    /// Metadata nodes of our own cluster
    #[arg(long, default_value_t = 1)]
    pub metadata: usize,
    #[arg(long, default_value_t = 3)]
    pub bookies: usize,
    /// Empty folder for our own cluster; it is deleted at the end, unless something is wrong [default: a temporary one]
    #[arg(long)]
    pub folder: Option<PathBuf>,
    /// The `esker` program [default: ESKER_BIN, else the one beside this program]
    #[arg(long)]
    pub esker: Option<PathBuf>,
    /// A setting for all nodes of a role of our own cluster
    #[arg(long = "set", value_name = "ROLE.KEY=VALUE")]
    pub sets: Vec<String>,
}

#[derive(Args)]
pub struct ScaleArgs {
    /// Gateways that run, one number after the other [default: 1,2,4 out, 4,2,1 in]
    #[arg(long, value_delimiter = ',')]
    pub gateways: Vec<usize>,
    /// Seconds for each number
    #[arg(long, default_value_t = 20)]
    pub secs: u64,
    #[command(flatten)]
    pub elastic: Elastic,
}

#[derive(Args)]
pub struct FailoverArgs {
    /// Gateways of our own cluster
    #[arg(long, default_value_t = 3)]
    pub gateways: usize,
    /// Kills
    #[arg(long, default_value_t = 10)]
    pub times: usize,
    #[command(flatten)]
    pub elastic: Elastic,
}

#[derive(Args)]
pub struct RollingArgs {
    /// Gateways of our own cluster
    #[arg(long, default_value_t = 3)]
    pub gateways: usize,
    #[command(flatten)]
    pub elastic: Elastic,
}

#[derive(Args)]
pub struct ChaosArgs {
    /// Seconds with faults
    #[arg(long, default_value_t = 120)]
    pub seconds: u64,
    /// It goes on for longer until so many faults have landed
    #[arg(long, default_value_t = 0)]
    pub faults: usize,
    /// Of what is chosen at random
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Start one bookie in each of these zones, such as a,a,b,c. With three zones or more, each is killed and then cut off after the
    /// other faults, and every partition must be writable within 10 s
    #[arg(long, value_delimiter = ',', conflicts_with = "bookies")]
    pub zones: Vec<String>,
    /// Stop all writes twice at the end, for 21 s each, to check that a paging condition names every partition
    #[arg(long)]
    pub outage: bool,
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub partitions: u32,
    #[arg(long, default_value_t = 512)]
    pub record_bytes: usize,
    /// Records a second of each partition
    #[arg(long, default_value_t = 100)]
    pub rate: u64,
    #[arg(long, default_value_t = 3)]
    pub metadata: usize,
    #[arg(long, default_value_t = 4)]
    pub bookies: usize,
    #[arg(long, default_value_t = 3)]
    pub gateways: usize,
    #[command(flatten)]
    pub own: Own,
}
