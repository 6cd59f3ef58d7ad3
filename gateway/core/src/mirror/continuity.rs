//! M6: the last copied record is compared with the source at each start and after each change of the source's leader.

use esker_types::Offset;
use esker_types::rules::{Rule, Rules};
use esker_wire::batch::{BatchError, DecodeLimits, Record, split};

use super::SourceLog;

/// Whether the source's log continues the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// The source has the same record.
    Same,
    /// Retention or compaction removed the record at the source, so nothing contradicts the copy.
    Removed,
    /// The response does not reach the record. Fetch again.
    Unknown,
    /// The source has another record at that offset.
    Different,
    /// The source has no record at that offset, and neither retention nor compaction explains it.
    Missing,
}

/// Compares `last`, the last record of the copy, with `log`, which was fetched at its offset. If that offset is below the source's
/// log start, `log` needs only `log_start`. `compacted`: the topic's cleanup policy includes compaction.
///
/// # Errors
/// If the source's batch is damaged.
pub fn continuity<R: Rules>(last: &Record, log: &SourceLog, compacted: bool) -> Result<Continuity, BatchError> {
    if !R::holds(Rule::MirrorComparesLast) {
        return Ok(Continuity::Same);
    }
    if last.offset < log.log_start {
        return Ok(Continuity::Removed);
    }
    let reaches = |end: Offset| end > last.offset;
    let batch = split(log.records.clone(), true)
        .find(|batch| batch.as_ref().map_or(true, |b| reaches(b.header().end_offset())));
    let batch = match batch {
        None | Some(Err(BatchError::Truncated { .. })) => return Ok(Continuity::Unknown),
        Some(batch) => batch?,
    };
    for record in batch.records(DecodeLimits::default())? {
        let record = record?;
        if record.offset == last.offset {
            return Ok(if record == *last { Continuity::Same } else { Continuity::Different });
        }
    }
    Ok(if compacted { Continuity::Removed } else { Continuity::Missing })
}
