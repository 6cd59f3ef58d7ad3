//! Links to other nodes, and the metadata quorum behind them.

use std::path::Path;

use anyhow::{Context, Result};
use esker_metadata_client::{RemoteConfig, RemoteStore};
use esker_net::{Address, Identity, NetConfig, Network, TlsConfig, follow_files};
use esker_types::{BootId, Role};
use ring::rand::{SecureRandom, SystemRandom};
use tokio_util::sync::CancellationToken;

use super::node::{NodeConfig, TlsPaths};

/// Who this process is to other nodes, with the certificates of its configuration. An admin has the name in its
/// certificate, whatever that is; a node has one of its own, which others know it by.
pub fn links(role: Role, name: &str, node: &NodeConfig) -> Result<Network> {
    let tls = node.tls.as_ref().map(tls).transpose()?;
    let certified = tls.as_ref().filter(|_| role == Role::Admin).and_then(|tls| tls.name_as(role));
    let identity = Identity::new(role, certified.as_deref().unwrap_or(name), boot_id()?);
    let (encrypt_all, insecure_internal) = (node.encrypt_all, node.insecure_internal);
    let config = NetConfig { tls, encrypt_all, insecure_internal, ..NetConfig::default() };
    Ok(Network::new(identity, config))
}

pub fn metadata_store(network: &Network, servers: &[String]) -> Result<RemoteStore> {
    let parse = |text: &String| text.parse::<Address>().with_context(|| format!("metadata address {text:?}"));
    let servers = servers.iter().map(parse).collect::<Result<Vec<_>>>()?;
    Ok(RemoteStore::new(network.clone(), RemoteConfig::new(servers)))
}

pub fn boot_id() -> Result<BootId> {
    let mut bytes = [0u8; 16];
    SystemRandom::new().fill(&mut bytes).ok().context("the operating system's random number generator failed")?;
    Ok(BootId::from_random(bytes))
}

pub fn tls(paths: &TlsPaths) -> Result<TlsConfig> {
    let [ca, cert, key] = read(paths)?;
    TlsConfig::from_pem(&ca, &cert, &key).context("the certificates in [node.tls] can't be used")
}

fn read(paths: &TlsPaths) -> Result<[Vec<u8>; 3]> {
    let read = |path: &Path| {
        esker_text::pem::read(path).map(String::into_bytes).with_context(|| format!("can't read {}", path.display()))
    };
    Ok([read(&paths.ca)?, read(&paths.cert)?, read(&paths.key)?])
}

/// New links take what is in the files now, whenever that has changed.
pub async fn follow_certificates(network: Network, node: NodeConfig, cancel: CancellationToken) {
    let (Some(paths), Some(tls)) = (node.tls, &network.config().tls) else { return };
    let renew = || {
        let [ca, cert, key] = read(&paths).map_err(|error| format!("{error:#}"))?;
        tls.renew(&ca, &cert, &key).map_err(|error| error.to_string())
    };
    follow_files(vec![paths.ca.clone(), paths.cert.clone(), paths.key.clone()], cancel, renew).await;
}
