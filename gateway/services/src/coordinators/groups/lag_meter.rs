//! The lag at committed offsets, whichever groups they belong to.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::ends::{Ends, between};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::lookup;
use esker_gateway_data::read::open_segments::{next_records, open_ends};
use esker_metadata_core::index::{NeedsManifest, NoManifest, Segment, SegmentIndex, Source};
use esker_types::moves::NextRecord;
use esker_types::{Offset, PartitionId};
use tokio::time::{Instant, timeout_at};

use super::behind::Lag;

/// A partition and a committed offset.
type Position = (PartitionId, Offset);

/// Positions whose next record is searched in one measurement: the oldest first.
const SEARCHES_MAX: usize = 1_024;
/// With a larger lag in records the next record is not searched, which could mean a read from the bucket for each idle group.
const SEARCHED_LAG_MAX: i64 = 10_000;
/// Time that one measurement waits for manifest pages. Loaded pages stay cached, so the next one gets further.
const MANIFEST_WAIT: Duration = Duration::from_millis(500);

/// What earlier measurements have found.
#[derive(Default)]
pub struct LagMeter {
    ends: BTreeMap<PartitionId, Ends>,
    /// Where the first record that is delivered to a consumer is, or how far there is none.
    next: BTreeMap<Position, NextRecord>,
}

impl LagMeter {
    /// Leaves out partitions whose end is not known.
    pub async fn measure(&mut self, gateway: &Arc<Gateway>, positions: &BTreeSet<Position>) -> BTreeMap<Position, Lag> {
        let indexes = self.indexes(gateway, positions).await;
        self.next.retain(|position, _| positions.contains(position));
        let (mut lags, deadline) = (BTreeMap::new(), Instant::now() + MANIFEST_WAIT);
        for position in positions {
            let Some(index) = indexes.get(&position.0) else { continue };
            let seconds = self.seconds(gateway, index, *position, deadline).await;
            lags.insert(*position, Lag { records: index.count_from(position.1), seconds });
        }
        for position in self.search(gateway, &lags).await {
            let (Some(index), Some(lag)) = (indexes.get(&position.0), lags.get_mut(&position)) else { continue };
            lag.seconds = self.seconds(gateway, index, position, deadline).await;
        }
        lags
    }

    /// The indexes of the partitions, up to where their logs were last seen to end.
    async fn indexes(
        &mut self,
        gateway: &Gateway,
        positions: &BTreeSet<Position>,
    ) -> BTreeMap<PartitionId, SegmentIndex> {
        let mut partitions: Vec<PartitionId> = positions.iter().map(|(partition, _)| *partition).collect();
        partitions.dedup();
        let open = open_ends(&gateway.read, &partitions).await;
        let now = gateway.clock.wall_ms();
        self.ends.retain(|partition, _| partitions.binary_search(partition).is_ok());
        let mut indexes = BTreeMap::new();
        for partition in partitions {
            let Some(index) = gateway.cluster.view.read(|state| state.index(partition)) else { continue };
            let closed = index.record().open.is_none().then_some(index.end());
            if let Some(end) = open.get(&partition).copied().or(closed) {
                self.ends.entry(partition).or_default().see(now, end);
            }
            if let Some(end) = self.ends.get(&partition).and_then(Ends::last) {
                indexes.insert(partition, index.with_bounds(0, end));
            }
        }
        indexes
    }

    /// Asks the leaders whether records or only transaction markers and aborted records follow the positions that seem to lag.
    /// Returns those that they responded for.
    async fn search(&mut self, gateway: &Arc<Gateway>, lags: &BTreeMap<Position, Lag>) -> Vec<Position> {
        let mut unsure: Vec<(Reverse<i64>, Position)> = Vec::new();
        for (position, lag) in lags {
            let is_found = self.next.get(position).is_some_and(|next| next.found);
            if lag.seconds > 0 && lag.records <= SEARCHED_LAG_MAX && !is_found {
                unsure.push((Reverse(lag.seconds), *position));
            }
        }
        unsure.sort_unstable();
        unsure.truncate(SEARCHES_MAX);
        let starts: Vec<Position> =
            unsure.iter().map(|(_, position)| (position.0, self.next_offset(*position))).collect();
        let found: BTreeMap<Position, NextRecord> = next_records(&gateway.read, &starts).await.into_iter().collect();
        let mut searched = Vec::new();
        for ((_, position), start) in unsure.into_iter().zip(starts) {
            if let Some(next) = found.get(&start) {
                self.next.insert(position, *next);
                searched.push(position);
            }
        }
        searched
    }

    fn next_offset(&self, position: Position) -> Offset {
        self.next.get(&position).map_or(position.1, |next| next.offset)
    }

    /// The age of the first record after the position.
    async fn seconds(&self, gateway: &Gateway, index: &SegmentIndex, position: Position, deadline: Instant) -> i64 {
        let next = index.skip_gaps(self.next_offset(position));
        if next >= index.end() {
            return 0;
        }
        let now = gateway.clock.wall_ms();
        let written = match self.ends.get(&position.0).and_then(|ends| ends.written_ms(next)) {
            Some(written) => Some(written),
            // It was written before the first measurement.
            None => segment(gateway, index, next, deadline).await.map(|segment| written_ms(index, &segment, next, now)),
        };
        written.map_or(0, |written| now.saturating_sub(written).max(0) / 1_000)
    }
}

/// The segment with `offset`. If the manifest cannot be read in time, the first one after the manifest, which is younger.
async fn segment(gateway: &Gateway, index: &SegmentIndex, offset: Offset, deadline: Instant) -> Option<Segment> {
    match index.segment_from(offset, &NoManifest) {
        Ok(found) => return found,
        Err(NeedsManifest) if Instant::now() < deadline => {
            let found = timeout_at(deadline, lookup(&gateway.read, |pages| index.segment_from(offset, pages))).await;
            if let Ok(Ok(found)) = found {
                return found;
            }
        }
        Err(NeedsManifest) => {}
    }
    index.first_after_manifest()
}

/// When the record at `offset` was written, if the segment was filled at an even rate.
fn written_ms(index: &SegmentIndex, segment: &Segment, offset: Offset, now: i64) -> i64 {
    let times = match &segment.source {
        // The manifest does not record when a segment was opened.
        Source::Manifest(_) => return segment.closed.0,
        Source::Row(row) => row.opened.0..row.closed.0,
        Source::Open => index.record().open.as_ref().map_or(now, |open| open.opened.0)..now,
    };
    between(times, segment.base_offset..segment.end_offset, offset)
}
