//! One seed from birth to verdict: set the cluster up, let clients and nemesis loose, heal, recover all, read all back.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use esker_metadata_core::deletion::RECORDS_UNDELETE_MS;
use esker_metadata_core::{Command, CreateTopic, InitCluster, Reply, Setting};
use esker_types::random::Rng;
use esker_types::{ClusterId, Rules, Time, TopicId};

use crate::bookie::Bookie;
use crate::client::{Producer, Reader};
use crate::expiry::Expiry;
use crate::gateway::Gateway;
use crate::machines::Asker;
use crate::metadata::Metadata;
use crate::mirror::Mirror;
use crate::nemesis::Nemesis;
use crate::network::Network;
use crate::objects::Objects;
use crate::oracle::{Oracle, PLAIN_FROM, Violation};
use crate::plan::Plan;
use crate::queue::Queue;
use crate::sometimes::{Case, Sometimes};
use crate::trace::Trace;
use crate::transactions::{Ledger, Teller};
use crate::world::{What, World};
use crate::zones::ThirdZone;

/// A run that does not end by itself has a loop that feeds itself.
const EVENTS_MAX: u64 = 300_000;
/// Virtual time that a healed cluster may take until all that clients wanted is done.
pub const CONVERGE: Duration = Duration::from_secs(120);
/// Times that the end of a run closes what late messages opened.
const LATE_CLOSES: u32 = 4;

/// What a run showed.
#[derive(Clone, Debug)]
pub struct Report {
    pub violation: Option<Violation>,
    pub trace_hash: u64,
    pub events: u64,
    pub acks: u64,
    pub cases: Sometimes,
    pub beyond_model: bool,
}

/// Runs the plan under the rules. A panic anywhere in the code under test is a violation too.
pub fn run<R: Rules>(plan: &Plan, print: bool) -> Report {
    let result = catch_unwind(AssertUnwindSafe(|| {
        let mut world = World::<R>::new(plan.clone(), print);
        world.live();
        world.report()
    }));
    result.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_string()));
        Report {
            violation: Some(Violation { rule: "panic", text: text.unwrap_or_else(|| "a panic without a text".into()) }),
            trace_hash: 0,
            events: 0,
            acks: 0,
            cases: Sometimes::default(),
            beyond_model: false,
        }
    })
}

impl<R: Rules> World<R> {
    pub fn new(plan: Plan, print: bool) -> Self {
        let mut rng = Rng::new(plan.seed);
        let network = Network::new(plan.network_us, plan.faults, &mut rng);
        let unknown_rate = rng.pick(&[50, 200, 500]);
        let nemesis = Nemesis::new(plan.acts);
        let bookies = (0..plan.bookies).map(|_| Bookie::new(&mut rng)).collect();
        let gateways = (0..plan.gateways).map(|_| Gateway::new()).collect();
        Self {
            rng,
            operator: Rng::new(plan.seed ^ 0x0be7_a704),
            rewrites: Rng::new(plan.seed ^ 0x7e_b17e),
            queue: Queue::default(),
            trace: Trace::new(print),
            cases: Sometimes::default(),
            oracle: Oracle::default(),
            expiry: Expiry::default(),
            network,
            metadata: Metadata::default(),
            bookies,
            gateways,
            producers: Vec::new(),
            readers: Vec::new(),
            askers: Vec::new(),
            tellers: Vec::new(),
            ledger: Ledger::default(),
            connections: 0,
            machines_end: false,
            mirror: Mirror::new(plan.seed),
            followers: Default::default(),
            stages: Default::default(),
            nemesis,
            objects: Objects::new(&plan),
            partitions: Vec::new(),
            unknown_rate,
            healed: false,
            doomed: None,
            lives: 0,
            healed_at: Time::ZERO,
            third_zone: ThirdZone::default(),
            plan,
        }
    }

    pub fn live(&mut self) {
        let now = self.queue.now();
        let plan = self.plan.clone();
        self.trace.note(now, &[plan.seed], || format!("{plan:?}"));
        self.set_up();
        self.until(|world| world.healed, Duration::from_secs(3_600));
        let mut converged = self.await_clients()
            && self.lose_each_zone()
            && self.all_gets_decided()
            && self.recover_all()
            && self.keep_little();
        if !converged && self.oracle.excuses.any_loss() && self.oracle.violation().is_none() {
            converged = self.give_up_what_is_gone(CONVERGE) && self.recover_all();
        }
        if self.oracle.violation().is_some() {
            return;
        }
        if !converged {
            if !self.oracle.excuses.any_loss() && !self.oracle.may_stall {
                let what = self.what_is_stuck();
                self.oracle.fail("live", format!("not converged {} s after healing: {what}", CONVERGE.as_secs()));
            }
            self.read_all_back();
            return;
        }
        self.settle_history();
        // A produce that was late for the last close was acked all the same, into a segment of its own.
        for _ in 0..LATE_CLOSES {
            if !self.any_open() || self.oracle.violation().is_some() || !self.close_all() {
                break;
            }
            self.settle_history();
        }
        self.read_all_back();
        if self.plan.mirror {
            self.check_mirror();
        }
        self.check_transactions();
        self.check_leaks();
    }

    /// An excused stall only repeats the same retries. Waiting it out would use up the events that the force-close needs.
    fn await_clients(&mut self) -> bool {
        let limit = self.trace.events().saturating_add(self.plan.stall_events);
        let is_stalled =
            |world: &Self| world.trace.events() > limit && (world.oracle.may_stall || world.oracle.excuses.any_loss());
        self.until(|world| world.clients_are_done() || is_stalled(world), CONVERGE) && self.clients_are_done()
    }

    fn clients_are_done(&self) -> bool {
        self.producers.iter().all(Producer::is_done)
            && (!self.plan.mirror || self.mirror.is_done())
            && self.askers.iter().all(Asker::is_done)
            && self.tellers.iter().all(Teller::is_done)
    }

    /// What is closed reaches the bucket; then long enough passes for graves and leaks to be emptied.
    fn settle_history(&mut self) {
        let Some(plan) = self.plan.objects else { return };
        if !self.until(World::tier_is_settled, CONVERGE) {
            if self.oracle.violation().is_none() && !self.oracle.excuses.any_loss() && !self.oracle.may_stall {
                let backlog: Vec<_> = self.partitions.iter().map(|p| (*p, self.backlog(*p))).collect();
                self.oracle.fail("live", format!("segments wait for the bucket long after healing: {backlog:?}"));
            }
            return;
        }
        let late = Duration::from_millis(plan.late_ms() as u64 + plan.unit_ms as u64);
        self.until(|_| false, late);
        self.objects.skipped_ms += plan.grace_ms();
        self.until(|_| false, Duration::from_millis(4 * plan.unit_ms as u64));
        self.objects.skipped_ms += plan.sweep_age_ms();
    }

    pub fn report(self) -> Report {
        Report {
            violation: self.oracle.violation().cloned(),
            trace_hash: self.trace.hash(),
            events: self.trace.events(),
            acks: self.oracle.acks,
            cases: self.cases,
            beyond_model: self.oracle.excuses.any_loss(),
        }
    }

    /// Goes on until the goal is reached. False: time or events ran out, or a promise was broken.
    pub fn until(&mut self, goal: impl Fn(&Self) -> bool, span: Duration) -> bool {
        let deadline = self.queue.now() + span;
        // Readers keep polling through each of the three outages.
        let events_max = if self.plan.zones.is_some() { 4 * EVENTS_MAX } else { EVENTS_MAX };
        while self.oracle.violation().is_none() {
            if goal(self) {
                return true;
            }
            if self.queue.now() > deadline || self.trace.events() > events_max || !self.step() {
                return false;
            }
        }
        false
    }

    fn set_up(&mut self) {
        let birth = Command::InitCluster(InitCluster {
            id: self.cluster_id(),
            quorum: self.plan.quorum,
            auto_create_topics: false,
            default_partitions: 1,
            version: esker_metadata_core::VERSION_MAX,
        });
        self.apply_now(&[birth]);
        for b in 0..self.bookies.len() {
            self.start_bookie(b, 0);
        }
        self.until(|world| world.bookies.iter().all(|bookie| bookie.is_serving()), Duration::from_secs(60));
        for index in 0..self.plan.partitions {
            self.create_topic(index);
        }
        if self.plan.mirror {
            self.start_mirror();
        }
        for g in 0..self.gateways.len() {
            self.start_gateway(g, 0);
        }
        self.queue.after_ns(1, What::Controller);
        for index in 0..self.plan.producers {
            let partition = self.partitions[index % self.partitions.len()];
            if self.plan.transactions {
                // Some clients take each other's name.
                let name = if self.rng.chance(300) { 0 } else { index };
                let (data, count) = (self.partitions[1..].to_vec(), self.plan.batches);
                let teller = Teller::new(index, &format!("teller-{name}"), data, count, &mut self.rng);
                let start = self.rng.latency_ns(self.plan.metadata_us * 4);
                self.add_teller(teller, start);
                continue;
            }
            if self.plan.machine.is_some() {
                let start = self.rng.latency_ns(self.plan.metadata_us * 4);
                self.add_asker(partition, self.plan.batches, Vec::new(), start);
                continue;
            }
            let plain = self.rng.chance(150);
            let number = index as u32 + if plain { PLAIN_FROM } else { 1 };
            let plan = &self.plan;
            let producer = Producer::new(number, partition, plan.batches, plan.in_flight, plan.batch_bytes);
            self.producers.push(producer);
            let start = self.rng.latency_ns(self.plan.metadata_us * 4);
            self.wake_producer(index, start);
        }
        for index in 0..self.partitions.len() {
            self.readers.push(Reader::new(self.partitions[index]));
            let pause = self.rng.latency_ns(self.plan.metadata_us * 8);
            self.queue.after_ns(pause, What::ReaderWake { reader: index, question: 0 });
        }
        let pause = self.rng.latency_ns(self.plan.nemesis_us + self.plan.metadata_us * 4);
        self.queue.after_ns(pause, What::Nemesis);
        if self.plan.objects.is_some() {
            self.queue.after_ns(pause, What::Sweep);
        }
    }

    pub fn cluster_id(&self) -> ClusterId {
        ClusterId([0xc1; 16])
    }

    fn create_topic(&mut self, index: usize) {
        let retention_ms = self.plan.partition_settings().retention_ms.map(|ms| ms.to_string());
        let configs = [("retention.ms", retention_ms), (RECORDS_UNDELETE_MS, Some("0".to_owned()))];
        let command = Command::CreateTopic(CreateTopic {
            id: TopicId::from_random(self.rng.uuid()),
            name: format!("t{index}"),
            partitions: 1,
            replication: None,
            settings: configs.map(|(name, value)| Setting { name: name.to_owned(), value }).into(),
            internal: false,
            validate_only: false,
        });
        let results = self.apply_now(&[command]);
        match results.first() {
            Some(Ok(Reply::Topic(reply))) => self.partitions.extend(&reply.partitions),
            other => self.oracle.fail("setup", format!("topic not created: {other:?}")),
        }
    }

    /// All trouble ends: links carry, processes run, disks have room. What is gone for good stays away.
    pub fn heal(&mut self) {
        let now = self.queue.now();
        self.trace.note(now, &[0x4ea1], || "healed".into());
        self.healed = true;
        self.healed_at = now;
        self.doomed = None;
        self.objects.bucket.heal();
        self.objects.amnesia_until = Time::ZERO;
        self.network.heal();
        for g in 0..self.gateways.len() {
            let pause = std::mem::take(&mut self.gateways[g].pause.on);
            if pause != 0 {
                let waiting = std::mem::take(&mut self.gateways[g].pause.waiting);
                waiting.into_iter().for_each(|what| self.queue.after_ns(0, what));
            }
        }
        for b in 0..self.bookies.len() {
            let bookie = &mut self.bookies[b];
            bookie.disk.heal();
            bookie.pause.on = 0;
            let waiting = std::mem::take(&mut bookie.pause.waiting);
            waiting.into_iter().for_each(|what| self.queue.after_ns(0, what));
        }
    }

    /// Gives every partition to a new epoch once more, so that what was acked must survive a recovery, and has one
    /// more batch acked on each.
    fn recover_all(&mut self) -> bool {
        if self.oracle.violation().is_some() {
            return false;
        }
        let first_probe = self.producers.len();
        self.machines_end = false;
        for partition in self.partitions.clone() {
            self.assign_somewhere(partition);
            if self.plan.transactions {
                continue;
            }
            if self.plan.machine.is_some() {
                let of = self.askers.iter().filter(|asker| asker.partition == partition);
                let facts = of.flat_map(|asker| asker.kept.clone()).collect();
                let pause = self.rng.latency_ns(self.plan.metadata_us * 10);
                self.add_asker(partition, 1, facts, pause);
                continue;
            }
            let number = 500 + self.producers.len() as u32;
            self.producers.push(Producer::new(number, partition, 1, 1, 100));
            let pause = self.rng.latency_ns(self.plan.metadata_us * 10);
            self.wake_producer(self.producers.len() - 1, pause);
        }
        if self.plan.transactions {
            let teller = Teller::sure(self.tellers.len(), self.partitions[1..].to_vec(), &mut self.rng);
            self.add_teller(teller, 1);
        }
        let probed = move |world: &Self| {
            world.producers[first_probe..].iter().all(Producer::is_done)
                && world.askers.iter().all(Asker::is_done)
                && world.tellers.iter().all(Teller::is_done)
                && (!world.plan.transactions || world.oracle.excuses.any_silent_loss() || world.all_is_decided())
        };
        if !self.until(probed, CONVERGE) {
            return false;
        }
        self.end_machines();
        // Once more, so that the probe's own segment is closed too and all stands in the chain.
        self.close_all()
    }

    fn any_open(&self) -> bool {
        self.partitions.iter().any(|p| self.metadata.state.partition(*p).is_some_and(|record| record.open.is_some()))
    }

    /// Gives every partition to a new epoch and waits until nothing is open.
    fn close_all(&mut self) -> bool {
        let closed = |world: &Self| {
            world.partitions.iter().all(|p| {
                let record = world.metadata.state.partition(*p);
                let owned = record.is_some_and(|r| world.metadata.state.has_live_owner(r) && r.open.is_none());
                owned && world.owner_index(*p).is_some_and(|g| world.gateways[g].is_ready(*p))
            })
        };
        let serving = |world: &Self| world.bookies.iter().all(|bookie| bookie.gone || bookie.is_serving());
        for _ in 0..LATE_CLOSES {
            let epochs: Vec<_> = self.metadata.state.partitions().map(|record| (record.id, record.epoch)).collect();
            for partition in self.partitions.clone() {
                self.assign_somewhere(partition);
            }
            // A late handover or produce request can open a segment in the new epoch.
            let reopened = |world: &Self| {
                let opened_in = |id| Some(world.record(id)?.open.as_ref()?.seg_epoch);
                epochs.iter().any(|(id, epoch)| opened_in(*id) > Some(*epoch))
            };
            if !self.until(|world| closed(world) || reopened(world), CONVERGE) || closed(self) {
                break;
            }
        }
        let closed = closed(self) && self.until(serving, CONVERGE);
        if closed {
            self.cases.hit(Case::RunConverged);
        }
        closed
    }

    pub(crate) fn what_is_stuck(&self) -> String {
        let producers: Vec<_> = self
            .producers
            .iter()
            .filter(|producer| !producer.is_done())
            .map(|p| {
                format!("producer {} of p{} has {} pending, {} left", p.number, p.partition, p.pending.len(), p.left)
            })
            .collect();
        let partitions: Vec<_> = self
            .partitions
            .iter()
            .map(|p| {
                let record = self.metadata.state.partition(*p);
                let phase = self.owner_index(*p).and_then(|g| self.gateways[g].hosted.get(p)).map(|h| h.phase);
                let open = record.and_then(|r| r.open_id());
                format!("p{p} phase {phase:?} open {open:?}")
            })
            .collect();
        let askers: Vec<_> = self.askers.iter().filter(|asker| !asker.is_done()).map(|a| format!("{a:?}")).collect();
        let tellers = self
            .tellers
            .iter()
            .filter(|teller| !teller.is_done())
            .map(|t| format!("{} {:?} {:?} {} left", t.id, t.stage, t.identity, t.left));
        let tellers: Vec<_> = tellers.collect();
        let open: Vec<_> =
            self.partitions.iter().map(|p| self.hosted_by_owner(*p).map(|h| h.partition.bounds())).collect();
        let open = if self.plan.transactions { format!("{open:?}") } else { String::new() };
        format!(
            "{} {} {} {} {open}",
            producers.join("; "),
            askers.join("; "),
            tellers.join("; "),
            partitions.join("; ")
        )
    }
}
