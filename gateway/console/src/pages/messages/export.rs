//! The result of a search as a file.

use std::time::Duration;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use esker_client::{Client, Start, StoredRecord};
use esker_display::{record, text};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::{Asked, attachment};
use crate::caller::Caller;
use crate::form::Params;
use crate::records::{At, read, whole};
use crate::scan::{Cursor, PARTITIONS_MAX, Scan};
use crate::trouble::Trouble;
use crate::xlsx::{self, Workbook};

/// Exports that run at once, for all users. Each holds its file in memory.
static EXPORTS: Semaphore = Semaphore::const_new(2);
const RECORDS_MAX: usize = 10_000;
const BYTES_MAX: usize = 16 << 20;
/// Less than the time for a response.
const TIME_MAX: Duration = Duration::from_secs(15);
const STEP_RECORDS: usize = 250;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Wanted {
    format: Format,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Format {
    #[default]
    Jsonl,
    Xlsx,
}

enum File {
    Lines(String),
    Sheet(Workbook),
}

pub async fn download(
    caller: Caller,
    Path(topic): Path<String>,
    Params(asked): Params<Asked>,
    Params(Wanted { format }): Params<Wanted>,
) -> Result<Response, Trouble> {
    let partitions = caller.link.client.admin().describe_topic(&topic).await?.partition_count;
    let (scan, cursor) = asked.scan(&topic, partitions).map_err(Trouble::bad)?;
    let busy = |_| Trouble::new(StatusCode::SERVICE_UNAVAILABLE, "too many exports are running; try again");
    let _turn = EXPORTS.try_acquire().map_err(busy)?;
    let (scan, mut file) = (Scan { limit: STEP_RECORDS, ..scan }, File::new(format));
    let filled =
        tokio::time::timeout(TIME_MAX, fill(&mut file, &caller.link.client, &scan, cursor, asked.budget())).await;
    let has_all_partitions = partitions as usize <= PARTITIONS_MAX || !asked.partition.trim().is_empty();
    let name = if filled.unwrap_or(Ok(false))? && has_all_partitions { topic } else { format!("{topic}-partial") };
    Ok(match file {
        File::Lines(lines) => attachment(&format!("{name}.jsonl"), "application/octet-stream", lines.into_bytes()),
        File::Sheet(workbook) => attachment(&format!("{name}.xlsx"), xlsx::CONTENT_TYPE, workbook.finish()),
    })
}

/// Returns whether the file has every match.
async fn fill(file: &mut File, client: &Client, scan: &Scan, mut cursor: Cursor, budget: u64) -> Result<bool, Trouble> {
    let (mut records, mut scanned, mut is_complete) = (0, 0, true);
    while !cursor.0.is_empty() {
        if scanned >= budget {
            return Ok(false);
        }
        let step = scan.step(client, cursor).await?;
        if let Some((partition, reason)) = step.failures.first() {
            return Err(Trouble::new(
                StatusCode::BAD_GATEWAY,
                format!("cannot export partition {partition}: {reason}"),
            ));
        }
        for hit in step.hits {
            if records == RECORDS_MAX || file.bytes() >= BYTES_MAX {
                return Ok(false);
            }
            records += 1;
            let (partition, offset) = (hit.partition, hit.offset);
            if let Some(record) = hit.into_record() {
                file.push(partition, &record);
                continue;
            }
            let page = read(client, &scan.topic, partition, At::From(Start::Offset(offset)), 1).await?;
            whole(&scan.topic, partition, &page.records)?;
            // Compaction can have removed it since the search.
            page.records
                .iter()
                .filter(|record| record.offset == offset)
                .for_each(|record| file.push(partition, record));
        }
        is_complete &= step.skipped.is_empty();
        (cursor, scanned) = (step.rest, scanned + step.bytes);
    }
    Ok(is_complete)
}

impl File {
    fn new(format: Format) -> Self {
        let Format::Xlsx = format else { return Self::Lines(String::new()) };
        let mut workbook = Workbook::default();
        workbook.push(&[], &["Partition", "Offset", "Timestamp (UTC)", "Key", "Value", "Headers"]);
        Self::Sheet(workbook)
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Lines(lines) => lines.len(),
            Self::Sheet(workbook) => workbook.bytes(),
        }
    }

    fn push(&mut self, partition: u32, record: &StoredRecord) {
        let mut fields = Value::Object(record::fields(record));
        fields["partition"] = partition.into();
        match self {
            Self::Lines(lines) => lines.extend([fields.to_string().as_str(), "\n"]),
            Self::Sheet(workbook) => {
                let [key, value] = ["key", "value"].map(|name| fields[name].as_str().unwrap_or_default());
                let (time, headers) = (text::moment(record.timestamp_ms), fields["headers"].to_string());
                workbook.push(&[partition.into(), record.offset], &[&time, key, value, &headers]);
            }
        }
    }
}
