//! What gateways tell: of the cluster as a whole, and on behalf of each node.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_client::Admin;
use esker_client::native::{ClusterStatus, TopicInfo, UsageBy, UsageRow};
use esker_types::Role;
use esker_types::about::AskAbout;
use futures_util::stream::{self, StreamExt};
use serde_json::{Map, Value, json};

use super::node::{self, AT_ONCE, Node};
use super::pack::Pack;
use super::told;
use crate::commands::{check, events, group, nodes, quorum, top};

/// For one question.
const ANSWER: Duration = Duration::from_secs(10);
/// For all nodes together.
pub const OF_NODES: Duration = Duration::from_secs(30);
/// Topics whose settings are asked for at once.
const TOPICS_AT_ONCE: usize = 500;

pub async fn gather(pack: &mut Pack, admin: &Admin) {
    match pack.within(ANSWER, admin.check()).await {
        Ok(told) => pack.add("check.txt", &conditions(&check::lines(&told.conditions))),
        Err(why) => pack.miss("check.txt", &why),
    }
    match pack.within(ANSWER, admin.cluster_status()).await {
        Ok(status) => {
            pack.add("cluster.json", &format!("{:#}\n", quorum::document(&status)));
            let documents = status.gateways.iter().map(nodes::gateway_document);
            pack.add_lines("nodes.jsonl", documents.chain(status.bookies.iter().map(nodes::bookie_document)));
            of_nodes(pack, admin, &status).await;
        }
        Err(why) => {
            pack.miss("cluster.json, nodes.jsonl and node details", &why);
        }
    }
    match pack.within(ANSWER, esker_display::events::list(admin)).await {
        Ok(told) => pack.add("events.txt", &events::lines(&told)),
        Err(why) => pack.miss("events.txt", &why),
    }
    topics(pack, admin).await;
    match pack.within(ANSWER, admin.list_groups()).await {
        Ok(groups) => pack.add_lines("groups.jsonl", groups.iter().map(group::listed)),
        Err(why) => pack.miss("groups.jsonl", &why),
    }
}

pub fn conditions(lines: &str) -> String {
    if lines.is_empty() { "all is well\n".to_owned() } else { lines.to_owned() }
}

/// A gateway asks them, for they are reached from inside alone.
async fn of_nodes(pack: &mut Pack, admin: &Admin, status: &ClusterStatus) {
    let metadata = status.metadata.iter().map(|m| (Role::Metadata, &m.name));
    let bookies = status.bookies.iter().map(|b| (Role::Bookie, &b.name));
    let gateways = status.gateways.iter().map(|g| (Role::Gateway, &g.name));
    let until = pack.deadline(OF_NODES);
    let ask = AskAbout { metrics: true, events: true };
    let asked = metadata.chain(bookies).chain(gateways).map(|(role, name)| async move {
        let answer = tokio::time::timeout_at(until, admin.about_node(Some(role.as_str()), name, ask)).await;
        let about = match answer {
            Ok(answer) => answer.map_err(|error| match top::is_older(&error) {
                true => "the gateway runs an older version, which cannot query nodes: upgrade it".to_owned(),
                false => told(error),
            }),
            Err(_) => Err("timed out".to_owned()),
        };
        Node { role, name: name.clone(), about }
    });
    let told: Vec<Node> = stream::iter(asked).buffered(AT_ONCE).collect().await;
    node::add(pack, told);
}

async fn topics(pack: &mut Pack, admin: &Admin) {
    let topics = match pack.within(ANSWER, admin.list_topics(true)).await {
        Ok(topics) => topics,
        Err(why) => return pack.miss("topics.jsonl", &why),
    };
    let usage = match pack.within(ANSWER, admin.usage(UsageBy::Topic, true)).await {
        Ok(usage) => {
            usage.silent.iter().for_each(|gateway| pack.miss("throughput", &top::missing(gateway)));
            usage.rows
        }
        Err(why) => {
            pack.miss("topic sizes and throughput", &why);
            Vec::new()
        }
    };
    let usage: BTreeMap<&str, &UsageRow> = usage.iter().map(|row| (row.name.name.as_str(), row)).collect();
    let mut settings = BTreeMap::new();
    for some in topics.chunks(TOPICS_AT_ONCE) {
        let names: Vec<&str> = some.iter().map(|topic| topic.name.as_str()).collect();
        match pack.within(ANSWER, admin.metadata(&names, true)).await {
            Ok(told) => settings.extend(told.topics.into_iter().map(|topic| (topic.name.clone(), topic))),
            Err(why) => {
                pack.miss(&format!("settings of topics from {} on", names[0]), &why);
                break;
            }
        }
    }
    pack.add_lines("topics.jsonl", topics.iter().map(|topic| document(topic, settings.get(&topic.name), &usage)));
}

fn document(topic: &TopicInfo, described: Option<&TopicInfo>, usage: &BTreeMap<&str, &UsageRow>) -> Value {
    let settings: Option<Map<String, Value>> = described
        .map(|topic| topic.settings.iter().map(|pair| (pair.key.clone(), pair.value.clone().into())).collect());
    let ownerless = topic.partitions.iter().filter(|partition| partition.owner == 0).count();
    let segments: u64 = topic.partitions.iter().map(|partition| u64::from(partition.segments)).sum();
    let mut document = json!({ "name": topic.name, "internal": topic.internal, "partitions": topic.partition_count,
        "ownerless": ownerless, "segments": segments, "settings": settings });
    if let Some(usage) = usage.get(topic.name.as_str()) {
        document["bookie_bytes"] = usage.bookie_bytes.into();
        document["bucket_bytes"] = usage.object_bytes.into();
        top::add_flow(&mut document, &usage.flow);
    }
    document
}
