//! The consumer groups, share groups and subscriptions of a topic.

use axum::extract::Path;
use axum::response::Response;
use esker_client::native::{GroupInfo, is_redrive_position};
use esker_client::{Admin, Error, ErrorCode};
use esker_display::text::{count, link, number};

use super::sheet::{Cell, Listing, Sheet, Table};
use super::{group, groups, render, subscriptions, tabs};
use crate::caller::Caller;
use crate::form::Params;
use crate::gather::gather;
use crate::trouble::Trouble;

pub async fn show(
    caller: Caller,
    Path(topic): Path<String>,
    Params(listing): Params<Listing>,
) -> Result<Response, Trouble> {
    let admin = caller.link.client.admin();
    let mut subscribed = admin.list_subscriptions(Some(&topic)).await?;
    subscribed.retain(|info| !is_redrive_position(&info.name));
    let all = caller.link.groups().await?;
    let requests = all.iter().filter(|info| info.kind != "share").map(|info| group_row(&admin, info, &topic)).collect();
    let (described, backlogs) = tokio::join!(gather(requests), subscriptions::backlogs(&admin, &subscribed));
    let unknown = described.iter().filter(|result| !matches!(result, Some(Ok(_)))).count();
    let mut rows: Vec<_> = described.into_iter().filter_map(|result| result?.ok()?).collect();
    rows.extend(subscribed.iter().zip(backlogs).map(|(info, backlog)| {
        vec![
            Cell::link(&info.name, tabs::subscription_url(&topic, &info.name, "")),
            Cell::figure(backlog.map(|backlog| backlog.records), number),
            Cell::text(subscriptions::kind(info)),
            Cell::figure(backlog.map(|backlog| backlog.consumers), number),
        ]
    }));
    let path = format!("/topics/{}/consumers", link(&topic));
    let table = Table::list(&path, &listing, "consumer", &["Name", "Lag", "Type", "Members"], rows.into_iter());
    let problem = (unknown > 0)
        .then(|| format!("This list can be incomplete: {} could not be described.", count(unknown, "group")));
    let sheet = Sheet::new(&caller, "topics", &topic)
        .await
        .under("Topics", "/topics")
        .tabs(tabs::of_topic(&topic, "/consumers"));
    let sheet = sheet.intro("Lag counts the records of this topic that are not committed or acknowledged.");
    render(&sheet.problem(problem).panel(subscriptions::actions::creation(&topic).folded()).table(table))
}

/// None: the group does not consume the topic.
async fn group_row(admin: &Admin, info: &GroupInfo, topic: &str) -> Result<Option<Vec<Cell>>, Error> {
    let mut described = match admin.describe_group(&info.name).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownGroup) => return Ok(None),
        described => described?,
    };
    described.offsets.retain(|at| at.topic == topic);
    described.members.iter_mut().for_each(|member| member.assigned.retain(|assigned| assigned.topic == topic));
    let places = admin.group_lag(&described).await?;
    let (lag, members) = (Cell::figure(group::sum(&places), number), Cell::number(described.members.len()));
    Ok((!places.is_empty()).then(|| vec![groups::name(info), lag, Cell::text(groups::kind(info)), members]))
}
