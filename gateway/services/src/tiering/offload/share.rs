//! Small segments wait here for others, and go to the bucket together: see `esker_cache_core::steps::gather`.

use esker_cache_core::object::SegmentFacts;
use esker_cache_core::steps::{Step, Waiting, gather};
use esker_types::SessionId;
use tokio::time::Instant;

use super::{Driver, Due, LOOK_MAX, LOOK_SHARE, idle};

impl Driver {
    /// The segment that is to be written, if it shares an object with others.
    pub(super) fn small(&self, due: &Due) -> Option<SegmentFacts> {
        let Step::Write(facts) = &due.step else { return None };
        // Of a compacted topic it is merged with its neighbours soon.
        if due.is_compacted {
            return None;
        }
        let alone = self.partitions.get(&due.partition).is_some_and(|progress| progress.alone);
        let small = self.gateway.config.objects.sharing().is_small(facts.bytes);
        (small && !alone).then_some(*facts)
    }

    /// Puts the step off until there is company for it. The partition is looked at as if it had nothing to do.
    pub(super) fn wait(&mut self, due: Due, facts: &SegmentFacts) {
        let idle = idle(&self.gateway.config.objects);
        let Some(progress) = self.partitions.get_mut(&due.partition) else { return };
        progress.rest(due.tier, due.info.record, idle);
        progress.waits = Some(Waiting::from(facts));
    }

    /// Starts the objects that are due, as far as there are places. What finds none waits on.
    pub(super) fn share(&mut self, session: SessionId) {
        let began = Instant::now();
        let waiting: Vec<Waiting> = self.partitions.values().filter_map(|progress| progress.waits).collect();
        self.gateway.telemetry.metrics.offload_waiting_segments.set(i64::try_from(waiting.len()).unwrap_or(i64::MAX));
        let (wall, mut sharing) = (self.gateway.cluster.ages.now().metadata, self.gateway.config.objects.sharing());
        if waiting.iter().any(|one| self.work.bucket.points.is_urgent(one.segment.partition)) {
            sharing.wait_ms = i64::MIN;
        }
        let objects = gather(wall, &waiting, &sharing);
        // Objects that are due must get the next free place.
        self.share_from = if objects.is_empty() { began + (began.elapsed() * LOOK_SHARE).min(LOOK_MAX) } else { began };
        for object in objects {
            let Ok(permit) = self.places.clone().try_acquire_owned() else { return };
            let mut members = Vec::with_capacity(object.len());
            for segment in object {
                // Each once more: it may be another's by now, or deleted, or have better things to do.
                let Some(due) = self.next(segment.partition, session) else { continue };
                match self.small(&due) {
                    Some(_) => members.push(due),
                    None => self.start_or_forget(due),
                }
            }
            if !members.is_empty() {
                self.start(permit, members);
            }
        }
    }

    /// Without a place for it, a step is found again at the next look.
    fn start_or_forget(&mut self, due: Due) {
        match self.places.clone().try_acquire_owned() {
            Ok(permit) => self.start(permit, vec![due]),
            Err(_) => {
                if let Some(progress) = self.partitions.get_mut(&due.partition) {
                    progress.tier = Some(due.tier);
                    self.agenda.add(due.partition, progress.not_before);
                }
            }
        }
    }
}
