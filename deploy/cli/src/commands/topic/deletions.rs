//! `esker topic deletions` and `undelete-records`.

use anyhow::Result;
use esker_client::Admin;
use esker_client::native::{self, CommittedOffset, Deletion, Deletions, MirrorState};
use esker_display::text::{count, on_a_line};
use futures_util::{StreamExt, stream};
use serde_json::json;

use super::deleted::moment;
use crate::args::{Connect, UndeleteRecords};
use crate::commands::{connect, table, top};

/// Groups that are described concurrently.
const GROUPS_AT_ONCE: usize = 16;

pub async fn list(connect: &Connect, name: &str, acknowledge: bool, json: bool) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    let listed = top::of_newer(admin.deletions(name).await, "does not record deletions")?;
    if json {
        for entry in &listed.entries {
            let document = json!({ "topic": name, "partition": entry.partition, "from": entry.from, "to": entry.to,
                "cause": entry.cause, "principal": entry.principal, "retention_ms": entry.retention_ms,
                "retention_bytes": entry.retention_bytes, "first_ms": entry.first_ms, "last_ms": entry.last_ms,
                "undeletable_from": entry.undeletable_from, "undeletable_until_ms": entry.undeletable_until_ms,
                "unacknowledged": entry.unacknowledged, "detail": entry.detail });
            println!("{document}");
        }
    } else {
        let rows: Vec<_> = listed.entries.iter().map(row).collect();
        table::print(&["PARTITION", "OFFSETS", "CAUSE", "BY", "LAST", "CAN BE UNDELETED"], &rows);
    }
    warn_of_compaction(name, &listed);
    if acknowledge {
        admin.acknowledge_deletions(name).await?;
        eprintln!("acknowledged the deletions of {name}");
    }
    Ok(())
}

fn row(entry: &Deletion) -> Vec<String> {
    let from = entry.undeletable_from.map(|from| format!("from {from} ")).unwrap_or_default();
    let cells = [
        entry.partition.map(|index| index.to_string()),
        entry.partition.map(|_| format!("[{}, {})", entry.from, entry.to)),
        Some(format!("{}{}", entry.cause, if entry.unacknowledged { " (unacknowledged)" } else { "" })),
        Some(on_a_line(&entry.origin()).into_owned()).filter(|origin| !origin.is_empty()),
        (entry.last_ms > 0).then(|| moment(entry.last_ms)),
        entry.undeletable_until_ms.map(|until| format!("{from}until {}", moment(until))),
    ];
    cells.into_iter().map(|cell| cell.unwrap_or_else(|| "-".to_owned())).collect()
}

pub fn warn_of_compaction(name: &str, listed: &Deletions) {
    if let Some(at) = listed.compaction_starts_ms {
        eprintln!(
            "compaction of {name} starts at {} and cannot be undone; to start it sooner, lower max.compaction.lag.ms",
            moment(at)
        );
    }
}

pub async fn undelete(args: UndeleteRecords) -> Result<()> {
    let (admin, name) = (connect::connect(&args.connect).await?.admin(), &args.name);
    let mut request = native::UndeleteRecords::new(name);
    (request.partition, request.from, request.skip_expired) = (args.partition, args.from, args.skip_expired);
    let undeleted = top::of_newer(admin.undelete_records(&request).await, "cannot undelete records")?;
    if undeleted.skipped > 0 {
        eprintln!("skipped {} that retention would delete again", count(undeleted.skipped, "offset"));
    }
    if undeleted.partitions == 0 {
        eprintln!("{name} has no records to undelete: see `esker topic deletions {name}`");
        return Ok(());
    }
    eprintln!(
        "undeleted {} in {} of {name}",
        count(undeleted.offsets, "offset"),
        count(undeleted.partitions, "partition")
    );
    if let Err(error) = report_consumers(&admin, name, args.partition).await {
        eprintln!("consumers keep their positions, but cannot be listed: {error}");
    }
    Ok(())
}

/// Names the consumers that will not read the undeleted records, and a mirror that can delete them again.
async fn report_consumers(admin: &Admin, name: &str, partition: Option<u32>) -> Result<()> {
    if admin.mirror(name).await?.is_some_and(|mirror| mirror.state() == MirrorState::Following) {
        eprintln!("{name} is a mirror: without keep-history it deletes the records that its source lacks again");
    }
    let starts = admin.describe_topic(name).await?.partitions;
    let is_past = |at: &CommittedOffset| {
        let start = usize::try_from(at.partition).ok().and_then(|index| starts.get(index));
        let start = start.filter(|start| at.topic == name && partition.is_none_or(|index| index == start.index));
        start.is_some_and(|start| at.offset > start.log_start)
    };
    let groups = stream::iter(admin.list_groups().await?);
    let mut groups = groups
        .map(|group| async move { (admin.describe_group(&group.name).await, group.name) })
        .buffered(GROUPS_AT_ONCE);
    while let Some((described, group)) = groups.next().await {
        let group = on_a_line(&group);
        match described {
            Ok(described) if !described.offsets.iter().any(is_past) => {}
            Ok(_) => eprintln!("group {group} keeps its offsets; to read the records, use `esker group reset-offsets`"),
            Err(error) => eprintln!("cannot read the offsets of group {group}: {error}"),
        }
    }
    for subscription in admin.list_subscriptions(Some(name)).await? {
        eprintln!("subscription {} keeps its position", on_a_line(&subscription.name));
    }
    Ok(())
}
