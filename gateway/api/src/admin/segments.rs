use esker_gateway_data::cluster::unknown_topic;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::{lookup, open_segments};
use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::index::{Segment, Source};
use esker_metadata_core::rights::Operation;
use esker_metadata_core::{OpenSegment, PartitionRecord, State};
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Member, PartitionId};
use esker_wire::native::{ListSegments, ListedSegments, SegmentCursor, SegmentInfo, SegmentState};

use super::Caller;

/// Segments in one answer: some 200 bytes each.
const SEGMENTS_MAX: usize = 2_000;

pub async fn list(caller: Caller<'_>, request: ListSegments) -> Result<ListedSegments, ErrorInfo> {
    caller.demand(Operation::Describe, Resource::Topic(&request.topic))?;
    let gateway = caller.gateway;
    let from = request.from.unwrap_or_default();
    let wanted = gateway.cluster.view.read(|state| wanted(state, &request, from.partition))?;
    let ids: Vec<PartitionId> = wanted.iter().map(|(_, id)| *id).take(SEGMENTS_MAX).collect();
    let open_bytes = open_segments::open_bytes(&gateway.read, &ids).await;
    let mut segments = Vec::new();
    for (index, id) in wanted {
        let first = if index == from.partition { from.n } else { 0 };
        let Some(all) = gateway.cluster.view.read(|state| state.index(id)) else { continue };
        let limit = SEGMENTS_MAX + 1 - segments.len().min(SEGMENTS_MAX);
        let closed = lookup(&gateway.read, |pages| all.closed_from_ordinal(first, limit, pages)).await?;
        let bytes = open_bytes.get(&id).copied().unwrap_or(0);
        let listed = gateway
            .cluster
            .view
            .read(|state| of_partition(gateway, state, all.record(), &closed, (index, first), bytes));
        segments.extend(listed.into_iter().filter(|s| s.n >= first));
        if segments.len() > SEGMENTS_MAX {
            break;
        }
    }
    let next = segments.get(SEGMENTS_MAX).map(|s| SegmentCursor { partition: s.partition, n: s.n });
    segments.truncate(SEGMENTS_MAX);
    Ok(ListedSegments { segments, next })
}

/// The partitions asked for, from number `from` on.
fn wanted(state: &State, request: &ListSegments, from: u32) -> Result<Vec<(u32, PartitionId)>, ErrorInfo> {
    let topic = state.topic_by_name(&request.topic).ok_or_else(|| unknown_topic(&request.topic))?;
    let count = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
    let range = match request.partition {
        Some(index) if index >= count => {
            let message = format!("topic {:?} has {count} partitions, not {index}", request.topic);
            return Err(ErrorInfo::new(ErrorCode::UnknownPartition, message));
        }
        Some(index) => index..index + 1,
        None => from..count,
    };
    Ok(range.filter_map(|index| Some((index, *topic.partitions.get(index as usize)?))).collect())
}

/// The `closed` segments, which begin at ordinal `first`, with the open one and the lost ranges. In the order of offsets, which is
/// the order of `n`; a lost range carries the `n` of the segment after it.
fn of_partition(
    gateway: &Gateway,
    state: &State,
    record: &PartitionRecord,
    closed: &[Segment],
    (index, first): (u32, u64),
    open_bytes: u64,
) -> Vec<SegmentInfo> {
    let mut segments: Vec<SegmentInfo> = closed.iter().map(|s| closed_segment(state, record, s, index)).collect();
    segments.extend(record.open.iter().map(|open| {
        let news = gateway.storage.handles.get(record.id).map(|handle| handle.news()).filter(|news| news.is_ready());
        let end_offset = news.map_or(-1, |news| news.high_watermark);
        SegmentInfo { bytes: open_bytes, ..open_segment(state, open, index, end_offset) }
    }));
    // Ranges before the first of these segments are on earlier pages.
    let from = if first == 0 { 0 } else { segments.first().map_or(record.next_offset, |s| s.base_offset) };
    for lost in record.lost.iter().filter(|lost| lost.to >= from) {
        let at = segments.partition_point(|s| s.base_offset < lost.to);
        let n = segments.get(at).map_or(record.next_n, |s| s.n);
        let gap = SegmentInfo {
            partition: index,
            n,
            state: SegmentState::Lost as i32,
            base_offset: lost.from,
            end_offset: lost.to,
            first_ts_ms: -1,
            max_ts_ms: -1,
            ..SegmentInfo::default()
        };
        segments.insert(at, gap);
    }
    segments
}

fn closed_segment(state: &State, record: &PartitionRecord, segment: &Segment, index: u32) -> SegmentInfo {
    let info = SegmentInfo {
        partition: index,
        n: segment.n,
        state: SegmentState::Closed as i32,
        epoch: segment.epoch.0,
        base_offset: segment.base_offset,
        end_offset: segment.end_offset,
        bytes: segment.bytes,
        in_objects: segment.object().is_some(),
        object: segment.object().map(|place| place.key.to_string()).unwrap_or_default(),
        first_ts_ms: segment.first_ts,
        max_ts_ms: segment.max_ts,
        closed_ms: segment.closed.0,
        ..SegmentInfo::default()
    };
    let Source::Row(row) = &segment.source else { return info };
    SegmentInfo {
        bookies: if segment.n >= record.copies_from { names(state, &row.holders) } else { Vec::new() },
        write_quorum: row.quorum.write.into(),
        ack_quorum: row.quorum.ack.into(),
        opened_ms: row.opened.0,
        ..info
    }
}

fn open_segment(state: &State, open: &OpenSegment, index: u32, end_offset: i64) -> SegmentInfo {
    SegmentInfo {
        partition: index,
        n: open.n,
        state: SegmentState::Open as i32,
        epoch: open.seg_epoch.0,
        base_offset: open.base_offset,
        end_offset: if end_offset < open.base_offset { -1 } else { end_offset },
        bytes: 0,
        bookies: names(state, &open.members),
        in_objects: false,
        object: String::new(),
        write_quorum: open.quorum.write.into(),
        ack_quorum: open.quorum.ack.into(),
        first_ts_ms: -1,
        max_ts_ms: -1,
        opened_ms: open.opened.0,
        closed_ms: 0,
    }
}

fn names(state: &State, members: &[Member]) -> Vec<String> {
    let name =
        |member: &Member| state.bookie(member.bookie).map_or_else(|| member.bookie.to_string(), |b| b.name.clone());
    members.iter().map(name).collect()
}
