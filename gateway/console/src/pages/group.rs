use std::time::SystemTime;

use askama::Template;
use axum::Extension;
use axum::response::Response;
use esker_client::native::{GroupInfo, GroupMember};
use esker_client::{OffsetChange, PartitionLag, Start};
use esker_display::start::typed;
use esker_display::text::{link, number};
use serde::Deserialize;

use super::sheet::{Cell, Listing, Panel, Sheet, Table};
use super::top::Top;
use super::{render, see_other, tabs};
use crate::caller::Caller;
use crate::draw::chart::Chart;
use crate::form::{Form, Params};
use crate::history::Subject;
use crate::trouble::Trouble;

/// Rows of a preview.
const ROWS_MAX: usize = 500;

#[derive(Deserialize)]
pub struct Which {
    name: String,
}

#[derive(Template)]
#[template(path = "group.html")]
struct Group {
    top: Top,
    name: String,
    info: GroupInfo,
    members: Table,
    places: Table,
    /// None: it has not said yet how far it is.
    lag: Option<i64>,
    charts: Vec<Chart>,
}

pub async fn show(
    caller: Caller,
    Params(Which { name }): Params<Which>,
    Params(listing): Params<Listing>,
) -> Result<Response, Trouble> {
    let admin = caller.link.client.admin();
    let described = admin.describe_group(&name).await?;
    let places = admin.group_lag(&described).await?;
    let (info, members, lag) = (described.group.unwrap_or_default(), described.members, sum(&places));
    let url = format!("/group?name={}", link(&name));
    let columns = [
        "Partition",
        "Lag",
        if info.kind == "share" { "Start offset" } else { "Committed offset" },
        "End offset",
        "Consumer",
    ];
    let rows = places.iter().map(|place| partition_row(&info, &members, place)).collect();
    let places = Table::sorted(&url, &listing, "partition", &columns, rows);
    let rows = members.iter().map(member_row).collect();
    let members = Table::sorted(&url, &listing, "member", &["Client", "Host", "Partitions", "Id"], rows);
    let charts = Chart::of_group(&caller.link.history(Subject::Group(&name)));
    render(&Group { top: Top::of(&caller, "groups").await, name, info, members, places, lag, charts })
}

pub async fn confirm_delete(caller: Caller, Params(Which { name }): Params<Which>) -> Result<Response, Trouble> {
    let panel = Panel::new("Delete the group", format!("/group/delete?name={}", link(&name)), "Delete group")
        .intro("This deletes the committed offsets, and cannot be undone. The group must have no members.")
        .dangerous();
    let sheet = Sheet::new(&caller, "groups", format!("Delete group {name}?")).await;
    render(&sheet.under("Groups", "/groups").under(&name, &format!("/group?name={}", link(&name))).panel(panel))
}

pub async fn delete(caller: Caller, Params(Which { name }): Params<Which>) -> Result<Response, Trouble> {
    caller.link.client.admin().delete_group(&name).await?;
    caller.link.refresh_lists();
    Ok(see_other("/groups"))
}

/// None: nothing is committed.
pub fn sum(places: &[PartitionLag]) -> Option<i64> {
    places.iter().filter_map(PartitionLag::lag).reduce(i64::saturating_add)
}

fn partition_row(group: &GroupInfo, members: &[GroupMember], place: &PartitionLag) -> Vec<Cell> {
    let to = match group.kind == "share" {
        true => tabs::subscription_url(&place.topic, &group.name, ""),
        false => format!("/topics/{}?partition={}", link(&place.topic), place.partition),
    };
    let member = place.member.and_then(|at| members.get(at));
    vec![
        Cell { to: place.log.is_some().then_some(to), ..Cell::text(format!("{}/{}", place.topic, place.partition)) },
        Cell::figure(place.lag(), number),
        Cell::figure(place.committed.as_ref().map(|at| at.offset), number),
        place.log.as_ref().map_or_else(|| Cell::ranked("deleted", -1_i64), |log| Cell::number(log.high_watermark)),
        Cell::text(member.map_or("none", |member| member.instance.as_deref().unwrap_or(&member.client_id))),
    ]
}

fn member_row(member: &GroupMember) -> Vec<Cell> {
    let instance = member.instance.as_ref().map(|instance| format!(" ({instance})")).unwrap_or_default();
    let client = Cell::text(format!("{}{instance}", member.client_id));
    vec![client, Cell::text(&member.host), Cell::number(member.assigned_count), Cell::text(&member.id)]
}

#[derive(Deserialize)]
pub struct Wanted {
    name: String,
    #[serde(default)]
    to: String,
}

#[derive(Template)]
#[template(path = "reset.html")]
struct Preview {
    top: Top,
    name: String,
    to: String,
    moves: Vec<OffsetChange>,
    /// For the form: exactly these offsets are set, whatever is written meanwhile.
    plan: String,
}

pub async fn preview(caller: Caller, Params(Wanted { name, to }): Params<Wanted>) -> Result<Response, Trouble> {
    let start = typed(&to, SystemTime::now()).map_err(Trouble::bad)?.unwrap_or(Start::Latest);
    let moves = caller.link.client.admin().plan_offset_reset(&name, start, &[]).await?.moves;
    let plan = moves.iter().map(|m| format!("{} {} {}\n", m.topic, m.partition, m.to)).collect();
    render(&Preview { top: Top::of(&caller, "groups").await, name, to, moves, plan })
}

impl Preview {
    fn shown(&self) -> &[OffsetChange] {
        &self.moves[..self.moves.len().min(ROWS_MAX)]
    }
}

/// What a group has more or less to read after a reset.
pub fn change(of: &OffsetChange) -> String {
    match of.from.map(|from| from.saturating_sub(of.to)) {
        None => "new".to_owned(),
        Some(0) => "unchanged".to_owned(),
        Some(again @ 1..) => format!("{} again", number(again)),
        Some(skipped) => format!("{} skipped", number(skipped.saturating_neg())),
    }
}

#[derive(Template)]
#[template(path = "done.html")]
struct Done {
    top: Top,
    title: String,
    said: String,
    back: String,
    word: &'static str,
}

pub async fn reset(caller: Caller, Extension(form): Extension<Form>) -> Result<Response, Trouble> {
    let (name, plan) = (form.need("name")?, form.need("plan")?);
    let moves = plan.lines().map(|line| planned(line).ok_or_else(|| Trouble::bad("the plan does not parse")));
    let moves = moves.collect::<Result<Vec<_>, _>>()?;
    if moves.is_empty() {
        return Err(Trouble::bad("there is nothing to set"));
    }
    caller.link.client.admin().apply_offset_reset(name, &moves).await?;
    caller.link.refresh_lists();
    let said = "The offsets are set. The group's consumers resume from them.".to_owned();
    let top = Top::of(&caller, "groups").await;
    let back = format!("/group?name={}", link(name));
    render(&Done { top, title: format!("Group {name} is reset"), said, back, word: "Back to the group" })
}

fn planned(line: &str) -> Option<OffsetChange> {
    let mut words = line.split_whitespace();
    let (topic, partition, to) = (words.next()?, words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    words.next().is_none().then(|| OffsetChange::new(topic, partition, to))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_comes_back_as_it_went() {
        let expected = OffsetChange::new("a.b", 3, 17);
        assert_eq!(planned("a.b 3 17\r"), Some(expected.clone()));
        for bad in ["", "a.b 3", "a.b 3 x", "a.b 3 17 1"] {
            assert_eq!(planned(bad), None, "{bad:?}");
        }
        let changes = [None, Some(17), Some(1_017), Some(7)].map(|from| {
            let mut of = expected.clone();
            of.from = from;
            change(&of)
        });
        assert_eq!(changes, ["new", "unchanged", "1,000 again", "10 skipped"]);
    }
}
