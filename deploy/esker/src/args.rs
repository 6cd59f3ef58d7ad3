//! The command line. Exit status: 0 success, 1 failure with one line that says what to do, 2 wrong usage.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};
use esker_client::Start;

use crate::build;
use crate::commands::{delimiter, starting_point};

mod bucket;
mod check;
mod cluster;
mod config;
mod debug;
mod nodes;
mod profile;
mod rights;
mod top;
mod verify;

pub use bucket::{Bucket, DeclareLost, Object, Recover};
pub use check::Check;
pub use cluster::{Cluster, MetadataAdmin, Quorum, Reach, Way};
pub use config::{Config, RoleName, Show};
pub use debug::{Bundle, Debug};
pub use nodes::{BookieAdmin, GatewayAdmin, NodeAdmin};
pub use profile::{Profiles, parse};
pub use rights::{Acl, Identity, Quota as Quotas, Rule, User, Which, Whose};
pub use top::{Order, Top};
pub use verify::Verify;

#[derive(Parser)]
#[command(
    name = "esker",
    version = build::TITLE,
    about = "A tiered broker: partitions move without copying, history is kept for ever"
)]
#[command(after_help = "Example: esker standalone          (in another shell) echo hello | esker produce greetings")]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// All roles in one process, with data below one folder
    Standalone(Standalone),
    /// Metadata node: run one, or manage the quorum's members
    #[command(args_conflicts_with_subcommands = true)]
    Metadata(RoleOr<MetadataAdmin>),
    /// Storage node: run one, or look after the cluster's storage nodes
    #[command(args_conflicts_with_subcommands = true)]
    Bookie(RoleOr<BookieAdmin>),
    /// Broker: run one, or look after the cluster's brokers
    #[command(args_conflicts_with_subcommands = true)]
    Gateway(RoleOr<GatewayAdmin>),
    /// Nodes that are gone for good
    #[command(subcommand)]
    Node(NodeAdmin),
    /// Birth and state of a cluster
    #[command(subcommand)]
    Cluster(Cluster),
    /// Names for clusters, in place of their addresses and certificates
    #[command(subcommand)]
    Profile(Profiles),
    /// Pages about a cluster, for a browser on this machine
    Console(Console),
    /// Who makes the traffic: topics, partitions, clients or gateways, the busiest first
    Top(Top),
    /// Create, list, change and delete topics
    #[command(subcommand)]
    Topic(Topic),
    /// Write records, one per line of the input
    Produce(Produce),
    /// Read records
    Consume(Consume),
    /// Where the bytes of a topic are
    #[command(subcommand)]
    Segment(Segment),
    /// Owners of partitions, and moving them
    #[command(subcommand)]
    Partition(Partition),
    /// Consumer groups: how far they are, and setting them back
    #[command(subcommand)]
    Group(Group),
    /// Who may log in
    #[command(subcommand)]
    User(User),
    /// Who may do what
    #[command(subcommand)]
    Acl(Acl),
    /// How much somebody may use up
    #[command(subcommand)]
    Quota(Quotas),
    /// Buckets for old segments: make one ready, and check that it does what it must
    #[command(subcommand)]
    Bucket(Bucket),
    /// Objects of a bucket, read without a cluster
    #[command(subcommand)]
    Object(Object),
    /// Make a lost cluster's metadata anew from its bucket
    Recover(Recover),
    /// Certificates for a cluster
    #[command(subcommand)]
    Tls(Tls),
    /// Check configuration files, show all keys, and what is in force at a node
    #[command(subcommand)]
    Config(Config),
    /// Facts to hand on to somebody who helps
    #[command(subcommand)]
    Debug(Debug),
    /// Whether one process lives: exit status 0 or 1, for containers. Example: esker health --http 127.0.0.1:8083 --ready
    Health {
        /// Its address for health and metrics
        #[arg(long, env = "ESKER_NODE__HTTP", default_value = "127.0.0.1:8080")]
        http: String,
        /// Whether it can do its work, too
        #[arg(long)]
        ready: bool,
    },
    /// Wait until a host name resolves to this machine and DNS caches have expired. Example: esker wait-for-dns bookie-1.example.com
    WaitForDns(crate::commands::wait_for_dns::Options),
    /// What a shell needs to complete these commands. Example: source <(esker completion bash)
    Completion { shell: clap_complete::Shell },
    /// Write the manual's pages, one for each command. Example: esker man /usr/local/share/man/man1
    Man { folder: PathBuf },
}

#[derive(Args)]
pub struct Standalone {
    /// Folder for all data, certificates included
    #[arg(long, default_value = "esker-data")]
    pub data: PathBuf,
    /// Number of storage nodes in the process; with 3, records are written three times and acked after two fsyncs
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub bookies: u8,
    /// Address for native clients (UDP)
    #[arg(long, default_value = "127.0.0.1:4433")]
    pub quic: String,
    /// Address for Kafka clients (TCP); `off` for none
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub kafka: String,
    /// Create topics when Kafka clients first name them, with four partitions. Decided when the data folder is made
    #[arg(long)]
    pub auto_create_topics: bool,
    /// Address for health and metrics, and on loopback the console: open it in a browser
    #[arg(long, default_value = "127.0.0.1:8080")]
    pub http: String,
    /// Where closed segments go: file:///dir, s3://bucket/prefix, gs://, az://; "none": they stay in the journals
    /// [default: the folder objects/ below --data]
    #[arg(long, value_name = "URL")]
    pub object_store: Option<String>,
    /// Override a setting, for example bookie.journal.group-bytes=1MiB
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
    /// TOML file with the settings; `esker config show --role ROLE` prints the keys
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override a setting; wins over the file and the environment
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub sets: Vec<String>,
}

/// How to reach a cluster.
#[derive(Args, Clone)]
pub struct Connect {
    /// A cluster that `esker profile set` has named. Other options win over what it says, variables do not
    #[arg(long = "cluster", id = "profile", env = "ESKER_CLUSTER", value_name = "NAME")]
    _profile: Option<String>,
    /// Any gateway of the cluster; several separated by commas
    #[arg(long, env = "ESKER_SERVER", default_value = "127.0.0.1:4433", value_delimiter = ',')]
    pub server: Vec<String>,
    /// Certificate of the authority that the gateways' certificates come from [default: ./esker-data/tls/ca.pem, or
    /// ./tls/ca.pem]
    #[arg(long, env = "ESKER_CA")]
    pub ca: Option<PathBuf>,
    /// Trust whoever answers. Anyone on the path can read and change what is sent
    #[arg(long)]
    pub insecure: bool,
    #[command(flatten)]
    pub identity: Identity,
}

#[derive(Args, Clone)]
pub struct Output {
    /// Print facts as JSON on stdout, one document per line
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
#[command(after_help = "Example: esker console          (then open http://127.0.0.1:8084)")]
pub struct Console {
    /// Where it listens. Whoever reaches it on this machine acts in your name
    #[arg(long, default_value = "127.0.0.1:8084")]
    pub listen: String,
    /// Certificate to show to browsers, PEM. Needed to listen beyond this machine, where everybody logs in for himself
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// Its key, PEM
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    #[command(flatten)]
    pub connect: Connect,
}

#[derive(Subcommand)]
pub enum Topic {
    /// Create a topic. Example: esker topic create logs --partitions 4 --config retention.ms=86400000
    Create {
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
    /// Partitions, what passes a second, and what is stored where. Example: esker topic list --sort in
    List {
        /// The largest first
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
    /// Settings, partitions, owners, offsets. Example: esker topic describe logs
    Describe {
        name: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Example: esker topic alter logs --partitions 8 --config retention.ms=-1
    Alter {
        name: String,
        #[arg(long)]
        partitions: Option<u32>,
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
        name: String,
        /// Delete it permanently, without a grace period
        #[arg(long)]
        purge: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Restore a deleted topic with its records, configs and committed offsets. Example: esker topic undelete logs
    Undelete {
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
        name: String,
        /// Topic id; required if several deleted topics have this name
        #[arg(long)]
        id: Option<esker_types::TopicId>,
        #[command(flatten)]
        connect: Connect,
    },
    /// Remove the records before an offset. Example: esker topic delete-records logs --partition 0 --before 1000
    DeleteRecords {
        name: String,
        #[arg(long)]
        partition: u32,
        #[arg(long)]
        before: i64,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Args)]
#[command(after_help = "Example: esker produce logs --file /var/log/dpkg.log --compression zstd")]
pub struct Produce {
    pub topic: String,
    /// Input; - is standard input
    #[arg(long, default_value = "-")]
    pub file: PathBuf,
    /// Split each line into key and value at the first one; \t, \0, \x1f and the like mean that byte
    #[arg(long, value_name = "C", value_parser = delimiter)]
    pub key_delimiter: Option<Box<[u8]>>,
    /// Remove a UTF-8 byte order mark and the CR of CRLF line ends. By default every byte except the newline is sent
    #[arg(long)]
    pub text: bool,
    /// Write to this partition only
    #[arg(long)]
    pub partition: Option<u32>,
    #[arg(long, value_enum, default_value_t = Codec::None)]
    pub compression: Codec,
    /// Records per second
    #[arg(long)]
    pub rate: Option<u64>,
    /// all: wait until the ack quorum has fsynced; 0: don't wait (records can be lost)
    #[arg(long, value_enum, default_value_t = Acks::All)]
    pub acks: Acks,
    /// Give up on a record after this long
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
    pub topic: String,
    /// Read this partition only
    #[arg(long)]
    pub partition: Option<u32>,
    /// earliest, latest, offset:N, time:RFC3339 or time:-2h; with --group, of partitions that the group has not read yet
    #[arg(long, default_value = "latest", value_parser = starting_point)]
    pub from: Start,
    /// Share the partitions with the other members of this consumer group, and go on where it was. What was written out
    /// is committed: after a crash the last records may come twice, none is left out
    #[arg(long, value_name = "G", conflicts_with = "partition")]
    pub group: Option<String>,
    /// Stop at the high watermark seen at start
    #[arg(long)]
    pub to_end: bool,
    /// Stop after this many records
    #[arg(long)]
    pub max: Option<u64>,
    /// value: the bytes and a newline; kv: key, tab, value; json: one document a record, in which what is not text
    /// comes in base64 too; raw: the bytes alone
    #[arg(long, value_enum, default_value_t = Format::Value)]
    pub format: Format,
    /// Go on behind records that are lost for good, after one line about each gap
    #[arg(long)]
    pub skip_lost: bool,
    /// Read closed segments straight from the cluster's bucket, at no cost to the gateways. The URL is that of their
    /// objects.url; credentials come from the environment
    #[arg(long, value_name = "URL")]
    pub bucket: Option<String>,
    /// Most that is taken from --bucket in a second, for example 100MiB; 0 for no bound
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
    /// Offsets, bytes, place, age. Example: esker segment list logs
    List {
        topic: String,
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
    /// Owners and epochs. Example: esker partition list logs
    List {
        topic: Option<String>,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Give a partition to another gateway; copies nothing. Example: esker partition move logs/0 --to gateway-2
    Move {
        #[arg(value_name = "TOPIC/PARTITION")]
        partition: String,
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
    /// All consumer groups with members and lag, those furthest behind first. Example: esker group list
    List {
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Members, offsets and how far they lag behind. Example: esker group describe billing
    Describe {
        group: String,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Delete a group that has no members, with its committed offsets. Example: esker group delete billing
    Delete {
        group: String,
        #[command(flatten)]
        connect: Connect,
    },
    /// Set where a group without members goes on reading. Example: esker group reset-offsets billing --to time:-2h
    ResetOffsets {
        group: String,
        /// earliest, latest, offset:N, time:RFC3339 or time:-2h
        #[arg(long, value_name = "WHERE", value_parser = starting_point)]
        to: Start,
        /// Only these topics or partitions, also if the group has not read them yet [default: all that it has offsets of]
        #[arg(long = "topic", value_name = "TOPIC[/PARTITION]")]
        topics: Vec<String>,
        /// Show what would change, and change nothing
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
    /// Make a certificate authority. Example: esker tls init --dir tls
    Init {
        #[arg(long, default_value = "tls")]
        dir: PathBuf,
        /// Word for the cluster in the names of nodes
        #[arg(long, default_value = "esker")]
        cluster: String,
    },
    /// Issue a certificate. Example: esker tls issue --dir tls --role bookie --name b-1 --san 10.0.0.5
    Issue {
        #[arg(long, default_value = "tls")]
        dir: PathBuf,
        #[arg(long, value_parser = ["gateway", "bookie", "metadata", "client", "admin"])]
        role: String,
        #[arg(long)]
        name: String,
        #[arg(long = "san", value_name = "HOST", required = true)]
        hosts: Vec<String>,
        /// Where to write NAME.pem and NAME.key [default: the folder of the authority]
        #[arg(long)]
        into: Option<PathBuf>,
    },
}
