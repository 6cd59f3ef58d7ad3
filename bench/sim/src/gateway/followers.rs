//! A follower of each partition, and its consumer (Z1 to Z5).
//!
//! Nothing waits for a follower, so it acts between the cluster's events. Its marks and its metadata are late by random amounts, and
//! it reads any member's disk, which can hold entries that were never acked.

use std::collections::{BTreeMap, VecDeque};

use esker_gateway_core::follow::{Follower, Mark, SILENCE_MAX, has_expired};
use esker_gateway_core::partition::Location;
use esker_metadata_core::PartitionInfo;
use esker_types::{Entry, EntryId, Member, Offset, PartitionId, Rules, SegmentId, Time};

use crate::client::records_of;
use crate::sometimes::Case;
use crate::world::World;

pub type Followers<R> = BTreeMap<PartitionId, Following<R>>;

#[derive(Default)]
pub struct Following<R> {
    core: Follower<R>,
    leader: usize,
    info: Option<PartitionInfo>,
    in_flight: VecDeque<Sent>,
    applied: Sent,
    heard: Time,
    is_cut_off: bool,
    cache: Vec<Entry>,
    /// Up to where a leader has compacted, and its epoch.
    compacted: (Offset, u32),
}

/// A mark, and the truth at its time.
#[derive(Default)]
struct Sent {
    mark: Mark,
    abort_markers: Vec<Offset>,
    compacted: Offset,
}

impl<R: Rules> World<R> {
    pub fn follower_step(&mut self) {
        let action = self.rng.below(32);
        if action >= 12 || self.partitions.is_empty() {
            return;
        }
        let (id, now) = (self.rng.pick(&self.partitions), self.queue.now());
        let started = || Some(Following { leader: self.owner_index(id)?, heard: now, ..Following::default() });
        let Some(mut following) =
            (if self.followers.contains_key(&id) { self.followers.remove(&id) } else { started() })
        else {
            return;
        };
        if has_expired::<R>(now.since(following.heard)) {
            return self.cases.hit(Case::FollowerExpired);
        }
        match action {
            0..3 => self.send_mark(id, &mut following),
            3..7 => self.receive_mark(&mut following),
            7 if following.info.is_none() || self.rng.one_in(4) => {
                following.info = self.metadata.state.partition_info(id)
            }
            8 => following.is_cut_off |= self.rng.one_in(200),
            _ => self.fetch_at_follower(id, &mut following),
        }
        if following.applied.mark.epoch == 0 && following.applied.mark.partition != 0 {
            // It starts again at the new leader, and its metadata can still be that of the old one.
            let leader = self.owner_index(id).unwrap_or(following.leader);
            following = Following { leader, info: following.info, heard: now, ..Following::default() };
        }
        self.followers.insert(id, following);
    }

    fn send_mark(&mut self, id: PartitionId, following: &mut Following<R>) {
        let (gateway, mut sent) = (&self.gateways[following.leader], Sent::default());
        if following.is_cut_off || gateway.pause.on != 0 {
            return;
        }
        sent.mark.partition = id.0;
        if let Some(hosted) = gateway.hosted.get(&id)
            && let Ok(bounds) = hosted.partition.bounds()
        {
            let epoch = bounds.epoch.0;
            if self.rng.one_in(20) {
                following.compacted = (bounds.last_stable, epoch);
            }
            let newest = hosted
                .tail
                .values()
                .map(|entry| &entry.header)
                .rfind(|header| header.end_offset() == bounds.high_watermark);
            let (segment, lac) = newest.map_or((0, 0), |header| (header.segment.n, header.entry + 1));
            sent.mark = Mark {
                partition: id.0,
                epoch,
                segment,
                lac,
                high_watermark: bounds.high_watermark,
                last_stable: bounds.last_stable,
                log_start: bounds.log_start,
                aborted_to: hosted.partition.aborted_to(),
                trimmed: if following.compacted.1 == epoch { following.compacted.0 } else { 0 },
            };
            let aborted =
                hosted.partition.transactions().into_iter().flat_map(|all| all.touching(0, bounds.last_stable));
            (sent.abort_markers, sent.compacted) =
                (aborted.map(|aborted| aborted.marker).collect(), following.compacted.0);
        }
        following.in_flight.push_back(sent);
    }

    fn receive_mark(&mut self, following: &mut Following<R>) {
        let Some(sent) = following.in_flight.pop_front() else { return };
        if let Some(range) = following.core.pull(&sent.mark) {
            let b = self.rng.index(self.bookies.len());
            following.cache.extend(range.entries().map_while(|entry| self.read_own(b, range.segment(), entry)));
        }
        following.heard = self.queue.now();
        let trimmed = following.core.apply(following.heard, sent.mark);
        following.cache.retain(|entry| entry.header.end_offset() > trimmed);
        following.applied = sent;
    }

    fn fetch_at_follower(&mut self, id: PartitionId, following: &mut Following<R>) {
        // Near the true end, as for a consumer that comes from the leader.
        let end = self.high_watermark(id).unwrap_or(following.applied.mark.high_watermark);
        let offset = (end + 1 - self.rng.below(8) as Offset).max(0);
        if following.core.needs_fresh_mark(offset) {
            let earlier = following.in_flight.len();
            self.send_mark(id, following);
            if following.in_flight.len() == earlier {
                return;
            }
            (0..=earlier).for_each(|_| self.receive_mark(following));
        }
        let Some(mark) = following.core.mark() else { return };
        if self.queue.now().since(following.heard) > SILENCE_MAX {
            return self.oracle.fail("Z5", format!("partition {id}: a consumer waits at a follower that is cut off"));
        }
        if !(mark.log_start..=mark.high_watermark).contains(&offset) {
            if offset > mark.high_watermark && self.record(id).is_some_and(|record| record.epoch.0 == mark.epoch) {
                self.oracle.out_of_range(id, offset);
            }
            return;
        }
        following.core.on_fetch(offset);
        if !following.core.needs_aborted(offset)
            && following.applied.abort_markers.iter().any(|marker| *marker >= offset)
        {
            return self
                .oracle
                .fail("I14", format!("partition {id}: a follower omits an aborted transaction at {offset}"));
        }
        let holds = |entry: &&Entry| (entry.header.base_offset..entry.header.end_offset()).contains(&offset);
        let entries = match (
            following.cache.iter().find(holds),
            following.info.as_ref().and_then(|info| following.core.locate(info, offset)),
        ) {
            (Some(cached), _) if cached.header.end_offset() <= following.applied.compacted => {
                return self.oracle.fail(
                    "I16",
                    format!("partition {id}: a follower serves offset {offset} from before its compaction"),
                );
            }
            (Some(cached), _) => {
                self.cases.hit(Case::FollowerServedCache);
                vec![cached.clone()]
            }
            (None, Some(Location::Segment(place))) if !place.copies.is_empty() => {
                self.cases.hit(Case::FollowerServedBookie);
                let member = self.rng.pick(&place.copies);
                self.entries_at(member, place.stored, place.entries)
            }
            _ => return,
        };
        for (at, value) in
            entries.iter().flat_map(records_of).filter(|(at, _)| (offset..mark.high_watermark).contains(at))
        {
            self.oracle.served(id, at, value);
            self.check_served(id, at);
        }
    }

    fn entries_at(&self, member: Member, segment: SegmentId, to: EntryId) -> Vec<Entry> {
        (0..to).map_while(|entry| self.read_own(self.bookie_of(member)?, segment, entry)).collect()
    }
}
