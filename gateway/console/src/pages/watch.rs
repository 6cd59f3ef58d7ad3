//! Pages for whoever looks after the cluster: its nodes, what needs a person, and what has happened.

use std::sync::Arc;
use std::time::Duration;

use askama::Template;
use axum::response::Response;
use esker_display::events::Event;
use esker_display::text;
use esker_types::ConditionInfo;
use esker_types::condition::Spoken;
use serde_json::Value;

use super::render;
use super::sheet::{Cell, Listing, Table};
use super::top::Top;
use crate::caller::Caller;
use crate::draw::cluster;
use crate::form::Params;
use crate::records::{At, RECORDS_MAX, read};
use crate::trouble::Trouble;

/// Where gateways write who logged in, who was refused and who changed rights.
const AUDIT: &str = "__esker_audit";

#[derive(Template)]
#[template(path = "nodes.html")]
struct Nodes {
    top: Top,
    gateways: Table,
    bookies: Table,
    metadata: Table,
}

pub async fn nodes(caller: Caller, Params(listing): Params<Listing>) -> Result<Response, Trouble> {
    let (status, top) = (caller.link.status().await?, Top::of(&caller, "nodes").await);
    let name = |role: &str, name: &str| Cell::link(name, format!("/node?role={role}&name={}", text::link(name)));
    let gateways = status.gateways.iter().map(|g| {
        vec![
            name("gateway", &g.name),
            state(cluster::gateway(g)),
            Cell::number(g.partitions),
            Cell::text(g.addresses.join(", ")),
            Cell::text(&g.kafka),
            Cell::text(&g.zone),
        ]
    });
    let bookies = status.bookies.iter().map(|b| {
        let free = (b.disk_total > 0).then(|| b.disk_total.saturating_sub(b.disk_used));
        vec![
            name("bookie", &b.name),
            state(cluster::bookie(b)),
            Cell::number(b.segments),
            Cell::figure(free, text::bytes),
            Cell::figure(b.full_in_seconds, text::spoken),
            Cell::text(&b.address),
            Cell::text(&b.zone),
        ]
    });
    let metadata = status.metadata.iter().map(|m| {
        vec![
            name("metadata", &m.name),
            state(cluster::member(m)),
            Cell::text(if m.voter { "yes" } else { "not yet" }),
            Cell::text(&m.address),
        ]
    });
    let table = |one: &str, columns: &[&'static str], rows| Table::sorted("/nodes", &listing, one, columns, rows);
    render(&Nodes {
        top,
        gateways: table(
            "gateway",
            &["Name", "State", "Partitions", "Address", "Kafka address", "Zone"],
            gateways.collect(),
        ),
        bookies: table(
            "bookie",
            &["Name", "State", "Segments", "Free", "Full in", "Address", "Zone"],
            bookies.collect(),
        ),
        metadata: table("metadata node", &["Name", "State", "Voter", "Address"], metadata.collect()),
    })
}

fn state((tone, word): (&'static str, &str)) -> Cell {
    let badge = match tone {
        "ok" => "good",
        "page" => "bad",
        other => other,
    };
    Cell::badge(word, badge)
}

#[derive(Template)]
#[template(path = "conditions.html")]
struct Conditions {
    top: Top,
    conditions: Vec<ConditionInfo>,
    checked: bool,
}

pub async fn conditions(caller: Caller) -> Result<Response, Trouble> {
    let status = caller.link.status().await?;
    let (conditions, checked) = (status.conditions.clone(), status.checked);
    render(&Conditions { top: Top::of(&caller, "conditions").await, conditions, checked })
}

fn age(condition: &ConditionInfo) -> Spoken {
    Spoken(Duration::from_millis(condition.age_ms))
}

#[derive(Template)]
#[template(path = "events.html")]
struct Events {
    top: Top,
    /// Or why they are not known.
    events: Result<Arc<Vec<Event>>, String>,
    /// None: this user may not read them.
    audit: Option<Vec<Noted>>,
}

/// A record of the audit.
struct Noted {
    at_ms: i64,
    what: &'static str,
    who: String,
    from: String,
    about: String,
    times: u64,
}

pub async fn events(caller: Caller) -> Result<Response, Trouble> {
    let audit = match read(&caller.link.client, AUDIT, 0, At::Newest, RECORDS_MAX).await {
        Ok(page) => {
            let noted = page.records.iter().rev();
            Some(noted.filter_map(|r| Noted::of(r.timestamp_ms, r.value.as_deref()?)).collect())
        }
        Err(trouble) if trouble.status == axum::http::StatusCode::NOT_FOUND => Some(Vec::new()),
        Err(_) => None,
    };
    let top = Top::of(&caller, "events").await;
    let events = caller.link.events().await.map_err(|error| error.to_string());
    render(&Events { top, events, audit })
}

impl Noted {
    fn of(at_ms: i64, value: &[u8]) -> Option<Self> {
        let value: Value = serde_json::from_slice(value).ok()?;
        let text = |key: &str| value[key].as_str().unwrap_or_default().to_owned();
        let what = match value["event"].as_str()? {
            "login" => "logged in",
            "login-refused" => "failed to authenticate",
            "refused" => "was denied",
            "changed" => "changed access",
            "operation" => "ran the operation",
            _ => "did something",
        };
        let times = value["times"].as_u64().unwrap_or(1);
        // By the administrator's certificate, or at a door that asks nobody.
        let who = Some(text("who")).filter(|who| !who.is_empty()).unwrap_or_else(|| "An anonymous client".to_owned());
        Some(Self { at_ms, what, who, from: text("from"), about: text("what"), times })
    }
}
