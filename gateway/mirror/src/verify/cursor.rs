//! The committed records of a range of offsets, from either cluster.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::ops::Range;

use esker_client::{ReadError, Reader, ReaderConfig, Start};
use esker_gateway_core::mirror::{FetchSize, Stall, decided};
use esker_kafka::code;
use esker_types::{AllRules, Offset};
use esker_wire::batch::{Batch, BatchError, BatchHeader, DecodeLimits, Record, Records, split};

use super::Pair;
use crate::error::{Error, Result};
use crate::mirror::Mirror;
use crate::retry::Retry;
use crate::source::{Source, SourceError};

pub struct Cursor {
    origin: Origin,
    name: String,
    range: Range<Offset>,
    /// The next batch, not decoded yet.
    batch: Option<Batch>,
    records: Option<Peekable<Records>>,
    has_append_time: bool,
    size: FetchSize,
}

enum Origin {
    Source { source: Source, topic: String, index: u32, next: Offset, batches: VecDeque<Batch> },
    Target(Box<Reader>),
}

pub fn is_out_of_range(error: &Error) -> bool {
    match error {
        Error::Source(error) => error.code() == Some(code::OFFSET_OUT_OF_RANGE),
        other => matches!(other, Error::Read(ReadError::OutOfRange { .. })),
    }
}

impl Cursor {
    pub fn of_source(mirror: &Mirror, pair: &Pair<'_>, range: Range<Offset>) -> Self {
        let (source, topic) = (mirror.source.clone(), pair.topic.at_source.clone());
        let name = format!("source: {topic}/{}", pair.index);
        Self::new(
            Origin::Source { source, topic, index: pair.index, next: range.start, batches: VecDeque::new() },
            name,
            range,
        )
    }

    pub fn of_target(mirror: &Mirror, pair: &Pair<'_>, range: Range<Offset>) -> Self {
        let config = ReaderConfig { end: Some(range.end), ..ReaderConfig::new(Start::Offset(range.start)) };
        let reader = mirror.target.reader_with(pair.topic.name(), pair.index, config);
        Self::new(Origin::Target(Box::new(reader)), format!("target: {}/{}", pair.topic.name(), pair.index), range)
    }

    fn new(origin: Origin, name: String, range: Range<Offset>) -> Self {
        Self { origin, name, range, batch: None, records: None, has_append_time: false, size: FetchSize::default() }
    }

    /// The next batch, if none of its records was taken and all are in the range.
    pub async fn whole_batch(&mut self) -> Result<Option<&Batch>> {
        self.records.take_if(|records| records.peek().is_none());
        if self.records.is_none() && self.batch.is_none() {
            self.batch = self.next_batch().await?;
        }
        let is_inside =
            |header: &BatchHeader| header.base_offset >= self.range.start && header.end_offset() <= self.range.end;
        Ok(self.batch.as_ref().filter(|batch| is_inside(batch.header())))
    }

    pub fn skip_batch(&mut self) {
        self.batch = None;
    }

    /// The offset of the next record.
    pub async fn peek(&mut self) -> Result<Option<Offset>> {
        loop {
            match self
                .records
                .as_mut()
                .and_then(Peekable::peek)
                .map(|read| read.as_ref().map(|record| record.offset).map_err(Clone::clone))
            {
                Some(Err(error)) => return Err(self.damaged(&error)),
                Some(Ok(offset)) if offset < self.range.start => drop(self.take()),
                Some(Ok(offset)) => return Ok((offset < self.range.end).then_some(offset)),
                None => {
                    self.whole_batch().await?;
                    let Some(batch) = self.batch.take() else { return Ok(None) };
                    self.has_append_time = batch.header().is_log_append_time();
                    self.records =
                        Some(batch.records(DecodeLimits::default()).map_err(|error| self.damaged(&error))?.peekable());
                }
            }
        }
    }

    /// The record that [`Cursor::peek`] announced.
    pub fn take(&mut self) -> Option<Record> {
        self.records.as_mut()?.next()?.ok()
    }

    /// Whether the broker set that record's timestamp.
    pub fn has_append_time(&self) -> bool {
        self.has_append_time
    }

    fn damaged(&self, error: &BatchError) -> Error {
        Error::Rejected(format!("{}: {error}", self.name))
    }

    async fn next_batch(&mut self) -> Result<Option<Batch>> {
        let (source, topic, index, next, batches) = match &mut self.origin {
            Origin::Source { source, topic, index, next, batches } => (&*source, &*topic, *index, next, batches),
            Origin::Target(reader) => loop {
                match reader.next().await.transpose()? {
                    Some(fetched) if fetched.count() == 0 => {}
                    fetched => return Ok(fetched.map(|fetched| fetched.batch().clone())),
                }
            },
        };
        let mut retry = Retry::default();
        while batches.is_empty() && *next < self.range.end {
            match committed_batches(source, topic, index, *next, &mut self.size).await {
                Ok((committed, end)) => (*batches, *next, retry) = (committed, end, Retry::default()),
                Err(error) => retry.after(error, source).await?,
            }
        }
        Ok(batches.pop_front())
    }
}

/// The committed batches of one response, and the offset after it.
async fn committed_batches(
    source: &Source,
    topic: &str,
    index: u32,
    from: Offset,
    size: &mut FetchSize,
) -> Result<(VecDeque<Batch>, Offset)> {
    let route = source.layout().route(topic, index)?;
    let no_progress = || SourceError::rejected(format!("{route}: {}", Stall::Empty(from)), code::OFFSET_NOT_AVAILABLE);
    let log = source.fetch_stored(&route, from, size.bytes()).await?.ok_or_else(no_progress)?;
    let failed = |error: &dyn std::error::Error| Error::Rejected(format!("source: {route}: {error}"));
    // The range can start inside a batch.
    let first = BatchHeader::parse(&log.records).map_or(from, |header| header.base_offset.clamp(0, from));
    let copy = decided::<AllRules>(first, &log, usize::MAX).map_err(|error| failed(&error))?;
    size.observe(copy.end > from);
    if copy.end <= from {
        return Err(no_progress().into());
    }
    let mut batches = VecDeque::new();
    for batch in split(copy.batches, true) {
        let batch = batch.map_err(|error| failed(&error))?;
        let header = batch.header();
        if !header.is_control() && batch.count() > 0 && copy.aborted.binary_search(&header.base_offset).is_err() {
            batches.push_back(batch);
        }
    }
    Ok((batches, copy.end))
}
