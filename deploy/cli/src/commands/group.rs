//! `esker group`: consumer groups, how far they are, and setting them back.

use std::cmp::Reverse;
use std::time::Duration;

use anyhow::Result;
use esker_client::{OffsetChange, PartitionLag, ResetPlan, Start};
use esker_display::text;
use esker_types::condition::Spoken;
use esker_wire::native::{DescribedGroup, GroupInfo, GroupMember};
use serde_json::{Value, json};

use super::{connect, table};
use crate::args::Group;

pub async fn run(command: Group) -> Result<()> {
    match command {
        Group::List { connect, output } => {
            let mut groups = connect::connect(&connect).await?.admin().list_groups().await?;
            // Stable: equal ones stay in the order of their names.
            groups.sort_by_key(|group| Reverse((group.lag_seconds, group.lag_records)));
            list(&groups, output.json);
            Ok(())
        }
        Group::Describe { group, connect, output } => {
            let admin = connect::connect(&connect).await?.admin();
            let described = admin.describe_group(&group).await?;
            let places = admin.group_lag(&described).await?;
            describe(&described, &places, output.json);
            Ok(())
        }
        Group::Delete { group, connect } => {
            connect::connect(&connect).await?.admin().delete_group(&group).await?;
            eprintln!("deleted group {group}");
            Ok(())
        }
        Group::ResetOffsets { group, to, topics, dry_run, connect, output } => {
            let admin = connect::connect(&connect).await?.admin();
            let ResetPlan { moves, gone, .. } = admin.plan_offset_reset(&group, to, &topics).await?;
            for (topic, partition) in gone {
                eprintln!("skipped {topic}/{partition}, which no longer exists");
            }
            if !dry_run {
                admin.apply_offset_reset(&group, &moves).await?;
            }
            show_moves(&moves, to, output.json);
            let done = if dry_run { "would be set" } else { "set" };
            eprintln!("{} of group {group} {done}", text::count(moves.len(), "offset"));
            Ok(())
        }
    }
}

fn list(groups: &[GroupInfo], json: bool) {
    if json {
        for group in groups {
            println!("{}", listed(group));
        }
        return;
    }
    let dash = || "-".to_owned();
    let row = |group: &GroupInfo| {
        let behind = group.lag_seconds.map(|seconds| Spoken(Duration::from_secs(seconds)).to_string());
        vec![
            group.name.clone(),
            group.state.clone(),
            group.kind.clone(),
            group.members.map_or_else(dash, |members| members.to_string()),
            group.lag_records.map_or_else(dash, text::number),
            behind.unwrap_or_else(dash),
        ]
    };
    let rows: Vec<_> = groups.iter().map(row).collect();
    table::print(&["GROUP", "STATE", "PROTOCOL", "MEMBERS", "LAG", "BEHIND"], &rows);
}

pub fn listed(group: &GroupInfo) -> Value {
    let mut document = head(group);
    document["members"] = group.members.into();
    document["lag"] = group.lag_records.into();
    document["behind_seconds"] = group.lag_seconds.into();
    document
}

fn head(group: &GroupInfo) -> Value {
    json!({ "group": group.name, "state": group.state, "protocol": group.kind, "type": group.protocol_type })
}

fn describe(described: &DescribedGroup, places: &[PartitionLag], json: bool) {
    let group = described.group.clone().unwrap_or_default();
    let reader = |p: &PartitionLag| p.member.and_then(|number| described.members.get(number));
    if json {
        let member = |m: &GroupMember| {
            json!({ "member": m.id, "instance": m.instance, "client": m.client_id, "host": m.host,
                "partitions": m.assigned_count })
        };
        let place = |p: &PartitionLag| {
            json!({ "topic": p.topic, "partition": p.partition, "offset": p.committed.as_ref().map(|at| at.offset),
                "log_start": p.log.as_ref().map(|log| log.log_start),
                "high_watermark": p.log.as_ref().map(|log| log.high_watermark), "lag": p.lag(),
                "metadata": p.committed.as_ref().map(|at| at.metadata.as_str()), "member": reader(p).map(|m| &m.id) })
        };
        let mut document = head(&group);
        document["assignor"] = described.assignor.as_str().into();
        document["lag"] = places.iter().filter_map(PartitionLag::lag).sum::<i64>().into();
        document["members"] = described.members.iter().map(member).collect();
        document["partitions"] = places.iter().map(place).collect();
        println!("{document}");
        return;
    }
    let assignor = if described.assignor.is_empty() { "-" } else { &described.assignor };
    let members = text::count(described.members.len(), "member");
    println!("{}: {}, {} protocol, assignor {assignor}, {members}", group.name, group.state, group.kind);
    let text = |number: Option<i64>| number.map_or_else(|| "-".to_owned(), |n| n.to_string());
    let row = |p: &PartitionLag| {
        vec![
            p.topic.to_owned(),
            p.partition.to_string(),
            text(p.committed.as_ref().map(|at| at.offset)),
            text(p.log.as_ref().map(|log| log.high_watermark)),
            text(p.lag()),
            reader(p).map_or("-", |m| m.instance.as_deref().unwrap_or(&m.client_id)).to_owned(),
            reader(p).map_or("-", |m| &m.host).to_owned(),
        ]
    };
    let rows: Vec<_> = places.iter().map(row).collect();
    table::print(&["TOPIC", "PARTITION", "OFFSET", "END", "LAG", "MEMBER", "HOST"], &rows);
}

pub(super) fn show_moves(moves: &[OffsetChange], to: Start, json: bool) {
    if let Start::Offset(offset) = to {
        for m in moves.iter().filter(|m| m.to != offset) {
            eprintln!("{}/{}: offset {offset} is not in the log, {} is the nearest", m.topic, m.partition, m.to);
        }
    }
    if json {
        for m in moves {
            println!("{}", json!({ "topic": m.topic, "partition": m.partition, "from": m.from, "to": m.to }));
        }
        return;
    }
    let row = |m: &OffsetChange| {
        let from = m.from.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        vec![m.topic.clone(), m.partition.to_string(), from, m.to.to_string()]
    };
    table::print(&["TOPIC", "PARTITION", "FROM", "TO"], &moves.iter().map(row).collect::<Vec<_>>());
}
