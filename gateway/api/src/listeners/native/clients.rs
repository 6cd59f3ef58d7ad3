use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use esker_gateway_data::config::QuicConfig;
use esker_gateway_data::config::principals::Names;
use esker_metadata_client::View;
use esker_net::TlsConfig;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use tokio_util::sync::CancellationToken;

/// Who a client is by its certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shown {
    /// By the cluster's own authority: may do everything.
    Admin(String),
    User(String),
}

/// What the native door makes of clients' certificates.
pub struct ClientCertificates {
    config: QuicConfig,
    /// The nodes' own: whom its authority certifies as an admin is one.
    cluster: Option<TlsConfig>,
    names: Names,
    /// Of `client-ca`. Replaced when the file changes.
    authorities: ArcSwap<Option<Authorities>>,
}

struct Authorities {
    roots: RootCertStore,
    verifier: Arc<dyn ClientCertVerifier>,
}

impl ClientCertificates {
    pub fn new(config: &QuicConfig, cluster: Option<TlsConfig>) -> Result<Self, String> {
        let names = Names::new(&config.principal).map_err(|why| format!("principal: {why}"))?;
        let authorities = ArcSwap::from_pointee(authorities(&config.client_ca)?);
        Ok(Self { config: config.clone(), cluster, names, authorities })
    }

    pub fn renew(&self) -> Result<(), String> {
        self.authorities.store(Arc::new(authorities(&self.config.client_ca)?));
        Ok(())
    }

    /// The CAs that nodes trust. The pointer changes when the node reloads its certificates.
    fn cluster_authorities(&self) -> Option<Arc<RootCertStore>> {
        self.cluster.as_ref().map(TlsConfig::authorities)
    }

    /// What clients are asked for: to show a certificate if they have one, or without any login to have one. None: nothing.
    pub fn wanted(&self) -> Result<Option<Arc<dyn ClientCertVerifier>>, String> {
        if !self.config.knows_callers() {
            return Ok(None);
        }
        let mut roots = RootCertStore::empty();
        roots.roots.extend(self.authorities.load().iter().flat_map(|known| known.roots.roots.iter().cloned()));
        roots.roots.extend(self.cluster.iter().flat_map(|cluster| cluster.authorities().roots.clone()));
        if roots.is_empty() {
            return Ok(None);
        }
        let builder = verifier(roots);
        let builder = if self.config.login.is_empty() { builder } else { builder.allow_unauthenticated() };
        builder.build().map(Some).map_err(|error| format!("client-ca: {error}"))
    }

    /// The error says why the certificate identifies no user.
    pub fn who(&self, chain: &[CertificateDer<'_>], view: &View) -> Result<Shown, String> {
        if let Some(name) = self.cluster.as_ref().and_then(|cluster| cluster.admin(chain)) {
            return Ok(Shown::Admin(name));
        }
        let (leaf, others) = chain.split_first().ok_or("the client sent no certificate")?;
        // TLS does not say which authority it was.
        let known = self.authorities.load();
        let verifies = |known: &Authorities| known.verifier.verify_client_cert(leaf, others, UnixTime::now()).is_ok();
        if !known.as_ref().as_ref().is_some_and(verifies) {
            return Err("the certificate is not an admin certificate, and no CA in quic.client-ca issued it".to_owned());
        }
        self.names.of(leaf, view).map(Shown::User)
    }
}

/// Calls `renew` whenever the node has reloaded the cluster's CAs, which admin certificates are verified against. The listener's own
/// files need not change when they do.
pub async fn follow_cluster_ca(
    certificates: Arc<ClientCertificates>,
    cancel: CancellationToken,
    renew: impl Fn() -> Result<(), String>,
) {
    let Some(mut known) = certificates.cluster_authorities() else { return };
    while cancel.run_until_cancelled(tokio::time::sleep(Duration::from_secs(1))).await.is_some() {
        let Some(current) = certificates.cluster_authorities().filter(|current| !Arc::ptr_eq(current, &known)) else {
            continue;
        };
        if let Err(reason) = renew() {
            tracing::warn!(
                reason,
                "the native listener cannot reload its certificates; admin certificates of a new CA are rejected"
            );
        }
        known = current;
    }
}

fn verifier(roots: RootCertStore) -> rustls::server::ClientCertVerifierBuilder {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
}

fn authorities(file: &Path) -> Result<Option<Authorities>, String> {
    if file.as_os_str().is_empty() {
        return Ok(None);
    }
    let wrong = |why: String| format!("client-ca {}: {why}", file.display());
    let found = esker_text::pem::certificates(file);
    let mut roots = RootCertStore::empty();
    for root in found.map_err(|error| wrong(error.to_string()))? {
        roots.add(root).map_err(|error| wrong(error.to_string()))?;
    }
    let verifier = verifier(roots.clone()).build().map_err(|error| wrong(error.to_string()))?;
    Ok(Some(Authorities { roots, verifier }))
}
