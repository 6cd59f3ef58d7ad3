//! What every role's process is told beside its own settings: where metadata is, HTTP, certificates.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Settings of the process, for all roles.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct NodeConfig {
    /// Internal addresses of the metadata nodes. One reachable node is enough; list all so that startup does not depend
    /// on a single one.
    #[schemars(extend("rank" = "operator"))]
    pub metadata: Vec<String>,
    /// Listen address for `/healthz`, `/readyz` and `/metrics`. It has no TLS or authentication: keep it internal.
    #[schemars(extend("rank" = "operator"))]
    pub http: String,
    /// Mutual TLS between nodes. Without it, internal ports bind only to loopback.
    pub tls: Option<TlsPaths>,
    /// Also encrypt links between nodes on the same host. If off, these links are authenticated but not encrypted,
    /// which saves a third of their CPU time.
    pub encrypt_all: bool,
    /// Allow internal ports without TLS on addresses other than loopback. Any client that can connect to them has full
    /// control of the cluster.
    pub insecure_internal: bool,
    /// Give latency-sensitive threads a higher scheduling priority. See also `gateway.read.replays-yield`.
    pub thread_priorities: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct TlsPaths {
    /// The cluster's CA certificate (PEM).
    #[schemars(extend("rank" = "operator"))]
    pub ca: PathBuf,
    /// This node's certificate (PEM), from `esker tls issue`. It contains the node's role and name.
    #[schemars(extend("rank" = "operator"))]
    pub cert: PathBuf,
    /// Private key of `cert` (PEM).
    #[schemars(extend("rank" = "operator"))]
    pub key: PathBuf,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            metadata: vec!["127.0.0.1:4441".to_owned()],
            http: "127.0.0.1:8080".to_owned(),
            tls: None,
            encrypt_all: false,
            insecure_internal: false,
            thread_priorities: true,
        }
    }
}

impl NodeConfig {
    pub fn validate(&self) -> Result<(), String> {
        if self.metadata.is_empty() {
            return Err("`node.metadata` names no metadata node".to_owned());
        }
        Ok(())
    }
}
