//! Configs, ACLs and quotas of the source.

use std::collections::BTreeMap;

use esker_kafka::{code, create_acls, delete_acls, describe_acls, describe_client_quotas, describe_configs};

use super::Source;
use super::error::{SourceError, accepted, printable};

const TOPICS_PER_REQUEST: usize = 200;
/// Each ACL repeats the name of its resource, so a small response can expand to much memory.
const ACL_NAME_BYTES_MAX: usize = 32 << 20;
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// The config source of a value that is set on the topic itself.
const DYNAMIC_TOPIC_CONFIG: i8 = 1;

/// Kafka's numbers in ACLs.
pub mod acl {
    pub const ANY: i8 = 1;
    pub const TOPIC: i8 = 2;
    pub const GROUP: i8 = 3;
    pub const CLUSTER: i8 = 4;
    pub const TRANSACTIONAL_ID: i8 = 5;

    pub const LITERAL: i8 = 3;
    pub const PREFIXED: i8 = 4;

    pub const DENY: i8 = 2;
    pub const ALLOW: i8 = 3;

    pub const ALL: i8 = 2;
    pub const READ: i8 = 3;
    pub const WRITE: i8 = 4;
    pub const ALTER: i8 = 7;
    pub const DESCRIBE: i8 = 8;
    pub const DESCRIBE_CONFIGS: i8 = 10;

    /// As in `kafka-acls.sh`.
    pub fn name(operation: i8) -> &'static str {
        let names =
            "All Read Write Create Delete Alter Describe ClusterAction DescribeConfigs AlterConfigs IdempotentWrite";
        (ALL..).zip(names.split(' ')).find(|(code, _)| *code == operation).map_or("Unknown", |(_, name)| name)
    }

    /// Whether a set of authorized operations has `operation`. A negative set was not reported and has all.
    pub fn permits(operations: i32, operation: i8) -> bool {
        operations < 0 || operations & (1 << operation) != 0
    }
}

/// Ordered with denials first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub permission: i8,
    pub resource: i8,
    pub pattern: i8,
    pub name: String,
    pub principal: String,
    pub host: String,
    pub operation: i8,
}

/// Effective configs. A value is None if the broker hides it. The flag says that the topic overrides it.
#[derive(Clone, Debug, Default)]
pub struct Configs(pub BTreeMap<String, (Option<String>, bool)>);

/// Rates by key, for an entity such as `[("user", "ann")]`. An empty name is the default.
pub type Quota = (BTreeMap<String, String>, BTreeMap<String, f64>);

impl Acl {
    pub fn covers_topic(&self, topic: &str) -> bool {
        self.resource == acl::TOPIC
            && match self.pattern {
                acl::PREFIXED => topic.starts_with(&self.name),
                _ => self.name == topic || self.name == "*",
            }
    }
}

impl std::fmt::Display for Acl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let permission = if self.permission == acl::DENY { "deny" } else { "allow" };
        let resource = match self.resource {
            acl::TOPIC => "topic",
            acl::GROUP => "group",
            acl::CLUSTER => "cluster",
            _ => "transactional id",
        };
        let (principal, name) = (printable(&self.principal), printable(&self.name));
        let wildcard = if self.pattern == acl::PREFIXED { "*" } else { "" };
        write!(f, "{permission} {principal} {} on {resource} {name}{wildcard}", acl::name(self.operation))?;
        if self.host == "*" { Ok(()) } else { write!(f, " from {}", printable(&self.host)) }
    }
}

impl Configs {
    /// For a topic whose configs the source hides.
    pub fn keeping_everything() -> Self {
        let configs = [("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")];
        Self(configs.map(|(key, value)| (key.to_owned(), (Some(value.to_owned()), false))).into())
    }

    pub fn value(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.0.as_deref()
    }

    pub fn is_compacted(&self) -> bool {
        self.value("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    }

    /// Only Esker has this config.
    pub fn is_esker(&self) -> bool {
        self.0.contains_key("esker.write.quorum")
    }
}

impl Source {
    /// The configs of each topic, in their order.
    pub async fn topic_configs(&self, topics: &[&str]) -> Result<Vec<Result<Configs, SourceError>>, SourceError> {
        let mut all = Vec::with_capacity(topics.len());
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let response = self.call_any(configs_request(TOPIC_RESOURCE, chunk)).await?;
            all.extend(chunk.iter().map(|topic| configs(&response, topic)));
        }
        Ok(all)
    }

    pub async fn configs_of(&self, topic: &str) -> Result<Configs, SourceError> {
        self.topic_configs(&[topic]).await?.remove(0)
    }

    pub async fn broker_configs(&self, id: i32, address: &str) -> Result<Configs, SourceError> {
        let name = id.to_string();
        configs(&self.call(address, configs_request(BROKER_RESOURCE, &[&name])).await?, &name)
    }

    /// All ACLs, as `broker` or any broker knows them.
    pub async fn acls(&self, broker: Option<&str>) -> Result<Vec<Acl>, SourceError> {
        let request = describe_acls::Request {
            resource_type_filter: acl::ANY,
            resource_name_filter: None,
            pattern_type_filter: acl::ANY,
            principal_filter: None,
            host_filter: None,
            operation: acl::ANY,
            permission_type: acl::ANY,
        };
        let response = match broker {
            Some(address) => self.call(address, request).await?,
            None => self.call_any(request).await?,
        };
        accepted(response.error_code, response.error_message.as_deref(), || "DescribeAcls".to_owned())?;
        let bytes: usize = response.resources.iter().map(|one| one.resource_name.len() * one.acls.len()).sum();
        if bytes > ACL_NAME_BYTES_MAX {
            let address = broker.unwrap_or("DescribeAcls").to_owned();
            return Err(SourceError::TooLarge { address, bytes, max: ACL_NAME_BYTES_MAX });
        }
        let mut acls = Vec::new();
        for resource in response.resources.into_iter().filter(|resource| resource.resource_name.len() <= 1024) {
            acls.extend(resource.acls.into_iter().map(|found| Acl {
                permission: found.permission_type,
                resource: resource.resource_type,
                pattern: resource.pattern_type,
                name: resource.resource_name.clone(),
                principal: found.principal,
                host: found.host,
                operation: found.operation,
            }));
        }
        Ok(acls)
    }

    pub async fn create_acls(&self, acls: &[Acl]) -> Result<(), SourceError> {
        let creations = acls.iter().cloned().map(|acl| create_acls::Creation {
            resource_type: acl.resource,
            resource_name: acl.name,
            resource_pattern_type: acl.pattern,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission_type: acl.permission,
        });
        let request = create_acls::Request { creations: creations.collect() };
        let response = self.call(&self.any_broker()?, request).await?;
        let mut results = response.results.iter();
        results.try_for_each(|one| accepted(one.error_code, one.error_message.as_deref(), || "CreateAcls".to_owned()))
    }

    pub async fn delete_acls(&self, acls: &[Acl]) -> Result<(), SourceError> {
        let filters = acls.iter().cloned().map(|acl| delete_acls::Filter {
            resource_type_filter: acl.resource,
            resource_name_filter: Some(acl.name),
            pattern_type_filter: acl.pattern,
            principal_filter: Some(acl.principal),
            host_filter: Some(acl.host),
            operation: acl.operation,
            permission_type: acl.permission,
        });
        let response = self.call(&self.any_broker()?, delete_acls::Request { filters: filters.collect() }).await?;
        let mut results = response.filter_results.iter();
        results.try_for_each(|one| accepted(one.error_code, one.error_message.as_deref(), || "DeleteAcls".to_owned()))
    }

    /// For a change, which must not go to several brokers: a late copy could undo a later change.
    pub fn any_broker(&self) -> Result<String, SourceError> {
        let first = self.layout().brokers.values().next().cloned();
        first.ok_or_else(|| SourceError::rejected("the source lists no broker", code::LEADER_NOT_AVAILABLE))
    }

    pub async fn quotas(&self) -> Result<Vec<Quota>, SourceError> {
        // With ZooKeeper, a request without components leaves out the quotas of addresses.
        let addresses = describe_client_quotas::Component { entity_type: "ip".to_owned(), match_type: 2, _match: None };
        let mut quotas = BTreeMap::new();
        for components in [Vec::new(), vec![addresses]] {
            let response = self.call_any(describe_client_quotas::Request { components, strict: false }).await?;
            accepted(response.error_code, response.error_message.as_deref(), || "DescribeClientQuotas".to_owned())?;
            for entry in response.entries.into_iter().flatten() {
                let entity =
                    entry.entity.into_iter().map(|part| (part.entity_type, part.entity_name.unwrap_or_default()));
                let rates = entry.values.into_iter().map(|rate| (rate.key, rate.value));
                quotas.insert(entity.collect::<BTreeMap<_, _>>(), rates.collect::<BTreeMap<_, _>>());
            }
        }
        Ok(quotas.into_iter().collect())
    }
}

fn configs_request(resource_type: i8, names: &[&str]) -> describe_configs::Request {
    let resource = |name: &&str| describe_configs::Resource {
        resource_type,
        resource_name: (*name).to_owned(),
        configuration_keys: None,
    };
    describe_configs::Request { resources: names.iter().map(resource).collect(), ..Default::default() }
}

fn configs(response: &describe_configs::Response, name: &str) -> Result<Configs, SourceError> {
    let what = || format!("DescribeConfigs of {name}");
    let result = response.results.iter().find(|result| result.resource_name == name);
    let result = result.ok_or_else(|| SourceError::rejected(what(), code::UNKNOWN_TOPIC_OR_PARTITION))?;
    accepted(result.error_code, result.error_message.as_deref(), what)?;
    let configs = result.configs.iter().map(|config| {
        (
            printable(&config.name),
            (config.value.as_deref().map(printable), config.config_source == DYNAMIC_TOPIC_CONFIG),
        )
    });
    Ok(Configs(configs.collect()))
}
