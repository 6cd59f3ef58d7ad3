//! What topics cost in a month: what they store now, and what they consume at the pace of the last hour.

use esker_gateway_data::security::auth::Resource;
use esker_gateway_data::telemetry::usage::Lately;
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{PartitionRecord, State, TopicRecord};
use esker_types::TopicId;
use esker_types::error::ErrorInfo;
use esker_wire::native::{Amounts, Bill, BillRow, GetBill};

use super::Caller;
use super::usage::{Page, records};

/// As clouds reckon it.
const MONTH_SECONDS: f64 = 730.0 * 3_600.0;

pub async fn get(caller: Caller<'_>, request: GetBill) -> Result<Bill, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Cluster)?;
    let gateway = caller.gateway;
    let (lately, page) = tokio::join!(gateway.telemetry.everywhere.consumed(), Page::of(caller, &request.after, true));
    let shared = BillRow { topic: String::new(), amounts: in_a_month(&lately, TopicId::default()) };
    let mut rows = Vec::from_iter((request.after.is_empty() && shared.amounts != Amounts::default()).then_some(shared));
    if request.after.is_empty() {
        rows.extend(gateway.cluster.view.read(deleted_topics));
    }
    gateway.cluster.view.read(|state| rows.extend(page.topics.iter().map(|topic| row(state, topic, &page, &lately))));
    Ok(Bill {
        rows,
        more: page.more,
        prices: gateway.config.prices.given(),
        measured_seconds: lately.seconds as u64,
        silent: lately.silent,
    })
}

fn row(state: &State, topic: &TopicRecord, page: &Page, lately: &Lately) -> BillRow {
    let on_disks = |record: &PartitionRecord| {
        let copies = record.open.as_ref().map_or(0, |open| open.members.len() as u64);
        state.stored(record).on_disks + copies * page.open_bytes(record)
    };
    let amounts = Amounts {
        disk_bytes: records(state, topic).map(on_disks).sum(),
        bucket_bytes: records(state, topic).map(|record| state.stored(record).compressed).sum(),
        ..in_a_month(lately, topic.id)
    };
    BillRow { topic: topic.name.clone(), amounts }
}

/// One row for the storage of all deleted topics in their grace period. No topic can have its name.
fn deleted_topics(state: &State) -> Option<BillRow> {
    let mut amounts = Amounts::default();
    for stored in state.trashed_topics().flat_map(|topic| records(state, topic)).map(|record| state.stored(record)) {
        amounts.disk_bytes += stored.on_disks;
        amounts.bucket_bytes += stored.compressed;
    }
    (amounts != Amounts::default()).then(|| BillRow { topic: "(deleted topics)".to_owned(), amounts })
}

fn in_a_month(lately: &Lately, topic: TopicId) -> Amounts {
    let month = lately.topics.get(&topic).copied().unwrap_or_default() * (MONTH_SECONDS / lately.seconds.max(1.0));
    Amounts {
        bucket_writes: month.bucket_writes as u64,
        bucket_reads: month.bucket_reads as u64,
        cross_zone_bytes: month.cross_zone_bytes as u64,
        ..Amounts::default()
    }
}
