//! A page of records: bounded in number, bytes and time, whatever the log holds.

use std::time::Duration;

use esker_client::{Client, DecodeLimits, Offset, ReaderConfig, Start, StoredRecord};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout_at};

use crate::trouble::Trouble;

pub const RECORDS_MAX: usize = 50;
/// Keys, values and headers of a page together; one record may be larger, and then comes alone. What leaves the console is never
/// larger: see [`whole`].
const BYTES_MAX: usize = 1 << 20;
/// What one batch may be once it is decompressed.
const DECODED_MAX: usize = 32 << 20;
/// Pages that are read at once, each with a batch in memory.
const READS: usize = 4;
const PATIENCE: Duration = Duration::from_secs(8);

static READING: Semaphore = Semaphore::const_new(READS);

/// Where a page begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum At {
    /// It ends with the newest record.
    Newest,
    From(Start),
}

#[derive(Debug)]
pub struct Page {
    pub log_start: Offset,
    /// Exclusive.
    pub end: Offset,
    /// Where the page ends, exclusive: there may be offsets without a record.
    pub next: Offset,
    pub records: Vec<StoredRecord>,
    /// Its records are parts of a batch in memory.
    _turn: SemaphorePermit<'static>,
}

/// At most `count` records of a partition. What transactions have not decided is left out.
pub async fn read(client: &Client, topic: &str, partition: u32, at: At, count: usize) -> Result<Page, Trouble> {
    let deadline = Instant::now() + PATIENCE;
    let late = |_| Trouble::new(axum::http::StatusCode::GATEWAY_TIMEOUT, "timed out reading the records; try again");
    let turn = timeout_at(deadline, READING.acquire()).await.map_err(late)?.expect("nobody closes it");
    let start = if let At::From(start) = at { start } else { Start::Latest };
    let ends = client.admin().log_offsets(topic, partition, start).await?;
    let count = count.clamp(1, RECORDS_MAX);
    // Records after the last stable offset belong to open transactions, and a read would wait for them.
    let mut stable = ends.clone();
    if ends.log_start < ends.high_watermark {
        let mut reader = client.reader(topic, partition, Start::Latest);
        timeout_at(deadline, reader.open()).await.map_err(late)??;
        stable.high_watermark = reader.high_watermark().min(ends.high_watermark);
        stable.lost.retain(|lost| lost.to <= stable.high_watermark);
    }
    let from = match at {
        At::Newest => stable.before_end(count as i64),
        At::From(_) => ends.offset,
    };
    let from = from.clamp(ends.log_start.min(ends.high_watermark), ends.high_watermark);
    let (log_start, end) = (ends.log_start, ends.high_watermark);
    let mut page = Page { log_start, end, next: from, records: Vec::new(), _turn: turn };
    if from >= stable.high_watermark {
        return Ok(page);
    }
    let config = ReaderConfig {
        end: Some(stable.high_watermark),
        skip_lost: true,
        push_bytes: 64 << 10,
        decode: DecodeLimits { bytes_max: DECODED_MAX },
        ..ReaderConfig::new(Start::Offset(from))
    };
    let mut reader = client.reader_with(topic, partition, config);
    let mut bytes = 0;
    loop {
        let fetched = match timeout_at(deadline, reader.next()).await {
            Ok(Some(fetched)) => fetched?,
            Ok(None) => {
                page.next = page.next.max(reader.next_offset().unwrap_or(page.next));
                return Ok(page);
            }
            Err(_) if !page.records.is_empty() => return Ok(page),
            Err(elapsed) => return Err(late(elapsed)),
        };
        for record in fetched.records()? {
            let record = record?;
            bytes += size(&record);
            if page.records.len() == count || (bytes > BYTES_MAX && !page.records.is_empty()) {
                return Ok(page);
            }
            page.next = record.offset + 1;
            page.records.push(record);
        }
        page.next = page.next.max(fetched.end_offset());
        if page.records.len() == count {
            return Ok(page);
        }
    }
}

/// Whether each record can be sent as it is.
pub fn whole(topic: &str, partition: u32, records: &[StoredRecord]) -> Result<(), Trouble> {
    let Some(large) = records.iter().find(|record| size(record) > BYTES_MAX) else { return Ok(()) };
    let (bytes, offset) = (esker_display::text::bytes(size(large)), large.offset);
    let command = format!("esker consume {topic} --partition {partition} --from offset:{offset} --max 1 --format raw");
    let message =
        format!("the record at offset {offset} has {bytes}, which exceeds the console's limit; run `{command}`");
    Err(Trouble::new(axum::http::StatusCode::PAYLOAD_TOO_LARGE, message))
}

fn size(record: &StoredRecord) -> usize {
    let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers: usize = record.headers.iter().map(|header| header.key.len() + len(&header.value)).sum();
    len(&record.key) + len(&record.value) + headers
}
