//! What passes for partitions, added up by topic.

use std::fmt;
use std::sync::Arc;

use esker_cache::store::Billed;
use esker_gateway_core::fading::Fading;
use esker_metadata_client::View;
use esker_types::consumed::{AskConsumed, Consumed, ToldConsumed, TopicConsumed};
use esker_types::{PartitionId, TopicId};
use prometheus_client::encoding::DescriptorEncoder;
use tokio::time::Instant;

use super::counters::{Door, Tier};
use super::ledger::Ledger;
use super::series::{Family, Series};
use super::zones::Zones;

const APPENDED: Family = Family {
    name: "topic_appended_bytes",
    help: "Bytes of record batches that this gateway acknowledged to producers",
    labels: ["topic", "door"],
};
const READ: Family = Family {
    name: "topic_read_bytes",
    help: "Bytes of record batches that this gateway sent to consumers",
    labels: ["topic", "door"],
};
const FOUND: Family = Family {
    name: "topic_tier_read_bytes",
    help: "Bytes of record batches that this gateway sent to consumers, by storage tier",
    labels: ["topic", "tier"],
};
/// Topics in one answer, some 50 bytes each.
const TOLD_MAX: usize = 8_000;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Place {
    pub topic: TopicId,
    pub partition: PartitionId,
}

pub struct Topics {
    pub ledger: Ledger<Place>,
    view: View,
    zones: Arc<Zones>,
    billed: Billed,
    appended: Series<TopicId>,
    read: Series<TopicId>,
    found: Series<TopicId>,
    consumed: Fading,
    /// Up to when `consumed` has been told of the time.
    faded: Instant,
}

impl Topics {
    pub fn new(now: Instant, view: View, zones: Arc<Zones>, billed: Billed) -> Self {
        let nowhere = Place { topic: TopicId::default(), partition: PartitionId(0) };
        let ledger = Ledger::new(now, usize::MAX, nowhere);
        let (appended, read, found, consumed) = Default::default();
        Self { ledger, view, zones, billed, appended, read, found, consumed, faded: now }
    }

    /// To be called every few seconds.
    pub fn look(&mut self, now: Instant) {
        self.count(now);
        self.view.read(|state| self.zones.forget_omitted(state));
        if self.ledger.look(now) {
            for series in [&mut self.appended, &mut self.read, &mut self.found] {
                self.view.read(|state| series.keep(|id| state.live_topic(*id).is_some()));
            }
        }
    }

    pub fn consumed(&mut self, now: Instant, request: &AskConsumed) -> ToldConsumed {
        self.count(now);
        let mut rest = self.consumed.topics().iter().skip_while(|(topic, _)| topic.0[..] <= request.after[..]);
        let topics = rest.by_ref().take(TOLD_MAX);
        let topics = topics.map(|(topic, consumed)| TopicConsumed { topic: topic.0.to_vec(), consumed: *consumed });
        ToldConsumed { topics: topics.collect(), more: rest.next().is_some(), seconds: self.consumed.seconds() }
    }

    pub fn encode(&mut self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        self.count(Instant::now());
        let name = |id: &TopicId| self.view.read(|state| Some(state.live_topic(*id)?.name.clone()));
        self.appended.encode(encoder, &APPENDED, name)?;
        self.read.encode(encoder, &READ, name)?;
        self.found.encode(encoder, &FOUND, name)
    }

    fn count(&mut self, now: Instant) {
        let remote_clients = self.view.read(|state| self.zones.remote_clients(state));
        for (Place { topic, partition }, passed) in self.ledger.news() {
            for door in Door::ALL {
                self.appended.add(&topic, door.name(), passed.taken[door as usize].bytes);
                self.read.add(&topic, door.name(), passed.given[door as usize].bytes);
            }
            for tier in Tier::ALL {
                self.found.add(&topic, tier.name(), passed.found[tier as usize]);
            }
            let [taken, given] = passed.both_ways();
            let assumed = (taken.bytes + given.bytes).saturating_sub(passed.located) as f64 * remote_clients;
            let afar = passed.afar + self.view.read(|state| self.zones.copied(state, partition, taken.bytes));
            self.consumed.add(topic, Consumed { cross_zone_bytes: afar as f64 + assumed, ..Consumed::default() });
        }
        for (partition, bytes) in self.zones.take_crossed() {
            let topic = self.view.read(|state| Some(state.partition(partition)?.topic)).unwrap_or_default();
            self.consumed.add(topic, Consumed { cross_zone_bytes: bytes as f64, ..Consumed::default() });
        }
        for (partition, requests) in self.billed.take() {
            let topic = self.view.read(|state| Some(state.partition(partition?)?.topic)).unwrap_or_default();
            let (bucket_writes, bucket_reads) = (requests.writes as f64, requests.reads as f64);
            self.consumed.add(topic, Consumed { bucket_writes, bucket_reads, ..Consumed::default() });
        }
        self.consumed.pass(now - std::mem::replace(&mut self.faded, now));
    }
}
