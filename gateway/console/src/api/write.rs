use std::time::SystemTime;

use axum::extract::Path;
use axum::response::Response;
use bytes::Bytes;
use esker_client::Start;
use esker_display::start::typed;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::answer;
use crate::caller::Caller;
use crate::trouble::Trouble;

fn parse<T: DeserializeOwned>(body: &Bytes) -> Result<T, Trouble> {
    serde_json::from_slice(body).map_err(|error| Trouble::bad(format!("invalid request body: {error}")))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Move {
    partition: u32,
    /// Name of a gateway.
    to: String,
}

pub async fn move_partition(caller: Caller, Path(topic): Path<String>, body: Bytes) -> Result<Response, Trouble> {
    let Move { partition, to } = parse(&body)?;
    let moved = caller.link.client.admin().move_partition(&topic, partition, &to).await?;
    Ok(answer(
        &json!({ "topic": topic, "partition": partition, "from": moved.from, "to": moved.to, "epoch": moved.epoch,
        "pause_ms": moved.pause_us as f64 / 1e3 }),
    ))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    group: String,
    to: String,
    /// `TOPIC` or `TOPIC/PARTITION`; none: all that the group has offsets of.
    #[serde(default)]
    topics: Vec<String>,
    #[serde(default)]
    dry_run: bool,
}

pub async fn reset(caller: Caller, body: Bytes) -> Result<Response, Trouble> {
    let Reset { group, to, topics, dry_run } = parse(&body)?;
    let start = typed(&to, SystemTime::now()).map_err(Trouble::bad)?.unwrap_or(Start::Latest);
    let admin = caller.link.client.admin();
    let moves = admin.plan_offset_reset(&group, start, &topics).await?.moves;
    if !dry_run {
        admin.apply_offset_reset(&group, &moves).await?;
        caller.link.refresh_lists();
    }
    let offsets =
        moves.iter().map(|m| json!({ "topic": m.topic, "partition": m.partition, "from": m.from, "to": m.to }));
    Ok(answer(&json!({ "group": group, "done": !dry_run, "offsets": offsets.collect::<Vec<_>>() })))
}
