//! Connects to metadata nodes without waiting for one that does not respond.
//!
//! Packets to a lost machine or a deleted pod vanish, so a dial lasts until its timeout. That is as long as a session lives: a node that
//! waited for the previous leader would miss the new one and lose its session.

use std::time::Duration;

use esker_net::{Address, ConnectError, Link, RpcError};
use esker_types::Role;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::timeout;

use super::Inner;

/// How long a dial may take before another node is tried. The dial continues, so a slow network only delays the first request.
const HEAD_START: Duration = Duration::from_millis(200);

impl Inner {
    /// Succeeds once the pool has a link to `server`. Nothing has been sent if it fails.
    pub(super) async fn dial(&self, server: &Address) -> Result<(), RpcError> {
        let (pool, address) = (self.pool.clone(), server.clone());
        let mut dial = Box::pin(async move { pool.rpc(&address, Role::Metadata).await.map(drop) });
        if let Ok(dialled) = timeout(HEAD_START, &mut dial).await {
            return Ok(dialled?);
        }
        // These tasks share one dial in the pool, and end with it.
        tokio::spawn(dial);
        Err(RpcError::NotSent(format!("no link to {server} in time")))
    }

    /// A link outside the pool, to the next node in turn or, if that one is slow, to the first that accepts.
    pub(super) async fn dial_any(&self) -> (Address, Result<Link, ConnectError>) {
        let first = self.leader.any();
        let mut others = self.config.servers.iter().filter(|server| **server != first);
        let dial = |server: Address| async move {
            let link = self.pool.network().connect(&server, Role::Metadata).await;
            (server, link)
        };
        let mut dials = FuturesUnordered::new();
        dials.push(dial(first.clone()));
        loop {
            match timeout(HEAD_START, dials.next()).await {
                Ok(Some((server, link))) if link.is_ok() || dials.is_empty() => return (server, link),
                _ => dials.extend(others.next().cloned().map(dial)),
            }
        }
    }
}
