use askama::Template;
use axum::response::Response;
use esker_client::native::{Usage, UsageRow};
use serde::Deserialize;

use super::tabs::{self, Tab};
use super::top::Top;
use super::{Pager, render};
use crate::caller::Caller;
use crate::form::Params;
use crate::link::Topic;
use crate::text;
use crate::trouble::Trouble;

pub const TOPICS_MAX: usize = 100;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Asked {
    /// Part of a name.
    pub q: String,
    pub page: usize,
    /// Esker's own topics too.
    pub internal: bool,
}

#[derive(Template)]
#[template(path = "topics.html")]
struct Topics {
    top: Top,
    tabs: Vec<Tab>,
    asked: Asked,
    topics: Vec<(Topic, [String; 5])>,
    found: usize,
    all: usize,
    pager: Pager,
}

pub async fn show(caller: Caller, Params(asked): Params<Asked>) -> Result<Response, Trouble> {
    let (all, usage) = tokio::join!(caller.link.topics(), caller.link.glance(async |link| link.usage().await));
    let all = all?;
    let found = find(&all, &asked.q, asked.internal);
    let pager = Pager::new(asked.page, found.len(), TOPICS_MAX);
    let row = |topic: &&Topic| ((*topic).clone(), numbers(usage.as_deref(), &topic.name));
    let topics = pager.cut(&found, TOPICS_MAX).iter().map(row).collect();
    let all = all.iter().filter(|topic| asked.internal || !topic.internal).count();
    let tabs = tabs::of_topics("/topics");
    render(&Topics { top: Top::of(&caller, "topics").await, tabs, found: found.len(), all, topics, asked, pager })
}

/// In, out, on bookies, in the bucket, and lag. A dash for nothing, a question mark for what is not known.
fn numbers(usage: Option<&Usage>, topic: &str) -> [String; 5] {
    let rows = usage.map_or(&[][..], |usage| &usage.rows);
    let Ok(at) = rows.binary_search_by(|row| row.name.name.as_str().cmp(topic)) else {
        return ["?"; 5].map(str::to_owned);
    };
    let UsageRow { flow, bookie_bytes, object_bytes, lag_records, .. } = rows[at];
    let size = |bytes: u64| (bytes > 0).then(|| text::bytes(bytes));
    let cells = [
        size(flow.bytes_in),
        size(flow.bytes_out),
        size(bookie_bytes),
        size(object_bytes),
        lag_records.map(text::number),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "–".to_owned()))
}

/// Those with `part` in their names, whatever its case.
pub fn find<'a>(all: &'a [Topic], part: &str, internal: bool) -> Vec<&'a Topic> {
    let part = part.trim().to_lowercase();
    let fits = |topic: &&Topic| {
        (internal || !topic.internal) && (part.is_empty() || topic.name.to_lowercase().contains(&part))
    };
    all.iter().filter(fits).collect()
}
