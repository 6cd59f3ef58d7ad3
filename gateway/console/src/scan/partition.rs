use std::collections::VecDeque;
use std::ops::Range;

use esker_client::native::LogOffsets;
use esker_client::{Client, DecodeLimits, Fetched, Offset, ReaderConfig, Start, StoredRecord};
use tokio::time::Instant;

use super::{Hit, Scan, Span};
use crate::trouble::Trouble;

const DECODE: DecodeLimits = DecodeLimits { bytes_max: 32 << 20 };
/// A window has at most so many times the offsets of the one before.
const GROWTH: u64 = 8;
const SKIPPED_MAX: usize = 3;

/// One partition during a step. The log can only be read forward, so it is read in windows, from either end.
#[derive(Debug)]
pub struct Partition {
    pub index: u32,
    ends: LogOffsets,
    /// The offsets that are not scanned yet. Every record of the range that was taken off it is in `hits` or did not match.
    left: Range<Offset>,
    /// The end of the range, at most the last stable offset. A live tail continues there.
    end: Offset,
    /// In scan order.
    pub hits: Vec<Hit>,
    pub bytes: u64,
    pub skipped: Vec<String>,
    /// The step made progress here.
    pub was_read: bool,
}

impl Partition {
    pub async fn resolve(client: &Client, scan: &Scan, span: Span) -> Result<Self, Trouble> {
        let (admin, index) = (client.admin(), span.partition);
        let ends = admin.log_offsets(&scan.topic, index, Start::Latest).await?;
        let (first, end) = (ends.log_start.min(ends.high_watermark), ends.high_watermark);
        let from = match (span.from, scan.from) {
            (Some(offset), _) | (None, Some(Start::Offset(offset))) => offset,
            (None, None | Some(Start::Earliest)) => first,
            (None, Some(Start::Latest)) => end,
            (None, Some(time)) => admin.log_offsets(&scan.topic, index, time).await?.offset,
        };
        let to = match (span.to, scan.to) {
            (Some(offset), _) => offset,
            (None, Some(Start::Offset(offset))) => offset.saturating_add(1),
            (None, None | Some(Start::Latest)) => end,
            (None, Some(Start::Earliest)) => first,
            (None, Some(time)) => admin.log_offsets(&scan.topic, index, time).await?.offset,
        };
        let from = from.clamp(first, end);
        let mut to = to.clamp(from, end);
        if span.to.is_none() && from < to {
            // Records after the last stable offset belong to open transactions, and a read would wait for them.
            let mut reader = client.reader(&scan.topic, index, Start::Latest);
            reader.open().await?;
            to = reader.high_watermark().clamp(from, to);
        }
        let (hits, skipped) = (Vec::new(), Vec::new());
        Ok(Self { index, ends, left: from..to, end: to, hits, bytes: 0, skipped, was_read: false })
    }

    /// Offsets that are left, without lost ones.
    pub fn remaining(&self) -> u64 {
        self.up_to(self.left.end).lag(self.left.start).unsigned_abs()
    }

    pub fn rest(&self) -> Option<Span> {
        let span = Span { partition: self.index, from: Some(self.left.start), to: Some(self.left.end) };
        (self.remaining() > 0).then_some(span)
    }

    pub fn tail(&self) -> Span {
        Span { partition: self.index, from: Some(self.end), to: None }
    }

    /// Makes the next step return the record at `offset`, and all that follow it in scan order.
    pub fn put_back(&mut self, offset: Offset, newest_first: bool) {
        match newest_first {
            true => self.left.end = self.left.end.max(offset + 1),
            false => self.left.start = self.left.start.min(offset),
        }
    }

    /// Reads until it has `limit` hits, `share` bytes are read, or `pause` has passed. Cancel safe: progress is kept.
    pub async fn read(&mut self, client: &Client, scan: &Scan, share: u64, pause: Instant) -> Result<(), Trouble> {
        let mut width = scan.limit as u64;
        while self.remaining() > 0 && self.hits.len() < scan.limit {
            let (remaining, bytes) = (self.remaining(), self.bytes);
            // The first window is small, and always completes, so that every step makes progress.
            let bytes_max = if self.was_read { share.saturating_mul(2) } else { u64::MAX };
            self.read_window(client, scan, width, bytes_max).await?;
            self.was_read = true;
            if self.bytes >= share || Instant::now() >= pause {
                break;
            }
            let covered = remaining.saturating_sub(self.remaining()).max(1);
            let affordable = (share - self.bytes) / ((self.bytes - bytes) / covered).max(1);
            width = affordable.min(covered.saturating_mul(GROWTH)).max(scan.limit as u64);
        }
        Ok(())
    }

    /// The log as if it ended at `end`.
    fn up_to(&self, end: Offset) -> LogOffsets {
        let mut ends = self.ends.clone();
        ends.high_watermark = end;
        ends.lost.retain(|lost| lost.from < end);
        ends.lost.iter_mut().for_each(|lost| lost.to = lost.to.min(end));
        ends
    }

    fn window(&self, width: u64, newest_first: bool) -> Range<Offset> {
        let width = i64::try_from(width).unwrap_or(i64::MAX).min(self.left.end - self.left.start);
        if newest_first {
            return self.up_to(self.left.end).before_end(width).max(self.left.start)..self.left.end;
        }
        let skip = |at: Offset, lost: &esker_client::native::OffsetRange| match (lost.from..lost.to).contains(&at) {
            true => lost.to,
            false => at,
        };
        let start = self.ends.lost.iter().fold(self.left.start, skip);
        start..start.saturating_add(width).min(self.left.end)
    }

    async fn read_window(&mut self, client: &Client, scan: &Scan, width: u64, bytes_max: u64) -> Result<(), Trouble> {
        let window = self.window(width, scan.newest_first);
        let config = ReaderConfig {
            end: Some(window.end),
            skip_lost: true,
            push_bytes: 256 << 10,
            ..ReaderConfig::new(Start::Offset(window.start))
        };
        let mut reader = client.reader_with(&scan.topic, self.index, config);
        let wanted = scan.limit - self.hits.len();
        // Backward: the newest matches of the window, and the offset from which the window has no other match.
        let (mut newest, mut start) = (VecDeque::<Hit>::new(), window.start);
        let mut is_cut = false;
        while let Some(fetched) = reader.next().await {
            let fetched = fetched?;
            // A transaction marker, an aborted batch or a gap.
            if fetched.first_offset() >= fetched.end_offset() {
                continue;
            }
            self.bytes += fetched.batch().bytes().len() as u64;
            let header = fetched.batch().header();
            let (matches, has_more) = self.matches(scan, &fetched, wanted.min(scan.limit - self.hits.len()));
            if scan.newest_first {
                start = start.min(header.base_offset).max(self.left.start);
                newest.extend(matches.iter().map(|record| Hit::of(self.index, record)));
                is_cut |= has_more || newest.len() > wanted;
                newest.drain(..newest.len().saturating_sub(wanted));
            } else {
                let last = matches.back().filter(|_| has_more).map(|record| record.offset + 1);
                self.left.start = last.unwrap_or(header.end_offset()).min(self.left.end);
                matches.iter().for_each(|record| self.push(Hit::of(self.index, record), false));
                self.was_read = true;
                if self.hits.len() == scan.limit {
                    return Ok(());
                }
            }
            // The rest of an incomplete window is read in the next step, and backward all of it.
            if self.bytes > bytes_max {
                return Ok(());
            }
            drop(matches);
            // The console can share its runtime with a gateway.
            tokio::task::yield_now().await;
        }
        if scan.newest_first {
            self.left.end = newest.front().filter(|_| is_cut).map_or(start, |hit| hit.offset);
            newest.into_iter().rev().for_each(|hit| self.push(hit, true));
        } else {
            self.left.start = self.left.start.max(window.end);
        }
        Ok(())
    }

    /// Up to `count` matches of the whole batch in offset order, from the end where the scan starts, and whether it has more.
    fn matches(&mut self, scan: &Scan, fetched: &Fetched, count: usize) -> (VecDeque<StoredRecord>, bool) {
        let (mut matches, mut has_more) = (VecDeque::new(), false);
        let mut matcher = scan.filter.matcher();
        let mut collect = || {
            for record in fetched.batch().records(DECODE).map_err(|error| error.to_string())? {
                let record = record.map_err(|error| error.to_string())?;
                if !self.left.contains(&record.offset) || !scan.is_in_time(&record) || !matcher.matches(&record) {
                    continue;
                }
                if matches.len() == count {
                    has_more = true;
                    if !scan.newest_first {
                        break;
                    }
                    matches.pop_front();
                }
                matches.push_back(record);
            }
            Ok::<(), String>(())
        };
        if let Err(reason) = collect()
            && self.skipped.len() < SKIPPED_MAX
        {
            let (index, offset) = (self.index, fetched.first_offset());
            self.skipped.push(format!("Skipped the batch at offset {offset} of partition {index}: {reason}"));
        }
        (matches, has_more)
    }

    /// Ranks never fall within a partition, so a merge by rank takes its records in offset order.
    fn push(&mut self, mut hit: Hit, newest_first: bool) {
        let time = if newest_first { hit.timestamp_ms.saturating_neg() } else { hit.timestamp_ms };
        hit.rank = (self.hits.last().map_or(time, |last| last.rank.0.max(time)), self.hits.len());
        self.hits.push(hit);
    }
}

impl Scan {
    /// Timestamps can be out of order, so the offsets of a time range can hold other records too.
    fn is_in_time(&self, record: &StoredRecord) -> bool {
        !matches!(self.from, Some(Start::TimeMs(from)) if record.timestamp_ms < from)
            && !matches!(self.to, Some(Start::TimeMs(to)) if record.timestamp_ms >= to)
    }
}
