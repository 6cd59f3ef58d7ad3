//! `esker topic delete`, `undelete`, `purge` and `list --deleted`.

use anyhow::{Context, Result};
use esker_client::UndeleteOptions;
use esker_types::TopicId;
use serde_json::json;

use crate::args::Connect;
use crate::commands::{connect, table, top};

const OLDER: &str = "cannot undelete topics";

pub async fn delete(connect: &Connect, name: &str, purge: bool) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    // An earlier deleted topic can have the same name.
    let id = admin.describe_topic(name).await.map(|topic| topic.id);
    if purge {
        let id = id?;
        admin.delete_topic(name).await?;
        match admin.purge_topic(name, Some(&id)).await {
            // An older gateway has no grace period.
            Err(error) if !top::is_older(&error) => Err(error).context(format!("{name} is deleted, but not purged"))?,
            _ => eprintln!("deleted {name} permanently"),
        }
        return Ok(());
    }
    admin.delete_topic(name).await?;
    let deleted = admin.deleted_topics().await.unwrap_or_default();
    match deleted.iter().find(|topic| id.as_ref().is_ok_and(|id| *id == topic.id)) {
        Some(topic) => {
            eprintln!("deleted {name}; `esker topic undelete {name}` restores it until {}", moment(topic.purge_ms));
        }
        None => eprintln!("deleted {name}"),
    }
    Ok(())
}

pub async fn undelete(connect: &Connect, name: &str, id: Option<TopicId>, new_name: Option<String>) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    let new_name = new_name.as_deref().unwrap_or(name);
    let options = UndeleteOptions::default().rename(new_name);
    let options = match id {
        Some(id) => options.id(&id.0),
        None => options,
    };
    top::of_newer(admin.undelete_topic(name, options).await, OLDER)?;
    eprintln!("undeleted {new_name}");
    Ok(())
}

pub async fn purge(connect: &Connect, name: &str, id: Option<TopicId>) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    top::of_newer(admin.purge_topic(name, id.as_ref().map(|id| &id.0[..])).await, OLDER)?;
    eprintln!("purged {name}");
    Ok(())
}

pub async fn list(connect: &Connect, json: bool) -> Result<()> {
    let admin = connect::connect(connect).await?.admin();
    let mut rows = Vec::new();
    for topic in top::of_newer(admin.deleted_topics().await, OLDER)? {
        let id = TopicId::from_slice(&topic.id).map(|id| id.to_string()).unwrap_or_default();
        if json {
            let document = json!({ "name": topic.name, "id": id, "partitions": topic.partitions,
                "deleted_ms": topic.deleted_ms, "purge_ms": topic.purge_ms });
            println!("{document}");
        }
        rows.push(vec![topic.name, id, topic.partitions.to_string(), moment(topic.deleted_ms), moment(topic.purge_ms)]);
    }
    if !json {
        table::print(&["TOPIC", "ID", "PARTS", "DELETED", "PURGED AT"], &rows);
    }
    Ok(())
}

pub fn moment(ms: i64) -> String {
    table::moment(ms / 1_000 * 1_000)
}
