use std::time::Duration;

use askama::Template;
use axum::response::Response;
use esker_client::Admin;
use esker_client::native::GroupInfo;
use futures_util::{StreamExt, stream};
use serde::Deserialize;

use super::group::sum;
use super::top::Top;
use super::{Pager, render};
use crate::caller::Caller;
use crate::form::Params;
use crate::trouble::Trouble;

const GROUPS_MAX: usize = 50;
/// Groups whose lag is measured at once, and the time for each.
const MEASURED: usize = 16;
const MEASURE: Duration = Duration::from_secs(2);
/// A group that reads more partitions tells its lag on its own page.
const PARTITIONS_MAX: usize = 200;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Asked {
    /// Part of a name.
    pub q: String,
    pub page: usize,
}

#[derive(Template)]
#[template(path = "groups.html")]
struct Groups {
    top: Top,
    asked: Asked,
    groups: Vec<Group>,
    found: usize,
    pager: Pager,
}

/// One of the list.
pub struct Group {
    pub info: GroupInfo,
    pub members: Option<usize>,
    /// None: not measured, or nothing is committed.
    pub lag: Option<i64>,
}

pub async fn show(caller: Caller, Params(asked): Params<Asked>) -> Result<Response, Trouble> {
    let (groups, found, pager) = list(&caller, &asked.q, asked.page).await?;
    render(&Groups { top: Top::of(&caller, "groups").await, asked, groups, found, pager })
}

/// A page of those with `part` in their names, with their lag, and how many there are of them.
pub async fn list(caller: &Caller, part: &str, page: usize) -> Result<(Vec<Group>, usize, Pager), Trouble> {
    let admin = caller.link.client.admin();
    let (all, part) = (caller.link.groups().await?, part.trim().to_lowercase());
    let fits = |group: &&GroupInfo| part.is_empty() || group.name.to_lowercase().contains(&part);
    let found: Vec<&GroupInfo> = all.iter().filter(fits).collect();
    let pager = Pager::new(page, found.len(), GROUPS_MAX);
    let shown: Vec<GroupInfo> = pager.cut(&found, GROUPS_MAX).iter().map(|group| (*group).clone()).collect();
    let measured = stream::iter(shown).map(|info| measure(&admin, info)).buffered(MEASURED).collect().await;
    Ok((measured, found.len(), pager))
}

async fn measure(admin: &Admin, info: GroupInfo) -> Group {
    let measured = async {
        let described = admin.describe_group(&info.name).await.ok()?;
        let members = described.members.len();
        let held = described.members.iter().map(|member| member.assigned_count as usize).sum::<usize>();
        if described.offsets.len().max(held) > PARTITIONS_MAX {
            return Some((members, None));
        }
        Some((members, sum(&admin.group_lag(&described).await.ok()?)))
    };
    let measured = tokio::time::timeout(MEASURE, measured).await.ok().flatten();
    Group { members: measured.map(|(members, _)| members), lag: measured.and_then(|(_, lag)| lag), info }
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
