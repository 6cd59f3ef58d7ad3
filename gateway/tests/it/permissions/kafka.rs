//! Runs the table of Kafka APIs, and has the rows about the cluster.

use std::time::Duration;

use esker_kafka::*;
use esker_metadata_core::rights::ResourceKind;

use super::fixture::{Cluster, Setup};
use super::{Protocol, Reply, Row, check, kafka_groups, kafka_topics, row};
use crate::kafka_client::Kafka;
use crate::world::within;

/// A request and its version.
pub type Versioned = (i16, Request);

/// Kafka's codes.
const BROKER: i8 = 4;
const ANY: i8 = 1;
const RETRIABLE: [i16; 6] = [
    code::LEADER_NOT_AVAILABLE,
    code::NOT_LEADER_OR_FOLLOWER,
    code::COORDINATOR_LOAD_IN_PROGRESS,
    code::COORDINATOR_NOT_AVAILABLE,
    code::NOT_COORDINATOR,
    code::CONCURRENT_TRANSACTIONS,
];

struct KafkaApi;

impl Protocol for KafkaApi {
    type Request = Versioned;

    fn name((_, request): &Versioned) -> String {
        request.api().name().to_owned()
    }

    fn denial(kind: ResourceKind) -> String {
        let code = match kind {
            ResourceKind::Topic => code::TOPIC_AUTHORIZATION_FAILED,
            ResourceKind::Group => code::GROUP_AUTHORIZATION_FAILED,
            ResourceKind::TransactionalId => code::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            ResourceKind::Cluster => code::CLUSTER_AUTHORIZATION_FAILED,
        };
        code.to_string()
    }

    async fn send(cluster: &mut Cluster, (version, request): &Versioned) -> Reply {
        let response = ask(&mut cluster.kafka, *version, request).await;
        Reply { error: error_of(&response).map(|code| code.to_string()), body: format!("{response:?}") }
    }
}

/// Retries as a client does. ShareAcknowledge gets a new session for each attempt.
pub async fn ask(kafka: &mut Kafka, version: i16, request: &Request) -> Response {
    within(async {
        loop {
            if let Request::ShareAcknowledge(acks) = request {
                let (group_id, member_id) = (acks.group_id.clone(), acks.member_id.clone());
                let open = new!(share_fetch::Request; group_id: group_id, member_id: member_id);
                kafka.ask(1, Request::ShareFetch(open)).await;
            }
            let response = kafka.ask(version, request.clone()).await;
            if !error_of(&response).is_some_and(|code| RETRIABLE.contains(&code)) {
                return response;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
}

/// The first error at any level of the response.
pub fn error_of(response: &Response) -> Option<i16> {
    let text = format!("{response:?}");
    let mut codes = text.split("error_code: ").skip(1).map(|rest| rest.split([',', ' ']).next()?.parse().ok());
    codes.find(|code| *code != Some(code::NONE)).map(|code| code.expect("a number"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kafka_api_needs_exactly_the_acls_that_kafka_requires() {
    let mut cluster = Cluster::start().await;
    let Response::ApiVersions(served) = cluster.kafka.ask(0, Request::ApiVersions(Default::default())).await else {
        panic!("ApiVersions")
    };
    let served = served.api_keys.iter().map(|api| Api::from_key(api.api_key).expect("known").name().to_owned());
    let rows = [rows(), kafka_topics::rows(), kafka_groups::rows()].into_iter().flatten().collect();
    check::<KafkaApi>(&mut cluster, rows, served.collect()).await;
}

pub fn describe_configs(resource_type: i8, name: String) -> Versioned {
    let resource = new!(describe_configs::Resource; resource_type: resource_type, resource_name: name);
    (4, Request::DescribeConfigs(new!(describe_configs::Request; resources: vec![resource])))
}

pub fn replace_configs(resource_type: i8, name: String) -> Versioned {
    let resource = new!(alter_configs::Resource; resource_type: resource_type, resource_name: name);
    (2, Request::AlterConfigs(new!(alter_configs::Request; resources: vec![resource])))
}

pub fn set_config(resource_type: i8, resource_name: String, key: &str, value: &str) -> Versioned {
    use incremental_alter_configs as api;
    let configs = vec![new!(api::Config; name: key.to_owned(), value: Some(value.to_owned()))];
    let resources = vec![api::Resource { resource_type, resource_name, configs }];
    (1, Request::IncrementalAlterConfigs(new!(api::Request; resources: resources)))
}

fn rows() -> Vec<Row<Versioned>> {
    use Setup::{Nothing, Topic};
    vec![
        row("", Nothing, |_| (0, Request::ApiVersions(Default::default()))),
        // This listener has no SASL. Authentication has tests of its own.
        row("", Nothing, |_| (1, Request::SaslHandshake(Default::default()))).fails_with(code::ILLEGAL_SASL_STATE),
        row("", Nothing, |_| (2, Request::SaslAuthenticate(Default::default()))).fails_with(code::ILLEGAL_SASL_STATE),
        row("", Nothing, |_| (1, Request::DescribeCluster(new!(describe_cluster::Request; endpoint_type: 1)))),
        row("Describe:Cluster", Nothing, |_| {
            let request =
                new!(describe_cluster::Request; endpoint_type: 1, include_cluster_authorized_operations: true);
            (1, Request::DescribeCluster(request))
        })
        .shows(|_| "cluster_authorized_operations: 256".to_owned()),
        row("Describe:Cluster", Nothing, |_| {
            let partitions = vec![Default::default()];
            let topic = describe_quorum::RequestTopic { topic_name: "__cluster_metadata".to_owned(), partitions };
            (2, Request::DescribeQuorum(describe_quorum::Request { topics: vec![topic] }))
        })
        // The metadata of this cluster is in memory, so it has no leader.
        .fails_with(code::REQUEST_TIMED_OUT),
        row("Describe:Cluster", Nothing, |_| (4, Request::DescribeLogDirs(Default::default()))),
        row("Alter:Cluster", Topic, |f| {
            use alter_replica_log_dirs as api;
            let topics = vec![api::RequestTopic { name: f.topic(), partitions: vec![0] }];
            let dirs = vec![api::RequestDir { path: "bookies".to_owned(), topics }];
            (2, Request::AlterReplicaLogDirs(api::Request { dirs }))
        }),
        row("Alter:Cluster", Topic, |f| {
            let topics = vec![elect_leaders::RequestTopic { topic: f.topic(), partitions: vec![0] }];
            (0, Request::ElectLeaders(new!(elect_leaders::Request; topic_partitions: Some(topics))))
        })
        .fails_with(code::ELECTION_NOT_NEEDED),
        row("Alter:Cluster", Topic, |f| {
            use alter_partition_reassignments as api;
            let partitions = vec![api::RequestPartition { partition_index: 0, replicas: None }];
            let topics = vec![api::RequestTopic { name: f.topic(), partitions }];
            (0, Request::AlterPartitionReassignments(new!(api::Request; timeout_ms: 30_000, topics: topics)))
        })
        .fails_with(code::NO_REASSIGNMENT_IN_PROGRESS),
        row("Describe:Cluster", Nothing, |_| (0, Request::ListPartitionReassignments(Default::default()))),
        row("DescribeConfigs:Cluster", Nothing, |_| describe_configs(BROKER, String::new())),
        row("AlterConfigs:Cluster", Nothing, |_| replace_configs(BROKER, String::new())),
        row("AlterConfigs:Cluster", Nothing, |_| set_config(BROKER, String::new(), "log.retention.ms", "-1")),
        row("DescribeConfigs:Cluster", Nothing, |_| (1, Request::ListConfigResources(Default::default()))),
        row("Describe:Cluster", Nothing, |_| {
            let request = new!(describe_acls::Request; resource_type_filter: ANY, pattern_type_filter: ANY,
                operation: ANY, permission_type: ANY);
            (3, Request::DescribeAcls(request))
        }),
        row("Alter:Cluster", Nothing, |f| {
            let acl = new!(create_acls::Creation; resource_type: 2, resource_name: f.topic(), resource_pattern_type: 3,
                principal: "User:bob".to_owned(), host: "*".to_owned(), operation: 3, permission_type: 3);
            (3, Request::CreateAcls(create_acls::Request { creations: vec![acl] }))
        }),
        row("Alter:Cluster", Nothing, |_| {
            let filter = new!(delete_acls::Filter; resource_type_filter: ANY, pattern_type_filter: ANY, operation: ANY,
                permission_type: ANY);
            (3, Request::DeleteAcls(delete_acls::Request { filters: vec![filter] }))
        }),
        row("Describe:Cluster", Nothing, |_| (0, Request::DescribeUserScramCredentials(Default::default()))),
        row("Alter:Cluster", Nothing, |_| {
            use alter_user_scram_credentials as api;
            let (name, salt, salted_password) = ("bob".to_owned(), vec![1; 16].into(), vec![2; 32].into());
            let upsertions = vec![api::Upsertion { name, mechanism: 1, iterations: 4_096, salt, salted_password }];
            (0, Request::AlterUserScramCredentials(new!(api::Request; upsertions: upsertions)))
        }),
        row("DescribeConfigs:Cluster", Nothing, |_| (1, Request::DescribeClientQuotas(Default::default()))),
        row("AlterConfigs:Cluster", Nothing, |_| {
            use alter_client_quotas as api;
            let entity = vec![api::Entity { entity_type: "user".to_owned(), entity_name: Some("bob".to_owned()) }];
            let ops = vec![new!(api::Op; key: "producer_byte_rate".to_owned(), value: 1e6)];
            (1, Request::AlterClientQuotas(new!(api::Request; entries: vec![api::RequestEntry { entity, ops }])))
        }),
    ]
}
