//! Runs with bookies in three zones (I40). Every ack must span two zones, whatever the nemesis does. After the nemesis, each zone
//! is lost in turn, just after a bookie restart and together with the partitions' leaders, and writes must continue without it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use esker_bookie_core::placement::{self, Candidate, Health};
use esker_gateway_core::partition::{Event, MemberChoice};
use esker_metadata_core::{ClosedSegment, OpenSegment};
use esker_types::random::Rng;
use esker_types::{BookieId, Entry, Member, Quorum, Rules};

use crate::client::Producer;
use crate::plan::{Fault, Faults, Plan};
use crate::run::CONVERGE;
use crate::sometimes::Case;
use crate::world::World;

const ZONES: [&str; 3] = ["a", "b", "c"];
const UNEVEN: &[&str] = &["a", "a", "b", "c"];
const SIX: &[&str] = &["a", "a", "b", "b", "c", "c"];
/// The zone of each bookie, with a write and an ack quorum that leave enough bookies after the loss of a zone.
const LAYOUTS: [(&[&str], u8, u8); 10] = [
    (UNEVEN, 3, 2),
    (UNEVEN, 3, 2),
    (UNEVEN, 3, 2),
    (UNEVEN, 2, 2),
    (UNEVEN, 4, 2),
    (&["a", "b", "c"], 3, 2),
    (&["a", "a", "a", "b", "c"], 3, 2),
    (SIX, 3, 2),
    (SIX, 3, 3),
    (SIX, 5, 3),
];
/// Faults that destroy no replica. A lost disk and a lost zone together are more than the guarantee covers.
const TRANSIENT: [Fault; 16] = [
    Fault::MessageLoss,
    Fault::MessageDuplicate,
    Fault::MessageReorder,
    Fault::Partition,
    Fault::BookieCrash,
    Fault::GatewayCrash,
    Fault::PowerCutAll,
    Fault::Pause,
    Fault::OwnerStorm,
    Fault::Handover,
    Fault::QuickRestart,
    Fault::CommandUnknown,
    Fault::CommandLate,
    Fault::CommandTwice,
    Fault::CommandNever,
    Fault::SlowDisk,
];

#[derive(Clone, Copy, Debug)]
pub struct ZonesPlan {
    /// The zone of each bookie.
    pub of: &'static [&'static str],
    /// The bookies of zone c register in zone b until the nemesis is done, so segments are placed without the zone limit.
    pub is_late: bool,
}

impl Plan {
    pub(crate) fn add_zones(&mut self, rng: &mut Rng) {
        let (of, write, ack) = rng.pick(&LAYOUTS);
        (self.bookies, self.quorum) = (of.len(), Quorum { write, ack });
        self.zones = Some(ZonesPlan { of, is_late: rng.chance(250) });
        self.faults = Faults(self.faults.0 & Faults::of(&TRANSIENT).0).with(Fault::BookieCrash);
        self.steady = false;
    }
}

/// How far a run with a late third zone has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ThirdZone {
    #[default]
    Pending,
    Registered,
    /// Misplaced segments are rolled and re-replicated.
    Settled,
}

impl<R: Rules> World<R> {
    /// The zone in which a bookie registers.
    pub fn zone_label(&self, b: usize) -> String {
        match self.plan.zones {
            Some(zones) if zones.is_late && self.third_zone == ThirdZone::Pending => zones.of[b].replace('c', "b"),
            Some(zones) => zones.of[b].to_owned(),
            None => String::new(),
        }
    }

    /// Placement by the production code.
    pub fn pick_in_zones(&mut self, g: usize, wanted: Quorum, exclude: &[BookieId]) -> Option<MemberChoice> {
        let (now, mut candidates) = (self.queue.now(), Vec::new());
        for record in self.metadata.state.bookies().filter(|record| record.takes_segments()) {
            let is_serving = self.bookies.iter().any(|bookie| bookie.id == record.id && bookie.is_serving());
            let is_suspect = self.gateways[g].suspects.get(&record.id).is_some_and(|until| now < *until);
            // A gateway does not always know that a bookie is down.
            let health = match (is_serving || self.rng.chance(50), is_suspect) {
                (false, _) => Health::Down,
                (true, true) => Health::Penalised,
                (true, false) => Health::Good,
            };
            candidates.push(Candidate { member: record.member(), zone: record.zone.clone(), room: 4, health });
        }
        let placed =
            placement::pick::<R>(&candidates, &self.metadata.state.zones(), wanted, exclude, self.rng.u64()).ok()?;
        Some(MemberChoice { members: placed.members, quorum: placed.quorum })
    }

    /// At the moment of its ack, an entry is fsynced in two zones.
    pub fn check_ack_zones(&mut self, entry: &Entry) {
        let Some(zones) = self.plan.zones.filter(|zones| !zones.is_late || self.third_zone == ThirdZone::Settled)
        else {
            return;
        };
        let (segment, number) = (entry.header.segment, entry.header.entry);
        let synced = |b: &usize| self.oracle.synced_entries(segment, self.bookies[*b].instance) > number;
        let spanned: BTreeSet<&str> = (0..self.bookies.len()).filter(synced).map(|b| zones.of[b]).collect();
        if spanned.len() < 2 {
            self.oracle.fail("I40", format!("{segment} entry {number} is acked with fsyncs in {spanned:?} only"));
        }
    }

    /// False: the run has failed.
    pub fn lose_each_zone(&mut self) -> bool {
        let Some(plan) = self.plan.zones else { return true };
        if !self.until(Self::all_bookies_serve, CONVERGE) || (plan.is_late && !self.add_third_zone(plan)) {
            return false;
        }
        let mut order = ZONES;
        self.rng.shuffle(&mut order);
        order.into_iter().all(|zone| self.restart_under_load() && self.lose_zone(plan, zone)) && self.settle_zones()
    }

    fn add_third_zone(&mut self, plan: ZonesPlan) -> bool {
        self.third_zone = ThirdZone::Registered;
        for b in (0..self.bookies.len()).filter(|b| plan.of[*b] == "c") {
            self.crash_bookie(b, None);
            self.plan_bookie_return(b);
        }
        if !self.until(Self::all_bookies_serve, CONVERGE) {
            return false;
        }
        if self.open_segments().any(|open| self.has_ack_quorum_in_one_zone(open)) {
            self.cases.hit(Case::MisplacedSegment);
        }
        let zones = Arc::new(self.metadata.state.zones());
        for g in 0..self.gateways.len() {
            for partition in self.partitions.clone() {
                self.partition_event(g, partition, Event::Zones(zones.clone()));
            }
        }
        // A segment whose members were picked before may open only now.
        self.write_to_all(1);
        let settled = self.until(Self::all_is_written, CONVERGE) && self.settle_zones();
        self.third_zone = ThirdZone::Settled;
        settled
    }

    /// Returns as soon as the bookie is back, which is before segments have their full width again.
    fn restart_under_load(&mut self) -> bool {
        let b = self.rng.index(self.bookies.len());
        self.crash_bookie(b, None);
        self.write_to_all(3);
        if self.rng.chance(500) {
            self.partitions.clone().into_iter().for_each(|partition| self.assign_somewhere(partition));
        }
        let down = Duration::from_nanos(self.rng.latency_ns(self.plan.metadata_us * 40 + self.plan.disk_us * 8));
        self.until(|_| false, down);
        self.start_bookie(b, 0);
        self.until(Self::all_bookies_serve, CONVERGE)
    }

    fn lose_zone(&mut self, plan: ZonesPlan, zone: &str) -> bool {
        self.cases.hit(Case::ZoneLost);
        let lost: Vec<usize> = (0..self.bookies.len()).filter(|b| plan.of[*b] == zone).collect();
        lost.iter().for_each(|b| self.crash_bookie(*b, None));
        for partition in self.partitions.clone() {
            if let Some(g) = self.owner_index(partition).filter(|g| self.gateways[*g].alive && self.rng.chance(700)) {
                self.crash_gateway(g);
                self.plan_gateway_return(g);
            }
        }
        self.write_to_all(2);
        let in_one_zone = |world: &Self| {
            world.closed_segments().find(|closed| world.zones_of(&closed.holders) < 2).map(|closed| closed.segment)
        };
        let written = self.until(|world| world.all_is_written() || in_one_zone(world).is_some(), CONVERGE);
        if let Some(segment) = in_one_zone(self) {
            self.oracle.fail("I40", format!("all replicas of {segment} are in one zone"));
        } else if !written {
            self.oracle.fail("I40", format!("writes stop without zone {zone}: {}", self.what_is_stuck()));
        }
        lost.iter().for_each(|b| self.plan_bookie_return(*b));
        self.until(Self::all_bookies_serve, CONVERGE)
    }

    /// With all zones running, misplaced segments must disappear without help.
    fn settle_zones(&mut self) -> bool {
        let misplaced = |world: &Self| {
            let is_uneven =
                |closed: &&ClosedSegment| world.zones_of(&closed.holders) < closed.holders.len().min(ZONES.len());
            let open = world.open_segments().filter(|open| world.has_ack_quorum_in_one_zone(open)).count();
            (open, world.closed_segments().filter(is_uneven).count())
        };
        let settled = self.until(|world| misplaced(world) == (0, 0), CONVERGE);
        if !settled {
            let (open, closed) = misplaced(self);
            self.oracle.fail("I40", format!("{open} open and {closed} closed segments stay misplaced"));
        }
        settled
    }

    fn write_to_all(&mut self, batches: u64) {
        for partition in self.partitions.clone() {
            let index = self.producers.len();
            self.producers.push(Producer::new(100 + index as u32, partition, batches, 1, 100));
            self.wake_producer(index, 1);
        }
    }

    fn all_is_written(&self) -> bool {
        self.producers.iter().all(Producer::is_done)
    }

    fn all_bookies_serve(&self) -> bool {
        self.bookies.iter().all(|bookie| bookie.is_serving())
    }

    fn open_segments(&self) -> impl Iterator<Item = &OpenSegment> {
        self.metadata.state.partitions().filter_map(|record| record.open.as_ref())
    }

    fn closed_segments(&self) -> impl Iterator<Item = &ClosedSegment> {
        self.partitions.iter().flat_map(|partition| self.metadata.state.chain(*partition)).map(|closed| &**closed)
    }

    /// By the plan, not by the code under test.
    fn is_in(&self, member: Member, zone: &str) -> bool {
        self.plan.zones.zip(self.bookie_of(member)).is_some_and(|(zones, b)| zones.of[b] == zone)
    }

    fn zones_of(&self, members: &[Member]) -> usize {
        ZONES.iter().filter(|zone| members.iter().any(|member| self.is_in(*member, zone))).count()
    }

    fn has_ack_quorum_in_one_zone(&self, open: &OpenSegment) -> bool {
        let members_in = |zone: &str| open.members.iter().filter(|member| self.is_in(**member, zone)).count();
        ZONES.iter().any(|zone| members_in(zone) >= usize::from(open.quorum.ack))
    }
}
