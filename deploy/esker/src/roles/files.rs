//! What stands in a role's configuration file: a table for the process, and one for the role.

use esker_cli::config::{Idle, RoleConfig};
use esker_runtime::node::NodeConfig;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Configuration of `esker metadata`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct MetadataFile {
    pub node: NodeConfig,
    pub metadata: esker_metadata::Config,
}

/// Configuration of `esker bookie`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct BookieFile {
    pub node: NodeConfig,
    pub bookie: esker_bookie::Config,
}

/// Configuration of `esker gateway`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct GatewayFile {
    pub node: NodeConfig,
    pub gateway: esker_gateway::Config,
}

/// Configuration of `esker standalone`: what `--set` and the environment may change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct StandaloneFile {
    pub metadata: esker_metadata::Config,
    pub bookie: esker_bookie::Config,
    pub gateway: esker_gateway::Config,
}

fn within(table: &str, checked: Result<(), String>) -> Result<(), String> {
    checked.map_err(|why| format!("[{table}] {why}"))
}

/// Copies of the metadata are written whole, and nobody waits for them.
const OF_METADATA: &[Idle] = &[
    ("metadata.objects.store.part-bytes", "a backup is uploaded in one request"),
    ("metadata.objects.store.parts-in-flight", "a backup is uploaded in one request"),
    ("metadata.objects.store.foreground-requests", "`background-requests` counts"),
    ("metadata.objects.store.replay-requests", "`background-requests` counts"),
    ("metadata.objects.store.offload-requests", "`background-requests` counts"),
    ("metadata.objects.store.hedge-percent", "only reads for consumers are hedged"),
];

/// All sequential readers use the other pool.
const OF_GATEWAY: &[Idle] = &[
    ("gateway.session-ttl", "`metadata.session-ttl` of the metadata nodes applies"),
    ("gateway.objects.cache.tail.read-ahead", "the value in `gateway.objects.cache.scan` applies"),
    ("gateway.objects.cache.tail.read-ahead-total", "the value in `gateway.objects.cache.scan` applies"),
];

/// One process has one folder, and its roles reach each other inside it.
const OF_STANDALONE: &[Idle] = &[
    ("gateway.quic.listen", "`--quic` counts"),
    ("gateway.quic.cert", "the certificate in the `--data` directory is used"),
    ("gateway.quic.key", "the key in the `--data` directory is used"),
    ("gateway.kafka.listen", "`--kafka` counts"),
    ("gateway.console.listen", "the console is at `--http`"),
    ("gateway.console.cert", "the console is at `--http`"),
    ("gateway.console.key", "the console is at `--http`"),
    ("gateway.console.ca", "the CA in the `--data` directory is used"),
    ("gateway.internal.listen", "the in-process link is used"),
    ("gateway.internal.advertised", "the in-process link is used"),
    ("metadata.listen", "the in-process link is used"),
    ("metadata.advertised", "the in-process link is used"),
    ("metadata.data-dir", "`--data` counts"),
    ("metadata.objects.url", "`gateway.objects.url` or `--object-store` applies"),
    ("bookie.listen", "the in-process link is used"),
    ("bookie.advertised", "the in-process link is used"),
    ("bookie.data-dir", "`--data` counts"),
    ("bookie.node-name", "the bookies of `--bookies` are numbered automatically"),
];

impl RoleConfig for MetadataFile {
    const IDLE: &'static [&'static [Idle]] =
        &[&[("node.metadata", "`esker cluster init` and `esker metadata add` set the members")], OF_METADATA];

    fn validate(&self) -> Result<(), String> {
        within("node", self.node.validate())?;
        within("metadata", self.metadata.validate())
    }
}

impl RoleConfig for BookieFile {
    fn validate(&self) -> Result<(), String> {
        within("node", self.node.validate())?;
        within("bookie", self.bookie.validate())
    }
}

impl RoleConfig for GatewayFile {
    const IDLE: &'static [&'static [Idle]] = &[OF_GATEWAY];

    fn complete(&mut self) {
        let (quic, usual) = (&mut self.gateway.quic, esker_gateway::QuicConfig::default());
        let has_none = quic.cert == usual.cert && quic.key == usual.key && !usual.cert.exists();
        if let Some(tls) = self.node.tls.as_ref().filter(|_| has_none) {
            (quic.cert, quic.key) = (tls.cert.clone(), tls.key.clone());
        }
    }

    fn validate(&self) -> Result<(), String> {
        within("node", self.node.validate())?;
        within("gateway", self.gateway.validate())
    }
}

impl RoleConfig for StandaloneFile {
    const IDLE: &'static [&'static [Idle]] = &[OF_STANDALONE, OF_METADATA, OF_GATEWAY];

    fn validate(&self) -> Result<(), String> {
        within("metadata", self.metadata.validate())?;
        within("bookie", self.bookie.validate())?;
        within("gateway", self.gateway.validate())
    }
}
