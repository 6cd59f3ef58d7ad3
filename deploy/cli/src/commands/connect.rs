//! From the common options to a connected client.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use esker_client::{Client, ClientConfig, Identity, Login, Tokens, Trust};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::user::read_password;
use crate::args::{self, Connect};

type Connecting<'a> = Pin<Box<dyn Future<Output = Result<Client, esker_client::Error>> + Send + 'a>>;

/// Where `esker standalone` and `esker tls init` leave their authorities, seen from the folder they were started in.
const DEFAULT_CAS: [&str; 2] = ["esker-data/tls/ca.pem", "tls/ca.pem"];

pub async fn connect(options: &Connect) -> Result<Client> {
    connect_with(options, None).await
}

/// `call_timeout`: for calls that take longer than usual.
pub async fn connect_with(options: &Connect, call_timeout: Option<Duration>) -> Result<Client> {
    let (mut config, identity) = target(options)?;
    config.call_timeout = call_timeout.unwrap_or(config.call_timeout);
    let connecting = || match &identity {
        Some(identity) => Box::pin(Client::connect_by(config.clone(), identity.clone())) as Connecting<'_>,
        None => Box::pin(Client::connect(config.clone())),
    };
    let first = connecting().await;
    if let Err(esker_client::Error::Unreachable(_)) = first
        && let Some(server) = kafka_listener(&options.server).await
    {
        bail!("{server} is a Kafka listener; --server takes the address of the native API (UDP port 4433 by default)");
    }
    let connected = match first {
        // A machine that stood still for a moment is no reason to fail a script: everybody is asked once more.
        Err(esker_client::Error::Unreachable(_)) => connecting().await,
        other => other,
    };
    connected.map_err(|error| match error {
        // A Kafka listener with TLS does not respond to the probe.
        esker_client::Error::Unreachable(_) if options.server.iter().any(|server| has_kafka_port(server)) => {
            anyhow!("--server seems to name a Kafka port, but takes the native API's (4433 by default): {error}")
        }
        esker_client::Error::Unreachable(_) => anyhow!("{error}; is it running there? name another with --server"),
        other => anyhow!(other),
    })
}

fn has_kafka_port(server: &str) -> bool {
    [":9092", ":9093", ":9094"].iter().any(|port| server.ends_with(port))
}

/// The first server, if it responds to a Kafka request over TCP.
async fn kafka_listener(servers: &[String]) -> Option<&String> {
    /// Length, ApiVersions version 0, the correlation id, and no client id.
    const REQUEST: &[u8] = b"\0\0\0\x0a\0\x12\0\0eskr\xff\xff";
    let server = servers.first()?;
    let probe = async {
        let (mut stream, mut head) = (TcpStream::connect(server).await.ok()?, [0; 8]);
        stream.write_all(REQUEST).await.ok()?;
        stream.read_exact(&mut head).await.ok()?;
        head.ends_with(b"eskr").then_some(server)
    };
    tokio::time::timeout(Duration::from_secs(1), probe).await.ok()?
}

/// Which cluster is meant, and who we are to it.
pub fn target(options: &Connect) -> Result<(ClientConfig, Option<Identity>)> {
    let config = ClientConfig::new(options.server.clone(), trust(options)?);
    let identity = identity(&options.identity, &config.trust)?;
    Ok((config, identity))
}

fn identity(given: &args::Identity, trust: &Trust) -> Result<Option<Identity>> {
    let args::Identity { user, password_file, token_file, cert, key } = given;
    Ok(match (user, password_file, token_file, cert, key) {
        (Some(user), Some(file), ..) => {
            Some(Identity::Password(Login { user: user.clone(), password: read_password(file)? }))
        }
        (_, _, Some(file), ..) => Some(Identity::Tokens(Tokens::in_file(file))),
        (.., Some(chain), Some(key)) => Some(Identity::Certificate { chain: chain.clone(), key: key.clone() }),
        _ => match trust {
            Trust::CaFile(ca) => admin(ca.parent().unwrap_or(Path::new("."))),
            _ => None,
        },
    })
}

/// The administrator's, where the authority lies. Others can't read it.
fn admin(folder: &Path) -> Option<Identity> {
    let (chain, key) = (folder.join("admin.pem"), folder.join("admin.key"));
    let is_ours = std::fs::File::open(&key).is_ok() && chain.is_file();
    is_ours.then_some(Identity::Certificate { chain, key })
}

fn trust(options: &Connect) -> Result<Trust> {
    if options.insecure {
        return Ok(Trust::Insecure);
    }
    match &options.ca {
        Some(path) if path.is_file() => Ok(Trust::CaFile(path.clone())),
        Some(path) => bail!("{} is not a file; --ca takes the cluster's CA certificate", path.display()),
        None => match DEFAULT_CAS.iter().map(PathBuf::from).find(|path| path.is_file()) {
            Some(path) => Ok(Trust::CaFile(path)),
            None => {
                bail!("no CA certificate to trust: pass --ca FILE (standalone creates DATA/tls/ca.pem), or --insecure")
            }
        },
    }
}
