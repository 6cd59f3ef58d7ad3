//! The APIs that are served, and who answers each.

use esker_kafka::{Api, Request, Response, api_versions, code};

use super::connection::Counted;
use super::fetch::Fetcher;
use super::session::{Call, Session};
use super::share::{self, ShareSessions};
use super::{
    alter_configs, cluster, configs, epochs, fetch, groups, log_dirs, login, metadata, near, offsets, partitions,
    producers, quorum, quotas, rights, topics, transactions, users,
};
use crate::coordinators::transactions::Transactions;
use crate::gateway::Gateway;

/// What is advertised. An API stands here when all its versions are whole, not before: clients use at once what they see.
const SERVED: &[Api] = &[
    Api::Produce,
    Api::Fetch,
    Api::ListOffsets,
    Api::Metadata,
    Api::OffsetCommit,
    Api::OffsetFetch,
    Api::OffsetDelete,
    Api::FindCoordinator,
    Api::JoinGroup,
    Api::SyncGroup,
    Api::Heartbeat,
    Api::LeaveGroup,
    Api::DescribeGroups,
    Api::ListGroups,
    Api::DeleteGroups,
    Api::ConsumerGroupHeartbeat,
    Api::ConsumerGroupDescribe,
    Api::SaslHandshake,
    Api::ApiVersions,
    Api::SaslAuthenticate,
    Api::DescribeAcls,
    Api::CreateAcls,
    Api::DeleteAcls,
    Api::DescribeClientQuotas,
    Api::AlterClientQuotas,
    Api::DescribeUserScramCredentials,
    Api::AlterUserScramCredentials,
    Api::CreateTopics,
    Api::DeleteTopics,
    Api::DeleteRecords,
    Api::InitProducerId,
    Api::OffsetForLeaderEpoch,
    Api::DescribeConfigs,
    Api::AlterConfigs,
    Api::AlterReplicaLogDirs,
    Api::DescribeLogDirs,
    Api::CreatePartitions,
    Api::ElectLeaders,
    Api::IncrementalAlterConfigs,
    Api::AlterPartitionReassignments,
    Api::ListPartitionReassignments,
    Api::DescribeCluster,
    Api::DescribeQuorum,
    Api::ListConfigResources,
    Api::DescribeTopicPartitions,
];

/// What comes with transactions, once the cluster has agreed to have them.
const TRANSACTIONS: &[Api] = &[
    Api::AddPartitionsToTxn,
    Api::AddOffsetsToTxn,
    Api::EndTxn,
    Api::TxnOffsetCommit,
    Api::DescribeProducers,
    Api::DescribeTransactions,
    Api::ListTransactions,
    Api::WriteTxnMarkers,
];
/// Share groups. A cluster that is not finalized advertises them too, and rejects their use with an explanation.
const SHARES: &[Api] = &[
    Api::ShareGroupHeartbeat,
    Api::ShareGroupDescribe,
    Api::ShareFetch,
    Api::ShareAcknowledge,
    Api::DescribeShareGroupOffsets,
    Api::AlterShareGroupOffsets,
    Api::DeleteShareGroupOffsets,
];
/// Level 1 is the consumer protocol (KIP-848).
const GROUP_FEATURE: (&str, i16) = ("group.version", 1);
/// Level 2 includes dead-letter topics.
const SHARE_FEATURE: (&str, i16) = ("share.version", 2);
/// Clients of newer versions look for this before they use the newer protocol of transactions.
const TRANSACTION_FEATURE: (&str, i16) = ("transaction.version", 2);
/// Management tools derive the broker's version from this. Level 25 is Kafka 4.0.
const METADATA_FEATURE: (&str, i16) = ("metadata.version", 25);

pub fn serves(api: Api, transactions: bool) -> bool {
    SERVED.contains(&api) || SHARES.contains(&api) || (transactions && TRANSACTIONS.contains(&api))
}

/// Answers a request that is neither Produce nor refused by [`serves`]. The room belongs to the answer until it is sent.
pub async fn answer(
    session: &Session,
    (fetcher, shares): (&mut Fetcher, &mut ShareSessions),
    call: &Call,
    request: Request,
) -> (Response, Option<Counted>) {
    if let Some(response) = login::again(session, &request).await {
        return (response, None);
    }
    let response = match request {
        Request::Fetch(mut r) => {
            if call.version < near::FETCH_VERSION_MIN {
                r.rack_id.clear();
            }
            let (response, room) = fetch::answer(session, call, fetcher, r).await;
            return (Response::Fetch(response), room);
        }
        // Boxed, so that other connections do not pay for its size.
        request if SHARES.contains(&request.api()) => {
            return Box::pin(share::answer(session, shares, call, request)).await;
        }
        Request::ApiVersions(r) => Response::ApiVersions(versions(session.gateway(), &r, call.version)),
        Request::ListOffsets(r) => Response::ListOffsets(offsets::answer(session, call, r).await),
        Request::Metadata(r) => Response::Metadata(metadata::answer(session, call, r).await),
        Request::InitProducerId(r) => Response::InitProducerId(producers::init(session, r).await),
        Request::OffsetForLeaderEpoch(r) => Response::OffsetForLeaderEpoch(epochs::answer(session, r).await),
        Request::CreateTopics(r) => Response::CreateTopics(topics::create(session, call, r).await),
        Request::DeleteTopics(r) => Response::DeleteTopics(topics::delete(session, call, r).await),
        Request::CreatePartitions(r) => Response::CreatePartitions(topics::grow(session, call, r).await),
        Request::DeleteRecords(r) => Response::DeleteRecords(partitions::delete_records(session, r).await),
        Request::DescribeConfigs(r) => Response::DescribeConfigs(configs::describe(session, r)),
        Request::AlterConfigs(r) => Response::AlterConfigs(alter_configs::replace(session, r).await),
        Request::IncrementalAlterConfigs(r) => {
            Response::IncrementalAlterConfigs(alter_configs::change(session, r).await)
        }
        Request::ListConfigResources(r) => Response::ListConfigResources(configs::list(session, call, r)),
        Request::DescribeCluster(r) => Response::DescribeCluster(cluster::describe(session, r)),
        Request::DescribeQuorum(r) => Response::DescribeQuorum(quorum::describe(session, r).await),
        Request::DescribeTopicPartitions(r) => {
            Response::DescribeTopicPartitions(metadata::partitions(session, r).await)
        }
        Request::DescribeLogDirs(r) => Response::DescribeLogDirs(log_dirs::describe(session, r)),
        Request::AlterReplicaLogDirs(r) => Response::AlterReplicaLogDirs(log_dirs::alter(session, r)),
        Request::ElectLeaders(r) => Response::ElectLeaders(cluster::elect(session, r)),
        Request::AlterPartitionReassignments(r) => {
            Response::AlterPartitionReassignments(cluster::reassign(session, r).await)
        }
        Request::ListPartitionReassignments(r) => {
            Response::ListPartitionReassignments(cluster::reassignments(session, r))
        }
        Request::DescribeAcls(r) => Response::DescribeAcls(rights::describe(session, r)),
        Request::CreateAcls(r) => Response::CreateAcls(rights::create(session, r).await),
        Request::DeleteAcls(r) => Response::DeleteAcls(rights::delete(session, r).await),
        Request::DescribeClientQuotas(r) => Response::DescribeClientQuotas(quotas::describe(session, r)),
        Request::AlterClientQuotas(r) => Response::AlterClientQuotas(quotas::alter(session, r).await),
        Request::DescribeUserScramCredentials(r) => Response::DescribeUserScramCredentials(users::describe(session, r)),
        Request::AlterUserScramCredentials(r) => Response::AlterUserScramCredentials(users::alter(session, r).await),
        request if TRANSACTIONS.contains(&request.api()) => {
            transactions::answer(session, call, request).await.unwrap_or_else(|| unreachable!("the list says so"))
        }
        request => match groups::answer(session, call, request).await {
            Some(response) => response,
            None => unreachable!("the connection sorts out what is not served"),
        },
    };
    (response, None)
}

pub fn versions(gateway: &Gateway, request: &api_versions::Request, version: i16) -> api_versions::Response {
    // Kafka's rule: names that monitoring could not show are refused.
    let legal = |text: &str| {
        let edge = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
        edge(text.chars().next())
            && edge(text.chars().next_back())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'))
    };
    let named = legal(&request.client_software_name) && legal(&request.client_software_version);
    match version >= 3 && !named {
        true => api_versions::Response { error_code: code::INVALID_REQUEST, ..Default::default() },
        false => advertised(gateway),
    }
}

/// The answer in version 0 to a version that is not known: the client picks one of these and asks again.
pub fn unknown_version(gateway: &Gateway) -> api_versions::Response {
    api_versions::Response { error_code: code::UNSUPPORTED_VERSION, ..advertised(gateway) }
}

fn advertised(gateway: &Gateway) -> api_versions::Response {
    let transactions = Transactions::are_served(gateway);
    let shares = crate::admin::share::is_enabled(gateway).then_some(SHARE_FEATURE);
    let features = || {
        [GROUP_FEATURE, METADATA_FEATURE].into_iter().chain(shares).chain(transactions.then_some(TRANSACTION_FEATURE))
    };
    let supported = features().map(|(name, level)| api_versions::SupportedFeature {
        name: name.to_owned(),
        min_version: if name == METADATA_FEATURE.0 { level } else { 0 },
        max_version: level,
    });
    let finalized = features().map(|(name, level)| api_versions::FinalizedFeature {
        name: name.to_owned(),
        max_version_level: level,
        min_version_level: level,
    });
    let version = gateway.cluster.view.read(|state| state.cluster().map_or(0, |cluster| cluster.version));
    api_versions::Response {
        api_keys: ranges(transactions),
        supported_features: supported.collect(),
        finalized_features_epoch: version.into(),
        finalized_features: finalized.collect(),
        ..Default::default()
    }
}

fn ranges(transactions: bool) -> Vec<api_versions::Api> {
    let mut served: Vec<Api> = Api::ALL.iter().copied().filter(|api| serves(*api, transactions)).collect();
    served.sort_unstable();
    let range = |api: Api| api_versions::Api {
        api_key: api as i16,
        min_version: api.advertised_min(),
        max_version: api.versions().1,
    };
    served.into_iter().map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_clients_can_not_do_without_is_advertised() {
        // What Java clients of 4.x refuse brokers without, and produce from 0, which older librdkafka looks at.
        let needed =
            [(0, 0, 3), (1, 4, 4), (2, 1, 1), (3, 0, 1), (18, 0, 3), (19, 2, 2), (20, 1, 1), (23, 2, 2), (32, 1, 1)];
        let all = ranges(false);
        for (key, low, high) in needed {
            let api = all.iter().find(|api| api.api_key == key).unwrap_or_else(|| panic!("{key} is missing"));
            assert!(api.min_version <= low && api.max_version >= high, "{api:?}");
        }
        assert!(all.windows(2).all(|pair| pair[0].api_key < pair[1].api_key));
    }
}
