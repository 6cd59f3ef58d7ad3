use askama::Template;
use axum::response::Response;
use esker_client::native::{Usage, UsageRow};
use esker_display::text;
use serde::Deserialize;

use super::render;
use super::sheet::{Cell, Listing, Table};
use super::tabs::{self, Tab};
use super::top::Top;
use crate::caller::Caller;
use crate::form::Params;
use crate::link::Topic;
use crate::trouble::Trouble;

pub const TOPICS_MAX: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Asked {
    /// Part of a name.
    pub q: String,
    /// Esker's own topics too.
    pub internal: bool,
}

#[derive(Template)]
#[template(path = "topics.html")]
struct Topics {
    top: Top,
    tabs: Vec<Tab>,
    asked: Asked,
    table: Table,
    found: usize,
    all: usize,
}

pub async fn show(
    caller: Caller,
    Params(asked): Params<Asked>,
    Params(listing): Params<Listing>,
) -> Result<Response, Trouble> {
    let (all, usage) = tokio::join!(caller.link.topics(), caller.link.glance(async |link| link.usage().await));
    let all = all?;
    let found = find(&all, &asked.q, asked.internal);
    let columns = ["Topic", "Partitions", "In/s", "Out/s", "On bookies", "Offloaded", "Lag", "Segments", "State"];
    let rows = found.iter().map(|topic| row(topic, usage.as_deref())).collect();
    let table = Table::sorted(&format!("/topics?internal={}", asked.internal), &listing, "topic", &columns, rows);
    let all = all.iter().filter(|topic| asked.internal || !topic.internal).count();
    let tabs = tabs::of_topics("/topics");
    render(&Topics { top: Top::of(&caller, "topics").await, tabs, found: found.len(), all, table, asked })
}

fn row(topic: &Topic, usage: Option<&Usage>) -> Vec<Cell> {
    let state = match topic.ownerless {
        0 => Cell::badge("online", "good"),
        count => Cell::badge(&format!("{} without a leader", text::number(count)), "bad"),
    };
    let name = Cell::link(&topic.name, format!("/topics/{}", text::link(&topic.name)));
    [name, Cell::number(topic.partitions)]
        .into_iter()
        .chain(numbers(usage, &topic.name))
        .chain([Cell::number(topic.segments), state])
        .collect()
}

/// In, out, on bookies, in the bucket, and lag. A dash for nothing, a question mark for what is not known.
fn numbers(usage: Option<&Usage>, topic: &str) -> [Cell; 5] {
    let rows = usage.map_or(&[][..], |usage| &usage.rows);
    let Ok(at) = rows.binary_search_by(|row| row.name.name.as_str().cmp(topic)) else {
        return ["?"; 5].map(|unknown| Cell::ranked(unknown, -1_i64));
    };
    let UsageRow { flow, bookie_bytes, object_bytes, lag_records, .. } = rows[at];
    let size = |bytes: u64| Cell::figure((bytes > 0).then_some(bytes), text::bytes);
    [
        size(flow.bytes_in),
        size(flow.bytes_out),
        size(bookie_bytes),
        size(object_bytes),
        Cell::figure(lag_records, text::number),
    ]
}

/// Those with `part` in their names, whatever its case.
pub fn find<'a>(all: &'a [Topic], part: &str, internal: bool) -> Vec<&'a Topic> {
    let part = part.trim().to_lowercase();
    let fits = |topic: &&Topic| {
        (internal || !topic.internal) && (part.is_empty() || topic.name.to_lowercase().contains(&part))
    };
    all.iter().filter(fits).collect()
}
