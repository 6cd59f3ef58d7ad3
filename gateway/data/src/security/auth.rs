//! Principals and resources. Every listener authorizes a request with [`Security::allows`](super::Security::allows) before it looks
//! the resource up.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use esker_metadata_core::rights::{CLUSTER_NAME, ResourceKind, USER};
use esker_metadata_core::{Asker, State, is_reserved};
use esker_types::usage::ClientName;

use crate::config::Rights;

/// Who did not log in.
const ANONYMOUS: &str = "User:ANONYMOUS";

/// The identity behind a connection. Bound to the connection, not to its address, which QUIC lets change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// As rules name it.
    pub name: Arc<str>,
    pub from: SocketAddr,
    /// What the door asks about its callers.
    pub rights: Rights,
    /// Of the user's row when it logged in. None: it did not, or by a certificate or a token.
    pub generation: Option<u64>,
    /// Authenticated by an admin certificate of the cluster's own CA.
    has_admin_certificate: bool,
}

impl Principal {
    pub fn anonymous(from: SocketAddr, rights: Rights) -> Self {
        Self { name: Arc::from(ANONYMOUS), from, rights, generation: None, has_admin_certificate: false }
    }

    /// `generation`: of its row. None: who has a certificate or a token needs none.
    pub fn user(name: &str, generation: Option<u64>, from: SocketAddr, rights: Rights) -> Self {
        Self { name: format!("{USER}{name}").into(), from, rights, generation, has_admin_certificate: false }
    }

    pub fn by_admin_certificate(name: &str, from: SocketAddr) -> Self {
        Self { has_admin_certificate: true, ..Self::user(name, None, from, Rights::All) }
    }

    pub fn is_user(&self, name: &str, generation: Option<u64>) -> bool {
        self.generation == generation && self.name.strip_prefix(USER) == Some(name)
    }

    /// For whoever looks at who makes the traffic. `client`: what it calls itself.
    pub fn client_name(&self, client: &str) -> ClientName {
        let user = self.name.strip_prefix(USER).unwrap_or(&self.name);
        ClientName::new(if *self.name == *ANONYMOUS { "" } else { user }, client)
    }

    pub fn host(&self) -> IpAddr {
        self.from.ip()
    }

    /// Whether the login still holds.
    pub fn is_in(&self, state: &State) -> bool {
        let user = self.name.strip_prefix(USER).and_then(|name| state.user(name));
        match self.generation {
            Some(generation) => user.is_some_and(|user| user.generation == generation && !user.disabled),
            // Deleting a user named `admin` must not lock out the admin certificate of that name.
            None => user.is_none_or(|user| !user.disabled || (user.deleted && self.has_admin_certificate)),
        }
    }

    /// What metadata judges once more when users or rules are to change.
    pub fn asker(&self) -> Option<Asker> {
        let is_judged = self.rights == Rights::Rules;
        is_judged.then(|| Asker { name: self.name.as_ref().to_owned(), host: self.host().to_string() })
    }
}

/// What a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    Topic(&'a str),
    /// The topic again, when its records are deleted and it stays.
    Records(&'a str),
    Group(&'a str),
    TransactionalId(&'a str),
    Cluster,
}

impl Resource<'_> {
    pub fn kind(&self) -> ResourceKind {
        match self {
            Self::Topic(_) | Self::Records(_) => ResourceKind::Topic,
            Self::Group(_) => ResourceKind::Group,
            Self::TransactionalId(_) => ResourceKind::TransactionalId,
            Self::Cluster => ResourceKind::Cluster,
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Self::Topic(name) | Self::Records(name) | Self::Group(name) | Self::TransactionalId(name) => name,
            Self::Cluster => CLUSTER_NAME,
        }
    }

    /// What the cluster keeps in topics of its own it writes and deletes itself.
    pub fn is_kept(&self, writes: bool) -> bool {
        match self {
            Self::Topic(name) => writes && is_reserved(name),
            Self::Records(name) => is_reserved(name),
            _ => false,
        }
    }
}
