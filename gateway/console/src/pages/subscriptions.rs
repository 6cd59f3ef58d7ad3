//! Subscriptions and share groups: their backlog, and why records are not delivered.

use std::cmp::Reverse;
use std::time::Duration;

use askama::Template;
use axum::response::Response;
use esker_client::native::{SubscriptionInfo, SubscriptionPartition};
use esker_client::{Admin, Backlog};
use futures_util::{StreamExt, stream};
use serde::Deserialize;

use super::top::Top;
use super::{Pager, render};
use crate::caller::Caller;
use crate::form::Params;
use crate::trouble::Trouble;

const SUBSCRIPTIONS_MAX: usize = 50;
const PARTITIONS_MAX: usize = 200;
/// Subscriptions whose backlog is requested at once, and the time for each.
const MEASURED: usize = 16;
const MEASURE: Duration = Duration::from_secs(2);

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Search {
    /// Part of `topic/name`.
    q: String,
    page: usize,
}

#[derive(Template)]
#[template(path = "subscriptions.html")]
struct List {
    top: Top,
    search: Search,
    rows: Vec<Row>,
    found: usize,
    pager: Pager,
}

struct Row {
    info: SubscriptionInfo,
    /// None: a leader did not respond in time.
    backlog: Option<Backlog>,
}

pub async fn list(caller: Caller, Params(search): Params<Search>) -> Result<Response, Trouble> {
    let (admin, part) = (caller.link.client.admin(), search.q.trim().to_lowercase());
    let mut all = admin.list_subscriptions(None).await?;
    all.retain(|info| format!("{}/{}", info.topic, info.name).to_lowercase().contains(&part));
    let pager = Pager::new(search.page, all.len(), SUBSCRIPTIONS_MAX);
    let shown = pager.cut(&all, SUBSCRIPTIONS_MAX).to_vec();
    let rows = stream::iter(shown).map(|info| measure(&admin, info)).buffered(MEASURED).collect().await;
    render(&List { top: Top::of(&caller, "subscriptions").await, search, rows, found: all.len(), pager })
}

async fn measure(admin: &Admin, info: SubscriptionInfo) -> Row {
    let status = tokio::time::timeout(MEASURE, admin.subscription_status(&info.topic, &info.name)).await;
    Row { backlog: status.ok().and_then(Result::ok).and_then(|partitions| Backlog::of(&partitions)), info }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Name {
    topic: String,
    name: String,
}

#[derive(Template)]
#[template(path = "subscription.html")]
struct Details {
    top: Top,
    info: SubscriptionInfo,
    backlog: Option<Backlog>,
    /// Those that are unavailable, then those with the oldest records.
    partitions: Vec<SubscriptionPartition>,
    all: usize,
}

pub async fn show(caller: Caller, Params(Name { topic, name }): Params<Name>) -> Result<Response, Trouble> {
    let admin = caller.link.client.admin();
    let info = admin.describe_subscription(&topic, &name).await?;
    let mut partitions = admin.subscription_status(&topic, &name).await?;
    let (backlog, all) = (Backlog::of(&partitions), partitions.len());
    partitions.sort_by_key(|partition| (partition.is_available(), Reverse(partition.oldest_age_ms)));
    partitions.truncate(PARTITIONS_MAX);
    render(&Details { top: Top::of(&caller, "subscriptions").await, info, backlog, partitions, all })
}
