//! The records of all partitions of a topic: pages, searches and the live tail.

use std::time::SystemTime;

use askama::Template;
use axum::extract::Path;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use esker_client::Start;
use esker_display::start::typed;
use esker_display::text::{self, link, moment};
use serde::Deserialize;

use super::render;
use super::tabs::{self, Tab};
use super::top::Top;
use crate::caller::Caller;
use crate::form::Params;
use crate::records::{At, RECORDS_MAX, read, whole};
use crate::scan::{Cursor, Filter, Hit, PARTITIONS_MAX, Part, Scan, Step};
use crate::trouble::Trouble;

pub mod export;
mod shown;

use shown::{Shown, View};

/// Stored bytes that a search reads before it asks whether to continue, in MiB.
const BUDGETS: [u64; 4] = [16, 256, 4 << 10, 64 << 10];
const BUDGET_DEFAULT: u64 = 256;
const STEP_BYTES: u64 = 64 << 20;
const FAILURES_SHOWN: usize = 5;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Asked {
    /// See [`Cursor::select`].
    partition: String,
    /// See [`typed`].
    from: String,
    to: String,
    /// `newest` or `oldest`. Otherwise the oldest come first if `from` is set.
    order: String,
    q: String,
    key: String,
    header: String,
    view: View,
    /// In MiB.
    budget: Option<u64>,
    /// Set in the link to the next step, with the totals of the steps before it.
    cursor: Option<String>,
    bytes: u64,
    covered: u64,
    found: u64,
    /// The totals at which the search pauses. Not set: one budget and one page from here.
    bytes_max: Option<u64>,
    found_max: Option<u64>,
    /// The cursor is that of a live tail.
    tail: bool,
}

#[derive(Template)]
#[template(path = "messages.html")]
struct Messages {
    top: Top,
    topic: String,
    tabs: Vec<Tab>,
    asked: Asked,
    /// Value, label, and whether it is selected.
    budgets: Vec<(u64, String, bool)>,
    /// What is wrong with the form.
    problem: Option<String>,
    list: List,
}

#[derive(Default)]
struct List {
    records: Vec<Record>,
    newest_first: bool,
    warnings: Vec<String>,
    summary: String,
    /// The link to a file with all matches.
    export: String,
    /// Of a search.
    percent: Option<u64>,
    /// The link to the next step, and its label.
    next: Option<String>,
    next_label: &'static str,
    /// The script follows `next` without being asked.
    is_running: bool,
    /// The link to the records that are produced after these.
    tail: Option<String>,
    /// Offsets that a step of the live tail left out.
    skipped: u64,
}

struct Record {
    partition: u32,
    offset: i64,
    timestamp_ms: i64,
    time: String,
    key: Option<Shown>,
    /// None: a tombstone.
    value: Option<Shown>,
    headers: Vec<(Shown, Option<Shown>)>,
    more_headers: usize,
}

pub async fn show(
    caller: Caller,
    Path(topic): Path<String>,
    Params(asked): Params<Asked>,
) -> Result<Response, Trouble> {
    let partitions = caller.link.client.admin().describe_topic(&topic).await?.partition_count;
    let (list, problem) = match asked.scan(&topic, partitions) {
        Ok((scan, cursor)) => {
            let step = scan.step(&caller.link.client, cursor.clone()).await?;
            let mut list = List::of(&asked, &scan, &cursor, step);
            if partitions as usize > PARTITIONS_MAX && asked.partition.trim().is_empty() {
                list.warnings
                    .push(format!("Only the first {PARTITIONS_MAX} partitions are read. Select the others by number."));
            }
            (list, None)
        }
        Err(problem) => (List::default(), Some(problem)),
    };
    let status = if problem.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
    let budgets = BUDGETS.map(|mib| (mib, text::bytes(mib << 20).replace(".0", ""), mib << 20 == asked.budget()));
    let (top, tabs) = (Top::of(&caller, "topics").await, tabs::of_topic(&topic, "/messages"));
    let page = render(&Messages { top, topic, tabs, asked, budgets: budgets.to_vec(), problem, list })?;
    Ok((status, page).into_response())
}

impl Asked {
    fn budget(&self) -> u64 {
        self.budget.unwrap_or(BUDGET_DEFAULT).clamp(1, BUDGETS[BUDGETS.len() - 1]) << 20
    }

    /// The totals of bytes and matches at which the search pauses.
    fn limits(&self) -> (u64, u64) {
        let bytes_max = self.bytes_max.unwrap_or(self.bytes.saturating_add(self.budget()));
        (bytes_max, self.found_max.unwrap_or(self.found.saturating_add(RECORDS_MAX as u64)))
    }

    fn scan(&self, topic: &str, partitions: u32) -> Result<(Scan, Cursor), String> {
        let now = SystemTime::now();
        let (from, to) = (typed(&self.from, now)?, typed(&self.to, now)?);
        let cursor = match &self.cursor {
            Some(cursor) => cursor.parse()?,
            None => Cursor::select(&self.partition, partitions)?,
        };
        let (bytes_max, found_max) = self.limits();
        let scan = Scan {
            topic: topic.to_owned(),
            filter: Filter::new(&self.q, &self.key, &self.header),
            from,
            to,
            newest_first: self.order == "newest" || (self.order != "oldest" && from.is_none()),
            limit: found_max.saturating_sub(self.found).clamp(1, RECORDS_MAX as u64) as usize,
            bytes_max: bytes_max.saturating_sub(self.bytes).clamp(1, STEP_BYTES),
        };
        Ok((scan, cursor))
    }

    /// A link to the same search. It has absolute times, since `-2h` would move between the steps.
    fn link(&self, scan: &Scan, cursor: &Cursor) -> String {
        format!("{}&cursor={cursor}", self.url("messages", scan))
    }

    fn url(&self, page: &str, scan: &Scan) -> String {
        let bound = |bound: Option<Start>, typed: &str| match bound {
            Some(Start::TimeMs(ms)) if ms > 0 => moment(ms),
            _ => typed.to_owned(),
        };
        let (from, to) = (bound(scan.from, &self.from), bound(scan.to, &self.to));
        let order = if scan.newest_first { "newest" } else { "oldest" };
        let fields = [
            ("partition", &self.partition),
            ("from", &from),
            ("to", &to),
            ("q", &self.q),
            ("key", &self.key),
            ("header", &self.header),
        ];
        let mut url = format!("/topics/{}/{page}?order={order}&view={}", link(&scan.topic), self.view.name());
        for (name, value) in fields.into_iter().filter(|(_, value)| !value.is_empty()) {
            url += &format!("&{name}={}", link(value));
        }
        format!("{url}&budget={}", self.budget() >> 20)
    }
}

impl List {
    fn of(asked: &Asked, scan: &Scan, cursor: &Cursor, mut step: Step) -> Self {
        let mut list = Self {
            records: step.hits.iter().map(|hit| Record::of(hit, asked.view)).collect(),
            newest_first: scan.newest_first,
            warnings: warnings(&step),
            export: asked.url("export", scan),
            ..Self::default()
        };
        if asked.tail {
            // A partition that failed is read again from the same offset.
            for (partition, _) in &step.failures {
                let before = cursor.0.iter().find(|span| span.partition == *partition);
                let after = step.tail.0.iter_mut().find(|span| span.partition == *partition);
                if let (Some(before), Some(after)) = (before, after) {
                    *after = *before;
                }
            }
            list.skipped = if step.failures.is_empty() { step.remaining } else { 0 };
            list.summary = text::count(step.hits.len(), "new message");
        } else {
            list.paginate(asked, scan, &step);
        }
        if scan.newest_first && scan.to.is_none() && (asked.tail || asked.cursor.is_none()) {
            list.tail = Some(format!("{}&tail=true", asked.link(scan, &step.tail)));
        }
        list
    }

    fn paginate(&mut self, asked: &Asked, scan: &Scan, step: &Step) {
        let (bytes, covered) = (asked.bytes.saturating_add(step.bytes), asked.covered.saturating_add(step.covered));
        let (found, total) =
            (asked.found.saturating_add(step.hits.len() as u64), covered.saturating_add(step.remaining));
        let (is_search, is_done) = (!scan.filter.is_empty(), step.rest.0.is_empty());
        let (bytes_max, found_max) = asked.limits();
        let is_spent = is_search && bytes >= bytes_max;
        self.is_running = !is_done && !is_spent && found < found_max && step.failures.is_empty();
        self.next_label = if found < found_max { "Continue" } else { "Load more" };
        if !is_done {
            let limits =
                if self.is_running { format!("&bytes_max={bytes_max}&found_max={found_max}") } else { String::new() };
            let url = asked.link(scan, &step.rest);
            self.next = Some(format!("{url}&bytes={bytes}&covered={covered}&found={found}{limits}"));
        }
        let matches = if found == 1 { "1 match".to_owned() } else { format!("{} matches", text::number(found)) };
        let scanned = format!("{} of {} ({})", text::number(covered), text::count(total, "offset"), text::bytes(bytes));
        self.summary = match (is_search, is_done) {
            (false, true) if found == 0 => "No messages in this range.".to_owned(),
            (false, true) => format!("{}. That is all in this range.", text::count(found, "message")),
            (false, false) => {
                format!("{}, and up to {} more.", text::count(found, "message"), text::number(step.remaining))
            }
            (true, true) => format!("Search complete: {matches} in {scanned}."),
            (true, false) if is_spent => format!("The budget is used up: {matches} in {scanned}."),
            (true, false) => format!("{matches} in {scanned}."),
        };
        let percent = if is_done { 100 } else { (u128::from(covered) * 100 / u128::from(total.max(1))) as u64 };
        self.percent = is_search.then_some(percent);
    }
}

fn warnings(step: &Step) -> Vec<String> {
    let failure = |(partition, reason): &(u32, String)| format!("Partition {partition} was not read: {reason}");
    let mut warnings: Vec<String> = step.failures.iter().take(FAILURES_SHOWN).map(failure).collect();
    if step.failures.len() > FAILURES_SHOWN {
        warnings.push(format!("{} more partitions were not read.", step.failures.len() - FAILURES_SHOWN));
    }
    warnings.extend(step.skipped.iter().take(FAILURES_SHOWN).cloned());
    warnings
}

impl Record {
    fn of(hit: &Hit, view: View) -> Self {
        let show = |part: &Option<Part>| part.as_ref().map(|part| Shown::of_part(part, view));
        Self {
            partition: hit.partition,
            offset: hit.offset,
            timestamp_ms: hit.timestamp_ms,
            time: moment(hit.timestamp_ms),
            key: show(&hit.key),
            value: show(&hit.value),
            headers: hit.headers.iter().map(|(name, value)| (Shown::of_part(name, View::Auto), show(value))).collect(),
            more_headers: hit.more_headers,
        }
    }
}

#[derive(Deserialize)]
pub struct Which {
    partition: u32,
    offset: i64,
    #[serde(default)]
    key: bool,
}

/// The value of one record, or its key, as a file: never as something that the browser would run or show.
pub async fn bytes(
    caller: Caller,
    Path(topic): Path<String>,
    Params(which): Params<Which>,
) -> Result<Response, Trouble> {
    let at = At::From(Start::Offset(which.offset));
    let page = read(&caller.link.client, &topic, which.partition, at, 1).await?;
    whole(&topic, which.partition, &page.records)?;
    let found = page.records.iter().find(|record| record.offset == which.offset);
    let record = found.ok_or_else(|| Trouble::not_found("the record no longer exists"))?;
    let (part, bytes) = if which.key { ("key", &record.key) } else { ("value", &record.value) };
    let bytes = bytes.as_ref().ok_or_else(|| Trouble::not_found(format!("the record has no {part}")))?;
    let name = format!("{topic}-{}-{}-{part}", which.partition, which.offset);
    Ok(attachment(&name, "application/octet-stream", bytes.to_vec()))
}

fn attachment(name: &str, kind: &str, content: Vec<u8>) -> Response {
    // A topic's name has letters, digits and ._- alone; whatever else comes does not reach the header.
    let name: String = name.chars().filter(|c| c.is_ascii_alphanumeric() || "._-".contains(*c)).collect();
    let file = format!("attachment; filename=\"{name}\"");
    ([(header::CONTENT_TYPE, kind.to_owned()), (header::CONTENT_DISPOSITION, file)], content).into_response()
}
