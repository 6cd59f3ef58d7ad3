//! Kafka requests of an API or version that is not served. The client only sees its connection close, so the operator needs to learn
//! which client it is and what it sent.

use std::net::SocketAddr;
use std::sync::Arc;

use esker_kafka::{Api, RequestHeader};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::time::Instant;

use crate::telemetry::log_limit::LogLimit;

/// Clients reconnect and repeat the request at once. Each address, API and version is logged once a minute, and at most this many.
const WARNINGS_MAX: usize = 20;
/// Higher numbers share the label `other`, which bounds the number of series.
const KEY_LABEL_MAX: i16 = 127;
const VERSION_LABEL_MAX: i16 = 20;

/// Clones count into the same series.
#[derive(Clone, Debug)]
pub struct Unsupported {
    requests: Family<[(&'static str, String); 2], Counter>,
    warnings: Arc<LogLimit>,
}

impl Default for Unsupported {
    fn default() -> Self {
        Self { requests: Family::default(), warnings: Arc::new(LogLimit::new(WARNINGS_MAX)) }
    }
}

impl Unsupported {
    pub fn register(&self, registry: &mut Registry) {
        let help = "Kafka requests rejected because their API or version is not supported";
        registry.register("kafka_unsupported_requests", help, self.requests.clone());
    }

    /// Logs a request that is too large or malformed.
    pub fn log_invalid(&self, from: SocketAddr, reason: &dyn std::fmt::Display) {
        if self.warnings.admits(&format!("{} invalid", from.ip()), Instant::now()) {
            tracing::warn!(%from, %reason, "closed a Kafka connection: invalid request");
        }
    }

    pub fn record(&self, from: SocketAddr, header: &RequestHeader) {
        let label =
            |number: i16, max| if (0..=max).contains(&number) { number.to_string() } else { "other".to_owned() };
        let known = Api::from_key(header.api_key);
        let api = known.map_or_else(|| label(header.api_key, KEY_LABEL_MAX), |api| api.name().to_owned());
        let labels = [("api", api.clone()), ("version", label(header.version, VERSION_LABEL_MAX))];
        self.requests.get_or_create(&labels).inc();

        if !self.warnings.admits(&format!("{} {api} {}", from.ip(), header.version), Instant::now()) {
            return;
        }
        let supported = match known {
            Some(api) if api.has(header.version) => "none until `esker cluster finalize`".to_owned(),
            Some(api) => format!("{}-{}", api.versions().0, api.versions().1),
            None => "none".to_owned(),
        };
        let client_id: String = header.client_id.as_deref().unwrap_or_default().chars().take(128).collect();
        let version = header.version;
        tracing::warn!(%from, ?client_id, api, version, supported, "closed a Kafka connection: unsupported API or version");
    }
}
