use askama::Template;
use axum::response::Response;
use esker_client::native::GroupInfo;
use esker_display::text;

use super::render;
use super::sheet::{Cell, Listing, Table};
use super::top::Top;
use crate::caller::Caller;
use crate::form::Params;
use crate::trouble::Trouble;

#[derive(Template)]
#[template(path = "groups.html")]
struct Groups {
    top: Top,
    table: Table,
}

pub async fn show(caller: Caller, Params(listing): Params<Listing>) -> Result<Response, Trouble> {
    let row = |group: &GroupInfo| {
        vec![
            name(group),
            Cell::figure(group.lag_records, text::number),
            Cell::figure(group.lag_seconds, text::spoken),
            Cell::figure(group.members, text::number),
            Cell::text(kind(group)),
            Cell::badge(state(group), if group.state == "Stable" { "good" } else { "plain" }),
        ]
    };
    let rows = find(&caller.link.groups().await?, &listing.q).into_iter().map(row).collect();
    let table =
        Table::sorted("/groups", &listing, "group", &["Group", "Lag", "Behind", "Members", "Type", "State"], rows);
    render(&Groups { top: Top::of(&caller, "groups").await, table })
}

/// Those with `part` in their names, ignoring case.
pub fn find<'a>(all: &'a [GroupInfo], part: &str) -> Vec<&'a GroupInfo> {
    let part = part.trim().to_lowercase();
    all.iter().filter(|group| group.name.to_lowercase().contains(&part)).collect()
}

pub fn name(group: &GroupInfo) -> Cell {
    let name = if group.name.is_empty() { "(no name)" } else { &group.name };
    Cell::link(name, format!("/group?name={}", text::link(&group.name)))
}

pub fn kind(group: &GroupInfo) -> &'static str {
    if group.kind == "share" { "share group" } else { "consumer group" }
}

/// What Kafka's word for a group's state means.
pub fn state(group: &GroupInfo) -> &str {
    match group.state.as_str() {
        "Empty" => "no consumers",
        "Stable" => "stable",
        "Dead" => "deleted",
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => "rebalancing",
        other => other,
    }
}
