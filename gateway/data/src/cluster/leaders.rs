//! Requests to the leader of a partition.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use esker_metadata_core::State;
use esker_net::RpcError;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, PartitionId, Role, SessionId};
use prost::Message;

use super::Cluster;
use crate::write::shard::transfers::internal_address;

/// A live leader, according to this gateway's copy of the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Leader {
    Local,
    Remote(SessionId),
}

/// A type of request between gateways.
#[derive(Clone, Copy)]
pub struct LeaderApi {
    pub opcode: u16,
    pub timeout: Duration,
    /// The error if the leader cannot be reached.
    pub not_sent: ErrorCode,
    /// The error if the request was sent and its outcome is unknown.
    pub no_response: ErrorCode,
}

impl LeaderApi {
    /// For requests that can be repeated.
    pub const fn new(opcode: u16, timeout: Duration) -> Self {
        Self { opcode, timeout, not_sent: ErrorCode::NotOwner, no_response: ErrorCode::NotOwner }
    }
}

impl Cluster {
    pub fn leader(&self, partition: PartitionId) -> Result<Leader, ErrorInfo> {
        let ours = self.session();
        self.view
            .read(|state| leader(state, partition, ours))
            .ok_or_else(|| self.not_owner(partition, ErrorCode::NotOwner))
    }

    /// Groups items by the leaders of their partitions. Also returns the partitions that have no leader.
    pub fn by_leader<T>(
        &self,
        items: impl Iterator<Item = (PartitionId, T)>,
    ) -> (BTreeMap<Leader, Vec<T>>, Vec<PartitionId>) {
        let (ours, mut groups, mut offline) = (self.session(), BTreeMap::<Leader, Vec<T>>::new(), Vec::new());
        self.view.read(|state| {
            for (partition, item) in items {
                match leader(state, partition, ours) {
                    Some(leader) => groups.entry(leader).or_default().push(item),
                    None => offline.push(partition),
                }
            }
        });
        (groups, offline)
    }

    /// Sends one request, without retries.
    pub async fn call_leader(
        &self,
        leader: SessionId,
        api: LeaderApi,
        request: &impl Message,
        payload: Vec<Bytes>,
    ) -> Result<Frame, ErrorInfo> {
        let address = internal_address(&self.view, leader)
            .ok_or_else(|| ErrorInfo::new(ErrorCode::NotOwner, "the leader has left the cluster"))?;
        let called = self.peers.call(&address, Role::Gateway, api.opcode, request, payload, api.timeout).await;
        called.map_err(|error| match error {
            RpcError::Remote(error) => error,
            error => {
                let code = if error.may_have_applied() { api.no_response } else { api.not_sent };
                ErrorInfo::new(code, format!("the gateway at {address} is unreachable: {error}"))
            }
        })
    }

    /// [`Self::call_leader`] for a request and a response without payloads.
    pub async fn ask_leader<R: Message + Default>(
        &self,
        leader: SessionId,
        api: LeaderApi,
        request: &impl Message,
    ) -> Result<R, ErrorInfo> {
        let response = self.call_leader(leader, api, request, Vec::new()).await?.decode_control();
        response
            .map_err(|error| ErrorInfo::new(api.no_response, format!("cannot parse the leader's response: {error}")))
    }
}

fn leader(state: &State, partition: PartitionId, ours: Option<SessionId>) -> Option<Leader> {
    let session = state.partition(partition).filter(|record| state.has_live_owner(record))?.owner.as_ref()?.session;
    Some(if Some(session) == ours { Leader::Local } else { Leader::Remote(session) })
}
