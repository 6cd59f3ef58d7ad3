//! From the common options to a connected client.

use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use esker_client::{Client, ClientConfig, Identity, Login, Tokens, Trust};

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
    let connected = match connecting().await {
        // A machine that stood still for a moment is no reason to fail a script: everybody is asked once more.
        Err(esker_client::Error::Unreachable(_)) => connecting().await,
        other => other,
    };
    connected.map_err(|error| match error {
        esker_client::Error::Unreachable(_) => anyhow!("{error}; is it running there? name another with --server"),
        other => anyhow!(other),
    })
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
