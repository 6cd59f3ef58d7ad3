//! What metadata says of the history of this gateway's partitions.

use std::sync::Arc;

use esker_cache_core::point::is_offloaded;
use esker_cache_core::steps::Policy;
use esker_gateway_data::telemetry::metrics::Metrics;
use esker_metadata_core::settings::Compaction;
use esker_metadata_core::{PartitionInfo, PartitionRecord, State, feature};
use esker_types::{Interval, Offset, PartitionId, SessionId};

use super::ObjectsConfig;
use super::meter::LARGE_SEGMENT;

fn cluster_compacts(state: &State) -> bool {
    state.supports(feature::BUCKET_COMPACTION)
}

fn is_ours(record: &PartitionRecord, session: SessionId) -> bool {
    record.owner.as_ref().is_some_and(|owner| owner.session == session)
}

/// Partitions of this session with closed segments or a manifest, in order.
pub(super) fn with_history(state: &State, session: SessionId) -> Vec<PartitionId> {
    state.partitions().filter(|record| has_history(state, session, record)).map(|record| record.id).collect()
}

pub(super) fn has_history(state: &State, session: SessionId, record: &PartitionRecord) -> bool {
    is_ours(record, session) && (record.root.is_some() || state.chain(record.id).next().is_some())
}

/// A partition and what is wanted of it, if it is `session`'s in this very state: under another owner's epoch nothing
/// may be named or proposed.
pub(super) fn of(
    state: &State,
    session: SessionId,
    config: &ObjectsConfig,
    (evict_below, decided_upto, copied_revision): (u64, Offset, Option<u64>),
    id: PartitionId,
) -> Option<(PartitionInfo, Policy)> {
    let info = state.partition_info(id).filter(|info| is_ours(&info.record, session))?;
    let topic = state.topic(info.record.topic)?;
    let settings = state.effective(topic);
    let ms = |interval: Interval| i64::try_from(interval.0.as_millis()).unwrap_or(i64::MAX);
    let bounded = |value: i64| (value >= 0).then_some(value);
    let compacted = settings.cleanup_policy.compacts() && cluster_compacts(state) && topic.trashed.is_none();
    let policy = Policy {
        offload: is_offloaded(state, topic),
        decided_upto,
        // Compaction begins where metadata and bookies have let go.
        fold_segments: if compacted { 1 } else { config.fold_segments as usize },
        fold_age_ms: ms(config.fold_age),
        quiet_fold_age_ms: ms(if compacted { config.fold_age } else { config.effective_quiet_fold_age() }),
        local_retention_ms: if compacted { Some(0) } else { bounded(settings.local_retention_ms) },
        evict_below,
        retention_ms: bounded(settings.retention_ms),
        retention_bytes: u64::try_from(settings.retention_bytes).ok(),
        retain_every_ms: ms(config.retention_interval),
        grave_ms: ms(config.grave_grace),
        graves_wait_until: state.graves_wait_until(&info.record),
        give_up_ms: ms(config.sweep_age) / 2,
        empty_every_ms: ms(config.grave_grace) / 4,
        compacted,
        revision: state.revision(),
        copied_revision,
    };
    Some((info, policy))
}

/// What decides, besides the manifest, when a pass of compaction is due.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct CompactionInputs {
    /// The topic's configuration, and its grace period if it is offloaded.
    topic: Option<(Option<Compaction>, Option<i64>)>,
    newest: Option<u64>,
    copies_from: u64,
}

pub(super) fn compaction_inputs(state: &State, record: &PartitionRecord) -> CompactionInputs {
    let topic = state.topic(record.topic).map(|topic| (topic.settings.compaction(), state.records_undelete_ms(topic)));
    CompactionInputs { topic, newest: record.last.as_ref().map(|last| last.n), copies_from: record.copies_from }
}

/// Bytes that wait to go to the bucket.
pub(super) struct Backlog {
    pub all: u64,
    /// In large segments that nothing but offload's capacity holds up.
    pub runnable: u64,
}

pub(super) fn backlog(
    state: &State,
    session: SessionId,
    wall_ms: i64,
    metrics: &Metrics,
    is_runnable: impl Fn(&Arc<PartitionRecord>, Offset) -> bool,
) -> Backlog {
    let (mut segments, mut bytes, mut oldest, mut runnable) = (0i64, 0i64, wall_ms, 0u64);
    for row in state.segments_without_object() {
        let Some(record) = state.partition(row.segment.partition).filter(|p| is_ours(p, session)) else { continue };
        if row.end_offset > record.kept_from()
            && state.topic(record.topic).is_some_and(|topic| is_offloaded(state, topic))
        {
            segments += 1;
            bytes = bytes.saturating_add_unsigned(row.bytes);
            oldest = oldest.min(row.closed.0);
            if row.bytes >= LARGE_SEGMENT && is_runnable(record, row.end_offset) {
                runnable = runnable.saturating_add(row.bytes);
            }
        }
    }
    metrics.offload_backlog_segments.set(segments);
    metrics.offload_backlog_bytes.set(bytes);
    metrics.offload_backlog_age_seconds.set(wall_ms.saturating_sub(oldest) / 1_000);
    Backlog { all: bytes.unsigned_abs(), runnable }
}
