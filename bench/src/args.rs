//! The command line of `esker-bench`.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

mod elastic;
mod limits;
pub mod queue;
mod size;

pub use elastic::{ChaosArgs, Elastic, FailoverArgs, RollingArgs, ScaleArgs};
pub use limits::LimitsArgs;
pub use size::{IdleArgs, LoseBookieArgs};

#[derive(Parser)]
#[command(
    name = "esker-bench",
    version,
    about = "Clusters to try things on, load, and the check that promises were kept"
)]
pub struct Cli {
    /// Share one core with others of the kind, while no other process wants it: stands for a process on another machine
    #[arg(long, global = true)]
    pub background: bool,
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Subcommand)]
pub enum Command {
    /// Start a cluster of real processes on free loopback ports and keep it until stopped.
    /// Example: esker-bench cluster --metadata 3 --bookies 3 --gateways 2
    #[command(args_conflicts_with_subcommands = true)]
    Cluster(ClusterArgs),
    /// Producers as fast as they go, or at a rate: throughput, latency, CPU seconds per GB.
    /// Example: esker-bench produce --data DIR --record-bytes 1024 --producers 4
    Produce(ProduceArgs),
    /// Readers as fast as they go. Example: esker-bench consume --data DIR --topic bench
    Consume(ConsumeArgs),
    /// History read back through the tier reader, against bare GETs of the same objects in the same run.
    /// Example: esker-bench replay --store 's3://bucket/bench?endpoint=http://127.0.0.1:9000&path_style=true'
    Replay(ReplayArgs),
    /// A topic with so many closed segments, made through the commit path of the object tier: what it costs a metadata node
    /// and a gateway in memory, and how long finding a record takes. Example: esker-bench history --segments 1000000
    History(HistoryArgs),
    /// The object tier of a whole cluster of processes: history that comes back from the bucket alone, and live traffic
    /// beside it. Example: esker-bench tier replay --store s3
    #[command(subcommand)]
    Tier(TierCommand),
    /// Transactions under kills and pauses of every role: producers, and consumers that write and commit what they read. No record
    /// may be torn, lost, doubled or there after it was taken back, for readers of both tiers. Example: esker-bench txn --secs 60
    Txn(TxnArgs),
    /// Benchmark subscriptions on a new cluster, and check each result. Example: esker-bench queue throughput
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// Benchmark delayed delivery on a new cluster, with a killed leader. Example: esker-bench delay --spread 1m
    Delay(queue::DelayArgs),
    /// The same load on Esker and on another broker, by turns; three copies each.
    /// Example: esker-bench compare --peer nats
    Compare(CompareArgs),
    /// What this machine's disk, network and processors allow, without a broker; and what share of it a running cluster reaches, by turns
    /// in the same run. Example: esker-bench limits --data DIR
    Limits(LimitsArgs),
    /// Gateways are added under constant overload: throughput follows what they may take. Example: esker-bench scale-out --svg out.svg
    ScaleOut(ScaleArgs),
    /// Gateways are taken away under constant overload. Example: esker-bench scale-in --kafka-partitions 4
    ScaleIn(ScaleArgs),
    /// The busiest gateway is killed, again and again: when its last partition takes records again.
    /// Example: esker-bench failover --partitions 100 --times 30
    Failover(FailoverArgs),
    /// Every node of a cluster is restarted under load, one after the other. Example: esker-bench rolling-restart --metadata 3
    RollingRestart(RollingArgs),
    /// A bookie is gone for good, with segments that only bookies have: how long until each has all its copies again.
    /// Example: esker-bench lose-bookie --segments 2000
    LoseBookie(LoseBookieArgs),
    /// Partitions that nobody uses: how quickly they are made, and what they cost. Example: esker-bench idle --partitions 50000
    Idle(IdleArgs),
    /// Bad days: processes on hosts of their own (network namespaces) are killed, paused, cut off, slowed down, run out of disk and have
    /// their clocks turned; then what clients were promised and given is checked. Example: esker-bench chaos --seconds 120 --seed 7
    Chaos(ChaosArgs),
    /// An S3 server with one bucket in memory, for trying things out. Any credentials will do.
    /// Example: esker-bench s3 --listen 127.0.0.1:9000 --bucket b
    S3(S3Args),
    /// Run a disaster drill with the manual's commands, on a secured cluster under librdkafka load.
    /// Example: esker-bench drill zones
    Drill(crate::drill_command::DrillArgs),
}

/// Which cluster, and how to reach it.
#[derive(Args)]
pub struct Target {
    /// Folder of a running `esker-bench cluster`: gives addresses, CA and the servers' CPU time
    #[arg(long)]
    pub data: Option<PathBuf>,
    /// Gateways, if not from --data
    #[arg(long, env = "ESKER_SERVER", default_value = "127.0.0.1:4433", value_delimiter = ',')]
    pub server: Vec<String>,
    /// Certificate authority to trust, if not from --data
    #[arg(long, env = "ESKER_CA", default_value = "esker-data/tls/ca.pem")]
    pub ca: PathBuf,
    /// Largest packet that path discovery may try
    #[arg(long, default_value_t = 6500)]
    pub mtu_max: u16,
    /// Connections to each gateway
    #[arg(long, default_value_t = 2)]
    pub connections: usize,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct ProduceArgs {
    #[command(flatten)]
    pub target: Target,
    /// Made if it does not exist
    #[arg(long, default_value = "bench")]
    pub topic: String,
    /// For a topic that is made
    #[arg(long, default_value_t = 4)]
    pub partitions: u32,
    /// Settings of a topic that is made
    #[arg(long = "config", value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
    #[arg(long, default_value_t = 4)]
    pub producers: u32,
    #[arg(long, default_value_t = 1024)]
    pub record_bytes: usize,
    /// Records per second of all producers together [default: as fast as it goes]
    #[arg(long)]
    pub rate: Option<u64>,
    /// Seconds measured
    #[arg(long, default_value_t = 10)]
    pub secs: u64,
    /// Until so many are acknowledged, all of them measured, instead of --secs
    #[arg(long, conflicts_with_all = ["secs", "warm_up"], value_parser = clap::value_parser!(u64).range(1..))]
    pub records: Option<u64>,
    /// Seconds of the same load before
    #[arg(long, default_value_t = 2)]
    pub warm_up: u64,
    #[arg(long, default_value_t = 1 << 20)]
    pub batch_bytes: usize,
    #[arg(long, default_value = "1ms")]
    pub linger: esker_types::Interval,
    #[arg(long, value_enum, default_value_t = Codec::None)]
    pub compression: Codec,
    /// Send each record to the next partition, instead of one partition for each producer
    #[arg(long)]
    pub round_robin: bool,
    /// Tell where the time of a batch goes. Needs --data
    #[arg(long, requires = "data")]
    pub stages: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

#[derive(Args)]
pub struct ConsumeArgs {
    #[command(flatten)]
    pub target: Target,
    #[arg(long, default_value = "bench")]
    pub topic: String,
    /// Read what comes from now on instead of all there is
    #[arg(long)]
    pub tail: bool,
    /// At the end begin again, until --secs are over
    #[arg(long, conflicts_with = "tail")]
    pub again: bool,
    /// Read closed segments straight from the cluster's bucket: the URL of the gateways' objects.url
    #[arg(long)]
    pub bucket: Option<String>,
    /// Most that is taken from --bucket in a second, 0 for no bound
    #[arg(long, default_value = "0", requires = "bucket")]
    pub bucket_rate: esker_types::ByteCount,
    /// Seconds at most
    #[arg(long, default_value_t = 60)]
    pub secs: u64,
}

#[derive(Args)]
pub struct HistoryArgs {
    /// Closed segments of one partition; measured at 1,000, 10,000, ... up to this
    #[arg(long, default_value_t = 100_000)]
    pub segments: u64,
    /// Segments that are committed and folded together
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub fold: u64,
    /// Instead of lookups: write one object per segment to this empty store, and time a replay of all through a gateway
    #[arg(long, value_name = "URL", conflicts_with = "folder")]
    pub replay_from: Option<String>,
    /// Lookups of each kind at each size
    #[arg(long, default_value_t = 2_000)]
    pub lookups: usize,
    /// Empty folder for bucket and processes; it is deleted at the end [default: a temporary one]
    #[arg(long)]
    pub folder: Option<PathBuf>,
    /// The `esker` program [default: ESKER_BIN, else the one beside this program]
    #[arg(long)]
    pub esker: Option<PathBuf>,
    /// Print JSON, one document for each size
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct ReplayArgs {
    /// Where the objects are written and read; they are deleted at the end. Credentials come from the environment
    #[arg(long)]
    pub store: String,
    #[arg(long, default_value_t = 16)]
    pub objects: u64,
    #[arg(long, default_value = "64MiB")]
    pub object_bytes: esker_types::ByteCount,
    /// Readers at once, each with up to four requests under way
    #[arg(long, default_value_t = 8)]
    pub readers: usize,
    /// Pairs of measurements
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    /// Payloads that zstd shortens to about half
    #[arg(long)]
    pub compressible: bool,
    /// Measure also from a warm SSD cache in this folder
    #[arg(long)]
    pub ssd_dir: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Subcommand)]
pub enum TierCommand {
    /// Write a history, let the bucket have it, drop the copies on bookies, start everything anew with empty caches, and
    /// read it all back: it is the same, at which fraction of bare GETs of the same objects. Example: esker-bench tier
    /// replay --store s3 --bytes 4GiB --warm
    Replay(TierReplayArgs),
    /// Latency of live traffic beside a replay from offset 0: as fast as it goes, and held by its IO budget to half of
    /// that. Example: esker-bench tier live --store s3
    Live(TierLiveArgs),
    /// Compaction of more keys than a pass has memory for: the newest record of each key stays; what is moved for it, and what readers
    /// feel of it. Example: esker-bench tier compact --keys 50000000 --partitions 1
    Compact(TierCompactArgs),
}

#[derive(Args)]
pub struct TierArgs {
    /// The bucket: `folder` (a local folder), `s3` (an S3 server of our own over HTTP, in memory), or the URL of an empty
    /// place, with credentials in the environment
    #[arg(long, default_value = "folder")]
    pub store: String,
    /// Partitions of the history
    #[arg(long, default_value_t = 8)]
    pub partitions: u32,
    #[arg(long, default_value = "64MiB")]
    pub segment_bytes: esker_types::ByteCount,
    /// Empty folder for everything; it is deleted at the end [default: a temporary one]
    #[arg(long)]
    pub folder: Option<PathBuf>,
    /// The `esker` program [default: ESKER_BIN, else the one beside this program]
    #[arg(long)]
    pub esker: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct TierReplayArgs {
    #[command(flatten)]
    pub tier: TierArgs,
    #[arg(long, default_value = "4GiB")]
    pub bytes: esker_types::ByteCount,
    /// Payloads that zstd shortens to about half
    #[arg(long)]
    pub compressible: bool,
    /// Pairs of measurements, bare GETs and a cold replay in turns
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    /// Measure also from an SSD cache that holds it all
    #[arg(long)]
    pub warm: bool,
    #[arg(long, default_value_t = 1)]
    pub bookies: usize,
}

#[derive(Args)]
pub struct TierLiveArgs {
    #[command(flatten)]
    pub tier: TierArgs,
    /// Of history
    #[arg(long, default_value = "2GiB")]
    pub bytes: esker_types::ByteCount,
    /// Live records per second
    #[arg(long, default_value_t = 2_000)]
    pub rate: u64,
    #[arg(long, default_value_t = 1_000)]
    pub record_bytes: usize,
    /// Partitions of the live topic, with a producer and a reader each
    #[arg(long, default_value_t = 4)]
    pub live_partitions: u32,
    /// Seconds of one measurement
    #[arg(long, default_value_t = 10)]
    pub window: u64,
    /// Pairs of measurements of each kind
    #[arg(long, default_value_t = 5)]
    pub rounds: usize,
    #[arg(long, default_value_t = 3)]
    pub bookies: usize,
    /// The replay reads straight from the bucket instead of through the gateway
    #[arg(long)]
    pub direct: bool,
}

#[derive(Args)]
pub struct TierCompactArgs {
    #[command(flatten)]
    pub tier: TierArgs,
    #[arg(long, default_value_t = 1_000_000)]
    pub keys: u64,
    /// How often each key is written
    #[arg(long, default_value_t = 3)]
    pub rounds: u64,
    #[arg(long, default_value_t = 100)]
    pub record_bytes: usize,
    /// For the keys of all passes together
    #[arg(long, default_value = "128MiB")]
    pub memory: esker_types::ByteCount,
    #[arg(long, default_value_t = 1)]
    pub bookies: usize,
}

#[derive(Args)]
pub struct TxnArgs {
    /// Seconds with faults
    #[arg(long, default_value_t = 60)]
    pub secs: u64,
    /// Of what is chosen at random: faults, partitions, ends
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub partitions: u32,
    /// Producers
    #[arg(long, default_value_t = 4)]
    pub tellers: u64,
    #[arg(long, default_value_t = 1024)]
    pub record_bytes: usize,
    /// Metadata nodes
    #[arg(long, default_value_t = 3)]
    pub metadata: usize,
    #[arg(long, default_value_t = 3)]
    pub bookies: usize,
    #[arg(long, default_value_t = 3)]
    pub gateways: usize,
    /// Empty folder for everything; it is deleted at the end, unless something is wrong [default: a temporary one]
    #[arg(long)]
    pub folder: Option<PathBuf>,
    /// The `esker` program [default: ESKER_BIN, else the one beside this program]
    #[arg(long)]
    pub esker: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Args)]
pub struct CompareArgs {
    #[arg(long, value_enum, default_value_t = Peer::Kafka)]
    pub peer: Peer,
    /// What writes to both brokers, with --peer kafka. NATS speaks another protocol: there each is written to by its makers' own client
    #[arg(long, value_enum, default_value_t = LoadClient::Kafka)]
    pub client: LoadClient,
    /// Settings of the client, with --peer kafka
    #[arg(long, value_enum, default_value_t = esker_bench::compare::Workload::Tuned)]
    pub workload: esker_bench::compare::Workload,
    /// Rounds that run first and do not count
    #[arg(long, default_value_t = 2)]
    pub warm_up: u32,
    /// Esker's gateways. Kafka runs three brokers, and librdkafka uses one connection and one thread for each
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=9))]
    pub gateways: u8,
    /// When the peer has records on its disks [default: later for kafka, otherwise always]
    #[arg(long, value_enum)]
    pub peer_sync: Option<PeerSync>,
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub rounds: u32,
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub record_bytes: u32,
    /// In each round
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub records: u64,
    /// Streams of NATS
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub partitions: u32,
    /// Where the peer's programs are kept [default: the peer's name in target/peers]
    #[arg(long)]
    pub kit: Option<PathBuf>,
    /// Folder for the data of both
    #[arg(long, default_value = "target/peers/data")]
    pub folder: PathBuf,
    /// The `esker` program [default: ESKER_BIN, else the one beside this program]
    #[arg(long)]
    pub esker: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Peer {
    /// Apache Kafka, fetched by Maven; needs Java
    Kafka,
    /// NATS with JetStream, fetched and built by Go
    Nats,
    /// Apache Pulsar, fetched by Maven; needs Java
    Pulsar,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LoadClient {
    /// Apache Kafka's own, in Java
    Kafka,
    /// The C library's, fetched by cargo and built; needs make and a C compiler
    Librdkafka,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum PeerSync {
    /// Before they are acknowledged, as Esker does
    Always,
    /// Some time after, as these brokers do when they are not told otherwise
    Later,
}

#[derive(Args)]
pub struct S3Args {
    #[arg(long, default_value = "127.0.0.1:0")]
    pub listen: String,
    #[arg(long, default_value = "esker")]
    pub bucket: String,
    /// Delay every response by this many milliseconds
    #[arg(long, default_value_t = 0)]
    pub first_byte_ms: u64,
    /// Limit each response to this many MB/s; 0 is unlimited
    #[arg(long, default_value_t = 0)]
    pub request_mbps: u32,
}

#[derive(Args)]
pub struct ClusterArgs {
    #[command(subcommand)]
    pub command: Option<ClusterCommand>,
    /// Metadata nodes
    #[arg(long, default_value_t = 1)]
    pub metadata: usize,
    /// Storage nodes
    #[arg(long, default_value_t = 3)]
    pub bookies: usize,
    /// Brokers
    #[arg(long, default_value_t = 1)]
    pub gateways: usize,
    /// Folder for everything; one that holds a cluster is taken up again with the same ports and data
    #[arg(long, default_value = "esker-data/cluster")]
    pub data: PathBuf,
    /// The `esker` program [default: ESKER_BIN, else the one beside this program]
    #[arg(long)]
    pub esker: Option<PathBuf>,
    /// Print one JSON document when all roles are ready
    #[arg(long)]
    pub json: bool,
    /// A setting for all nodes of a role, for example bookie.journal.group-bytes=1MiB
    #[arg(long = "set", value_name = "ROLE.KEY=VALUE")]
    pub sets: Vec<String>,
}

#[derive(Subcommand)]
pub enum ClusterCommand {
    /// Start a role's process again. Example: esker-bench cluster restart bookie-2 --data DIR
    Restart {
        id: String,
        #[arg(long, default_value = "esker-data/cluster")]
        data: PathBuf,
    },
    /// End a role's process with SIGTERM
    Stop {
        id: String,
        #[arg(long, default_value = "esker-data/cluster")]
        data: PathBuf,
    },
    /// What runs, as JSON
    Status {
        #[arg(long, default_value = "esker-data/cluster")]
        data: PathBuf,
    },
}
