//! Exports when each certificate and CA of a process expires, and raises a condition before it does.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use esker_metadata_client::Board;
use esker_metadata_core::conditions;
use esker_runtime::node::NodeConfig;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;

/// As often as the servers reload the files.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// A file with more certificates is a system trust store. Those usually contain expired roots that nothing depends on.
const BUNDLE_MAX: usize = 32;
const PEM_END: &str = "-----END CERTIFICATE-----";

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    key: String,
    file: String,
}

/// PEM files, each with the config key that names it.
#[derive(Default)]
pub struct Certificates {
    files: Vec<(String, PathBuf)>,
}

impl Certificates {
    pub fn of_node(node: &NodeConfig) -> Self {
        let files = node.tls.iter().flat_map(|tls| [("node.tls.cert", &tls.cert), ("node.tls.ca", &tls.ca)]);
        files.fold(Self::default(), |all, (key, file)| all.with(key, file))
    }

    /// An empty path is a key that is not set.
    pub fn with(mut self, key: &str, file: &Path) -> Self {
        self.files.extend((!file.as_os_str().is_empty()).then(|| (key.to_owned(), file.to_owned())));
        self
    }

    /// Adds the files of every listener that is enabled, and of the console.
    pub fn with_gateway(mut self, config: &esker_gateway::Config) -> Self {
        let (quic, kafka, console) = (&config.quic, &config.kafka, &config.console);
        let mut listeners = vec![("quic".to_owned(), &quic.cert, &quic.client_ca)];
        listeners.extend(kafka.is_on().then(|| ("kafka".to_owned(), &kafka.cert, &kafka.client_ca)));
        listeners
            .extend(config.listeners.iter().map(|(name, of)| (format!("listeners.{name}"), &of.cert, &of.client_ca)));
        for (table, cert, client_ca) in listeners {
            self = self
                .with(&format!("gateway.{table}.cert"), cert)
                .with(&format!("gateway.{table}.client-ca"), client_ca);
        }
        match console.is_on() {
            true => self.with("gateway.console.cert", &console.cert).with("gateway.console.ca", &console.ca),
            false => self,
        }
    }

    /// Registers the gauge, and reads the files again and again until `cancel`.
    pub fn watch(self, node: String, board: Board, registry: &mut Registry, cancel: CancellationToken) {
        let gauges = Family::<Labels, Gauge>::default();
        let help = "Unix time at which the first certificate in a PEM file expires, by config key and file";
        registry.register("esker_certificate_expiry_timestamp_seconds", help, gauges.clone());
        tokio::spawn(async move {
            // A server keeps its certificate while the file is unreadable, so the last known expiry stays in force.
            let mut known: Vec<Option<i64>> = vec![None; self.files.len()];
            loop {
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
                let mut left = Vec::new();
                for ((key, path), known) in self.files.iter().zip(&mut known) {
                    *known = first_expiry(path).or(*known);
                    let (Some(expiry), file) = (*known, path.display().to_string()) else { continue };
                    gauges.get_or_create(&Labels { key: escaped(key), file: escaped(&file) }).set(expiry);
                    left.push((file, expiry.saturating_sub_unsigned(now)));
                }
                left.sort_unstable();
                left.dedup();
                board.look("certificate", conditions::certificates(&node, left));
                if cancel.run_until_cancelled(tokio::time::sleep(LOOK_EVERY)).await.is_none() {
                    return;
                }
            }
        });
    }
}

/// The earliest expiry in a chain or a CA bundle, in seconds since the Unix epoch.
fn first_expiry(path: &Path) -> Option<i64> {
    let text = esker_text::pem::read(path).ok()?;
    let expiry = |block: &str| esker_net::certificate_end(block.as_bytes()).ok();
    let all: Vec<i64> = text.split_inclusive(PEM_END).filter_map(expiry).collect();
    all.iter().copied().min().filter(|_| all.len() <= BUNDLE_MAX)
}

/// The encoder writes label values as they are.
fn escaped(text: &str) -> String {
    text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n")
}
