use std::path::PathBuf;
use std::time::Duration;

use crate::error::Error;

/// How the client verifies the gateways' certificates.
#[derive(Clone, Debug)]
pub enum Trust {
    /// The cluster's CA certificate, as PEM. `esker standalone` writes it to `DATA/tls/ca.pem`.
    CaFile(PathBuf),
    /// The CA certificate's PEM text.
    CaPem(Vec<u8>),
    /// Skip verification. Anyone on the network path can then read and alter the traffic.
    Insecure,
}

/// How to reach a cluster.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// Bootstrap servers: `host:port` of the native listeners of one or more gateways.
    pub servers: Vec<String>,
    pub trust: Trust,
    /// The client id, for quotas, metrics and logs.
    pub name: String,
    /// Timeout of one connection attempt, 100 ms..=60 s.
    pub connect_timeout: Duration,
    /// Timeout of an admin request, including retries, 100 ms..=10 min.
    pub call_timeout: Duration,
    /// Connections per gateway, 1..=16. One core encrypts each connection, so more of them raise the throughput of a
    /// heavy producer.
    pub connections_per_gateway: usize,
    /// Largest UDP payload that path discovery may try, 1200..=6500. Larger packets cost less; above 6500 a batch
    /// of ten no longer fits the 64 KiB of one segmentation offload.
    pub mtu_max: u16,
    /// Receive window per partition, 64 KiB..=64 MiB. It limits throughput per round trip: 2 MiB allows 1 GB/s at 2 ms.
    /// Raise it for high-latency links; on a local network, a larger window only adds queueing.
    pub stream_window: u32,
    /// Use UDP segmentation offload. Turn it off if a middlebox drops packet bursts.
    pub gso: bool,
}

impl ClientConfig {
    pub fn new(servers: impl IntoIterator<Item = impl Into<String>>, trust: Trust) -> Self {
        Self {
            servers: servers.into_iter().map(Into::into).collect(),
            trust,
            name: "esker-client".to_owned(),
            connect_timeout: Duration::from_secs(3),
            call_timeout: Duration::from_secs(15),
            connections_per_gateway: 2,
            mtu_max: 6500,
            stream_window: 2 << 20,
            gso: true,
        }
    }

    pub(crate) fn validate(&self) -> Result<(), Error> {
        let within = |what: &str, value: Duration, min: Duration, max: Duration| match value {
            value if value < min || value > max => {
                Err(Error::Config(format!("{what} is {value:?}, but must be {min:?} to {max:?}")))
            }
            _ => Ok(()),
        };
        let (tick, minute) = (Duration::from_millis(100), Duration::from_secs(60));
        within("connect_timeout", self.connect_timeout, tick, minute)?;
        within("call_timeout", self.call_timeout, tick, 10 * minute)?;
        if self.servers.is_empty() {
            return Err(Error::Config("no server given: name the host:port of at least one gateway".to_owned()));
        }
        if !(1..=16).contains(&self.connections_per_gateway) {
            return Err(Error::Config("connections_per_gateway must be 1 to 16".to_owned()));
        }
        if !(1200..=6500).contains(&self.mtu_max) {
            return Err(Error::Config("mtu_max must be 1200 to 6500".to_owned()));
        }
        if !(64 << 10..=64 << 20).contains(&self.stream_window) {
            return Err(Error::Config("stream_window must be 64 KiB to 64 MiB".to_owned()));
        }
        Ok(())
    }
}
