//! Transactions that were taken back, in a part of the log that is decided. The newest the partition's owner core knows. Those of
//! older segments stand in their objects, and before that in the first entry of the segment that follows.

use std::collections::BTreeMap;
use std::sync::Arc;

use esker_bookie_client::ReadRange;
use esker_cache::For;
use esker_gateway_core::partition::{segment_before_loss, transactions_before};
use esker_gateway_core::producers::Transactions;
use esker_metadata_core::index::Source;
use esker_metadata_core::{ClosedSegment, ObjectPlace, PartitionRecord, State};
use esker_types::error::ErrorInfo;
use esker_types::transactions::Aborted;
use esker_types::{Entry, ErrorCode, Member, Offset, PartitionId, SegmentId};
use esker_wire::batch::split;

use super::ReadPath;
use super::before_loss::transactions_after;
use super::index::lookup;
use super::{ReadError, ReadSource};
use crate::storage::tail::CachedEntry;

/// All that touch [from, to) of `entries`, which were read together.
pub async fn aborted_in(
    path: &Arc<ReadPath>,
    source: &ReadSource,
    entries: &[CachedEntry],
    (from, to): (Offset, Offset),
) -> Result<Vec<Aborted>, ReadError> {
    // Compaction removes aborted records, and later their marker: a listed transaction would then hide its producer's next records.
    if entries.iter().all(|entry| entry.compacted) {
        return Ok(Vec::new());
    }
    match entries.first().and_then(|entry| entry.aborted.as_ref()) {
        Some(all) => Ok(all.iter().filter(|a| a.marker >= from && a.first < to).copied().collect()),
        None if entries.iter().take_while(|entry| entry.base_offset < to).any(is_transactional) => {
            aborted(path, source, from, to).await
        }
        None => Ok(Vec::new()),
    }
}

fn is_transactional(entry: &CachedEntry) -> bool {
    split(entry.batches.clone(), false).flatten().any(|batch| batch.header().is_transactional())
}

/// All that touch [from, to), in the order of their first records.
pub(super) async fn aborted(
    path: &Arc<ReadPath>,
    source: &ReadSource,
    from: Offset,
    to: Offset,
) -> Result<Vec<Aborted>, ReadError> {
    let (newest, known_from) = match source {
        ReadSource::Follower(followed) => return followed.aborted(path, from, to).await,
        ReadSource::ClosedSegments(_) => (Vec::new(), Offset::MAX),
        ReadSource::Leader(_) => {
            let asked = path.shards.look(source.partition(), move |core| {
                Some((core.transactions()?.touching(from, to).collect::<Vec<_>>(), core.aborted_known_from()?))
            });
            asked.await.flatten().ok_or_else(|| path.cluster.not_owner(source.partition(), ErrorCode::NotOwner))?
        }
    };
    let mut found: BTreeMap<(Offset, u64), Aborted> = BTreeMap::new();
    let mut note = |all: &mut dyn Iterator<Item = Aborted>| {
        found.extend(all.filter(|a| a.marker >= from && a.first < to).map(|a| ((a.first, a.producer.0), a)));
    };
    note(&mut newest.into_iter());
    let mut at = from;
    while at < to.min(known_from) {
        match place(path, source, at).await? {
            // The object has the whole list.
            Place::Object { segment, place, end } => {
                let bucket = path.storage.bucket.as_ref().ok_or_else(|| unavailable(at))?;
                let footer = bucket.reader.footer(segment, &place, For::Scan).await;
                let footer = footer.map_err(|e| ErrorInfo::new(ErrorCode::OffsetNotAvailable, e.to_string()))?;
                if footer.is_compacted() {
                    return Err(compacted_meanwhile(at));
                }
                note(&mut footer.aborted.iter().copied());
                at = end;
            }
            Place::Copies(end) => {
                let mut is_decided = false;
                let info = path.cluster.view.read(|state| state.partition_info(source.partition()));
                let before_loss = info.as_ref().and_then(|info| segment_before_loss(info, end));
                let lost_from = before_loss.map_or(Offset::MAX, |row| row.end_offset);
                for after in boundaries(path, source.partition(), end) {
                    if after.base_offset >= lost_from {
                        break;
                    }
                    let before = transactions(path, &after).await?;
                    note(&mut before.touching(from, to));
                    is_decided = before.undecided_from().is_none_or(|first| first >= to.min(end));
                    if is_decided || after.base_offset >= known_from {
                        break;
                    }
                }
                if let Some(row) = before_loss.filter(|_| !is_decided) {
                    let at_loss = transactions_after(path, source, row).await?;
                    note(&mut at_loss.touching(from, to));
                } else if !source.is_leader() && !is_decided {
                    return Err(path.cluster.not_owner(source.partition(), ErrorCode::NotOwner));
                }
                at = end;
            }
            Place::Gap(end) => at = end,
        }
    }
    Ok(found.into_values().collect())
}

/// All that touch a closed segment, for its object. None: some are open, or it is not known here.
pub async fn aborted_of(path: &Arc<ReadPath>, segment: &ClosedSegment) -> Result<Option<Vec<Aborted>>, ReadError> {
    let Some(handle) = path.storage.handles.get(segment.segment.partition) else { return Ok(None) };
    let news = handle.news();
    if !news.is_ready() || news.decided < segment.end_offset {
        return Ok(None);
    }
    if segment.rewritten.is_some() {
        return Ok(Some(Vec::new()));
    }
    aborted(path, &ReadSource::Leader(handle), segment.base_offset, segment.end_offset).await.map(Some)
}

/// How far any gateway can serve what is closed of a partition. For readers of committed records that is at least up to the first
/// segment without an object, which tells what was taken back. None: nothing is closed.
pub fn closed_end(state: &State, record: &PartitionRecord, committed: bool) -> Option<Offset> {
    let last = record.last.as_ref()?.end_offset;
    let copied =
        state.chain(record.id).find(|row| committed && row.object.is_none() && row.end_offset > record.kept_from());
    Some(copied.map_or(last, |row| row.base_offset))
}

/// The same for readers of committed records, where bookies have more than the bucket.
pub async fn decided_end(path: &ReadPath, record: &PartitionRecord) -> Option<Offset> {
    let in_objects = path.cluster.view.read(|state| closed_end(state, record, true))?;
    for boundary in boundaries(path, record.id, in_objects).into_iter().rev() {
        // The open segment may hold nothing yet.
        if let Ok(before) = transactions(path, &boundary).await {
            return Some(before.undecided_from().unwrap_or(Offset::MAX).min(boundary.base_offset).max(in_objects));
        }
    }
    Some(in_objects)
}

/// Where it stands how transactions in a segment ended.
enum Place {
    Object {
        segment: SegmentId,
        place: ObjectPlace,
        end: Offset,
    },
    /// On bookies, up to here.
    Copies(Offset),
    /// There is no segment.
    Gap(Offset),
}

async fn place(path: &ReadPath, source: &ReadSource, at: Offset) -> Result<Place, ReadError> {
    let index =
        path.cluster.view.read(|state| state.index(source.partition())).ok_or_else(|| unavailable(at))?.with_deleted(0);
    let segment = match lookup(path, |pages| index.segment_from(at, pages)).await? {
        Some(segment) if segment.base_offset <= at => segment,
        // The segment was deleted after its records were read, or the metadata here does not show it closed yet. Without
        // its list, aborted records would pass for committed ones.
        _ if !(index.log_start()..index.end()).contains(&at) => return Err(unavailable(at)),
        next => return Ok(Place::Gap(next.map_or(index.end(), |next| next.base_offset))),
    };
    let (id, end) = (SegmentId { partition: source.partition(), n: segment.n }, segment.end_offset);
    Ok(match (segment.object(), &segment.source) {
        (Some(place), _) => Place::Object { segment: id, place: place.clone(), end },
        (None, Source::Row(row)) if row.rewritten.is_some() => return Err(compacted_meanwhile(at)),
        (None, _) => Place::Copies(end),
    })
}

/// A segment whose first entry tells how transactions stood before it.
struct Boundary {
    segment: SegmentId,
    members: Vec<Member>,
    base_offset: Offset,
}

/// From an offset on, the open segment too.
fn boundaries(path: &ReadPath, partition: PartitionId, from: Offset) -> Vec<Boundary> {
    path.cluster.view.read(|state| {
        let closed = state.chain(partition).map(|row| Boundary {
            segment: row.stored(),
            members: row.holders.clone(),
            base_offset: row.base_offset,
        });
        let open = state.partition(partition).and_then(|record| record.open.as_ref()).map(|open| Boundary {
            segment: SegmentId { partition, n: open.n },
            members: open.members.clone(),
            base_offset: open.base_offset,
        });
        closed.chain(open).filter(|boundary| boundary.base_offset >= from).collect()
    })
}

async fn transactions(path: &ReadPath, boundary: &Boundary) -> Result<Transactions, ReadError> {
    let range = ReadRange { segment: boundary.segment, from: 0, to: 1, bytes_max: 1 };
    let read = path.storage.bookies.read(&path.nearest_first(boundary.segment, boundary.members.clone()), range).await;
    let entries = read.map_err(|failure| ErrorInfo::new(ErrorCode::OffsetNotAvailable, failure.to_string()))?;
    let entry = entries.into_iter().next().and_then(|bytes| Entry::parse(bytes).ok());
    entry.and_then(|entry| transactions_before(&entry)).ok_or_else(|| unavailable(boundary.base_offset))
}

fn unavailable(offset: Offset) -> ErrorInfo {
    let message = format!("cannot read the aborted transactions before offset {offset} at the moment");
    ErrorInfo::new(ErrorCode::OffsetNotAvailable, message)
}

/// The records were read before compaction replaced their segment, and the new segment does not list the aborted ones. The retry
/// reads the new segment.
fn compacted_meanwhile(offset: Offset) -> ErrorInfo {
    let message = format!("the segment with offset {offset} was compacted during the read; retry");
    ErrorInfo::new(ErrorCode::OffsetNotAvailable, message)
}
