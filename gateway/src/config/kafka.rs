use std::path::PathBuf;

use esker_types::units::{ByteCount, Interval};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::{Mechanism, Rights};
use super::{KAFKA, ListenerConfig};

/// The door for Kafka clients.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct KafkaConfig {
    /// TCP address of the door. Port 0 takes a free one. Empty: this gateway has no door for Kafka clients.
    #[schemars(extend("rank" = "operator"))]
    pub listen: String,
    /// `host:port` under which clients reach the door: they are told it and come back to it, so it must work from where they
    /// are. Empty: the address bound.
    #[schemars(extend("rank" = "operator"))]
    pub advertised: String,
    /// Certificate chain, PEM. With it and `key` the door speaks TLS only; without both it is not encrypted.
    #[schemars(extend("rank" = "operator"))]
    pub cert: PathBuf,
    /// Private key of the certificate, PEM.
    #[schemars(extend("rank" = "operator"))]
    pub key: PathBuf,
    /// Authorities, PEM. Set: every client must show a certificate of one of them.
    pub client_ca: PathBuf,
    /// How a certificate's subject becomes a user's name, as Kafka's `ssl.principal.mapping.rules`: the first of the rules
    /// `RULE:pattern/replacement/`, with `L` or `U` behind it, that fits; `DEFAULT` takes the subject as it is.
    pub principal: Vec<String>,
    /// How clients log in: `scram-sha-256`, `scram-sha-512`, and with TLS `plain` and `oauthbearer`. Empty: nobody does.
    #[schemars(extend("rank" = "operator"))]
    pub login: Vec<Mechanism>,
    /// A client must log in again within this time, on the same connection. 0: never.
    pub login_lifetime: Interval,
    /// Who may do what: `rules`, `observe` or `all`. `auto` is `rules` with a login or `client-ca`, else `all`.
    pub rights: Rights,
    /// Connections at once. A client keeps one to each gateway, or a few.
    pub connections_max: u32,
    /// Connections at once from one address, so that one host that leaks connections does not lock out the others.
    #[schemars(extend("rank" = "operator"))]
    pub connections_per_address: u32,
    /// Largest request. Kafka's own bound; a client that announces more is cut off before anything is kept for it.
    pub request_bytes_max: ByteCount,
    /// Bytes of requests of one connection that are read and not yet answered. When reached, the connection is not read,
    /// and TCP makes the client wait; one request may be larger.
    pub connection_inflight: ByteCount,
    /// The same for all connections together: bounds the memory that requests take.
    pub total_inflight: ByteCount,
    /// Memory that requests of all connections take from when they are decoded until they are answered: up to some twenty times
    /// their length. Enough for 2,000 consumers that wait for 1,000 partitions each. When reached, connections are not read;
    /// one small request of each always gets in, and one request may be larger.
    pub total_decoded: ByteCount,
    /// Requests of one connection that are read and not yet answered. Clients send up to 5; more only waits in memory.
    pub pipeline: u32,
    /// A new connection (its TLS handshake included) whose first request has not come by then is closed.
    pub first_request_timeout: Interval,
    /// A request of which a part has come must come whole by then: a client that stops in the middle holds memory.
    pub request_timeout: Interval,
    /// A client that takes no byte of an answer for so long is closed.
    pub write_timeout: Interval,
    /// A connection without requests is closed after so long, as Kafka does (`connections.max.idle.ms`).
    pub idle_timeout: Interval,
    /// Record bytes in one answer to a fetch, whatever the client asks for. Kafka's `fetch.max.bytes`.
    pub fetch_bytes_max: ByteCount,
    /// Record bytes in all answers to fetches that are being made or sent. When short, answers get smaller, down to one
    /// batch: slow readers cost the others speed, not memory.
    pub fetch_total: ByteCount,
    /// Longest wait of a fetch for data. Clients ask for half a second.
    pub fetch_wait_max: Interval,
    /// Memory for incremental fetch sessions, about 400 bytes a partition. One session may take a quarter of it. A client that gets no
    /// session sends full fetch requests. 0 disables sessions.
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
            total_inflight: ByteCount::mib(512),
            total_decoded: ByteCount::mib(512),
            pipeline: 128,
            first_request_timeout: Interval::secs(10),
            request_timeout: Interval::secs(30),
            write_timeout: Interval::secs(30),
            idle_timeout: Interval::secs(600),
            fetch_bytes_max: ByteCount::mib(55),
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
