//! Requests to the Kubernetes API, as the pod's service account.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use reqwest::{Certificate, Client, Method};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_MAX: usize = 16 << 20;

pub struct Api {
    client: Client,
    server: String,
    namespace: String,
    /// Read for each request, because the kubelet rotates it.
    token: PathBuf,
}

impl Api {
    pub fn new(account: &Path) -> Result<Self> {
        let variable =
            |name| std::env::var(name).with_context(|| format!("cannot read {name}; run this command in a pod"));
        let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let roots = Certificate::from_pem_bundle(read(&account.join("ca.crt"))?.as_bytes())?;
        Ok(Self {
            client: Client::builder().tls_certs_only(roots).no_proxy().timeout(TIMEOUT).build()?,
            server: format!("https://{host}:{port}"),
            namespace: read(&account.join("namespace"))?,
            token: account.join("token"),
        })
    }

    pub async fn stateful_set(&self, name: &str) -> Result<Value> {
        self.call(Method::GET, "apis/apps/v1", &format!("statefulsets/{name}"), None).await
    }

    /// `rest` follows `pods` in the URL.
    pub async fn pods(&self, method: Method, rest: &str, body: Option<Value>) -> Result<Value> {
        self.call(method, "api/v1", &format!("pods{rest}"), body).await
    }

    async fn call(&self, method: Method, group: &str, path: &str, body: Option<Value>) -> Result<Value> {
        let url = format!("{}/{group}/namespaces/{}/{path}", self.server, self.namespace);
        let mut request = self.client.request(method, url).bearer_auth(read(&self.token)?);
        if let Some(body) = body {
            request = request.header("content-type", "application/json").body(body.to_string());
        }
        let mut response = request.send().await.context("cannot reach the Kubernetes API")?;
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await? {
            ensure!(bytes.len() + chunk.len() <= RESPONSE_MAX, "{path}: the response exceeds {RESPONSE_MAX} bytes");
            bytes.extend_from_slice(&chunk);
        }
        let status = response.status();
        let document: Value =
            serde_json::from_slice(&bytes).with_context(|| format!("{path}: {status} without JSON"))?;
        ensure!(status.is_success(), "{path}: {status}: {}", document["message"].as_str().unwrap_or_default());
        Ok(document)
    }
}

fn read(path: &Path) -> Result<String> {
    Ok(esker_text::read(path).with_context(|| format!("cannot read {}", path.display()))?.trim().to_owned())
}
