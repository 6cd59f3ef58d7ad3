use std::path::PathBuf;

use esker_types::units::{ByteCount, Interval};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::{Mechanism, Rights};
use super::{KAFKA, ListenerConfig};

/// The listener for the Kafka API.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct KafkaConfig {
    /// Listen address (TCP). Port 0 selects a free port. Empty: the Kafka API is disabled.
    #[schemars(extend("rank" = "operator"))]
    pub listen: String,
    /// `host:port` that is advertised to clients, which must be able to reach it (Kafka's `advertised.listeners`).
    /// Empty: the listen address.
    #[schemars(extend("rank" = "operator"))]
    pub advertised: String,
    /// All gateways advertise the same address for this listener, such as a TCP load balancer's. A gateway then serves every
    /// partition and group, and relays requests where necessary.
    pub shared_address: bool,
    /// Networks of load balancers, such as `10.0.0.0/24`. Their connections must begin with a PROXY protocol v2 header. ACLs,
    /// quotas and the audit log then use the client address in it.
    pub proxy_networks: Vec<String>,
    /// Server certificate chain (PEM). With it and `key`, the listener accepts only TLS. Without them it is plaintext.
    #[schemars(extend("rank" = "operator"))]
    pub cert: PathBuf,
    /// Private key of `cert` (PEM).
    #[schemars(extend("rank" = "operator"))]
    pub key: PathBuf,
    /// CA certificates (PEM) for mutual TLS. If set, every client must present a certificate from one of them.
    pub client_ca: PathBuf,
    /// Rules that map a certificate's subject to a user name (Kafka's `ssl.principal.mapping.rules`). The first
    /// matching `RULE:pattern/replacement/[L|U]` applies; `DEFAULT` keeps the subject.
    pub principal: Vec<String>,
    /// SASL mechanisms that this listener accepts: `scram-sha-256`, `scram-sha-512`, and with TLS also `plain` and
    /// `oauthbearer`. Empty: SASL is off.
    #[schemars(extend("rank" = "operator"))]
    pub login: Vec<Mechanism>,
    /// Clients must reauthenticate within this time (Kafka's `connections.max.reauth.ms`). 0: never.
    pub login_lifetime: Interval,
    /// Authorization mode. `rules` enforces ACLs, `observe` only counts denials, and `all` allows everything. `auto` is
    /// `rules` if `login` or `client-ca` is set, and otherwise `all`.
    pub rights: Rights,
    /// Maximum number of connections (Kafka's `max.connections`).
    pub connections_max: u32,
    /// Maximum number of connections per IP address (Kafka's `max.connections.per.ip`).
    #[schemars(extend("rank" = "operator"))]
    pub connections_per_address: u32,
    /// Maximum request size (Kafka's `socket.request.max.bytes`). A larger request closes the connection.
    pub request_bytes_max: ByteCount,
    /// Maximum bytes of requests in flight per connection. At the limit, the gateway stops reading from it. A single
    /// request can exceed it.
    pub connection_inflight: ByteCount,
    /// Maximum bytes of requests in flight on all connections together. If not set: 1/16 of `memory-limit`, at least
    /// `request-bytes-max`.
    pub total_inflight: ByteCount,
    /// Maximum memory of all decoded requests in flight; a request decodes to up to 20 times its size. 256MiB fits
    /// 1,000 consumers of 1,000 partitions each. At the limit, each connection can still send one small request. If not set: 1/16
    /// of `memory-limit`.
    pub total_decoded: ByteCount,
    /// Maximum number of requests in flight per connection. Clients normally send up to 5.
    pub pipeline: u32,
    /// A new connection is closed if it has not completed the TLS handshake and sent a request within this time.
    pub first_request_timeout: Interval,
    /// A partly received request must be complete within this time, or the connection is closed.
    pub request_timeout: Interval,
    /// A connection is closed if its client reads nothing of a response for this long, or for 2 s while other consumers
    /// wait for the memory of its records.
    pub write_timeout: Interval,
    /// An idle connection is closed after this time (Kafka's `connections.max.idle.ms`).
    pub idle_timeout: Interval,
    /// Maximum record bytes in one fetch response, whatever the client requests (Kafka's `fetch.max.bytes`).
    pub fetch_bytes_max: ByteCount,
    /// Approximate size of fetch responses to a consumer that is catching up. Its partitions share it equally, with at least 32 KiB or
    /// one batch each, or take turns if they are in the tail cache. Below a round-trip time of 1 ms, responses are smaller, down to 1 MiB.
    /// Raise it for consumers with a round-trip time of more than about 50 ms.
    pub fetch_bytes_target: ByteCount,
    /// Maximum record bytes in all unsent fetch responses. Near the limit, responses shrink, down to one batch. If not set:
    /// 1/16 of `memory-limit`, at least `fetch-bytes-max`.
    pub fetch_total: ByteCount,
    /// Upper limit for a consumer's `fetch.max.wait.ms`.
    pub fetch_wait_max: Interval,
    /// Memory for incremental fetch sessions, about 400 bytes a partition. One session may take a quarter of it. A client that gets no
    /// session sends full fetch requests. 0 disables sessions. If not set: 1/32 of `memory-limit`.
    pub fetch_sessions_total: ByteCount,
    /// Partitions, over all connections, that keep their read position on bookies or in the bucket between fetches. Others look it up
    /// again for each read. `objects.cache.scan.read-ahead-total` limits the memory for their records.
    pub replays: u32,
}

impl Default for KafkaConfig {
    fn default() -> Self {
        Self {
            listen: String::new(),
            advertised: String::new(),
            shared_address: false,
            proxy_networks: Vec::new(),
            cert: PathBuf::new(),
            key: PathBuf::new(),
            client_ca: PathBuf::new(),
            principal: Vec::new(),
            login: Vec::new(),
            login_lifetime: Interval::secs(0),
            rights: Rights::Auto,
            connections_max: 16_384,
            connections_per_address: 4_096,
            request_bytes_max: ByteCount::mib(100),
            connection_inflight: ByteCount::mib(32),
            total_inflight: ByteCount::mib(256),
            total_decoded: ByteCount::mib(256),
            pipeline: 128,
            first_request_timeout: Interval::secs(10),
            request_timeout: Interval::secs(30),
            write_timeout: Interval::secs(30),
            idle_timeout: Interval::secs(600),
            fetch_bytes_max: ByteCount::mib(55),
            fetch_bytes_target: ByteCount::mib(8),
            fetch_total: ByteCount::mib(256),
            fetch_wait_max: Interval::secs(30),
            fetch_sessions_total: ByteCount::mib(128),
            replays: 16_384,
        }
    }
}

/// Host and port of a `host:port`; brackets of an IPv6 address taken off.
pub fn host_and_port(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    Some((host.to_owned(), port.parse().ok()?)).filter(|(host, _)| !host.is_empty())
}

impl KafkaConfig {
    pub fn is_on(&self) -> bool {
        !self.listen.is_empty()
    }

    /// The address and its rules, as those of any listener.
    pub fn listener(&self) -> ListenerConfig {
        ListenerConfig {
            listen: self.listen.clone(),
            advertised: self.advertised.clone(),
            shared_address: self.shared_address,
            proxy_networks: self.proxy_networks.clone(),
            cert: self.cert.clone(),
            key: self.key.clone(),
            client_ca: self.client_ca.clone(),
            principal: self.principal.clone(),
            login: self.login.clone(),
            login_lifetime: self.login_lifetime,
            rights: self.rights,
        }
    }

    pub fn validate(&self) -> Result<(), String> {
        if !self.is_on() {
            return Ok(());
        }
        self.listener().validate(KAFKA)?;
        let least = [
            ("kafka.connections-max", u64::from(self.connections_max), 1),
            ("kafka.connections-per-address", self.connections_per_address.into(), 1),
            ("kafka.pipeline", self.pipeline.into(), 1),
            ("kafka.request-bytes-max", self.request_bytes_max.0, 64 << 10),
            ("kafka.connection-inflight", self.connection_inflight.0, 1 << 20),
            ("kafka.total-inflight", self.total_inflight.0, self.request_bytes_max.0),
            ("kafka.total-decoded", self.total_decoded.0, 1 << 20),
            ("kafka.fetch-bytes-max", self.fetch_bytes_max.0, 1 << 10),
            ("kafka.fetch-total", self.fetch_total.0, self.fetch_bytes_max.0),
        ];
        if let Some((key, value, least)) = least.into_iter().find(|(_, value, least)| value < least) {
            return Err(format!("{key} must be at least {least}, it is {value}"));
        }
        if self.request_bytes_max.0 > 1 << 30 || self.fetch_bytes_max.0 > 1 << 30 || self.total_inflight.0 > 1 << 36 {
            return Err("kafka.request-bytes-max and kafka.fetch-bytes-max must be at most 1GiB".to_owned());
        }
        if self.pipeline > 1 << 16 || self.replays > 1 << 16 {
            return Err("kafka.pipeline and kafka.replays must be at most 65536".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_taken_apart() {
        assert_eq!(host_and_port("broker:9092"), Some(("broker".to_owned(), 9092)));
        assert_eq!(host_and_port("[::1]:1"), Some(("::1".to_owned(), 1)));
        assert_eq!(host_and_port(":9092"), None);
        assert_eq!(host_and_port("broker:"), None);
    }

    #[test]
    fn what_can_not_work_is_named() {
        let on = KafkaConfig { listen: "127.0.0.1:0".to_owned(), ..KafkaConfig::default() };
        assert_eq!(on.validate(), Ok(()));
        let wrong = [
            ("kafka.advertised", KafkaConfig { listen: "0.0.0.0:9092".to_owned(), ..on.clone() }),
            ("kafka.advertised", KafkaConfig { advertised: "0.0.0.0:9092".to_owned(), ..on.clone() }),
            ("kafka.listen", KafkaConfig { listen: "localhost".to_owned(), ..on.clone() }),
            ("kafka.key", KafkaConfig { cert: "cert.pem".into(), ..on.clone() }),
            ("kafka.cert", KafkaConfig { login: vec![Mechanism::Plain], ..on.clone() }),
            ("kafka.cert", KafkaConfig { client_ca: "ca.pem".into(), ..on.clone() }),
            ("kafka.principal", KafkaConfig { principal: vec!["CN".to_owned()], ..on.clone() }),
            ("kafka.fetch-total", KafkaConfig { fetch_total: ByteCount(1), ..on.clone() }),
        ];
        for (key, config) in wrong {
            assert!(config.validate().expect_err(key).contains(key));
        }
    }
}
