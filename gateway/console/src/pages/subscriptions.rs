//! Subscriptions and share groups: their backlog, and why records are not delivered.

pub mod actions;

use std::cmp::Reverse;

use askama::Template;
use axum::response::Response;
use esker_client::native::{SubscriptionInfo, SubscriptionPartition, is_redrive_position};
use esker_client::{Admin, Backlog, DeadLetters};
use esker_display::text::{self, link, number};
use serde::Deserialize;

use super::render;
use super::sheet::{Cell, Listing, Table};
use super::tabs::{self, Tab};
use super::top::Top;
use crate::caller::Caller;
use crate::draw::chart::Chart;
use crate::form::Params;
use crate::gather::gather;
use crate::trouble::Trouble;

#[derive(Template)]
#[template(path = "subscriptions.html")]
struct List {
    top: Top,
    table: Table,
}

pub async fn list(caller: Caller, Params(listing): Params<Listing>) -> Result<Response, Trouble> {
    let (admin, part) = (caller.link.client.admin(), listing.q.trim().to_lowercase());
    let mut all = admin.list_subscriptions(None).await?;
    all.retain(|info| !is_redrive_position(&info.name) && title(info).to_lowercase().contains(&part));
    let needed = Table::needed(&listing, all.len());
    let backlogs = backlogs(&admin, &all[needed.clone()]).await;
    let row = |(at, info): (usize, &SubscriptionInfo)| {
        let backlog = at.checked_sub(needed.start).and_then(|at| *backlogs.get(at)?);
        vec![
            Cell::link(title(info), tabs::subscription_url(&info.topic, &info.name, "")),
            backlog.map_or_else(|| Cell::ranked("unknown", u64::MAX), |backlog| Cell::number(backlog.records)),
            age(backlog.map_or(0, |backlog| backlog.oldest_age_ms)),
            Cell::figure(backlog.map(|backlog| backlog.in_flight), number),
            Cell::figure(backlog.map(|backlog| backlog.consumers), number),
            Cell::text(kind(info)),
            Cell::text(&info.mode),
        ]
    };
    let columns = ["Subscription", "Backlog", "Oldest", "In flight", "Consumers", "Type", "Mode"];
    let table =
        Table::sorted("/subscriptions", &listing, "subscription", &columns, all.iter().enumerate().map(row).collect());
    render(&List { top: Top::of(&caller, "subscriptions").await, table })
}

/// None: a leader did not respond in time.
pub async fn backlogs(admin: &Admin, all: &[SubscriptionInfo]) -> Vec<Option<Backlog>> {
    let requests = all.iter().map(|info| admin.subscription_status(&info.topic, &info.name)).collect();
    gather(requests).await.into_iter().map(|status| Backlog::of(&status?.ok()?)).collect()
}

pub fn kind(info: &SubscriptionInfo) -> &str {
    match info.kind.as_str() {
        "native" => "subscription",
        "share" => "share group",
        other => other,
    }
}

fn title(info: &SubscriptionInfo) -> String {
    format!("{}/{}", info.topic, info.name)
}

fn age(ms: u64) -> Cell {
    Cell::figure((ms > 0).then_some(ms / 1_000), text::spoken)
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct Name {
    topic: String,
    name: String,
}

impl Name {
    fn url(&self, page: &str) -> String {
        tabs::subscription_url(&self.topic, &self.name, page)
    }
}

#[derive(Template)]
#[template(path = "subscription.html")]
struct Details {
    top: Top,
    tabs: Vec<Tab>,
    info: SubscriptionInfo,
    /// Title and value.
    figures: [(&'static str, String); 4],
    dead: Result<DeadLetters, String>,
    /// The search for its dead letters.
    dead_url: String,
    actions_url: String,
    reasons: Vec<Waiting>,
    charts: Vec<Chart>,
    partitions: Table,
    configs: Table,
}

/// The partitions whose backlog waits for the same reason.
struct Waiting {
    oldest: SubscriptionPartition,
    others: usize,
    tone: &'static str,
}

pub async fn show(
    caller: Caller,
    Params(which): Params<Name>,
    Params(listing): Params<Listing>,
) -> Result<Response, Trouble> {
    let (admin, Name { topic, name }) = (caller.link.client.admin(), &which);
    let info = admin.describe_subscription(topic, name).await?;
    let (partitions, dead, top) = tokio::join!(
        admin.subscription_status(topic, name),
        caller.link.dead_letters(&info),
        Top::of(&caller, "subscriptions")
    );
    let partitions = partitions?;
    let backlog = Backlog::of(&partitions);
    let figure = |show: fn(Backlog) -> String| backlog.map_or_else(|| "unknown".to_owned(), show);
    let columns = ["Partition", "State", "Backlog", "Oldest", "Its offset", "In flight", "Waiting", "Consumers"];
    let configs = info.settings.iter().map(|pair| {
        vec![Cell::text(&pair.key), Cell::text(&pair.value), Cell::text(text::meaning(&pair.key, &pair.value))]
    });
    let header = format!("__dlq.errors.group={}", if info.kind == "timers" { "" } else { name });
    let mut charts = Chart::of_subscription(&caller.link.backlog_history(&info, backlog));
    // Timers report no age.
    if info.kind == "timers" {
        charts.truncate(1);
    }
    render(&Details {
        top,
        tabs: tabs::of_subscription(topic, name, ""),
        figures: [
            ("Backlog", figure(|sum| number(sum.records))),
            (
                "Oldest",
                figure(
                    |sum| {
                        if sum.oldest_age_ms > 0 { text::spoken(sum.oldest_age_ms / 1_000) } else { "–".to_owned() }
                    },
                ),
            ),
            ("In flight", figure(|sum| number(sum.in_flight))),
            ("Consumers", figure(|sum| number(sum.consumers))),
        ],
        dead,
        dead_url: format!("/topics/{}/messages?header={}", link(&info.dead_letter_topic), link(&header)),
        actions_url: which.url("/actions"),
        charts,
        partitions: Table::sorted(
            &which.url(""),
            &listing,
            "partition",
            &columns,
            partitions.iter().map(partition_row).collect(),
        ),
        configs: Table::sorted(&which.url(""), &listing, "config", &["Config", "Value", "Meaning"], configs.collect()),
        reasons: reasons(partitions),
        info,
    })
}

fn partition_row(p: &SubscriptionPartition) -> Vec<Cell> {
    let known = |value: u64| Cell::figure(p.is_available().then_some(value), number);
    vec![
        Cell::text(p.partition.to_string()),
        Cell::badge(&p.reason, tone(p)),
        known(p.backlog),
        age(p.oldest_age_ms),
        Cell::figure((p.backlog > 0).then_some(p.start_offset), number),
        known(p.in_flight),
        known(p.waiting),
        known(p.consumers.into()),
    ]
}

fn tone(partition: &SubscriptionPartition) -> &'static str {
    match partition.reason.as_str() {
        "unavailable" | "target-unavailable" | "read-failed" => "bad",
        "no-consumer" | "paused" if partition.backlog > 0 => "warn",
        reason if reason.ends_with("-limit") => "warn",
        _ => "plain",
    }
}

fn reasons(mut partitions: Vec<SubscriptionPartition>) -> Vec<Waiting> {
    partitions.retain(|p| p.backlog > 0 || !p.is_available());
    partitions.sort_by_cached_key(|p| (tone(p) != "bad", p.reason.clone(), Reverse(p.oldest_age_ms)));
    let alike = partitions.chunk_by(|a, b| a.reason == b.reason);
    alike.map(|all| Waiting { oldest: all[0].clone(), others: all.len() - 1, tone: tone(&all[0]) }).collect()
}
