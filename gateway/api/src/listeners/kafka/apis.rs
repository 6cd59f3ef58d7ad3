//! The APIs that are served, and the handler of each.

use esker_gateway_data::gateway::Gateway;
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_kafka::{Api, Request, Response, api_versions, code};
use esker_net::BoxFuture;

use super::connection::Counted;
use super::fetch::Fetcher;
use super::session::{Call, Session};
use super::share::{self, ShareSessions};
use super::{
    alter_configs, cluster, configs, epochs, fetch, groups, log_dirs, login, metadata, offsets, partitions, producers,
    quorum, quotas, rights, topics, transactions, users,
};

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
/// Level 1 is the consumer protocol (KIP-848).
const GROUP_FEATURE: (&str, i16) = ("group.version", 1);
/// Level 2 includes dead-letter topics.
const SHARE_FEATURE: (&str, i16) = ("share.version", 2);
/// Clients of newer versions look for this before they use the newer protocol of transactions.
const TRANSACTION_FEATURE: (&str, i16) = ("transaction.version", 2);
/// Management tools derive the broker's version from this. Level 25 is Kafka 4.0.
const METADATA_FEATURE: (&str, i16) = ("metadata.version", 25);

/// Clients use what is advertised at once, so an API joins the codec only when all its versions are complete. A cluster that is
/// not finalized advertises share groups too, and rejects their use with an explanation.
pub fn serves(api: Api, transactions: bool) -> bool {
    transactions || !TRANSACTIONS.contains(&api)
}

/// A response, and the buffer capacity that it holds until it is sent.
type Answer = (Response, Option<Counted>);

/// Each handler is boxed, so that an idle connection does not pay for the largest one.
#[deny(clippy::wildcard_enum_match_arm, reason = "every API needs a handler")]
pub fn answer<'a>(
    session: &'a Session,
    (fetcher, shares): (&'a mut Fetcher, &'a mut ShareSessions),
    call: &'a Call,
    request: Request,
) -> BoxFuture<'a, Answer> {
    macro_rules! respond {
        ($api:ident, $handler:expr) => {
            Box::pin(async move { (Response::$api($handler), None) })
        };
    }
    match request {
        Request::Produce(_) => unreachable!("the connection's reader starts produce requests"),
        Request::Fetch(r) => Box::pin(async move {
            let (response, buffer) = fetch::answer(session, call, fetcher, r).await;
            (Response::Fetch(response), buffer)
        }),
        Request::ShareFetch(r) => Box::pin(async move {
            let (response, buffer) = share::fetch::answer(session, shares, call, r).await;
            (Response::ShareFetch(response), buffer)
        }),
        Request::ApiVersions(r) => respond!(ApiVersions, versions(session.gateway(), &r, call.version)),
        Request::ListOffsets(r) => respond!(ListOffsets, offsets::answer(session, call, r).await),
        Request::Metadata(r) => respond!(Metadata, metadata::answer(session, call, r).await),
        Request::InitProducerId(r) => respond!(InitProducerId, producers::init(session, r).await),
        Request::OffsetForLeaderEpoch(r) => respond!(OffsetForLeaderEpoch, epochs::answer(session, r).await),
        Request::CreateTopics(r) => respond!(CreateTopics, topics::create(session, call, r).await),
        Request::DeleteTopics(r) => respond!(DeleteTopics, topics::delete(session, call, r).await),
        Request::CreatePartitions(r) => respond!(CreatePartitions, topics::grow(session, call, r).await),
        Request::DeleteRecords(r) => respond!(DeleteRecords, partitions::delete_records(session, r).await),
        Request::DescribeConfigs(r) => respond!(DescribeConfigs, configs::describe(session, r)),
        Request::AlterConfigs(r) => respond!(AlterConfigs, alter_configs::replace(session, r).await),
        Request::IncrementalAlterConfigs(r) => {
            respond!(IncrementalAlterConfigs, alter_configs::change(session, r).await)
        }
        Request::ListConfigResources(r) => respond!(ListConfigResources, configs::list(session, call, r)),
        Request::DescribeCluster(r) => respond!(DescribeCluster, cluster::describe(session, r)),
        Request::DescribeQuorum(r) => respond!(DescribeQuorum, quorum::describe(session, r).await),
        Request::DescribeTopicPartitions(r) => {
            respond!(DescribeTopicPartitions, metadata::partitions(session, r).await)
        }
        Request::DescribeLogDirs(r) => respond!(DescribeLogDirs, log_dirs::describe(session, r)),
        Request::AlterReplicaLogDirs(r) => respond!(AlterReplicaLogDirs, log_dirs::alter(session, r)),
        Request::ElectLeaders(r) => respond!(ElectLeaders, cluster::elect(session, r)),
        Request::AlterPartitionReassignments(r) => {
            respond!(AlterPartitionReassignments, cluster::reassign(session, r).await)
        }
        Request::ListPartitionReassignments(r) => {
            respond!(ListPartitionReassignments, cluster::reassignments(session, r))
        }
        Request::DescribeAcls(r) => respond!(DescribeAcls, rights::describe(session, r)),
        Request::CreateAcls(r) => respond!(CreateAcls, rights::create(session, r).await),
        Request::DeleteAcls(r) => respond!(DeleteAcls, rights::delete(session, r).await),
        Request::DescribeClientQuotas(r) => respond!(DescribeClientQuotas, quotas::describe(session, r)),
        Request::AlterClientQuotas(r) => respond!(AlterClientQuotas, quotas::alter(session, r).await),
        Request::DescribeUserScramCredentials(r) => respond!(DescribeUserScramCredentials, users::describe(session, r)),
        Request::AlterUserScramCredentials(r) => respond!(AlterUserScramCredentials, users::alter(session, r).await),
        Request::FindCoordinator(r) => respond!(FindCoordinator, groups::members::coordinators(session, call, r).await),
        Request::JoinGroup(r) => respond!(JoinGroup, groups::members::join(session, call, r).await),
        Request::SyncGroup(r) => respond!(SyncGroup, groups::members::sync(session, r).await),
        Request::Heartbeat(r) => respond!(Heartbeat, groups::members::heartbeat(session, r).await),
        Request::LeaveGroup(r) => respond!(LeaveGroup, groups::members::leave(session, call, r).await),
        Request::OffsetCommit(r) => respond!(OffsetCommit, groups::offsets::commit(session, call, r).await),
        Request::OffsetFetch(r) => respond!(OffsetFetch, groups::offsets::fetch(session, call, r).await),
        Request::OffsetDelete(r) => respond!(OffsetDelete, groups::offsets::delete(session, r).await),
        Request::DescribeGroups(r) => respond!(DescribeGroups, groups::admin::describe(session, call, r).await),
        Request::ListGroups(r) => respond!(ListGroups, groups::admin::list(session, r).await),
        Request::DeleteGroups(r) => respond!(DeleteGroups, groups::admin::delete(session, r).await),
        Request::ConsumerGroupHeartbeat(r) => {
            respond!(ConsumerGroupHeartbeat, groups::consumer::heartbeat(session, call, r).await)
        }
        Request::ConsumerGroupDescribe(r) => {
            respond!(ConsumerGroupDescribe, groups::consumer::describe(session, r).await)
        }
        Request::AddPartitionsToTxn(r) => respond!(AddPartitionsToTxn, transactions::producer::join(session, r).await),
        Request::AddOffsetsToTxn(r) => respond!(AddOffsetsToTxn, transactions::producer::join_group(session, r).await),
        Request::EndTxn(r) => respond!(EndTxn, transactions::producer::end(session, call, r).await),
        Request::TxnOffsetCommit(r) => {
            respond!(TxnOffsetCommit, transactions::producer::commit(session, call, r).await)
        }
        Request::DescribeProducers(r) => respond!(DescribeProducers, transactions::tools::producers(session, r).await),
        Request::DescribeTransactions(r) => {
            respond!(DescribeTransactions, transactions::tools::describe(session, r).await)
        }
        Request::WriteTxnMarkers(r) => respond!(WriteTxnMarkers, transactions::tools::take_back(session, r).await),
        Request::ListTransactions(r) => respond!(ListTransactions, transactions::tools::list(session, r).await),
        Request::ShareAcknowledge(r) => respond!(ShareAcknowledge, share::acks::answer(session, shares, r).await),
        Request::ShareGroupHeartbeat(r) => {
            respond!(ShareGroupHeartbeat, share::members::heartbeat(session, call, r).await)
        }
        Request::ShareGroupDescribe(r) => respond!(ShareGroupDescribe, share::members::describe(session, r).await),
        Request::DescribeShareGroupOffsets(r) => {
            respond!(DescribeShareGroupOffsets, share::offsets::describe(session, r).await)
        }
        Request::AlterShareGroupOffsets(r) => respond!(AlterShareGroupOffsets, share::offsets::alter(session, r).await),
        Request::DeleteShareGroupOffsets(r) => {
            respond!(DeleteShareGroupOffsets, share::offsets::delete(session, r).await)
        }
        Request::SaslHandshake(r) => respond!(SaslHandshake, login::handshake_again(session, &r)),
        Request::SaslAuthenticate(r) => respond!(SaslAuthenticate, login::continue_again(session, &r).await),
    }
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
