//! Reads the data partition for its machine, from whichever tier has the records.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use esker_cache::Reservation;
use esker_gateway_core::queue::{self, Read, Scan};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::{Chunk, Origin, PartitionReader, ReadError, ReadSource, aborted_in};
use esker_gateway_data::storage::partition::Handle;
use esker_gateway_data::storage::tail::CachedEntry;
use esker_types::transactions::Aborted;
use esker_types::{ErrorCode, Offset};
use esker_wire::batch::{Batch, DecodeLimits, split};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Shared;
use super::hosted::Hosted;

/// The size of a read while the gateway's read-ahead memory is used up.
const SHORT_READ_BYTES: usize = 64 << 10;
/// How long a partition that already holds records waits for memory before a short read.
const MEMORY_WAIT: Duration = Duration::from_millis(100);
const MEMORY_CHECK: Duration = Duration::from_millis(20);
/// Per partition.
const CURSORS_MAX: usize = 16;
const CURSOR_IDLE: Duration = Duration::from_secs(10);

/// Positions in bookies or the bucket at which reads ended. The next read from there needs no search.
#[derive(Default)]
pub struct Cursors(Mutex<VecDeque<Parked>>);

struct Parked {
    cursor: Cursor,
    since: Instant,
    _memory: Reservation,
}

#[derive(Default)]
struct Cursor {
    reader: PartitionReader,
    /// What was read last. A scan can end anywhere in it, so entries stay until a read begins after them. No record lies between
    /// `offset` and the first.
    entries: Vec<CachedEntry>,
    offset: Offset,
    /// Aborted records are hidden, or listed.
    committed: bool,
}

impl Cursors {
    /// Returns whether none is left.
    pub fn expire(&self) -> bool {
        let mut all = self.0.lock();
        all.retain(|parked| parked.since.elapsed() < CURSOR_IDLE);
        all.is_empty()
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }

    fn take(&self, offset: Offset, committed: bool) -> Cursor {
        let mut all = self.0.lock();
        let found = all.iter().position(|Parked { cursor, .. }| {
            cursor.committed == committed && (cursor.offset..=cursor.end()).contains(&offset)
        });
        found
            .and_then(|at| all.remove(at))
            .map_or_else(|| Cursor { committed, ..Cursor::default() }, |parked| parked.cursor)
    }

    fn park(&self, shared: &Shared, cursor: Cursor) {
        let bytes = cursor.entries.iter().map(|entry| entry.batches.len()).sum();
        if cursor.reader.origin() == Origin::Tail || shared.read_ahead.used() + bytes > 2 * shared.read_ahead.limit() {
            return;
        }
        let mut all = self.0.lock();
        if all.len() >= CURSORS_MAX {
            all.pop_front();
        }
        all.push_back(Parked { cursor, since: Instant::now(), _memory: shared.read_ahead.overdraw(bytes) });
    }
}

/// Carries out one read of the machine.
pub(super) async fn read(shared: &Shared, hosted: &Hosted, read: Read) -> queue::Chunk {
    let (bytes_max, mut memory) = reserve(shared, hosted, read.bytes).await;
    let (end, committed) = (read.wanted.last().map_or(0, |span| span.last + 1), read.committed);
    let gateway = &*shared.gateway;
    let mut scan = read.clone().scan();
    let mut cursor = hosted.cursors.take(scan.next_offset().unwrap_or(end), committed);
    scan.gap(hosted.data.news().log_start);
    while let Some(at) = scan.next_offset().filter(|_| scan.bytes() < bytes_max) {
        let wanted = bytes_max - scan.bytes();
        let (entries, aborted, to) = match cursor.next(gateway, &hosted.data, (at, end), wanted).await {
            Ok(Next::Entries { entries, aborted, to }) => (entries, aborted, to),
            Ok(Next::Gap(to)) => {
                scan.gap(to);
                continue;
            }
            Err(error) => return scan.fail(error.message),
        };
        let is_expensive = entries.iter().flat_map(batches).any(|batch| read.decompresses(&batch));
        let fed = match is_expensive {
            true => gateway.admission.unpacking.run(move || feed(scan, &entries, &aborted)).await,
            false => Ok(feed(scan, &entries, &aborted)),
        };
        scan = match fed {
            Ok((scan, Ok(()))) => scan,
            Ok((scan, Err(error))) => return scan.fail(error),
            Err(error) => return read.scan().fail(error.message),
        };
        // A machine that has something to deliver should not wait for the bucket again.
        if to == cursor.end() && cursor.reader.origin() != Origin::Tail && scan.bytes() >= SHORT_READ_BYTES {
            break;
        }
    }
    hosted.cursors.park(shared, cursor);
    memory.resize(scan.bytes());
    let of_partition = hosted.read_ahead.overdraw(scan.bytes());
    scan.finish(Some(Arc::new((memory, of_partition))))
}

/// How much to read. If the gateway's memory is used up, reads are short. They can double the limit; beyond that, only a partition
/// that holds nothing reads. So slow consumers slow others down, and do not stop them.
async fn reserve(shared: &Shared, hosted: &Hosted, bytes: usize) -> (usize, Reservation) {
    let (budget, began) = (&shared.read_ahead, Instant::now());
    loop {
        if let Some(memory) = budget.reserve(bytes) {
            return (bytes.max(1), memory);
        }
        if hosted.read_ahead.used() == 0 || (began.elapsed() >= MEMORY_WAIT && budget.used() < 2 * budget.limit()) {
            return (SHORT_READ_BYTES, budget.overdraw(SHORT_READ_BYTES));
        }
        tokio::time::sleep(MEMORY_CHECK).await;
    }
}

fn feed(mut scan: Scan, entries: &[CachedEntry], aborted: &[Aborted]) -> (Scan, Result<(), String>) {
    let fed = entries.iter().try_for_each(|entry| scan.batches(entry.batches.clone(), entry.end_offset, aborted));
    (scan, fed)
}

fn batches(entry: &CachedEntry) -> impl Iterator<Item = Batch> + use<> {
    split(entry.batches.clone(), false).flatten()
}

enum Next {
    /// `aborted`: the transactions that overlap them below `to`.
    Entries { entries: Vec<CachedEntry>, aborted: Vec<Aborted>, to: Offset },
    /// There is no record below this offset.
    Gap(Offset),
}

impl Cursor {
    fn end(&self) -> Offset {
        self.entries.last().map_or(self.offset, |last| last.end_offset)
    }

    /// About `bytes` of what lies from `at` on, and one entry at least. `end` is at most the high watermark.
    async fn next(
        &mut self,
        gateway: &Gateway,
        handle: &Arc<Handle>,
        (at, end): (Offset, Offset),
        bytes: usize,
    ) -> Result<Next, ReadError> {
        self.reader.set_committed(self.committed);
        let passed = self.entries.partition_point(|entry| entry.end_offset <= at);
        self.entries.drain(..passed);
        self.offset = at;
        if self.entries.is_empty() {
            // A delivery keeps the whole response of the bookie in memory.
            self.reader.limit_bookie_reads(bytes.max(SHORT_READ_BYTES).saturating_mul(2));
            match self.reader.read(&gateway.read, &ReadSource::leader(handle), at..end, bytes).await? {
                Chunk::Entries(entries) if entries.last().is_some_and(|last| last.end_offset > at) => {
                    self.entries = entries.into_iter().filter(|entry| entry.end_offset > at).collect();
                }
                Chunk::Lost { to, .. } if to > at => return Ok(Next::Gap(to)),
                _ => {
                    let message = format!("offset {at} of partition {} is not readable yet", handle.id);
                    return Err(ReadError::new(ErrorCode::OffsetNotAvailable, message));
                }
            }
        }
        let mut taken = 0;
        let more = self.entries.windows(2).take_while(|pair| {
            taken += pair[0].batches.len();
            taken < bytes && pair[1].base_offset < end
        });
        let count = 1 + more.count();
        let (entries, to) = (self.entries[..count].to_vec(), self.entries[count - 1].end_offset.min(end));
        let aborted = match self.committed && handle.news().has_aborted {
            true => aborted_in(&gateway.read, &ReadSource::leader(handle), &entries, (at, to)).await?,
            false => Vec::new(),
        };
        Ok(Next::Entries { entries, aborted, to })
    }
}

/// The timestamp of the first batch of records at or after `offset`. None: there is none.
pub async fn timestamp_at(gateway: &Gateway, handle: &Arc<Handle>, offset: Offset) -> Result<Option<i64>, ReadError> {
    let (news, mut reader) = (handle.news(), PartitionReader::default());
    reader.limit_bookie_reads(SHORT_READ_BYTES);
    let mut at = offset.max(news.log_start);
    while let Some(entries) =
        reader.next(&gateway.read, &ReadSource::leader(handle), at..news.high_watermark, 1).await?
    {
        let has_records =
            |batch: &Batch| batch.count() > 0 && !batch.header().is_control() && batch.header().end_offset() > at;
        if let Some(batch) = entries.iter().flat_map(batches).find(has_records) {
            return Ok(Some(batch.header().largest_ts()).filter(|timestamp| *timestamp >= 0));
        }
        at = entries.last().map_or(news.high_watermark, |last| last.end_offset);
    }
    Ok(None)
}

/// Those of the ascending `offsets` at which the log has no record.
pub async fn missing(gateway: &Gateway, handle: &Arc<Handle>, offsets: &[Offset]) -> Result<Vec<Offset>, ReadError> {
    let (news, mut cursor, mut missing) = (handle.news(), Cursor::default(), Vec::new());
    let mut rest = offsets;
    while let Some(&at) = rest.first() {
        let (to, present) = if at < news.log_start {
            (news.log_start, Vec::new())
        } else if at >= news.high_watermark {
            missing.extend_from_slice(rest);
            break;
        } else {
            match cursor.next(gateway, handle, (at, news.high_watermark), 1).await? {
                Next::Gap(to) => (to, Vec::new()),
                Next::Entries { entries, to: end, .. } => {
                    let wanted = rest[..rest.partition_point(|offset| *offset < end)].to_vec();
                    (end, gateway.admission.unpacking.run(move || present(&entries, &wanted)).await?)
                }
            }
        };
        let (passed, later) = rest.split_at(rest.partition_point(|offset| *offset < to));
        missing.extend(passed.iter().filter(|offset| present.binary_search(offset).is_err()));
        rest = later;
    }
    Ok(missing)
}

fn present(entries: &[CachedEntry], wanted: &[Offset]) -> Vec<Offset> {
    let mut present = Vec::new();
    for batch in entries.iter().flat_map(batches).filter(|batch| !batch.header().is_control()) {
        let header = batch.header();
        if header.is_whole() {
            present.extend(wanted.iter().filter(|offset| (header.base_offset..header.end_offset()).contains(*offset)));
        } else if let Ok(records) = batch.records(DecodeLimits::default()) {
            present.extend(records.flatten().map(|record| record.offset).filter(|at| wanted.binary_search(at).is_ok()));
        }
    }
    present
}
