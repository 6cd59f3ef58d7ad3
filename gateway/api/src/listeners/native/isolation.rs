//! What a reader sees of transactions.

use esker_gateway_data::read::cut;
use esker_gateway_data::storage::partition::News;
use esker_gateway_data::storage::tail::CachedEntry;
use esker_types::Offset;
use esker_types::error::ErrorInfo;
use esker_wire::batch::split;
use esker_wire::native::ReadOpen;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// The client takes every batch for records of its own kind.
    Unaware,
    /// Everything that is acked.
    Uncommitted,
    /// Nothing that is undecided. The client leaves out what was taken back.
    Committed,
}

impl Isolation {
    /// `served`: there may be transactions. Else nobody need look for any.
    pub fn of(request: &ReadOpen, served: bool) -> Self {
        match (request.transactions, request.committed) {
            _ if !served => Self::Uncommitted,
            (false, _) => Self::Unaware,
            (true, false) => Self::Uncommitted,
            (true, true) => Self::Committed,
        }
    }

    /// Where reading ends for now.
    pub fn end(self, news: &News) -> Offset {
        if self == Self::Committed { news.last_stable } else { news.high_watermark }
    }
}

/// The first batch behind `from` that an unaware client would take for something else: of a transaction, or of an object that
/// compaction made.
pub fn beyond(entries: &[CachedEntry], from: Offset) -> Option<Offset> {
    let compacted =
        entries.iter().find(|entry| entry.compacted && entry.end_offset > from).map(|entry| entry.base_offset);
    let batches = entries.iter().flat_map(|entry| split(entry.batches.clone(), false)).flatten();
    let found =
        batches.map(|batch| *batch.header()).find(|header| header.is_transactional() && header.end_offset() > from);
    found.map(|header| header.base_offset).into_iter().chain(compacted).min()
}

/// What of the entries lies below `end`.
///
/// # Errors
/// A stored batch does not parse.
pub fn up_to(mut entries: Vec<CachedEntry>, from: Offset, end: Offset) -> Result<Vec<CachedEntry>, ErrorInfo> {
    while entries.last().is_some_and(|entry| entry.base_offset >= end) {
        entries.pop();
    }
    let Some(last) = entries.last_mut().filter(|entry| entry.end_offset > end) else { return Ok(entries) };
    let kept = cut(std::slice::from_ref(last), from.max(last.base_offset)..end, usize::MAX, true)?;
    match kept.parts.into_iter().next() {
        Some(batches) => (last.batches, last.end_offset) = (batches, kept.next),
        None => drop(entries.pop()),
    }
    Ok(entries)
}
