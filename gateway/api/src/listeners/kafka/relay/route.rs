//! Which gateway serves a request other than Produce. Clients group their requests by leader or coordinator, so a request is relayed
//! whole. If the gateway cannot be reached, the entry gateway serves it, and the client gets the usual retriable error.

use bytes::Bytes;
use esker_gateway_data::cluster::Leader;
use esker_kafka::{Request, Response, add_offsets_to_txn, add_partitions_to_txn, code, end_txn, init_producer_id};
use esker_types::{AllRules, Frame, PartitionId, SessionId, opcode};
use futures_util::future::join_all;

use super::{Link, Relay};
use crate::listeners::kafka::brokers::broker;
use crate::listeners::kafka::session::{Call, Session};
use crate::listeners::kafka::{groups, partitions, transactions};

const RETRY: i16 = code::COORDINATOR_LOAD_IN_PROGRESS;

pub enum Routed {
    Here,
    /// Encoded, with its length.
    Response(Vec<Bytes>),
    /// As if the client had lost its connection to that broker.
    Disconnect,
}

impl Relay {
    pub async fn route(&self, session: &Session, call: &Call, correlation_id: i32, request: &Request) -> Routed {
        let cluster = &session.gateway().cluster;
        let respond = |response: Response| Routed::Response(response.encode(call.version, correlation_id));
        let gateway = match request {
            Request::ListGroups(r) => {
                let own = Response::ListGroups(groups::admin::list(session, r.clone()).await);
                return respond(self.merged(session, call, request, own).await);
            }
            Request::ListTransactions(r) => {
                let own = Response::ListTransactions(transactions::tools::list(session, r.clone()).await);
                return respond(self.merged(session, call, request, own).await);
            }
            Request::ShareFetch(r) if !self.share.lock().on_fetch(cluster, r) => return Routed::Disconnect,
            Request::ShareFetch(_) | Request::ShareAcknowledge(_) => self.share.lock().gateway,
            _ => subject(session, request).and_then(|partition| cluster.leader(partition).ok()),
        };
        let Some(Leader::Remote(gateway)) = gateway else { return Routed::Here };
        let Some(link) = self.link(gateway).await else { return Routed::Here };
        if let Some(retry) = retry_of(request).filter(|_| !link.transactions.lock().admits::<AllRules>()) {
            return respond(retry);
        }
        session.gateway().telemetry.metrics.kafka_relayed.inc();
        link.relay(call, correlation_id, request)
            .await
            .map_or(Routed::Disconnect, |response| Routed::Response(vec![response]))
    }

    /// Adds the lists of all other gateways: the client's connections to the brokers may all end at this one.
    async fn merged(&self, session: &Session, call: &Call, request: &Request, mut merged: Response) -> Response {
        let (cluster, own) = (&session.gateway().cluster, session.gateway().cluster.session());
        let others: Vec<SessionId> = cluster.view.read(|state| {
            let live =
                state.gateways().filter(|gateway| gateway.session != own && broker(session, state, gateway).is_some());
            live.filter_map(|gateway| gateway.session).collect()
        });
        let lists = others.into_iter().map(|gateway| async move {
            let response = self.link(gateway).await?.relay(call, 0, request).await?;
            Some(Response::decode(request.api(), call.version, response.slice_ref(response.get(4..)?)).ok()?.1)
        });
        for list in join_all(lists).await {
            match (&mut merged, list) {
                (Response::ListGroups(all), Some(Response::ListGroups(list))) if list.error_code == code::NONE => {
                    all.groups.extend(list.groups)
                }
                (Response::ListTransactions(all), Some(Response::ListTransactions(list)))
                    if list.error_code == code::NONE =>
                {
                    all.transaction_states.extend(list.transaction_states);
                }
                (Response::ListGroups(all), _) if all.error_code == code::NONE => all.error_code = RETRY,
                (Response::ListTransactions(all), _) if all.error_code == code::NONE => all.error_code = RETRY,
                _ => {}
            }
        }
        merged
    }
}

impl Link {
    async fn relay(&self, call: &Call, correlation_id: i32, request: &Request) -> Option<Bytes> {
        let payload = request.encode(call.version, correlation_id, Some(&call.client_id));
        let response = self.rpc.start(Frame { payload, ..Frame::new(opcode::gateway::RELAY, 0, &()) }).await.ok()?;
        Some(response.await.ok()?.payload_bytes())
    }
}

/// The partition whose leader serves the request: the first that it names, or the log of its coordinator.
#[deny(clippy::wildcard_enum_match_arm, reason = "every API needs a route")]
fn subject(session: &Session, request: &Request) -> Option<PartitionId> {
    let group = |id: &str| session.door.groups.partition(id).ok();
    let transaction = |id: &str| session.door.transactions.partition(id);
    let led = |topic: &str, index| {
        Some(partitions::record(session, topic, index).ok()?.id)
            .filter(|id| session.gateway().cluster.leader(*id).is_ok())
    };
    match request {
        Request::JoinGroup(r) => group(&r.group_id),
        Request::SyncGroup(r) => group(&r.group_id),
        Request::Heartbeat(r) => group(&r.group_id),
        Request::LeaveGroup(r) => group(&r.group_id),
        Request::OffsetCommit(r) => group(&r.group_id),
        Request::OffsetFetch(r) => group(r.groups.first().map_or(&r.group_id, |first| &first.group_id)),
        Request::OffsetDelete(r) => group(&r.group_id),
        Request::TxnOffsetCommit(r) => group(&r.group_id),
        Request::DescribeGroups(r) => group(r.groups.first()?),
        Request::DeleteGroups(r) => group(r.groups_names.first()?),
        Request::ConsumerGroupHeartbeat(r) => group(&r.group_id),
        Request::ShareGroupHeartbeat(r) => group(&r.group_id),
        Request::ConsumerGroupDescribe(r) | Request::ShareGroupDescribe(r) => group(r.group_ids.first()?),
        Request::DescribeShareGroupOffsets(r) => group(&r.groups.first()?.group_id),
        Request::AlterShareGroupOffsets(r) => group(&r.group_id),
        Request::DeleteShareGroupOffsets(r) => group(&r.group_id),
        Request::InitProducerId(r) => transaction(r.transactional_id.as_ref()?),
        Request::AddPartitionsToTxn(r) => transaction(&r.v3_and_below_transactional_id),
        Request::AddOffsetsToTxn(r) => transaction(&r.transactional_id),
        Request::EndTxn(r) => transaction(&r.transactional_id),
        Request::DescribeTransactions(r) => transaction(r.transactional_ids.first()?),
        Request::ListOffsets(r) => {
            r.topics.iter().find_map(|t| t.partitions.iter().find_map(|p| led(&t.name, p.partition_index)))
        }
        Request::DeleteRecords(r) => {
            r.topics.iter().find_map(|t| t.partitions.iter().find_map(|p| led(&t.name, p.partition_index)))
        }
        Request::OffsetForLeaderEpoch(r) => {
            r.topics.iter().find_map(|t| t.partitions.iter().find_map(|p| led(&t.topic, p.partition)))
        }
        Request::DescribeProducers(r) => {
            r.topics.iter().find_map(|t| t.partition_indexes.iter().find_map(|p| led(&t.name, *p)))
        }
        Request::WriteTxnMarkers(r) => {
            r.markers.first()?.topics.iter().find_map(|t| t.partition_indexes.iter().find_map(|p| led(&t.name, *p)))
        }
        Request::Produce(_)
        | Request::Fetch(_)
        | Request::Metadata(_)
        | Request::FindCoordinator(_)
        | Request::ListGroups(_)
        | Request::SaslHandshake(_)
        | Request::ApiVersions(_)
        | Request::CreateTopics(_)
        | Request::DeleteTopics(_)
        | Request::DescribeAcls(_)
        | Request::CreateAcls(_)
        | Request::DeleteAcls(_)
        | Request::DescribeConfigs(_)
        | Request::AlterConfigs(_)
        | Request::AlterReplicaLogDirs(_)
        | Request::DescribeLogDirs(_)
        | Request::SaslAuthenticate(_)
        | Request::CreatePartitions(_)
        | Request::ElectLeaders(_)
        | Request::IncrementalAlterConfigs(_)
        | Request::AlterPartitionReassignments(_)
        | Request::ListPartitionReassignments(_)
        | Request::DescribeClientQuotas(_)
        | Request::AlterClientQuotas(_)
        | Request::DescribeUserScramCredentials(_)
        | Request::AlterUserScramCredentials(_)
        | Request::DescribeQuorum(_)
        | Request::DescribeCluster(_)
        | Request::ListTransactions(_)
        | Request::ListConfigResources(_)
        | Request::DescribeTopicPartitions(_)
        | Request::ShareFetch(_)
        | Request::ShareAcknowledge(_) => None,
    }
}

/// For the requests whose connection the transaction coordinator checks, the response that makes the client retry (Z10).
fn retry_of(request: &Request) -> Option<Response> {
    let error_code = RETRY;
    Some(match request {
        Request::InitProducerId(_) => Response::InitProducerId(init_producer_id::Response {
            error_code,
            producer_epoch: -1,
            ..Default::default()
        }),
        Request::AddOffsetsToTxn(_) => {
            Response::AddOffsetsToTxn(add_offsets_to_txn::Response { throttle_time_ms: 0, error_code })
        }
        Request::EndTxn(_) => Response::EndTxn(end_txn::Response { error_code, ..Default::default() }),
        Request::AddPartitionsToTxn(r) => {
            let partition = |index: &i32| add_partitions_to_txn::Partition {
                partition_index: *index,
                partition_error_code: error_code,
            };
            let topics = r.v3_and_below_topics.iter().map(|topic| add_partitions_to_txn::Topic {
                name: topic.name.clone(),
                results_by_partition: topic.partitions.iter().map(partition).collect(),
            });
            Response::AddPartitionsToTxn(add_partitions_to_txn::Response {
                throttle_time_ms: 0,
                results_by_topic_v3_and_below: topics.collect(),
            })
        }
        _ => return None,
    })
}
