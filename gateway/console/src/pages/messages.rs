use std::time::SystemTime;

use askama::Template;
use axum::extract::Path;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use esker_client::{Start, StoredRecord};
use serde::Deserialize;

use super::render;
use super::top::Top;
use super::topic::first_filled;
use crate::caller::Caller;
use crate::form::Params;
use crate::records::{At, Page, RECORDS_MAX, read, whole};
use crate::start::typed;
use crate::text::{link, moment};
use crate::trouble::Trouble;

mod shown;

use shown::{Shown, View};

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Asked {
    /// None: the first that holds something.
    partition: Option<u32>,
    /// As people type it; see [`typed`].
    from: String,
    view: View,
}

#[derive(Template)]
#[template(path = "messages.html")]
struct Messages {
    top: Top,
    topic: String,
    asked: Asked,
    partition: u32,
    partitions: u32,
    page: Page,
    records: Vec<Record>,
}

struct Record {
    offset: i64,
    time: String,
    key: Option<Shown>,
    /// None: it says that its key is deleted.
    value: Option<Shown>,
    headers: Vec<(Shown, Option<Shown>)>,
}

pub async fn show(
    caller: Caller,
    Path(topic): Path<String>,
    Params(asked): Params<Asked>,
) -> Result<Response, Trouble> {
    let at = typed(&asked.from, SystemTime::now()).map_err(Trouble::bad)?.map_or(At::Newest, At::From);
    let client = &caller.link.client;
    let described = client.admin().describe_topic(&topic).await?;
    let (partition, partitions) = (asked.partition.unwrap_or(first_filled(&described)), described.partition_count);
    let page = read(client, &topic, partition, at, RECORDS_MAX).await?;
    let records = page.records.iter().map(|record| Record::of(record, asked.view)).collect();
    render(&Messages { top: Top::of(&caller, "topics").await, topic, asked, partition, partitions, page, records })
}

impl Messages {
    fn at(&self, offset: i64) -> String {
        let (topic, partition, view) = (link(&self.topic), self.partition, self.asked.view.name());
        format!("/topics/{topic}/messages?partition={partition}&view={view}&from={offset}")
    }

    fn older(&self) -> String {
        self.at((self.page.from - RECORDS_MAX as i64).max(self.page.log_start))
    }

    fn newer(&self) -> String {
        self.at(self.page.next)
    }
}

impl Record {
    fn of(record: &StoredRecord, view: View) -> Self {
        let show = |bytes: &Option<Bytes>| bytes.as_ref().map(|bytes| Shown::of(bytes, view));
        Self {
            offset: record.offset,
            time: moment(record.timestamp_ms),
            key: show(&record.key),
            value: show(&record.value),
            headers: record.headers.iter().map(|h| (Shown::of(&h.key, view), show(&h.value))).collect(),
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
    // A topic's name has letters, digits and ._- alone; whatever else comes does not reach the header.
    let name: String = topic.chars().filter(|c| c.is_ascii_alphanumeric() || "._-".contains(*c)).collect();
    let file = format!("attachment; filename=\"{name}-{}-{}-{part}\"", which.partition, which.offset);
    let kind = "application/octet-stream".to_owned();
    Ok(([(header::CONTENT_TYPE, kind), (header::CONTENT_DISPOSITION, file)], bytes.to_vec()).into_response())
}
