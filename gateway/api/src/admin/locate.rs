//! Where closed segments lie in the bucket, for clients that may read there by themselves: their replays then cost no gateway
//! anything.

use esker_gateway_data::read::lookup;
use esker_metadata_core::ObjectPlace;
use esker_metadata_core::rights::Operation;
use esker_types::Offset;
use esker_types::error::ErrorInfo;
use esker_wire::native::{Locate, Located, OffsetRange, StoredSegment};

use super::Caller;

/// Segments in one answer: some 100 bytes each.
const SEGMENTS_MAX: usize = 256;

pub async fn locate(caller: Caller<'_>, request: Locate) -> Result<Located, ErrorInfo> {
    let gateway = caller.gateway;
    let record = caller.resolve(request.partition.as_ref(), Operation::Read).await?;
    let mut located = Located { topic_id: record.topic.0.to_vec(), partition_id: record.id.0, ..Located::default() };
    let (Some(bucket), Some(index)) =
        (&gateway.storage.bucket, gateway.cluster.view.read(|state| state.index(record.id)))
    else {
        return Ok(located);
    };
    located.cluster_id = bucket.cluster.0.to_vec();
    if request.offset < index.log_start() {
        return Ok(located);
    }
    let lost = index.record().lost.iter().find(|lost| lost.to > request.offset);
    if let Some(lost) = lost.filter(|lost| lost.from <= request.offset) {
        located.lost = Some(OffsetRange { from: lost.from, to: lost.to });
        return Ok(located);
    }
    let offsets = request.offset..lost.map_or(Offset::MAX, |lost| lost.from);
    let mut at = request.offset;
    for segment in lookup(&gateway.read, |pages| index.segments(offsets.clone(), SEGMENTS_MAX, pages)).await? {
        let Some(place) = segment.object().filter(|_| segment.base_offset <= at) else { break };
        located.segments.push(stored(segment.n, segment.base_offset, segment.end_offset, place));
        at = segment.end_offset;
    }
    Ok(located)
}

fn stored(n: u64, base_offset: Offset, end_offset: Offset, place: &ObjectPlace) -> StoredSegment {
    StoredSegment {
        n,
        base_offset,
        end_offset,
        object: place.key.to_string(),
        size: place.size,
        position: place.position,
        len: place.len,
        footer_position: place.footer_position,
        footer_len: place.footer_len,
        footer_crc: place.footer_crc,
    }
}
