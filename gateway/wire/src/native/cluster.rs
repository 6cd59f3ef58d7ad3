//! Requests about the cluster and its nodes. Any gateway serves them.

use esker_types::ConditionInfo;

use super::PartitionName;

/// `CALL_CLUSTER_STATUS`.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GetClusterStatus {}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ClusterStatus {
    #[prost(bytes = "vec", tag = "1")]
    pub cluster_id: Vec<u8>,
    /// `cluster.version`: the newest format that may be written.
    #[prost(uint32, tag = "2")]
    pub version: u32,
    #[prost(uint64, tag = "3")]
    pub revision: u64,
    #[prost(message, repeated, tag = "4")]
    pub metadata: Vec<MetadataNodeStatus>,
    #[prost(message, repeated, tag = "5")]
    pub bookies: Vec<BookieStatus>,
    #[prost(message, repeated, tag = "6")]
    pub gateways: Vec<GatewayStatus>,
    #[prost(uint64, tag = "7")]
    pub topics: u64,
    #[prost(uint64, tag = "8")]
    pub partitions: u64,
    /// Partitions that currently have no leader.
    #[prost(uint64, tag = "9")]
    pub ownerless: u64,
    /// Bytes of segments on bookies, each counted once.
    #[prost(uint64, tag = "10")]
    pub bookie_bytes: u64,
    #[prost(uint64, tag = "11")]
    pub object_bytes: u64,
    /// Under-replicated segments.
    #[prost(uint64, tag = "12")]
    pub degraded_segments: u64,
    /// One line for each state that needs operator action.
    #[prost(string, repeated, tag = "13")]
    pub warnings: Vec<String>,
    /// The conditions that need operator action, the most severe first.
    #[prost(message, repeated, tag = "14")]
    pub conditions: Vec<ConditionInfo>,
    /// The gateway reports conditions, so the list is complete.
    #[prost(bool, tag = "15")]
    pub checked: bool,
}

/// `CALL_PLAN`: the planned partition moves and their reasons, from the metadata leader. The response is
/// [`esker_types::load::Plan`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GetPlan {}

/// `CALL_CHECK`: the conditions that need operator action. The gateway queries all nodes, with a timeout of 1 s.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Check {}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Checked {
    /// The worst first.
    #[prost(message, repeated, tag = "1")]
    pub conditions: Vec<ConditionInfo>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct MetadataNodeStatus {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub address: String,
    #[prost(bool, tag = "4")]
    pub leader: bool,
    #[prost(bool, tag = "5")]
    pub voter: bool,
    #[prost(bool, tag = "6")]
    pub live: bool,
}

impl ClusterStatus {
    /// Describes nodes that do not respond, before that has lasted long enough for a condition.
    pub fn silence(&self) -> Option<String> {
        let bookies = self.bookies.iter().filter(|bookie| bookie.state == "gone").map(|bookie| bookie.name.as_str());
        let gateways = self.gateways.iter().filter(|gateway| !gateway.live && !gateway.draining);
        let silent: Vec<&str> = bookies.chain(gateways.map(|gateway| gateway.name.as_str())).collect();
        match silent.as_slice() {
            [] => None,
            [one] => Some(format!("{one} does not respond; this becomes a condition if it lasts")),
            [one, others @ ..] => {
                Some(format!("{one} and {} more do not respond; this becomes a condition if it lasts", others.len()))
            }
        }
    }
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BookieStatus {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub address: String,
    #[prost(string, tag = "4")]
    pub zone: String,
    /// `live`, `gone`, `draining`, `read-only` or `lost`.
    #[prost(string, tag = "5")]
    pub state: String,
    /// Segments that name this bookie as a holder.
    #[prost(uint64, tag = "6")]
    pub segments: u64,
    /// Bytes that it may use; 0 if it has not reported yet, or the gateway runs an older version.
    #[prost(uint64, tag = "7")]
    pub disk_total: u64,
    #[prost(uint64, tag = "8")]
    pub disk_used: u64,
    /// The newest `cluster.version` that it can handle.
    #[prost(uint32, tag = "9")]
    pub version: u32,
    /// Time until its disk is full, at the last hour's rate. None: usage is not growing, or the rate is unknown.
    #[prost(uint64, optional, tag = "10")]
    pub full_in_seconds: Option<u64>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GatewayStatus {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, repeated, tag = "3")]
    pub addresses: Vec<String>,
    #[prost(string, tag = "4")]
    pub zone: String,
    #[prost(bool, tag = "5")]
    pub live: bool,
    #[prost(bool, tag = "6")]
    pub draining: bool,
    /// The number of partitions that it leads.
    #[prost(uint64, tag = "7")]
    pub partitions: u64,
    /// `host:port` of the Kafka listener; empty if there is none.
    #[prost(string, tag = "8")]
    pub kafka: String,
    /// The newest `cluster.version` that it can handle.
    #[prost(uint32, tag = "9")]
    pub version: u32,
}

/// `CALL_DRAIN_GATEWAY` and `CALL_DRAIN_BOOKIE`: start or cancel the drain of a node. The response is [`Drained`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DrainNode {
    /// Configured node name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Undo an earlier drain.
    #[prost(bool, tag = "2")]
    pub cancel: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Drained {
    #[prost(uint64, tag = "1")]
    pub revision: u64,
    /// Partitions (of a gateway) or segments (of a bookie) that must move before the node can be stopped safely. The
    /// drain continues automatically.
    #[prost(uint64, tag = "2")]
    pub remaining: u64,
    /// Of a bookie: the bytes of those.
    #[prost(uint64, tag = "3")]
    pub remaining_bytes: u64,
    /// Of a bookie: how many of them cannot move, because no other bookie can store a replica.
    #[prost(uint64, tag = "4")]
    pub stuck: u64,
    /// Of a bookie: segments that will be under-replicated for lack of bookies, but keep an ack quorum. They do not
    /// block the drain.
    #[prost(uint64, tag = "5")]
    pub thin: u64,
}

/// The response to `CALL_PLAN_DRAIN`, whose request is a [`DrainNode`]: what the drain of a bookie would do.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct DrainPlan {
    #[prost(message, required, tag = "1")]
    pub segments: Drained,
    /// Topics that would stop accepting writes, because too few bookies or zones are left.
    #[prost(uint64, tag = "2")]
    pub blocked_topics: u64,
}

/// `CALL_FORCE_CLOSE`: declares the unreadable records of a partition lost after its bookies were permanently lost, so
/// that the partition is available again. This loses data.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForceClose {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
    /// Must be `true`; a client sets it after the operator agreed.
    #[prost(bool, tag = "2")]
    pub accept_data_loss: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ForceClosed {
    #[prost(uint32, tag = "1")]
    pub epoch: u32,
    /// [from, to): the offsets that were declared lost.
    #[prost(int64, tag = "2")]
    pub lost_from: i64,
    #[prost(int64, tag = "3")]
    pub lost_to: i64,
}

/// `CALL_PLAN_FORCE_CLOSE`: what [`ForceClose`] would declare lost now. It changes nothing. Only the leader serves it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlanForceClose {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForceClosePlan {
    /// The first offset of the open segment that cannot be recovered. Later records are kept if a live bookie can read
    /// them. None: no recovery is waiting for a bookie.
    #[prost(int64, optional, tag = "1")]
    pub open_from: Option<i64>,
    /// The unreachable or lost bookies of that segment. Records that only they have are declared lost.
    #[prost(string, repeated, tag = "2")]
    pub open_missing: Vec<String>,
    /// Offsets of closed segments that no live bookie has.
    #[prost(message, repeated, tag = "3")]
    pub closed: Vec<GivenUp>,
}

/// Offsets [from, to), and the bookies that hold them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GivenUp {
    #[prost(int64, tag = "1")]
    pub from: i64,
    #[prost(int64, tag = "2")]
    pub to: i64,
    #[prost(string, repeated, tag = "3")]
    pub bookies: Vec<String>,
}

/// `CALL_FORGET_NODE`: removes a permanently lost gateway or bookie from the cluster. The response is `Done`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForgetNode {
    /// Configured node name.
    #[prost(string, tag = "1")]
    pub name: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_silent_is_told_before_it_is_a_condition() {
        let bookie = |name: &str, state: &str| BookieStatus {
            name: name.to_owned(),
            state: state.to_owned(),
            ..BookieStatus::default()
        };
        let gateway =
            |name: &str, draining| GatewayStatus { name: name.to_owned(), draining, ..GatewayStatus::default() };
        let mut status = ClusterStatus { bookies: vec![bookie("b1", "live")], ..ClusterStatus::default() };
        // Stopped in order.
        status.gateways.push(gateway("g1", true));
        assert_eq!(status.silence(), None);
        status.bookies.push(bookie("b2", "gone"));
        assert!(status.silence().is_some_and(|text| text.starts_with("b2 does not respond")));
        status.gateways.push(gateway("g2", false));
        assert!(status.silence().is_some_and(|text| text.starts_with("b2 and 1 more do not respond")));
    }
}
