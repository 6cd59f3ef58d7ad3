//! Who makes the traffic, for people and scripts. What passes through which gateway they tell each other; the sizes of topics are in
//! metadata, but for what is being written.

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_gateway_data::read::open_segments;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::telemetry::usage::Seen;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{PartitionRecord, State, TopicRecord};
use esker_types::PartitionId;
use esker_types::error::ErrorInfo;
use esker_types::usage::Flow;
use esker_wire::native::{GetUsage, Usage, UsageBy, UsageName, UsageRow};

use super::Caller;

/// Rows in one answer, and partitions whose sizes are added up for it: an answer stays near half a MiB.
const ROWS_MAX: usize = 2_000;
const PARTITIONS_MAX: usize = 12_000;

pub async fn get(caller: Caller<'_>, request: GetUsage) -> Result<Usage, ErrorInfo> {
    let by = request.by();
    if matches!(by, UsageBy::Client | UsageBy::Gateway) {
        caller.demand(Operation::Describe, Resource::Cluster)?;
    }
    let seen = caller.gateway.telemetry.everywhere.ask(by == UsageBy::Client).await;
    let after = request.after.as_ref();
    let (rows, more) = match by {
        UsageBy::Topic => by_topic(caller, &seen, &request).await,
        UsageBy::Partition => {
            cut(caller.gateway.cluster.view.read(|state| by_partition(caller, state, &seen, &request)), after)
        }
        UsageBy::Client => cut(by_client(&seen), after),
        UsageBy::Gateway => cut(caller.gateway.cluster.view.read(|state| by_gateway(state, &seen)), after),
    };
    Ok(Usage { rows, more, silent: seen.silent.clone() })
}

/// One answer's worth of rows, and whether there are more.
fn cut(mut rows: Vec<UsageRow>, after: Option<&UsageName>) -> (Vec<UsageRow>, bool) {
    rows.retain(|row| after.is_none_or(|after| row.name > *after));
    let more = rows.len() > ROWS_MAX;
    rows.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    rows.truncate(ROWS_MAX);
    (rows, more)
}

fn may_see(caller: Caller<'_>, topic: &TopicRecord, internal: bool) -> bool {
    (internal || !topic.internal) && caller.may(Operation::Describe, Resource::Topic(&topic.name))
}

async fn by_topic(caller: Caller<'_>, seen: &Seen, request: &GetUsage) -> (Vec<UsageRow>, bool) {
    let after = request.after.as_ref().map_or("", |after| &after.name);
    let page = Page::of(caller, after, request.internal).await;
    let row = |state: &State, topic: &TopicRecord| {
        let flows = topic.partitions.iter().filter_map(|id| seen.partitions.get(id));
        UsageRow {
            name: UsageName { name: topic.name.clone(), ..UsageName::default() },
            flow: flows.fold(Flow::default(), |sum, flow| sum + *flow),
            gateway: String::new(),
            partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            bookie_bytes: records(state, topic).map(|of| state.stored(of).on_bookies + page.open_bytes(of)).sum(),
            object_bytes: records(state, topic).map(|of| state.stored(of).in_objects).sum(),
            lag_records: seen.lags.get(&topic.name).copied(),
        }
    };
    (caller.gateway.cluster.view.read(|state| page.topics.iter().map(|topic| row(state, topic)).collect()), page.more)
}

/// One answer's worth of the topics that the caller may see.
pub(super) struct Page {
    pub topics: Vec<Arc<TopicRecord>>,
    pub more: bool,
    /// Sizes of open segments, which their owners know.
    open: BTreeMap<PartitionId, u64>,
}

impl Page {
    pub async fn of(caller: Caller<'_>, after: &str, internal: bool) -> Self {
        let (mut topics, mut open, mut more) = (Vec::new(), Vec::new(), false);
        caller.gateway.cluster.view.read(|state| {
            let (mut partitions, wanted) = (0, state.topics().filter(|topic| topic.name.as_str() > after));
            for topic in wanted.filter(|topic| may_see(caller, topic, internal)) {
                if topics.len() >= ROWS_MAX || partitions >= PARTITIONS_MAX {
                    more = true;
                    break;
                }
                partitions += topic.partitions.len();
                open.extend(records(state, topic).filter(|record| record.open.is_some()).map(|record| record.id));
                topics.push(topic.clone());
            }
        });
        Self { topics, more, open: open_segments::open_bytes(&caller.gateway.read, &open).await }
    }

    /// 0 of one that was closed meanwhile: metadata counts it then.
    pub fn open_bytes(&self, record: &PartitionRecord) -> u64 {
        record.open.as_ref().and(self.open.get(&record.id)).copied().unwrap_or(0)
    }
}

pub(super) fn records<'a>(state: &'a State, topic: &'a TopicRecord) -> impl Iterator<Item = &'a PartitionRecord> {
    topic.partitions.iter().filter_map(|id| state.partition(*id)).map(|record| &**record)
}

fn by_partition(caller: Caller<'_>, state: &State, seen: &Seen, request: &GetUsage) -> Vec<UsageRow> {
    // Rules are asked once a topic.
    let mut visible = BTreeMap::new();
    let rows = seen.partitions.iter().filter_map(|(id, flow)| {
        let record = state.partition(*id)?;
        let topic = state.live_topic(record.topic)?;
        let is_visible = *visible.entry(topic.id).or_insert_with(|| may_see(caller, topic, request.internal));
        let owner = record.owner.as_ref().filter(|_| state.has_live_owner(record));
        let gateway = owner.and_then(|owner| state.gateway(owner.gateway)).map(|gateway| gateway.name.clone());
        is_visible.then(|| UsageRow {
            name: UsageName { name: topic.name.clone(), partition: record.index, client: String::new() },
            flow: *flow,
            gateway: gateway.unwrap_or_default(),
            ..UsageRow::default()
        })
    });
    rows.collect()
}

fn by_client(seen: &Seen) -> Vec<UsageRow> {
    let row = |(client, flow): (&esker_types::usage::ClientName, &Flow)| UsageRow {
        name: UsageName { name: client.user.clone(), partition: 0, client: client.client.clone() },
        flow: *flow,
        ..UsageRow::default()
    };
    seen.clients.iter().map(row).collect()
}

fn by_gateway(state: &State, seen: &Seen) -> Vec<UsageRow> {
    let mut owned: BTreeMap<&str, u32> = BTreeMap::new();
    for record in state.partitions().filter(|record| state.has_live_owner(record)) {
        let owner = record.owner.as_ref().and_then(|owner| state.gateway(owner.gateway));
        owner.into_iter().for_each(|gateway| *owned.entry(&gateway.name).or_default() += 1);
    }
    let row = |(name, flow): (&String, &Flow)| UsageRow {
        name: UsageName { name: name.clone(), ..UsageName::default() },
        flow: *flow,
        partitions: owned.get(name.as_str()).copied().unwrap_or(0),
        ..UsageRow::default()
    };
    seen.gateways.iter().map(row).collect()
}
