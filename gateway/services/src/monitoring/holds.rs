//! The condition `retention-held`: a subscription or timers keep expired records on a disk that is nearly full.

use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::State;
use esker_metadata_core::conditions::{Code, Finding};
use esker_metadata_core::index::{NoManifest, Retention, SegmentIndex};
use esker_metadata_core::queues::{SubscriptionKind, SubscriptionRecord};
use esker_types::{AllRules, WallMs};

use crate::queues::Status;

/// Checks one subscription in one partition that this gateway leads.
pub fn find(gateway: &Gateway, topic: &str, subscription: &SubscriptionRecord, status: &Status) -> Option<Finding> {
    if subscription.kind == SubscriptionKind::Share || status.lag == 0 {
        return None;
    }
    let now = gateway.cluster.ages.now().records;
    let bookie = gateway.cluster.view.read(|state| filled_bookie(gateway, state, now, topic, status))?;
    let subject = format!("{topic}/{}", subscription.name.escape_debug());
    let what = format!(
        "{subject} keeps expired records from offset {} of partition {}, and the disk of bookie {bookie} has reached \
         objects.evict-from",
        status.start, status.partition
    );
    Some(Finding::new(Code::RetentionHeld, subject, what))
}

/// A nearly full bookie with a segment that retention would delete without this hold, and that eviction cannot free.
fn filled_bookie(gateway: &Gateway, state: &State, now: WallMs, topic: &str, status: &Status) -> Option<String> {
    let percent = u128::from(gateway.config.objects.evict_from);
    let full = state.bookies().filter(|bookie| {
        let reports = bookie.session.is_some() && bookie.disk_total > 0;
        reports && u128::from(bookie.disk_used) * 100 >= u128::from(bookie.disk_total) * percent
    });
    let mut full = full.peekable();
    full.peek()?;
    let (topic, id) = (state.topic_by_name(topic)?, state.partition_of(topic, status.partition)?.id);
    let floor = gateway.storage.handles.get(id)?.queue.retention_floor(state, topic.id);
    if status.start != floor {
        return None;
    }
    // For a mirror these are the limits of its source.
    let limits = topic.settings.effective(state.topic_defaults(topic));
    let keep_ms = Some(limits.retention_ms).filter(|ms| *ms >= 0);
    let retention = Retention::at(now, keep_ms, limits.retention_bytes.try_into().ok());
    let index = SegmentIndex::from(state.partition_info(id)?);
    let expired_below = index.retained_from::<AllRules, _>(retention, &NoManifest).ok()??;
    let held = state.chain(id).filter(|row| row.object.is_none() && row.end_offset > floor);
    let held: Vec<_> = held.filter(|row| row.end_offset <= expired_below).collect();
    full.find(|bookie| held.iter().any(|row| row.names(bookie.instance))).map(|bookie| bookie.name.clone())
}
