use bytes::{Buf, Bytes};
use esker_types::Offset;

use super::builder::Header;
use super::error::BatchError;
use super::header::BatchHeader;
use super::varint;

/// One record. Key, value and headers share the memory of the (decompressed) batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: Offset,
    /// Milliseconds since the epoch, -1 = none.
    pub timestamp_ms: i64,
    pub key: Option<Bytes>,
    /// None is a tombstone.
    pub value: Option<Bytes>,
    /// In the order given; a key may come twice.
    pub headers: Vec<Header>,
}

/// Reads the records of one batch, in order. After an error it is over.
#[derive(Clone, Debug)]
pub struct Records {
    rest: Bytes,
    base_offset: Offset,
    base_ts: i64,
    append_ts: Option<i64>,
    index: u32,
    count: u32,
    /// Inclusive.
    last_delta: i64,
    /// Of the record before.
    delta: i64,
    finished: bool,
}

impl Records {
    pub(super) fn new(header: &BatchHeader, body: Bytes) -> Self {
        Self {
            rest: body,
            base_offset: header.base_offset,
            base_ts: header.base_ts,
            append_ts: header.is_log_append_time().then_some(header.max_ts),
            index: 0,
            count: header.count.max(0) as u32,
            last_delta: i64::from(header.last_offset_delta),
            delta: -1,
            finished: false,
        }
    }

    /// Passes over the records below `offset` without decoding them. It stops at a malformed one, which `next` then reports.
    pub fn skip_before(&mut self, offset: Offset) {
        while let Some((len, delta)) = self.peek().filter(|(_, delta)| self.base_offset.saturating_add(*delta) < offset)
        {
            self.rest.advance(len);
            (self.index, self.delta) = (self.index + 1, delta);
        }
    }

    /// The encoded length and the offset delta of the next record.
    fn peek(&self) -> Option<(usize, i64)> {
        let mut front = &self.rest[..];
        let len = usize::try_from(varint::take(&mut front)?).ok()?;
        let mut body = front.get(1..len)?;
        varint::take(&mut body)?;
        let delta = varint::take(&mut body).filter(|delta| *delta > self.delta && self.index < self.count)?;
        Some((self.rest.len() - front.len() + len, delta))
    }

    fn bad(&self, what: &'static str) -> BatchError {
        BatchError::Record { index: self.index, what }
    }

    /// The next record, and its bytes as they stand in the batch.
    pub(super) fn next_encoded(&mut self) -> Option<Result<(Record, Bytes), BatchError>> {
        if self.finished {
            return None;
        }
        if self.index == self.count {
            self.finished = true;
            return (!self.rest.is_empty()).then(|| Err(BatchError::TrailingBytes(self.rest.len())));
        }
        let record = self.read();
        self.index += 1;
        self.finished = record.is_err();
        Some(record)
    }

    fn read(&mut self) -> Result<(Record, Bytes), BatchError> {
        let mut front = &self.rest[..];
        let len = varint::take(&mut front).ok_or_else(|| self.bad("no length"))?;
        let len = usize::try_from(len).ok().filter(|len| *len <= front.len());
        let len = len.ok_or_else(|| self.bad("length beyond the batch"))?;
        let start = self.rest.len() - front.len();
        let body = self.rest.slice(start..start + len);
        let record = self.parse(&body)?;
        Ok((record, self.rest.split_to(start + len)))
    }

    fn parse(&mut self, body: &Bytes) -> Result<Record, BatchError> {
        let mut at = Cursor { all: body, rest: &body[..] };
        let (_attributes, rest) = at.rest.split_first().ok_or_else(|| self.bad("no attributes"))?;
        at.rest = rest;
        let ts_delta = at.number().ok_or_else(|| self.bad("no timestamp"))?;
        let offset_delta = at.number().ok_or_else(|| self.bad("no offset"))?;
        // Compaction leaves holes, but each record behind this one needs an offset too: where there are no more offsets than records
        // they follow one by one, as producers write them.
        let behind = i64::from(self.count - self.index) - 1;
        if offset_delta <= self.delta || offset_delta > self.last_delta.saturating_sub(behind) {
            return Err(self.bad("its offset does not follow the one before"));
        }
        self.delta = offset_delta;
        let key = at.bytes().ok_or_else(|| self.bad("key beyond the record"))?;
        let value = at.bytes().ok_or_else(|| self.bad("value beyond the record"))?;
        let headers = at.headers().ok_or_else(|| self.bad("headers beyond the record"))?;
        if !at.rest.is_empty() {
            return Err(self.bad("bytes after its headers"));
        }
        Ok(Record {
            offset: self.base_offset.saturating_add(offset_delta),
            timestamp_ms: self.append_ts.unwrap_or(self.base_ts.saturating_add(ts_delta)),
            key,
            value,
            headers,
        })
    }
}

impl Iterator for Records {
    type Item = Result<Record, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_encoded().map(|read| read.map(|(record, _)| record))
    }
}

struct Cursor<'a> {
    all: &'a Bytes,
    rest: &'a [u8],
}

impl Cursor<'_> {
    fn number(&mut self) -> Option<i64> {
        varint::take(&mut self.rest)
    }

    /// A length and so many bytes; `Some(None)` for the length -1.
    fn bytes(&mut self) -> Option<Option<Bytes>> {
        let len = match self.number()? {
            -1 => return Some(None),
            len => usize::try_from(len).ok()?,
        };
        if len > self.rest.len() {
            return None;
        }
        let start = self.all.len() - self.rest.len();
        self.rest = &self.rest[len..];
        Some(Some(self.all.slice(start..start + len)))
    }

    fn headers(&mut self) -> Option<Vec<Header>> {
        let count = usize::try_from(self.number()?).ok()?;
        // Each takes two bytes at least; only then is it safe to believe the count.
        if count > self.rest.len() / 2 {
            return None;
        }
        let mut headers = Vec::with_capacity(count);
        for _ in 0..count {
            let key = self.bytes()??;
            headers.push(Header { key, value: self.bytes()? });
        }
        Some(headers)
    }
}
