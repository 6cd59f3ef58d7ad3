//! DescribeQuorum: the metadata nodes, shown as Kafka shows its controllers.

use esker_gateway_data::security::auth::Resource;
use esker_kafka::code;
use esker_kafka::describe_quorum::{Listener, Node, Partition, Replica, Request, Response, Topic};
use esker_metadata_client::admin::Member;
use esker_metadata_core::rights::Operation;
use esker_net::Address;

use super::session::Session;

const METADATA_TOPIC: &str = "__cluster_metadata";

pub async fn describe(session: &Session, request: Request) -> Response {
    if !session.allows(Operation::Describe, Resource::Cluster) {
        return refused(code::CLUSTER_AUTHORIZATION_FAILED, "Describe on the cluster is required");
    }
    let is_metadata_log = matches!(&request.topics[..], [topic] if topic.topic_name == METADATA_TOPIC
        && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0));
    if !is_metadata_log {
        return refused(code::UNKNOWN_TOPIC_OR_PARTITION, "request partition 0 of __cluster_metadata only");
    }
    let gateway = session.gateway();
    let members = gateway.cluster.store.members().await;
    quorum(&members, gateway.cluster.view.read(|state| i64::try_from(state.revision()).unwrap_or(i64::MAX)))
}

fn refused(error_code: i16, message: &str) -> Response {
    Response { error_code, error_message: Some(message.to_owned()), ..Default::default() }
}

/// The metadata revision stands in for the high watermark. Gateways do not know the Raft term, so the leader epoch is -1.
fn quorum(members: &[Member], revision: i64) -> Response {
    let Some(leader) = members.iter().find(|member| member.leader) else {
        return refused(
            code::REQUEST_TIMED_OUT,
            "no leader of the metadata quorum responds: run `esker cluster check`",
        );
    };
    let replica = |member: &Member| {
        let behind = if member.leader { Some(0) } else { member.behind };
        let log_end_offset = behind.map_or(-1, |behind| revision.saturating_sub_unsigned(behind).max(0));
        Replica { replica_id: node_id(member), log_end_offset, ..Default::default() }
    };
    let partition = Partition {
        leader_id: node_id(leader),
        leader_epoch: -1,
        high_watermark: revision,
        current_voters: members.iter().filter(|member| member.voter).map(replica).collect(),
        observers: members.iter().filter(|member| !member.voter).map(replica).collect(),
        ..Default::default()
    };
    let topics = vec![Topic { topic_name: METADATA_TOPIC.to_owned(), partitions: vec![partition] }];
    Response { topics, nodes: members.iter().map(node).collect(), ..Default::default() }
}

/// Metadata nodes have random ids of 64 bits; Kafka's have 31.
fn node_id(member: &Member) -> i32 {
    member.node as i32 & i32::MAX
}

fn node(member: &Member) -> Node {
    let listeners = match member.address.parse() {
        Ok(Address::Tcp { host, port }) => {
            vec![Listener { name: "METADATA".to_owned(), host, port: port.cast_signed() }]
        }
        Ok(Address::InProcess(_)) | Err(_) => Vec::new(),
    };
    Node { node_id: node_id(member), listeners }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_and_observers_are_shown_with_their_lag() {
        let member = |node: u64, voter, behind| {
            let address = format!("meta-{node}:44410");
            Member { node: node | 1 << 63 | 1 << 31, address, voter, leader: node == 1, behind, ..Member::default() }
        };
        let members =
            [member(1, true, None), member(2, true, Some(3)), member(3, true, None), member(4, false, Some(99))];
        let response = quorum(&members, 50);
        let partition = &response.topics[0].partitions[0];
        let ends = |replicas: &[Replica]| replicas.iter().map(|r| (r.replica_id, r.log_end_offset)).collect::<Vec<_>>();
        assert_eq!((partition.leader_id, partition.high_watermark), (1, 50));
        assert_eq!(ends(&partition.current_voters), [(1, 50), (2, 47), (3, -1)]);
        assert_eq!(ends(&partition.observers), [(4, 0)]);
        let listener = &response.nodes[1].listeners[0];
        assert_eq!((listener.host.as_str(), listener.port.cast_unsigned()), ("meta-2", 44_410));
        assert_eq!(quorum(&members[1..], 50).error_code, code::REQUEST_TIMED_OUT);
    }
}
