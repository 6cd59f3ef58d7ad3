//! Settings of a gateway. Each default carries its reason; `validate` names the key that is wrong.

mod access;
mod console;
mod groups;
mod kafka;
mod listener;
mod objects;
mod prices;
pub mod principals;
mod retention;
mod tokens;
mod transactions;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use esker_net::check_advertised;
use esker_types::units::{ByteCount, Interval};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::objects::Marks;
use self::principals::Names;

pub use access::{Mechanism, Rights};
pub use console::ConsoleConfig;
pub use groups::GroupsConfig;
pub use kafka::{KafkaConfig, host_and_port};
pub use listener::ListenerConfig;
pub use objects::ObjectsConfig;
pub use prices::PricesConfig;
pub use retention::RetentionConfig;
pub use tokens::TokensConfig;
pub use transactions::TransactionsConfig;

/// The gateway (broker): identity, listeners and memory.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Unique name of this node in the cluster. A second process with the same name is rejected.
    #[schemars(extend("rank" = "operator"))]
    pub node_name: String,
    /// Availability zone or rack. Kafka clients see it as `broker.rack`. Empty: none.
    #[schemars(extend("rank" = "operator"))]
    pub zone: String,
    /// The listener for the native API (QUIC).
    pub quic: QuicConfig,
    /// The listener for the Kafka API.
    pub kafka: KafkaConfig,
    /// Additional Kafka listeners by name, for example for external clients. Each takes the keys `listen`,
    /// `advertised`, `cert`, `key`, `client-ca`, `principal`, `login`, `login-lifetime` and `rights` of
    /// `gateway.kafka`, and shares its limits.
    pub listeners: BTreeMap<String, ListenerConfig>,
    /// OAuth authentication.
    pub tokens: TokensConfig,
    /// Start without authentication and ACLs although the cluster was restored from one that had them. Default: false.
    pub allow_open: bool,
    /// The web console.
    pub console: ConsoleConfig,
    /// The listener for other nodes.
    pub internal: InternalConfig,
    /// Number of shard tasks; each partition belongs to one. 0: one per core.
    pub shards: u32,
    /// Memory that the process may use. All caches and buffers that are not set derive from it. 0: the memory of the
    /// container or machine. Set it if the gateway shares a machine.
    #[schemars(extend("rank" = "operator"))]
    pub memory_limit: ByteCount,
    /// Memory for the newest records of all partitions. It should cover the usual lag of live consumers. If not set:
    /// 1/16 of `memory-limit`, at least 32MiB.
    pub tail_cache: ByteCount,
    /// Limits and timeouts for produce requests.
    pub append: AppendConfig,
    /// Limits and timeouts for reads.
    pub read: ReadConfig,
    /// Timing of retention.
    pub retention: RetentionConfig,
    /// Consumer groups.
    pub groups: GroupsConfig,
    /// Limits of transactions.
    pub transactions: TransactionsConfig,
    /// Does nothing: `metadata.session-ttl` of the metadata nodes says how long a session lasts without renewal, for all nodes
    /// alike.
    pub session_ttl: Interval,
    /// Maximum time that a graceful shutdown spends on handing partitions to other gateways.
    pub drain_timeout: Interval,
    /// Time for which background work, such as offload or compaction, must fail before it raises a condition.
    pub stall_timeout: Interval,
    /// Tiered storage.
    pub objects: ObjectsConfig,
    /// Prices for `esker cluster bill`.
    pub prices: PricesConfig,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct QuicConfig {
    /// Listen address (UDP). Port 0 selects a free port.
    #[schemars(extend("rank" = "operator"))]
    pub listen: String,
    /// SASL mechanisms that this listener accepts, also from the CLI: `scram-sha-256`, `scram-sha-512`, `oauthbearer`.
    /// Empty: SASL is off.
    #[schemars(extend("rank" = "operator"))]
    pub login: Vec<Mechanism>,
    /// Clients must reauthenticate within this time (Kafka's `connections.max.reauth.ms`). 0: never.
    pub login_lifetime: Interval,
    /// CA certificates (PEM) for mutual TLS. A client certificate replaces SASL, and is required if `login` is empty.
    /// The cluster's admin certificates are always accepted.
    pub client_ca: PathBuf,
    /// Rules that map a certificate's subject to a user name, as in `gateway.kafka.principal`.
    pub principal: Vec<String>,
    /// Authorization mode. `rules` enforces ACLs, `observe` only counts denials, and `all` allows everything. `auto` is
    /// `rules` if `login` or `client-ca` is set, and otherwise `all`.
    pub rights: Rights,
    /// `host:port` addresses that are advertised to clients, in order of preference. Empty: the listen address.
    #[schemars(extend("rank" = "operator"))]
    pub advertised: Vec<String>,
    /// Server certificate chain (PEM); QUIC is always encrypted. If it is unset and the default file does not exist,
    /// the certificate and key of `node.tls` are used.
    #[schemars(extend("rank" = "operator"))]
    pub cert: PathBuf,
    /// Private key of `cert` (PEM).
    #[schemars(extend("rank" = "operator"))]
    pub key: PathBuf,
    /// Maximum number of connections. In the worst case, each uses `connection-window` + `ingress-per-connection` of
    /// memory.
    #[schemars(extend("rank" = "operator"))]
    pub connections_max: u32,
    /// Maximum open streams per connection. A client uses one per partition that it produces to or consumes from.
    pub streams_max: u32,
    /// Receive window of a stream. 4 MiB saturates a network with a few milliseconds of latency.
    pub stream_window: ByteCount,
    /// Receive window of a connection, for all its streams together.
    pub connection_window: ByteCount,
    /// Send window of a connection. Limits the memory that a slow consumer uses. If not set: 1/256 of
    /// `memory-limit`, from 4MiB to 16MiB.
    pub send_window: ByteCount,
    /// Maximum bytes of frames and unacknowledged batches per connection, in addition to the QUIC windows.
    pub ingress_per_connection: ByteCount,
    /// Maximum number of pending handshakes. Further ones are rejected.
    pub incoming_max: u32,
    /// Number of half-open connections above which clients must validate their address first. This defends against
    /// spoofed packets.
    pub retry_above: u32,
    /// Timeout of the QUIC handshake.
    pub handshake_timeout: Interval,
    /// A connection or stream is closed if its first frame does not arrive within this time.
    pub hello_timeout: Interval,
    /// An idle connection is closed after this time. Clients send keep-alives every 5 s.
    pub idle_timeout: Interval,
    /// Upper limit of path MTU discovery, in bytes. 6500 doubles throughput on loopback and with jumbo frames; with
    /// more, ten packets would not fit in one system call.
    pub mtu_max: u16,
    /// Size of the UDP send and receive buffers. The kernel's `net.core.rmem_max` and `wmem_max` cap it.
    pub socket_buffer: ByteCount,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct InternalConfig {
    /// Listen address (TCP). Port 0 selects a free port.
    #[schemars(extend("rank" = "operator"))]
    pub listen: String,
    /// Address that other nodes connect to. Empty: the listen address.
    #[schemars(extend("rank" = "operator"))]
    pub advertised: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct AppendConfig {
    /// Maximum unacknowledged bytes per partition. At the limit, the gateway stops reading from its producers. 16 MiB
    /// is 40 ms at 400 MB/s, far more than bookies need.
    pub partition_inflight: ByteCount,
    /// Maximum unacknowledged bytes of all partitions together. Limits the memory of the write path. If not set: 1/16 of
    /// `memory-limit`.
    pub total_inflight: ByteCount,
    /// Connections to each bookie for writes, and as many for reads. Clouds limit the rate of each connection. If not set: one
    /// for every three cores, at most 16.
    pub bookie_connections: u32,
    /// A batch that is not acknowledged within this time fails with a timeout; it may still be stored.
    pub timeout: Interval,
    /// How long a new leader waits for an unresponsive bookie of the open segment if the other bookies have restarted.
    /// The partition is unavailable meanwhile. A longer wait protects better against a rolled-back disk.
    pub recovery_wait: Interval,
    /// With `esker.replication.path=bucket`, how long batches are collected for one object. A shorter time lowers the
    /// latency of acks, and costs more requests.
    pub spool_wait: Interval,
    /// If the collected batches are smaller, they are replicated directly: the bucket's requests would cost more.
    pub spool_object_min: ByteCount,
    /// A smaller batch is always replicated directly.
    pub spool_batch_min: ByteCount,
    /// Maximum batches in flight per native produce stream.
    pub stream_pipeline: u32,
    /// Maximum number of batches that are recompressed concurrently for a topic's `compression.type`. Each uses one
    /// core, and up to 17 times the topic's `max.message.bytes` of memory.
    pub recompressions: u32,
    /// Maximum produce rate of this gateway, in bytes per second; excess traffic waits. Use it if the network limits a
    /// machine before its CPU does. Partition balancing counts it as the gateway's capacity. 0: unlimited.
    pub rate_max: ByteCount,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ReadConfig {
    /// Maximum bytes per push to a native consumer, unless a single batch is larger.
    pub push_bytes: ByteCount,
    /// Maximum size of a read from bookies. A consumer that catches up has up to four in flight per partition.
    pub ahead_bytes: ByteCount,
    /// Memory for records that subscriptions hold ahead of their consumers. Short reads can double it. If not set: 1/32 of
    /// `memory-limit`.
    pub subscriptions_total: ByteCount,
    /// Maximum concurrent reads from bookies, for all clients. If not set: 8 per core, at least 64.
    pub concurrency: u32,
    /// If a bookie does not respond to a read within this time, another replica is tried.
    pub timeout: Interval,
    /// Run replays from the bucket at idle CPU priority, so that live traffic goes first. Turn it off to keep replays
    /// fast on a machine that is always busy. A connection that also produces or reads the tail counts as live.
    pub replays_yield: bool,
    /// Maximum number of threads for replays. Fewer leave more idle cores for live traffic; more make replays faster.
    /// 0: half of the cores, at least one.
    pub replay_threads: u32,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            node_name: "gateway-1".to_owned(),
            zone: String::new(),
            quic: QuicConfig::default(),
            kafka: KafkaConfig::default(),
            listeners: BTreeMap::new(),
            tokens: TokensConfig::default(),
            allow_open: false,
            console: ConsoleConfig::default(),
            internal: InternalConfig::default(),
            shards: 0,
            memory_limit: ByteCount(0),
            tail_cache: ByteCount::mib(256),
            append: AppendConfig::default(),
            read: ReadConfig::default(),
            retention: RetentionConfig::default(),
            groups: GroupsConfig::default(),
            transactions: TransactionsConfig::default(),
            session_ttl: Interval::secs(2),
            drain_timeout: Interval::secs(30),
            stall_timeout: Interval::secs(120),
            objects: ObjectsConfig::default(),
            prices: PricesConfig::default(),
        }
    }
}

impl Default for QuicConfig {
    fn default() -> Self {
        Self {
            listen: "127.0.0.1:4433".to_owned(),
            login: Vec::new(),
            login_lifetime: Interval::secs(0),
            client_ca: PathBuf::new(),
            principal: Vec::new(),
            rights: Rights::Auto,
            advertised: Vec::new(),
            cert: PathBuf::from("esker-data/tls/gateway.pem"),
            key: PathBuf::from("esker-data/tls/gateway.key"),
            connections_max: 4096,
            streams_max: 16_384,
            stream_window: ByteCount::mib(4),
            connection_window: ByteCount::mib(16),
            send_window: ByteCount::mib(16),
            ingress_per_connection: ByteCount::mib(32),
            incoming_max: 1024,
            retry_above: 256,
            handshake_timeout: Interval::secs(10),
            hello_timeout: Interval::secs(5),
            idle_timeout: Interval::secs(30),
            mtu_max: 6500,
            socket_buffer: ByteCount::mib(4),
        }
    }
}

impl Default for InternalConfig {
    fn default() -> Self {
        Self { listen: "127.0.0.1:4434".to_owned(), advertised: String::new() }
    }
}

impl Default for AppendConfig {
    fn default() -> Self {
        Self {
            partition_inflight: ByteCount::mib(16),
            total_inflight: ByteCount::mib(256),
            bookie_connections: 1,
            timeout: Interval::secs(30),
            recovery_wait: Interval(esker_bookie_core::recovery::RecoveryLimits::default().member_wait),
            spool_wait: Interval(std::time::Duration::from_millis(250)),
            spool_object_min: ByteCount(128 << 10),
            spool_batch_min: ByteCount(1 << 10),
            stream_pipeline: 1024,
            recompressions: 4,
            rate_max: ByteCount(0),
        }
    }
}

impl Default for ReadConfig {
    fn default() -> Self {
        Self {
            push_bytes: ByteCount::mib(1),
            ahead_bytes: ByteCount::mib(4),
            subscriptions_total: ByteCount::mib(128),
            concurrency: 64,
            timeout: Interval::secs(5),
            replays_yield: true,
            replay_threads: 0,
        }
    }
}

/// The listener that `[kafka]` is.
pub const KAFKA: &str = "kafka";

/// What every connection and partition has room for. A larger batch takes all the room there is, and so goes alone.
pub const BATCH_BYTES_MAX: u64 = 8 << 20;

impl Config {
    pub fn has_shared_address(&self) -> bool {
        self.kafka.is_on()
            && (self.kafka.shared_address || self.listeners.values().any(|listener| listener.shared_address))
    }

    /// The first thing that is wrong, with the key it is under.
    pub fn validate(&self) -> Result<(), String> {
        if self.node_name.is_empty() || self.node_name.len() > 255 {
            return Err("node-name must have 1 to 255 characters".to_owned());
        }
        self.quic.validate()?;
        self.kafka.validate()?;
        if !self.internal.advertised.is_empty() {
            check_advertised("internal.advertised", &self.internal.advertised)?;
        }
        self.tokens.validate()?;
        self.console.validate()?;
        self.prices.validate()?;
        let by_token = |login: &[Mechanism]| login.contains(&Mechanism::Oauthbearer);
        if !self.tokens.are_taken()
            && ([&self.kafka.login, &self.quic.login].into_iter().any(|login| by_token(login))
                || self.listeners.values().any(|l| by_token(&l.login)))
        {
            return Err("tokens.keys must be set, because a listener's login includes oauthbearer".to_owned());
        }
        for (name, listener) in &self.listeners {
            let known = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') && (1..=64).contains(&name.len());
            if !known || [KAFKA, "quic"].contains(&name.as_str()) {
                return Err(format!(
                    "listeners.{name}: a name has letters, digits and -, and is neither kafka nor quic"
                ));
            }
            listener.validate(&format!("listeners.{name}"))?;
        }
        self.groups.validate()?;
        let within = |key: &str, value: u64, low: u64, high: u64| {
            if (low..=high).contains(&value) {
                Ok(())
            } else {
                Err(format!("{key} must be between {low} and {high}, it is {value}"))
            }
        };
        within("shards", self.shards.into(), 0, 1024)?;
        within("append.partition-inflight", self.append.partition_inflight.0, BATCH_BYTES_MAX, 1 << 30)?;
        within("append.total-inflight", self.append.total_inflight.0, self.append.partition_inflight.0, 1 << 34)?;
        within("append.spool-wait (in ms)", self.append.spool_wait.0.as_millis() as u64, 1, 1_000)?;
        within("append.spool-object-min", self.append.spool_object_min.0, 0, 8 << 20)?;
        if self.memory_limit.0 != 0 {
            within("memory-limit", self.memory_limit.0, 128 << 20, 1 << 50)?;
        }
        within("append.bookie-connections", self.append.bookie_connections.into(), 1, 64)?;
        within("read.subscriptions-total", self.read.subscriptions_total.0, 1 << 20, 1 << 40)?;
        within("append.timeout", millis(self.append.timeout), 100, 600_000)?;
        within("append.recompressions", self.append.recompressions.into(), 1, 1 << 10)?;
        if self.append.rate_max.0 != 0 {
            within("append.rate-max", self.append.rate_max.0, 64 << 10, 1 << 40)?;
        }
        within("append.stream-pipeline", self.append.stream_pipeline.into(), 1, 1 << 16)?;
        within("read.push-bytes", self.read.push_bytes.0, 1 << 10, BATCH_BYTES_MAX)?;
        within("read.ahead-bytes", self.read.ahead_bytes.0, self.read.push_bytes.0, 64 << 20)?;
        within("read.concurrency", self.read.concurrency.into(), 1, 1 << 16)?;
        within("read.replay-threads", self.read.replay_threads.into(), 0, 1 << 10)?;
        within("read.timeout", millis(self.read.timeout), 10, 600_000)?;
        within("transactions.timeout-max", millis(self.transactions.timeout_max), 1_000, i32::MAX as u64)?;
        within("retention.interval", millis(self.retention.interval), 100, 3_600_000)?;
        within("retention.replica-grace", millis(self.retention.replica_grace), 100, 86_400_000)?;
        within("retention.abandoned-after", millis(self.retention.abandoned_after), 1_000, i64::MAX as u64)?;
        within("groups.expiry-interval", millis(self.groups.expiry_interval), 100, 86_400_000)?;
        self.objects.validate()?;
        within("session-ttl", millis(self.session_ttl), 500, 60_000)
    }
}

impl QuicConfig {
    /// Read again when they change.
    pub fn files(&self) -> Vec<PathBuf> {
        let files = [&self.cert, &self.key, &self.client_ca].into_iter();
        files.filter(|path| !path.as_os_str().is_empty()).cloned().collect()
    }

    /// Everybody has a name here.
    pub fn knows_callers(&self) -> bool {
        !(self.login.is_empty() && self.client_ca.as_os_str().is_empty())
    }

    /// More are allowed once half of them are open: room for each costs memory, and most clients need few.
    pub fn streams_at_first(&self) -> u32 {
        self.streams_max.min(256)
    }

    fn validate(&self) -> Result<(), String> {
        if self.listen.parse::<SocketAddr>().is_err() {
            return Err(format!("quic.listen must be an address such as 127.0.0.1:4433, it is {:?}", self.listen));
        }
        self.advertised.iter().try_for_each(|address| check_advertised("quic.advertised", address))?;
        if self.connections_max == 0 || self.incoming_max == 0 {
            return Err("quic.connections-max and quic.incoming-max must be at least 1".to_owned());
        }
        if !(4..=65_536).contains(&self.streams_max) {
            return Err(format!("quic.streams-max must be between 4 and 65536, it is {}", self.streams_max));
        }
        if self.login.contains(&Mechanism::Plain) {
            return Err(
                "quic.login takes scram-sha-256, scram-sha-512 and oauthbearer; plain is not supported on this \
                 listener"
                    .to_owned(),
            );
        }
        Names::new(&self.principal).map(drop).map_err(|why| format!("quic.principal: {why}"))?;
        if !(1200..=6500).contains(&self.mtu_max) {
            return Err(format!(
                "quic.mtu-max must be between 1200 and 6500 (ten packets go into one call), it is {}",
                self.mtu_max
            ));
        }
        if self.stream_window.0 > self.connection_window.0 || self.connection_window.0 > 1 << 30 {
            return Err("quic.stream-window must be at most quic.connection-window, and that at most 1GiB".to_owned());
        }
        if self.ingress_per_connection.0 < 2 * BATCH_BYTES_MAX {
            return Err("quic.ingress-per-connection must be at least 16MiB: two of the largest batches".to_owned());
        }
        Ok(())
    }
}

fn millis(interval: Interval) -> u64 {
    u64::try_from(interval.0.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_errors_name_the_key() {
        assert_eq!(Config::default().validate(), Ok(()));
        let mut config = Config::default();
        config.quic.advertised = vec!["localhost:4433".to_owned(), "0.0.0.0:4433".to_owned()];
        assert!(config.validate().expect_err("a wildcard").contains("quic.advertised"));
        let mut config = Config::default();
        config.quic.mtu_max = 9000;
        assert!(config.validate().expect_err("too large").contains("quic.mtu-max"));
        let mut config = Config::default();
        config.append.total_inflight = ByteCount::mib(1);
        assert!(config.validate().expect_err("less than one partition").contains("append.total-inflight"));
    }
}
