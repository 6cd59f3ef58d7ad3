//! `esker topic`.

mod deleted;
mod deletions;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use esker_client::native::{MirrorTopic, TopicInfo, Usage, UsageBy, UsageRow};
use esker_client::{Client, Error, Start};
use futures_util::{StreamExt, stream};
use serde_json::json;

use super::{connect, table, top};
use crate::args::{Order, Topic};
use crate::parse;

const WRITE_QUORUM: &str = "esker.write.quorum";
/// `describe` must also work while leaders are down.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(3);
const OFFSETS_IN_FLIGHT: usize = 64;

pub async fn run(command: Topic) -> Result<()> {
    match command {
        Topic::Create { name, partitions, replication_factor, settings, dry_run, connect } => {
            let mut pairs = parse::settings(&settings)?;
            if let Some(factor) = replication_factor {
                if pairs.iter().any(|(key, _)| key == WRITE_QUORUM) {
                    bail!("--replication-factor sets {WRITE_QUORUM}: pass the flag or the config, not both");
                }
                pairs.push((WRITE_QUORUM.to_owned(), factor.to_string()));
            }
            let pairs: Vec<(&str, &str)> = pairs.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
            let admin = connect::connect(&connect).await?.admin();
            if dry_run {
                let partitions = admin.validate_create_topic(&name, partitions, &pairs).await?;
                eprintln!("would create {name} with {}", table::count(partitions, "partition"));
                return Ok(());
            }
            let created = admin.create_topic(&name, partitions, &pairs).await?;
            eprintln!("created {name} with {}", table::count(created.partitions, "partition"));
        }
        Topic::List { deleted: true, connect, output, .. } => deleted::list(&connect, output.json).await?,
        Topic::List { sort, connect, output, .. } => {
            let admin = connect::connect(&connect).await?.admin();
            let (topics, usage) = tokio::join!(admin.list_topics(false), admin.usage(UsageBy::Topic, false));
            list(&topics?, known(usage), sort, output.json);
        }
        Topic::Describe { name, connect, output } => {
            let client = connect::connect(&connect).await?;
            let metadata = client.admin().metadata(&[], false).await?;
            let topic = client.admin().describe_topic(&name).await?;
            let owner = |id: u64| metadata.gateways.iter().find(|g| g.id == id).map_or("nobody", |g| g.name.as_str());
            let mirror = match client.admin().mirror(&name).await {
                Err(error) if top::is_older(&error) => None,
                mirror => mirror?,
            };
            describe(&topic, &end_offsets(&client, &topic).await, mirror.as_ref(), owner, output.json);
        }
        Topic::Alter { name, partitions, settings, dry_run, connect } => {
            if partitions.is_none() && settings.is_empty() {
                bail!("nothing to change: give --partitions or --config");
            }
            let pairs = parse::settings(&settings)?;
            // Kafka's tools know no other way to say "back to the default".
            let (reset, set): (Vec<_>, Vec<_>) = pairs.iter().partition(|(_, value)| value.is_empty());
            let set: Vec<(&str, &str)> = set.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
            let reset: Vec<&str> = reset.iter().map(|(k, _)| k.as_str()).collect();
            let admin = connect::connect(&connect).await?.admin();
            if dry_run {
                admin.validate_alter_topic(&name, partitions.unwrap_or(0), &set, &reset).await?;
                eprintln!("would change {name}");
                return Ok(());
            }
            admin.alter_topic(&name, partitions.unwrap_or(0), &set, &reset).await?;
            eprintln!("changed {name}");
            if set.iter().any(|(key, _)| *key == "cleanup.policy")
                && let Ok(listed) = admin.deletions(&name).await
            {
                deletions::warn_of_compaction(&name, &listed);
            }
        }
        Topic::Delete { name, purge, connect } => deleted::delete(&connect, &name, purge).await?,
        Topic::Undelete { name, id, new_name, connect } => deleted::undelete(&connect, &name, id, new_name).await?,
        Topic::Purge { name, id, connect } => deleted::purge(&connect, &name, id).await?,
        Topic::UndeleteRecords(args) => deletions::undelete(args).await?,
        Topic::Deletions { name, acknowledge, connect, output } => {
            deletions::list(&connect, &name, acknowledge, output.json).await?
        }
        Topic::DeleteRecords { name, partition, before, purge, connect } => {
            let admin = connect::connect(&connect).await?.admin();
            let start = match purge {
                true => {
                    top::of_newer(admin.purge_records(&name, partition, Some(before)).await, "cannot purge records")?
                }
                false => admin.delete_records(&name, partition, Some(before)).await?,
            };
            eprintln!("{name}/{partition} starts at offset {start} now");
        }
    }
    Ok(())
}

/// What passes and what is stored, by topic. The list is there without it too.
fn known(usage: Result<Usage, Error>) -> BTreeMap<String, UsageRow> {
    match usage {
        Ok(usage) => {
            usage.silent.iter().for_each(|gateway| eprintln!("{}", top::missing(gateway)));
            usage.rows.into_iter().map(|row| (row.name.name.clone(), row)).collect()
        }
        Err(error) if top::is_older(&error) => BTreeMap::new(),
        Err(error) => {
            eprintln!("throughput and sizes are unavailable: {error}");
            BTreeMap::new()
        }
    }
}

fn list(topics: &[TopicInfo], usage: BTreeMap<String, UsageRow>, sort: Order, json: bool) {
    let mut rows: Vec<_> = topics.iter().map(|topic| (topic, usage.get(&topic.name))).collect();
    let size: Option<fn(&UsageRow) -> u64> = match sort {
        Order::Name => None,
        Order::In => Some(|row| row.flow.bytes_in),
        Order::Out => Some(|row| row.flow.bytes_out),
        Order::Bookies => Some(|row| row.bookie_bytes),
        Order::Bucket => Some(|row| row.object_bytes),
        Order::Lag => Some(|row| row.lag_records.unwrap_or(0)),
    };
    if let Some(size) = size {
        // Stable: equal ones stay in the order of their names.
        rows.sort_by_key(|(_, usage)| Reverse(usage.map(size)));
    }
    if json {
        for (topic, usage) in rows {
            let mut document = json!({ "name": topic.name, "id": id(topic), "partitions": topic.partition_count });
            if let Some(usage) = usage {
                top::add_flow(&mut document, &usage.flow);
                document["bookie_bytes"] = usage.bookie_bytes.into();
                document["bucket_bytes"] = usage.object_bytes.into();
                document["lag"] = usage.lag_records.into();
            }
            println!("{document}");
        }
        return;
    }
    let row = |(topic, usage): &(&TopicInfo, Option<&UsageRow>)| {
        let cell = |size: fn(&UsageRow) -> u64| table::pace(usage.map_or(0, size));
        vec![
            topic.name.clone(),
            topic.partition_count.to_string(),
            cell(|row| row.flow.bytes_in),
            cell(|row| row.flow.bytes_out),
            cell(|row| row.bookie_bytes),
            cell(|row| row.object_bytes),
            usage.and_then(|row| row.lag_records).map_or_else(|| "-".to_owned(), esker_display::text::number),
        ]
    };
    table::print(
        &["TOPIC", "PARTS", "IN/s", "OUT/s", "BOOKIES", "BUCKET", "LAG"],
        &rows.iter().map(row).collect::<Vec<_>>(),
    );
}

/// The high watermarks of the partitions whose leaders respond.
async fn end_offsets(client: &Client, topic: &TopicInfo) -> BTreeMap<u32, i64> {
    let admin = &client.admin();
    let request = |index| async move { (index, admin.list_offsets(&topic.name, index, Start::Latest).await) };
    let led = topic.partitions.iter().filter(|partition| partition.owner != 0).map(|partition| partition.index);
    let mut responses = stream::iter(led).map(request).buffer_unordered(OFFSETS_IN_FLIGHT);
    let (mut ends, mut cause) = (BTreeMap::new(), "no leader responded".to_owned());
    while let Ok(Some((index, response))) = tokio::time::timeout(OFFSETS_TIMEOUT, responses.next()).await {
        match response {
            Ok(offsets) => _ = ends.insert(index, offsets.high_watermark),
            Err(error) => cause = error.to_string(),
        }
    }
    if let missing @ 1.. = topic.partitions.len() - ends.len() {
        eprintln!("warning: the end offset of {} is unavailable: {cause}", table::count(missing as u64, "partition"));
    }
    ends
}

fn describe<'a>(
    topic: &TopicInfo,
    ends: &BTreeMap<u32, i64>,
    mirror: Option<&MirrorTopic>,
    owner: impl Fn(u64) -> &'a str,
    json: bool,
) {
    let mirrored_to = |index: u32| mirror?.mirrored_to.get(index as usize).copied().filter(|end| *end >= 0);
    let settings: serde_json::Map<String, serde_json::Value> =
        topic.settings.iter().map(|pair| (pair.key.clone(), pair.value.clone().into())).collect();
    if json {
        let partition = |p: &esker_wire::native::PartitionInfo| {
            json!({ "partition": p.index, "owner": owner(p.owner), "epoch": p.epoch, "log_start": p.log_start,
                "segments": p.segments, "end_offset": ends.get(&p.index) })
        };
        let partitions: Vec<_> = topic.partitions.iter().map(partition).collect();
        let mut document =
            json!({ "name": topic.name, "id": id(topic), "settings": settings, "partitions": partitions });
        if let Some(mirror) = mirror {
            let ends: Vec<_> = topic.partitions.iter().map(|p| mirrored_to(p.index)).collect();
            document["mirror"] = json!({ "state": mirror.state().name(), "source_cluster": mirror.source.cluster_id,
                "since_ms": mirror.since_ms, "mirrored_to": ends, "archive": mirror.archive });
        }
        println!("{document}");
        return;
    }
    println!("{} ({})", topic.name, id(topic));
    if let Some(mirror) = mirror {
        let (state, since) = (mirror.state().name(), table::moment(mirror.since_ms));
        let archive = if mirror.archive { "; archive" } else { "" };
        println!("  mirror of cluster {}: {state} since {since}{archive}", mirror.source.cluster_id);
    }
    for pair in &topic.settings {
        println!("  {} = {}", pair.key, if pair.value.is_empty() { r#""""# } else { &pair.value });
    }
    let row = |p: &esker_wire::native::PartitionInfo| {
        let mut cells = vec![
            p.index.to_string(),
            owner(p.owner).to_owned(),
            p.epoch.to_string(),
            p.log_start.to_string(),
            p.segments.to_string(),
        ];
        cells.extend(mirror.map(|_| mirrored_to(p.index).map_or_else(|| "-".to_owned(), |end| end.to_string())));
        cells.push(ends.get(&p.index).map_or_else(|| "-".to_owned(), i64::to_string));
        cells
    };
    let rows: Vec<_> = topic.partitions.iter().map(row).collect();
    let mut header = vec!["PARTITION", "OWNER", "EPOCH", "LOG START", "SEGMENTS"];
    header.extend(mirror.map(|_| "MIRRORED TO"));
    header.push("END OFFSET");
    table::print(&header, &rows);
}

fn id(topic: &TopicInfo) -> String {
    esker_types::TopicId::from_slice(&topic.id).map(|id| id.to_string()).unwrap_or_default()
}
