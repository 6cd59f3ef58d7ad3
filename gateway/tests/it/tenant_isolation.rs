//! Random requests of a tenant admin, on both listeners, change nothing outside the tenant and reveal no name there.
//! `metadata/core/tests/it/isolation.rs` runs many more sequences of user and ACL changes against the state machine alone.

use std::collections::BTreeSet;

use esker_client::native::{AclInfo, FilterAcls, QuotaInfo, QuotaRate, UsageBy};
use esker_client::{Admin, Client, Login, Membership, Start, UserChange};
use esker_gateway::Mechanism;
use esker_kafka::{
    Request, Uuid, create_acls, create_partitions, delete_acls, delete_topics, describe_acls, describe_log_dirs,
    describe_user_scram_credentials, elect_leaders, incremental_alter_configs, list_config_resources, metadata,
};
use esker_metadata_core::rights::{Acl, CLUSTER_NAME, Caller, Operation, Pattern, Permission, ResourceKind};
use esker_metadata_core::{AlterUser, Command, CreateAcl, CreateTopic, Groups, State};
use esker_types::random::Rng;
use esker_types::{Quorum, TopicId};

use crate::kafka_client::fetch_of;
use crate::kafka_login::{log_in, user};
use crate::world::{World, within};

/// Occurs only in names outside the tenant, and in no request.
const HIDDEN: &str = "hidden";
const HIDDEN_ID: [u8; 16] = [1; 16];
const NAMES: [&str; 7] = ["red.a", "red.b", "red.", "red", "blue.known", "*", CLUSTER_NAME];
const USERS: [&str; 6] = ["red.a", "red.b", "red.token", "red.member", "red.foreign", "eve"];
const GROUPS: [&str; 3] = ["ops", "red.team", "red.shared"];

async fn populated() -> World {
    let mut world = World::new(1, Quorum { write: 1, ack: 1 }).await;
    let topic = |name: &str, id| {
        let (id, name, settings) = (TopicId(id), name.to_owned(), Vec::new());
        CreateTopic { id, name, partitions: 1, replication: None, settings, internal: false, validate_only: false }
            .into()
    };
    let member = |name: &str, tenant: &str, group: &str| {
        let groups = Some(Groups { names: vec![group.to_owned()] });
        AlterUser { tenant: Some(tenant.to_owned()), groups, ..user(name, "password") }
    };
    let allow = |principal: &str, operation, resource, name: &str| {
        let (name, principal, host) = (name.to_owned(), principal.to_owned(), "*".to_owned());
        let acl = Acl {
            resource,
            pattern: Pattern::Literal,
            name,
            principal,
            host,
            operation,
            permission: Permission::Allow,
        };
        CreateAcl { by: None, acl }.into()
    };
    let commands: Vec<Command> = vec![
        topic("blue.hidden", HIDDEN_ID),
        topic("blue.known", [2; 16]),
        AlterUser { admin: Some(true), ..member("ann", "red", "red.team") }.into(),
        member("red.member", "red", "ops").into(),
        member("red.foreign", "hidden", "hidden.team").into(),
        member("hidden.bob", "hidden", "ops").into(),
        allow("User:*", Operation::Describe, ResourceKind::Topic, "*"),
        allow("User:red.token", Operation::Read, ResourceKind::Topic, "blue.hidden"),
        allow("Group:red.shared", Operation::Write, ResourceKind::Topic, "blue.hidden"),
        allow("Group:ops", Operation::Alter, ResourceKind::Cluster, CLUSTER_NAME),
    ];
    assert!(world.store.apply(commands).results.iter().all(Result::is_ok));
    let change = |config: &mut esker_gateway::Config| {
        config.kafka.listen = "127.0.0.1:0".to_owned();
        config.kafka.login = vec![Mechanism::ScramSha256];
        config.quic.login = vec![Mechanism::ScramSha256];
    };
    world.start_gateway_with("gateway-1", change).await;
    world
}

async fn native_request(admin: &Admin, random: &mut Rng) -> String {
    let (name, user) = (random.pick(&NAMES), random.pick(&USERS));
    match random.below(20) {
        0 => format!("{:?}", admin.create_topic(name, 1, &[]).await),
        1 => format!("{:?}", admin.delete_topic(name).await),
        2 => format!("{:?}", admin.alter_topic(name, 0, &[("retention.ms", "60000")], &[]).await),
        3 => format!("{:?} {:?}", admin.list_topics(true).await, admin.list_groups().await),
        4 => format!("{:?} {:?}", admin.list_users().await, admin.list_acls(&FilterAcls::default()).await),
        5 => format!("{:?} {:?}", admin.list_quotas().await, admin.usage(UsageBy::Topic, true).await),
        6 => format!("{:?} {:?} {:?}", admin.cluster_status().await, admin.events().await, admin.bill().await),
        7 => format!("{:?}", admin.delete_acls(&FilterAcls::default()).await),
        8 => {
            let (name, principal, host) = (name.to_owned(), format!("User:{user}"), "*".to_owned());
            let (resource, pattern) = (random.pick(&[2, 3, 4]), random.pick(&[3, 4]));
            let acl = AclInfo { resource, pattern, name, principal, host, operation: 2, permission: 3 };
            format!("{:?}", admin.create_acls(vec![acl]).await)
        }
        9 => {
            let rates = vec![QuotaRate { key: "producer_byte_rate".to_owned(), rate: Some(1.0) }];
            let quota = QuotaInfo { user: Some(user.to_owned()), rates, ..QuotaInfo::default() };
            format!("{:?}", admin.alter_quota(quota).await)
        }
        10 => {
            let found = admin.list_offsets("blue.known", 0, Start::Latest).await;
            assert!(found.is_err(), "{found:?}");
            format!("{found:?}")
        }
        11 | 12 => format!("{:?}", admin.delete_user(user).await),
        _ => {
            let password = (random.below(4) == 0).then(|| "new".to_owned());
            let flags = [None, None, Some(true), Some(false)];
            let change =
                UserChange { password, admin: random.pick(&flags), disabled: random.pick(&flags), log_out: false };
            let tenant = random.pick(&[None, None, None, Some("red"), Some("")]).map(str::to_owned);
            let groups = (random.below(2) == 0).then(|| vec![random.pick(&GROUPS).to_owned()]);
            format!("{:?}", admin.alter_member(user, &change, &Membership { tenant, groups }).await)
        }
    }
}

/// With its API version.
fn kafka_request(random: &mut Rng) -> (i16, Request) {
    let (name, topic_id) = (random.pick(&NAMES).to_owned(), Uuid(HIDDEN_ID));
    match random.below(13) {
        0 => (12, Request::Metadata(metadata::Request { topics: None, ..Default::default() })),
        1 => {
            let topics = Some(vec![metadata::RequestTopic { topic_id, name: None }]);
            (12, Request::Metadata(metadata::Request { topics, ..Default::default() }))
        }
        2 => {
            let by_name = delete_topics::RequestTopic { name: Some(name), topic_id: Uuid::default() };
            let topics = vec![by_name, delete_topics::RequestTopic { name: None, topic_id }];
            (6, Request::DeleteTopics(delete_topics::Request { topics, ..Default::default() }))
        }
        3 => {
            let topics = vec![create_partitions::RequestTopic { name, count: 2, assignments: None }];
            (3, Request::CreatePartitions(create_partitions::Request { topics, ..Default::default() }))
        }
        4 => {
            let (resource_type, resource_name, key) = random.pick(&[
                (2, name.as_str(), "retention.ms"),
                (32, name.as_str(), "consumer.session.timeout.ms"),
                (4, "", "log.retention.ms"),
            ]);
            let value = Some("50000".to_owned());
            let configs = vec![incremental_alter_configs::Config { name: key.to_owned(), config_operation: 0, value }];
            let resource_name = resource_name.to_owned();
            let resources = vec![incremental_alter_configs::Resource { resource_type, resource_name, configs }];
            (
                1,
                Request::IncrementalAlterConfigs(incremental_alter_configs::Request {
                    resources,
                    validate_only: false,
                }),
            )
        }
        5 => {
            let creations = vec![create_acls::Creation {
                resource_type: random.pick(&[2, 3, 4, 5]),
                resource_name: name,
                resource_pattern_type: random.pick(&[3, 4]),
                principal: format!("User:{}", random.pick(&USERS)),
                host: "*".to_owned(),
                operation: 2,
                permission_type: 3,
            }];
            (3, Request::CreateAcls(create_acls::Request { creations }))
        }
        6 => {
            let filters = vec![delete_acls::Filter {
                resource_type_filter: 1,
                resource_name_filter: Some(name),
                pattern_type_filter: 2,
                principal_filter: None,
                host_filter: None,
                operation: 1,
                permission_type: 1,
            }];
            (3, Request::DeleteAcls(delete_acls::Request { filters }))
        }
        7 => {
            let all = describe_acls::Request {
                resource_type_filter: 1,
                resource_name_filter: None,
                pattern_type_filter: 1,
                principal_filter: None,
                host_filter: None,
                operation: 1,
                permission_type: 1,
            };
            (3, Request::DescribeAcls(all))
        }
        8 => (0, Request::DescribeUserScramCredentials(describe_user_scram_credentials::Request { users: None })),
        9 => (4, Request::DescribeLogDirs(describe_log_dirs::Request { topics: None })),
        10 => (1, Request::ListConfigResources(list_config_resources::Request { resource_types: vec![2, 32] })),
        11 => (2, Request::ElectLeaders(elect_leaders::Request { topic_partitions: None, ..Default::default() })),
        _ => {
            let mut fetch = fetch_of("", &[(0, 0)], 1 << 20);
            fetch.topics[0].topic_id = topic_id;
            (13, Request::Fetch(fetch))
        }
    }
}

/// Everything that the tenant's admin must not change, including the passwords of users with outside access.
fn foreign_rows(state: &State) -> Vec<String> {
    let is_foreign = |name: &str| !name.starts_with("red.") && !name.starts_with("__");
    let mut rows: Vec<String> = state.topics().filter(|t| is_foreign(&t.name)).map(|t| format!("{t:?}")).collect();
    rows.extend(state.groups().filter(|group| is_foreign(&group.name)).map(|group| format!("{group:?}")));
    rows.extend(state.acls().filter(|acl| is_foreign(&acl.name)).map(|acl| format!("{acl:?}")));
    rows.extend(state.user_rows().filter(|user| user.tenant != "red").map(|user| format!("{user:?}")));
    rows.extend(state.quotas().map(|quota| format!("{quota:?}")));
    rows.extend(state.brokers().map(|broker| format!("{broker:?}")));
    rows.extend(state.credentials("red.token").map(|row| format!("{row:?}")));
    rows
}

fn outside_access(state: &State) -> BTreeSet<(&'static str, Operation, &'static str)> {
    let mut access = BTreeSet::new();
    for user in USERS.into_iter().chain(["ann"]) {
        let principal = format!("User:{user}");
        for (kind, name) in [(ResourceKind::Topic, "blue.hidden"), (ResourceKind::Cluster, CLUSTER_NAME)] {
            for operation in [Operation::Read, Operation::Write, Operation::Describe, Operation::Alter] {
                if state.allows(Caller::new(&[&principal], [127, 0, 0, 1].into()), operation, kind, name) {
                    access.insert((user, operation, name));
                }
            }
        }
    }
    access
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_of_a_tenant_admin_reaches_outside_the_tenant() {
    for seed in 1..=4 {
        let (world, mut random) = (populated().await, Rng::new(seed));
        let login = Login { user: "ann".to_owned(), password: "password".to_owned() };
        let client = within(Client::connect_as(world.client_config(&["gateway-1"]), login)).await.expect("connects");
        let (admin, mut kafka) = (client.admin(), log_in(&world, "ann", "password").await);
        let (foreign, mut access) = world.store.inspect(|state| (foreign_rows(state), outside_access(state)));
        let rights = world.store.inspect(State::rights_hash);
        for step in 0..120 {
            let response = match random.below(3) {
                0 => {
                    let (version, request) = kafka_request(&mut random);
                    format!("{:?}", kafka.ask(version, request).await)
                }
                _ => within(native_request(&admin, &mut random)).await,
            };
            let at = format!("seed {seed}, step {step}: {response}");
            assert!(!response.contains(HIDDEN), "{at}");
            assert_eq!(world.store.inspect(foreign_rows), foreign, "{at}");
            let now = world.store.inspect(outside_access);
            assert!(now.is_subset(&access), "{at}: gained {:?}", &now - &access);
            access = now;
        }
        assert_ne!(world.store.inspect(State::rights_hash), rights, "seed {seed}: every change was rejected");
    }
}
