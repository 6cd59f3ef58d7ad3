//! The console in a gateway's process. It reaches the cluster by the gateway's own door, like any client.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use anyhow::Result;
use esker_client::{ClientConfig, Trust};
use esker_console::{AddressProver, Console, Door, PublicUrl};
use esker_gateway::Server;
use tokio_util::sync::CancellationToken;

use super::files::GatewayFile;

/// A console that listens, and serves as soon as there is a gateway.
pub struct Waiting {
    door: Door,
    advertised: Vec<String>,
    trust: Trust,
    public_url: Option<PublicUrl>,
}

/// None: the file wants none.
pub async fn open(file: &GatewayFile) -> Result<Option<Waiting>> {
    let (config, quic) = (&file.gateway.console, &file.gateway.quic);
    if !config.is_on() {
        return Ok(None);
    }
    let public_url = public_url(&config.public_url)?;
    let tls = config.tls().map(|(cert, key)| (cert.as_path(), key.as_path()));
    let door = Door::open(&config.listen, tls).await?;
    let of_nodes = file.node.tls.as_ref().map(|tls| &tls.ca);
    let ca = Some(&config.ca).filter(|ca| !ca.as_os_str().is_empty()).or(of_nodes).unwrap_or(&quic.cert);
    Ok(Some(Waiting { door, advertised: quic.advertised.clone(), trust: Trust::CaFile(ca.clone()), public_url }))
}

/// None: `console.public-url` is not set.
pub fn public_url(text: &str) -> Result<Option<PublicUrl>> {
    Ok(Some(text).filter(|text| !text.is_empty()).map(str::parse).transpose()?)
}

impl Waiting {
    pub fn serve(self, gateway: &Server, cancel: CancellationToken) -> Result<()> {
        let Self { door, advertised, trust, public_url } = self;
        let console = of_gateway(&advertised, gateway, trust, door.is_local(), public_url)?;
        tracing::info!(url = door.url(), "the console is listening");
        tokio::spawn(door.serve(console, cancel));
        Ok(())
    }
}

/// Its certificate is for the names that clients know, if there are some.
pub fn of_gateway(
    advertised: &[String],
    gateway: &Server,
    trust: Trust,
    is_local: bool,
    public_url: Option<PublicUrl>,
) -> Result<Console> {
    let quic = gateway.addresses().quic;
    let here = match quic.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => SocketAddr::from((Ipv4Addr::LOCALHOST, quic.port())),
        IpAddr::V6(ip) if ip.is_unspecified() => SocketAddr::from((Ipv4Addr::LOCALHOST, quic.port())),
        _ => quic,
    };
    let servers = advertised.iter().cloned().chain([here.to_string()]);
    let cluster = ClientConfig { name: "esker-console".to_owned(), ..ClientConfig::new(servers, trust) };
    Ok(Console::in_gateway(cluster, is_local, AddressProver::new(gateway.address_prover()), public_url)?)
}
