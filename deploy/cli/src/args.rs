//! The command line. Exit status: 0 success, 1 failure with one line that says what to do, 2 wrong usage.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use esker_client::Start;
use esker_runtime::build;

use crate::parse::{delimiter, starting_point};

mod adopt;
mod bucket;
mod check;
mod cluster;
mod config;
mod debug;
mod mirror;
mod nodes;
mod profile;
mod recovery_point;
mod rights;
mod subscription;
mod top;
mod topic;
mod verify;

pub use bucket::{Bucket, DeclareLost, Object, Recover};
pub use check::Check;
pub use cluster::{Cluster, MetadataAdmin, Quorum, Reach, Way};
pub use config::{Config, RoleName, Show};
pub use debug::{Bundle, Debug};
pub use mirror::{Clusters, Mirror};
pub use nodes::{BookieAdmin, GatewayAdmin, NodeAdmin};
pub use profile::{Profiles, parse};
pub use recovery_point::{Flush, FromPoint, RecoveryPoint};
pub use rights::{Acl, Identity, Quota as Quotas, Rule, User, Which, Whose};
pub use subscription::{Configs, FromSubscription, Mode, Subscription, Target};
pub use top::{Order, Top};
pub use topic::{Topic, UndeleteRecords};
pub use verify::Verify;

#[derive(Parser)]
#[command(
    name = "esker",
    version = build::get().title,
    about = "A Kafka-compatible message broker with tiered storage"
)]
#[command(after_help = "Example: start `esker standalone`, then in another shell:
  esker topic create greetings
  echo hello | esker produce greetings
  esker consume greetings --from earliest --to-end")]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Run all roles in one process, with the data in one directory
    Standalone(Standalone),
    /// Run a metadata node, or manage the metadata quorum
    #[command(args_conflicts_with_subcommands = true)]
    Metadata(RoleOr<MetadataAdmin>),
    /// Run a bookie (storage node), or manage the cluster's bookies
    #[command(args_conflicts_with_subcommands = true)]
    Bookie(RoleOr<BookieAdmin>),
    /// Run a gateway (broker), or manage the cluster's gateways
    #[command(args_conflicts_with_subcommands = true)]
    Gateway(RoleOr<GatewayAdmin>),
    /// Remove permanently lost nodes from the cluster
    #[command(subcommand)]
    Node(NodeAdmin),
    /// Bootstrap, inspect and administer a cluster
    #[command(subcommand)]
    Cluster(Cluster),
    /// Manage saved connection profiles
    #[command(subcommand)]
    Profile(Profiles),
    /// Serve the web console on this machine
    Console(Console),
    /// Show throughput by topic, partition, client or gateway
    Top(Top),
    /// Create, list, alter and delete topics
    #[command(subcommand)]
    Topic(Topic),
    /// Produce records, one per input line
    Produce(Produce),
    /// Consume records
    Consume(Consume),
    /// List a topic's segments and their locations
    #[command(subcommand)]
    Segment(Segment),
    /// List partition leaders, move partitions
    #[command(subcommand)]
    Partition(Partition),
    /// List consumer groups, show lag, reset offsets
    #[command(subcommand)]
    Group(Group),
    /// Manage subscriptions (queues) and their dead letters
    #[command(subcommand)]
    Subscription(Subscription),
    /// Manage users
    #[command(subcommand)]
    User(User),
    /// Manage ACLs
    #[command(subcommand)]
    Acl(Acl),
    /// Manage client quotas
    #[command(subcommand)]
    Quota(Quotas),
    /// Copy topics from a Kafka or Esker cluster with the same offsets, and cut over
    #[command(subcommand)]
    Mirror(Mirror),
    /// Set up, check and maintain the bucket (object storage)
    #[command(subcommand)]
    Bucket(Bucket),
    /// Inspect objects in the bucket, without a cluster
    #[command(subcommand)]
    Object(Object),
    /// Restore a cluster from its bucket
    Recover(Recover),
    /// Create a CA and issue TLS certificates
    #[command(subcommand)]
    Tls(Tls),
    /// Validate configuration files, list keys, show a node's effective configuration
    #[command(subcommand)]
    Config(Config),
    /// Collect diagnostics
    #[command(subcommand)]
    Debug(Debug),
    /// Probe a node's liveness; exit status 0 or 1. Example: esker health --http 127.0.0.1:8083 --ready
    Health {
        /// The node's HTTP address (node.http)
        #[arg(long, env = "ESKER_NODE__HTTP", default_value = "127.0.0.1:8080")]
        http: String,
        /// Probe readiness too
        #[arg(long)]
        ready: bool,
    },
    /// Wait until a host name resolves to this machine and DNS caches have expired. Example: esker wait-for-dns bookie-1.example.com
    WaitForDns(crate::wait_for_dns::Options),
    /// Replace outdated Kubernetes pods one at a time; the Helm chart runs this. Example: esker roll-pods esker-bookie --rollout 5e1f
    RollPods(crate::roll_pods::Options),
    /// Print shell completions. Example: source <(esker completion bash)
    Completion {
        /// Shell to generate completions for
        shell: clap_complete::Shell,
    },
    /// Write a man page for each command. Example: esker man /usr/local/share/man/man1
    Man {
        /// Output directory
        folder: PathBuf,
    },
}

#[derive(Args)]
#[command(after_help = "Example: esker standalone --data esker-data --bookies 3")]
pub struct Standalone {
    /// Directory for all data and certificates
    #[arg(long, default_value = "esker-data")]
    pub data: PathBuf,
    /// Number of bookies (storage nodes); 3 gives replication factor 3 with an ack quorum of 2
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub bookies: u8,
    /// Listen address of the native API (QUIC, UDP)
    #[arg(long, default_value = "127.0.0.1:4433")]
    pub quic: String,
    /// Listen address of the Kafka API (TCP); `off` disables it
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub kafka: String,
    /// Create topics automatically. Applies only to a new data directory
    #[arg(long)]
    pub auto_create_topics: bool,
    /// Default number of partitions of a topic (num.partitions). Applies only to a new data directory [default: 1, or 4 with --auto-create-topics]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub default_partitions: Option<u32>,
    /// Listen address for health checks and metrics; on loopback, also for the console
    #[arg(long, default_value = "127.0.0.1:8080")]
    pub http: String,
    /// Bucket for tiered storage: file:///dir, s3://bucket/prefix, gs:// or az://; "none" disables it [default:
    /// objects/ in the data directory]
    #[arg(long, value_name = "URL")]
    pub object_store: Option<String>,
    /// Override a configuration key, for example bookie.journal.group-bytes=1MiB
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub sets: Vec<String>,
}

/// A role to run, or a command about that role.
#[derive(Args)]
pub struct RoleOr<T: Subcommand> {
    #[command(subcommand)]
    pub admin: Option<T>,
    #[command(flatten)]
    pub role: Role,
}

#[derive(Args)]
pub struct Role {
    /// TOML configuration file; `esker config show --role ROLE` lists the keys
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override a configuration key; takes precedence over the file and the environment
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub sets: Vec<String>,
}

/// How to reach a cluster.
#[derive(Args, Clone)]
pub struct Connect {
    /// Use a profile from `esker profile set`. Options override it; environment variables do not
    #[arg(long = "cluster", id = "profile", env = "ESKER_CLUSTER", value_name = "NAME")]
    _profile: Option<String>,
    /// Native address of one or more gateways, comma-separated
    #[arg(long, env = "ESKER_SERVER", default_value = "127.0.0.1:4433", value_delimiter = ',')]
    pub server: Vec<String>,
    /// CA certificate to verify the gateways with [default: ./esker-data/tls/ca.pem, or ./tls/ca.pem]
    #[arg(long, env = "ESKER_CA")]
    pub ca: Option<PathBuf>,
    /// Skip certificate verification. Anyone on the network path can then read and alter the traffic
    #[arg(long)]
    pub insecure: bool,
    #[command(flatten)]
    pub identity: Identity,
}

#[derive(Args, Clone)]
pub struct Output {
    /// Print JSON, one document per line
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
#[command(after_help = "Example: esker console          # then open http://127.0.0.1:8084")]
pub struct Console {
    /// Listen address. On loopback, every local user acts with your permissions
    #[arg(long, default_value = "127.0.0.1:8084")]
    pub listen: String,
    /// Server certificate (PEM). Required on other addresses than loopback, where each user logs in
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert (PEM)
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    #[command(flatten)]
    pub connect: Connect,
}

#[derive(Args)]
#[command(after_help = "Example: esker produce logs --file /var/log/dpkg.log --compression zstd")]
pub struct Produce {
    /// Topic name
    pub topic: String,
    /// Input file; - is standard input
    #[arg(long, default_value = "-")]
    pub file: PathBuf,
    /// Split each line into key and value at the first occurrence; escapes such as \t, \0 and \x1f are accepted
    #[arg(long, value_name = "C", value_parser = delimiter)]
    pub key_delimiter: Option<Box<[u8]>>,
    /// Remove a UTF-8 byte order mark and the CR of CRLF line ends. By default every byte except the newline is sent
    #[arg(long)]
    pub text: bool,
    /// Add this header to each record, for example esker.delay.ms=60000; repeat the flag for each one
    #[arg(long = "header", value_name = "KEY=VALUE", value_parser = subscription::header)]
    pub headers: Vec<esker_client::Header>,
    /// Produce to this partition only
    #[arg(long)]
    pub partition: Option<u32>,
    /// Compression codec
    #[arg(long, value_enum, default_value_t = Codec::None)]
    pub compression: Codec,
    /// Limit the rate, in records per second [default: unlimited]
    #[arg(long)]
    pub rate: Option<u64>,
    /// all: wait until the ack quorum has fsynced; 0: don't wait (records can be lost)
    #[arg(long, value_enum, default_value_t = Acks::All)]
    pub acks: Acks,
    /// Fail if a record is not acknowledged within this time
    #[arg(long, default_value = "120s")]
    pub delivery_timeout: esker_types::Interval,
    #[command(flatten)]
    pub connect: Connect,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Acks {
    All,
    #[value(name = "0")]
    Zero,
}

#[derive(Args)]
#[command(after_help = "Examples: esker consume logs --from earliest --to-end > copy.log
          esker consume orders --group billing --from earliest | ./bill")]
pub struct Consume {
    /// Topic name
    pub topic: String,
    /// Consume this partition only
    #[arg(long)]
    pub partition: Option<u32>,
    /// Start at earliest, latest, offset:N, time:RFC3339 or time:-2h. With --group, applies to partitions without a
    /// committed offset
    #[arg(long, default_value = "latest", value_parser = starting_point)]
    pub from: Start,
    /// Join this consumer group and resume from its committed offsets. Offsets are committed after the output is
    /// written (at least once)
    #[arg(long, value_name = "G", conflicts_with = "partition")]
    pub group: Option<String>,
    #[command(flatten)]
    pub queue: FromSubscription,
    /// Stop at the high watermark that each partition had at the start
    #[arg(long)]
    pub to_end: bool,
    /// Stop after this many records
    #[arg(long)]
    pub max: Option<u64>,
    /// Output format. value: the value and a newline; kv: key, tab, value; json: one document per record, with base64
    /// for binary data; raw: the value alone
    #[arg(long, value_enum, default_value_t = Format::Value)]
    pub format: Format,
    /// Skip offsets that were declared lost, with one warning per gap
    #[arg(long)]
    pub skip_lost: bool,
    /// Read closed segments directly from the bucket, bypassing the gateways. Use the URL of gateway.objects.url;
    /// credentials come from the environment
    #[arg(long, value_name = "URL")]
    pub bucket: Option<String>,
    /// Limit reads from --bucket, in bytes per second, for example 100MiB; 0 is unlimited
    #[arg(long, value_name = "BYTES", default_value = "0", requires = "bucket")]
    pub bucket_rate: esker_types::ByteCount,
    #[command(flatten)]
    pub connect: Connect,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Value,
    Kv,
    Json,
    Raw,
}

#[derive(Subcommand)]
pub enum Segment {
    /// List segments with their offsets, size, tier, bookies and age. Example: esker segment list logs
    List {
        /// Topic name
        topic: String,
        /// List this partition only
        #[arg(long)]
        partition: Option<u32>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Subcommand)]
pub enum Partition {
    /// List partitions with their leader (OWNER) and epoch. Example: esker partition list logs
    List {
        /// Topic name [default: all topics]
        topic: Option<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Make another gateway the leader of a partition; no data is copied. Example: esker partition move logs/0 --to
    /// gateway-2
    Move {
        /// Partition to move
        #[arg(value_name = "TOPIC/PARTITION")]
        partition: String,
        /// Name of the new leader
        #[arg(long, value_name = "GATEWAY")]
        to: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Subcommand)]
pub enum Group {
    /// List consumer groups with their members and lag, highest lag first. Example: esker group list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Show a group's members, committed offsets and lag. Example: esker group describe billing
    Describe {
        /// Group id
        group: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Delete a group that has no members, with its committed offsets. Example: esker group delete billing
    Delete {
        /// Group id
        group: String,
        #[command(flatten)]
        connect: Connect,
    },
    /// Reset the offsets of a group that has no members. Example: esker group reset-offsets billing --to time:-2h
    ResetOffsets {
        /// Group id
        group: String,
        /// Reset to earliest, latest, offset:N, time:RFC3339 or time:-2h
        #[arg(long, value_name = "WHERE", value_parser = starting_point)]
        to: Start,
        /// Reset only these topics or partitions, even if they have no committed offset [default: all with a committed
        /// offset]
        #[arg(long = "topic", value_name = "TOPIC[/PARTITION]")]
        topics: Vec<String>,
        /// Show the new offsets and change nothing
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(Subcommand)]
pub enum Tls {
    /// Create a certificate authority (CA). Example: esker tls init --dir tls
    Init {
        /// Directory for ca.pem and ca.key
        #[arg(long, default_value = "tls")]
        dir: PathBuf,
        /// Cluster name to embed in node certificates
        #[arg(long, default_value = "esker")]
        cluster: String,
    },
    /// Issue a certificate. Example: esker tls issue --dir tls --role bookie --name b-1 --san 10.0.0.5
    Issue {
        /// Directory of the CA
        #[arg(long, default_value = "tls")]
        dir: PathBuf,
        /// Role that the certificate grants
        #[arg(long, value_parser = ["gateway", "bookie", "metadata", "client", "admin"])]
        role: String,
        /// Node or user name; also the name of the output files
        #[arg(long)]
        name: String,
        /// Host name or IP address (subject alternative name); repeat the flag for each one
        #[arg(long = "san", value_name = "HOST", required = true)]
        hosts: Vec<String>,
        /// Directory for NAME.pem and NAME.key [default: the directory of the CA]
        #[arg(long)]
        into: Option<PathBuf>,
    },
}
