//! Runs the table of Kafka APIs.

use std::time::Duration;

use esker_kafka::*;
use esker_metadata_core::rights::ResourceKind;

use super::fixture::Cluster;
use super::{Protocol, Reply, check, kafka_rows};
use crate::kafka_client::Kafka;
use crate::world::within;

/// A request and its version.
pub type Versioned = (i16, Request);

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
    let rows = Api::ALL.iter().copied().flat_map(kafka_rows::rows).collect();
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
