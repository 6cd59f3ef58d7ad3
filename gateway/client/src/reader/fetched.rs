use esker_types::Offset;
use esker_wire::batch::{Batch, DecodeLimits, Record, Records};

use crate::error::ReadError;

/// Some consecutive records: one batch, or the part of it that was asked for.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub(super) batch: Batch,
    pub(super) first: Offset,
    pub(super) end: Offset,
    pub(super) limits: DecodeLimits,
}

impl Fetched {
    /// Offset of the first record.
    pub fn first_offset(&self) -> Offset {
        self.first
    }

    /// The offset after the last record.
    pub fn end_offset(&self) -> Offset {
        self.end
    }

    /// Number of records. Where compaction dropped some, and only a part of the batch was asked for, there may be fewer.
    pub fn count(&self) -> u64 {
        ((self.end - self.first) as u64).min(self.batch.count().into())
    }

    /// The whole batch as stored, with records outside of what was asked for.
    pub fn batch(&self) -> &Batch {
        &self.batch
    }

    /// Decompresses the batch; each record is parsed as it is taken.
    pub fn records(&self) -> Result<FetchedRecords, ReadError> {
        let records = self.batch.records(self.limits).map_err(|e| ReadError::corrupt(self.first, &e))?;
        Ok(FetchedRecords { records, first: self.first, end: self.end })
    }
}

/// The records of one [`Fetched`], in order.
#[derive(Clone, Debug)]
pub struct FetchedRecords {
    records: Records,
    first: Offset,
    end: Offset,
}

impl Iterator for FetchedRecords {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.records.next()? {
                Err(error) => return Some(Err(ReadError::corrupt(self.first, &error))),
                Ok(record) if record.offset < self.first => {}
                Ok(record) if record.offset >= self.end => {}
                Ok(record) => return Some(Ok(record)),
            }
        }
    }
}
