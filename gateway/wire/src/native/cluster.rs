//! Calls about the cluster as a whole and its nodes. Any gateway answers.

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
    /// Partitions without an owner at the moment.
    #[prost(uint64, tag = "9")]
    pub ownerless: u64,
    /// Bytes of segments on bookies, each counted once.
    #[prost(uint64, tag = "10")]
    pub bookie_bytes: u64,
    #[prost(uint64, tag = "11")]
    pub object_bytes: u64,
    /// Segments with fewer copies than their write quorum.
    #[prost(uint64, tag = "12")]
    pub degraded_segments: u64,
    /// One line per thing that needs a person.
    #[prost(string, repeated, tag = "13")]
    pub warnings: Vec<String>,
    /// What needs a person, the worst first.
    #[prost(message, repeated, tag = "14")]
    pub conditions: Vec<ConditionInfo>,
    /// The gateway knows conditions: there are no others.
    #[prost(bool, tag = "15")]
    pub checked: bool,
}

/// `CALL_PLAN`: which partitions will move to another gateway, and why. The gateway asks the leader of the metadata quorum.
/// Answered by [`esker_types::load::Plan`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct GetPlan {}

/// `CALL_CHECK`: what needs a person. The gateway asks all nodes, for a second each.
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
    /// What is to be said of nodes that don't answer, before that has lasted long enough for a condition.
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
    /// Bytes that it may use; 0 = it has not told yet, or the gateway is of an older version.
    #[prost(uint64, tag = "7")]
    pub disk_total: u64,
    #[prost(uint64, tag = "8")]
    pub disk_used: u64,
    /// The newest `cluster.version` that it can handle.
    #[prost(uint32, tag = "9")]
    pub version: u32,
    /// Until its disk is full, at this hour's pace. None: it does not fill, or nobody can tell yet.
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
    /// Partitions owned.
    #[prost(uint64, tag = "7")]
    pub partitions: u64,
    /// `host:port` of the door for Kafka clients; empty if there is none.
    #[prost(string, tag = "8")]
    pub kafka: String,
    /// The newest `cluster.version` that it can handle.
    #[prost(uint32, tag = "9")]
    pub version: u32,
}

/// `CALL_DRAIN_GATEWAY` and `CALL_DRAIN_BOOKIE`: take a node out of, or back into, placement. Answered by
/// [`Drained`].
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
    /// Partitions (of a gateway) or segments (of a bookie) that must leave before the node can be stopped without harm;
    /// draining goes on by itself.
    #[prost(uint64, tag = "2")]
    pub remaining: u64,
    /// Of a bookie: the bytes of those.
    #[prost(uint64, tag = "3")]
    pub remaining_bytes: u64,
    /// Of a bookie: how many of them can't leave, for want of another bookie that takes a copy.
    #[prost(uint64, tag = "4")]
    pub stuck: u64,
    /// Of a bookie: segments that are left with fewer copies than their topic wants, but with an ack quorum, for want of
    /// bookies. They hold up nobody.
    #[prost(uint64, tag = "5")]
    pub thin: u64,
}

/// `CALL_FORCE_CLOSE`: gives up what can't be read of a partition whose quorum is gone for good, records the lost
/// range and lets it serve again. Loses data by design.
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
    /// [from, to): the offsets that were given up.
    #[prost(int64, tag = "2")]
    pub lost_from: i64,
    #[prost(int64, tag = "3")]
    pub lost_to: i64,
}

/// `CALL_PLAN_FORCE_CLOSE`: what [`ForceClose`] would give up now. Changes nothing. Answered by the partition's owner.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PlanForceClose {
    #[prost(message, optional, tag = "1")]
    pub partition: Option<PartitionName>,
}

#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ForceClosePlan {
    /// Where the open segment that can't be recovered begins: of what follows, that is kept which the members that live can
    /// read. None: no open segment waits for anybody.
    #[prost(int64, optional, tag = "1")]
    pub open_from: Option<i64>,
    /// Members of that segment that are silent or gone: what they alone have is given up.
    #[prost(string, repeated, tag = "2")]
    pub open_missing: Vec<String>,
    /// Offsets of closed segments that no bookie that lives has.
    #[prost(message, repeated, tag = "3")]
    pub closed: Vec<GivenUp>,
}

/// Offsets [from, to), and the bookies that would have to come back to save them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GivenUp {
    #[prost(int64, tag = "1")]
    pub from: i64,
    #[prost(int64, tag = "2")]
    pub to: i64,
    #[prost(string, repeated, tag = "3")]
    pub bookies: Vec<String>,
}

/// `CALL_FORGET_NODE`: takes a gateway or bookie that will not come back off all lists. Answered by `Done`.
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
