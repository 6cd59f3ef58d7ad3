use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

use esker_types::{BootId, Hello, Role};

use crate::cluster::Cluster;
use crate::config::ClientConfig;
use crate::error::Error;
use crate::identity::{Identity, Login};
use crate::pool::Pool;
use crate::tls;

/// A connection to a cluster; cheap to clone. Producers, readers and admin calls share its connections.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) cluster: Arc<Cluster>,
}

impl Client {
    /// Connects to the first server that responds, and loads the cluster's metadata.
    ///
    /// # Errors
    /// [`Error::Certificate`] if the server is not trusted. [`Error::Unreachable`] has the error of each server.
    pub async fn connect(config: ClientConfig) -> Result<Self, Error> {
        Self::with(config, None, None).await
    }

    /// Like [`Client::connect`], and authenticates with SCRAM if the listener requires it.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`ErrorCode::NotAuthorized`](crate::ErrorCode::NotAuthorized) if user or password is wrong.
    pub async fn connect_as(config: ClientConfig, login: Login) -> Result<Self, Error> {
        Self::connect_by(config, Identity::Password(login)).await
    }

    /// Like [`Client::connect`], and authenticates with a password, OAuth tokens or a client certificate.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`ErrorCode::NotAuthorized`](crate::ErrorCode::NotAuthorized) if authentication fails.
    pub async fn connect_by(config: ClientConfig, identity: Identity) -> Result<Self, Error> {
        Self::with(config, Some(identity), None).await
    }

    /// For a gateway's console: connects on behalf of a user at `address`. Only a gateway can issue the `proof`.
    #[doc(hidden)]
    pub async fn connect_forwarded(
        config: ClientConfig,
        identity: Option<Identity>,
        address: IpAddr,
        proof: Vec<u8>,
    ) -> Result<Self, Error> {
        Self::with(config, identity, Some((address, proof))).await
    }

    async fn with(
        config: ClientConfig,
        identity: Option<Identity>,
        forwarded: Option<(IpAddr, Vec<u8>)>,
    ) -> Result<Self, Error> {
        config.validate()?;
        let tls = tls::config(&config.trust, identity.as_ref())?;
        let mut hello = Hello::new(Role::Client, None, &config.name, BootId::from_random(random_bytes()));
        if let Some((address, proof)) = forwarded {
            (hello.forwarded_for, hello.forwarded_proof) = (address.to_string(), proof);
        }
        let pool = Pool::new((config, identity), tls, hello);
        let cluster = Arc::new(Cluster::new(pool));
        cluster.first_contact().await?;
        Ok(Self { cluster })
    }

    /// Closes all connections. Producers should be closed first: what they have not sent yet fails.
    pub async fn close(&self) {
        self.cluster.pool.close().await;
    }

    pub(crate) fn random_id(&self) -> [u8; 16] {
        esker_types::TopicId::from_random(random_bytes()).0
    }
}

/// From the operating system, by way of the standard library's hash seeds. For names and spreading only: nothing
/// secret comes from here.
pub(crate) fn random_bytes() -> [u8; 16] {
    let (a, b) = (random_u64(), random_u64());
    let mut bytes = [0; 16];
    bytes[..8].copy_from_slice(&a.to_le_bytes());
    bytes[8..].copy_from_slice(&b.to_le_bytes());
    bytes
}

pub(crate) fn random_u64() -> u64 {
    let mut hasher = RandomState::new().build_hasher();
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    hasher.write_u128(now.as_nanos());
    hasher.finish()
}
