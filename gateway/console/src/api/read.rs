use std::time::SystemTime;

use axum::extract::Path;
use axum::response::Response;
use esker_client::PartitionLag;
use esker_client::native::{ClusterStatus, GroupInfo, SegmentInfo};
use esker_display::events::now_ms;
use esker_display::record;
use esker_display::start::typed;
use esker_types::{ClusterId, ConditionInfo};
use serde::Deserialize;
use serde_json::{Value, json};

use super::answer;
use crate::caller::Caller;
use crate::draw::segments::state;
use crate::form::Params;
use crate::pages::{Pager, TOPICS_MAX, find_groups, find_topics};
use crate::records::{At, RECORDS_MAX, read, whole};
use crate::segments::newest;
use crate::trouble::Trouble;

const GROUPS_MAX: usize = 50;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Listed {
    /// Part of a name.
    q: String,
    page: usize,
    internal: bool,
    /// One group, with members and partitions.
    name: Option<String>,
}

pub async fn check(caller: Caller) -> Result<Response, Trouble> {
    let conditions: Vec<_> = caller.link.client.admin().check().await?.conditions.iter().map(condition).collect();
    Ok(answer(&json!({ "person_needed": !conditions.is_empty(), "conditions": conditions })))
}

fn condition(of: &ConditionInfo) -> Value {
    json!({ "code": of.code, "severity": of.severity().name(), "subject": of.subject,
        "since_ms": now_ms().saturating_sub_unsigned(of.age_ms), "title": of.title, "what": of.what, "harm": of.harm,
        "next": of.next, "node": of.node })
}

pub async fn events(caller: Caller) -> Result<Response, Trouble> {
    Ok(answer(&json!({ "events": *caller.link.events().await? })))
}

pub async fn bill(caller: Caller, Params(asked): Params<Listed>) -> Result<Response, Trouble> {
    let bill = caller.link.bill().await?;
    let pager = Pager::new(asked.page, bill.rows.len(), TOPICS_MAX);
    let rows: Vec<_> =
        pager.cut(&bill.rows, TOPICS_MAX).iter().map(|row| esker_display::bill::document(&bill, row)).collect();
    Ok(answer(&json!({ "topics": rows, "silent": bill.silent, "page": pager.page, "pages": pager.pages })))
}

pub async fn nodes(caller: Caller) -> Result<Response, Trouble> {
    Ok(answer(&document(&*caller.link.status().await?)))
}

fn document(status: &ClusterStatus) -> Value {
    let metadata = status
        .metadata
        .iter()
        .map(|m| json!({ "name": m.name, "address": m.address, "leader": m.leader, "voter": m.voter, "live": m.live }));
    let bookies = status.bookies.iter().map(|b| {
        json!({ "id": b.id, "name": b.name, "address": b.address, "zone": b.zone, "state": b.state, "segments": b.segments })
    });
    let gateways = status.gateways.iter().map(|g| {
        json!({ "id": g.id, "name": g.name, "addresses": g.addresses, "kafka": g.kafka, "zone": g.zone, "live": g.live,
            "draining": g.draining, "partitions": g.partitions })
    });
    json!({ "cluster_id": ClusterId::from_slice(&status.cluster_id).map(|id| id.to_string()), "version": status.version,
        "metadata": metadata.collect::<Vec<_>>(), "bookies": bookies.collect::<Vec<_>>(),
        "gateways": gateways.collect::<Vec<_>>(), "topics": status.topics, "partitions": status.partitions,
        "ownerless": status.ownerless, "bytes": { "bookies": status.bookie_bytes, "objects": status.object_bytes } })
}

pub async fn topics(caller: Caller, Params(asked): Params<Listed>) -> Result<Response, Trouble> {
    let all = caller.link.topics().await?;
    let found = find_topics(&all, &asked.q, asked.internal);
    let pager = Pager::new(asked.page, found.len(), TOPICS_MAX);
    let topic = |topic: &&crate::link::Topic| {
        json!({ "name": topic.name, "internal": topic.internal, "partitions": topic.partitions,
            "ownerless": topic.ownerless, "segments": topic.segments })
    };
    let topics: Vec<_> = pager.cut(&found, TOPICS_MAX).iter().map(topic).collect();
    Ok(answer(&json!({ "topics": topics, "found": found.len(), "page": pager.page, "pages": pager.pages })))
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Part {
    partition: u32,
    from: String,
    max: Option<usize>,
}

pub async fn segments(
    caller: Caller,
    Path(topic): Path<String>,
    Params(part): Params<Part>,
) -> Result<Response, Trouble> {
    let admin = caller.link.client.admin();
    let (segments, older) = newest(&admin, &topic, part.partition).await?;
    let segments: Vec<_> = segments.iter().map(segment).collect();
    Ok(answer(&json!({ "segments": segments, "older": older })))
}

fn segment(of: &SegmentInfo) -> Value {
    json!({ "segment": of.n, "state": state(of), "epoch": of.epoch, "base_offset": of.base_offset,
        "end_offset": (of.end_offset >= 0).then_some(of.end_offset), "bytes": of.bytes, "bookies": of.bookies,
        "in_objects": of.in_objects, "object": (!of.object.is_empty()).then_some(&of.object),
        "write_quorum": of.write_quorum, "ack_quorum": of.ack_quorum, "opened_ms": of.opened_ms,
        "closed_ms": (of.closed_ms > 0).then_some(of.closed_ms) })
}

pub async fn records(
    caller: Caller,
    Path(topic): Path<String>,
    Params(part): Params<Part>,
) -> Result<Response, Trouble> {
    let at = typed(&part.from, SystemTime::now()).map_err(Trouble::bad)?.map_or(At::Newest, At::From);
    let max = part.max.unwrap_or(RECORDS_MAX);
    let page = read(&caller.link.client, &topic, part.partition, at, max).await?;
    whole(&topic, part.partition, &page.records)?;
    let records: Vec<_> = page.records.iter().map(record::fields).collect();
    Ok(answer(
        &json!({ "log_start": page.log_start, "high_watermark": page.end, "next": page.next, "records": records }),
    ))
}

pub async fn groups(caller: Caller, Params(asked): Params<Listed>) -> Result<Response, Trouble> {
    if let Some(name) = &asked.name {
        return group(&caller, name).await;
    }
    let all = caller.link.groups().await?;
    let found = find_groups(&all, &asked.q);
    let pager = Pager::new(asked.page, found.len(), GROUPS_MAX);
    let group = |group: &&GroupInfo| {
        json!({ "group": group.name, "state": group.state, "protocol": group.kind, "members": group.members,
            "lag": group.lag_records, "lag_seconds": group.lag_seconds })
    };
    let groups: Vec<_> = pager.cut(&found, GROUPS_MAX).iter().map(group).collect();
    Ok(answer(&json!({ "groups": groups, "found": found.len(), "page": pager.page, "pages": pager.pages })))
}

async fn group(caller: &Caller, name: &str) -> Result<Response, Trouble> {
    let admin = caller.link.client.admin();
    let described = admin.describe_group(name).await?;
    let places = admin.group_lag(&described).await?;
    let info = described.group.unwrap_or_default();
    let members = described.members.iter().map(|m| {
        json!({ "member": m.id, "instance": m.instance, "client": m.client_id, "host": m.host, "partitions": m.assigned_count })
    });
    let partitions = places.iter().map(|p| {
        json!({ "topic": p.topic, "partition": p.partition, "offset": p.committed.as_ref().map(|at| at.offset),
            "log_start": p.log.as_ref().map(|log| log.log_start),
            "high_watermark": p.log.as_ref().map(|log| log.high_watermark), "lag": p.lag(),
            "member": p.member.and_then(|number| described.members.get(number)).map(|m| &m.id) })
    });
    Ok(answer(&json!({ "group": info.name, "state": info.state, "protocol": info.kind,
        "lag": places.iter().filter_map(PartitionLag::lag).sum::<i64>(), "members": members.collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>() })))
}
