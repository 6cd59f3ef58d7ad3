//! Who makes the traffic: bytes and records by partition and by client, for metrics and for whoever asks what passes now.
//!
//! ```text
//!   a batch ──> Counters of its partition and its client
//!                  │ every 5 s, and when metrics are read
//!                  ├──> Series: totals by topic and client, the thousand largest of each
//!                  ├──> Zones, Fading: what crosses zones, and with requests to the bucket makes a bill
//!                  └──> Ledger: how much passes a second ──> Everywhere: that of all gateways
//! ```

mod counters;
mod everywhere;
mod ledger;
mod series;
mod topics;
mod zones;

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use esker_cache::store::Billed;
use esker_metadata_client::View;
use esker_net::BoxFuture;
use esker_types::consumed::{AskConsumed, ToldConsumed};
use esker_types::usage::{AskUsage, ClientFlow, ClientName, PartitionFlow, ToldUsage, TopicLag};
use esker_types::{PartitionId, TopicId};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::registry::Registry;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub use self::counters::{Amount, Counters, Door, Tier};
pub use self::everywhere::{Everywhere, Lately, Seen};
use self::ledger::Ledger;
pub use self::series::{Family, largest};
use self::series::{OTHER, Series};
use self::topics::{Place, Topics};
pub use self::zones::{CountingDirectory, Zones};

const LOOK: Duration = Duration::from_secs(5);
/// Clients that are told apart, some 500 bytes each.
const CLIENTS_MAX: usize = 50_000;
/// Bytes of an answer to another gateway, about.
const ANSWER_BYTES: usize = 512 << 10;
/// They take half of an answer at most.
const LAGS_MAX: usize = 1_000;

fn lag_bytes(lag: &TopicLag) -> usize {
    lag.topic.len() + lag.subscription.len() + 20
}

const CLIENTS: Family = Family {
    name: "client_bytes",
    help: "Bytes of record batches received from or sent to a client",
    labels: ["client", "direction"],
};

/// See the module.
pub struct Usage {
    pub zones: Arc<Zones>,
    /// Of the groups that are coordinated here.
    lags: Mutex<Vec<TopicLag>>,
    backlogs: Mutex<Vec<TopicLag>>,
    topics: Mutex<Topics>,
    clients: Mutex<Clients>,
}

struct Clients {
    ledger: Ledger<ClientName>,
    bytes: Series<String>,
}

impl Usage {
    /// `zone`: this gateway's. `billed`: its requests to the bucket.
    pub fn register(view: View, zone: &str, billed: Billed, registry: &mut Registry) -> Arc<Self> {
        let now = Instant::now();
        let zones = Arc::new(Zones::new(zone));
        let topics = Topics::new(now, view, zones.clone(), billed);
        let ledger = Ledger::new(now, CLIENTS_MAX, ClientName::new("", OTHER));
        let clients = Clients { ledger, bytes: Series::default() };
        let usage = Arc::new(Self {
            zones,
            lags: Mutex::default(),
            backlogs: Mutex::default(),
            topics: Mutex::new(topics),
            clients: Mutex::new(clients),
        });
        registry.sub_registry_with_prefix("esker").register_collector(Box::new(Told(usage.clone())));
        usage
    }

    pub fn of_partition(&self, topic: TopicId, partition: PartitionId) -> Arc<Counters> {
        self.topics.lock().ledger.counters(Place { topic, partition })
    }

    pub fn of_client(&self, name: ClientName) -> Arc<Counters> {
        self.clients.lock().ledger.counters(name)
    }

    /// Measures until cancelled.
    pub fn follow(self: Arc<Self>, cancel: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            while cancel.run_until_cancelled(tokio::time::sleep(LOOK)).await.is_some() {
                self.look(Instant::now());
            }
        })
    }

    fn look(&self, now: Instant) {
        self.topics.lock().look(now);
        let mut clients = self.clients.lock();
        clients.count();
        if clients.ledger.look(now) {
            let there: HashSet<String> = clients.ledger.all().map(shown).collect();
            clients.bytes.keep(|name| there.contains(name));
        }
    }

    /// Beyond [`LAGS_MAX`] those of the topics that are least behind are left out.
    pub fn show_lags(&self, mut lags: Vec<TopicLag>) {
        lags.sort_unstable_by_key(|lag| std::cmp::Reverse(lag.records));
        let mut told = HashSet::new();
        lags.retain(|lag| told.len() < LAGS_MAX && told.insert(lag.topic.clone()));
        *self.lags.lock() = lags;
    }

    /// The backlogs of subscriptions in this gateway's partitions. The largest are kept, up to a quarter of a response.
    pub fn show_backlogs(&self, mut backlogs: Vec<TopicLag>) {
        backlogs.sort_unstable_by_key(|backlog| std::cmp::Reverse(backlog.records));
        let mut bytes = 0;
        backlogs.retain(|backlog| {
            bytes += lag_bytes(backlog);
            bytes < ANSWER_BYTES / 4
        });
        *self.backlogs.lock() = backlogs;
    }

    /// What topics have consumed here lately.
    pub fn consumed(&self, request: &AskConsumed) -> ToldConsumed {
        self.topics.lock().consumed(Instant::now(), request)
    }

    /// What passes here now, for another gateway or for our own answer.
    pub fn tell(&self, request: &AskUsage) -> ToldUsage {
        let (now, mut room) = (Instant::now(), ANSWER_BYTES);
        let mut fits = |bytes: usize| {
            room = room.saturating_sub(bytes);
            room > 0
        };
        if request.by_client {
            let mut flows = self.clients.lock().ledger.flows(now);
            flows.retain(|(client, _)| request.after_client.as_ref().is_none_or(|after| client > after));
            flows.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
            let all = flows.len();
            let clients = flows.into_iter().map(|(client, flow)| ClientFlow { client, flow });
            let clients: Vec<_> =
                clients.take_while(|of| fits(of.client.user.len() + of.client.client.len() + 64)).collect();
            return ToldUsage { more: clients.len() < all, clients, ..ToldUsage::default() };
        }
        let flows = self.topics.lock().ledger.flows(now).into_iter();
        let flows = flows.map(|(place, flow)| PartitionFlow { partition: place.partition.0, flow });
        let mut flows: Vec<_> = flows.filter(|of| of.partition > request.after_partition).collect();
        flows.sort_unstable_by_key(|of| of.partition);
        let all = flows.len();
        let mut lags = if request.after_partition == 0 {
            [self.lags.lock().clone(), self.backlogs.lock().clone()].concat()
        } else {
            Vec::new()
        };
        lags.retain(|lag| fits(lag_bytes(lag)));
        let partitions: Vec<_> = flows.into_iter().take_while(|_| fits(64)).collect();
        ToldUsage { more: partitions.len() < all, partitions, lags, ..ToldUsage::default() }
    }
}

impl Clients {
    fn count(&mut self) {
        for (client, passed) in self.ledger.news() {
            let [taken, given] = passed.both_ways();
            let name = shown(&client);
            self.bytes.add(&name, "in", taken.bytes);
            self.bytes.add(&name, "out", given.bytes);
        }
    }
}

/// One word for a client: `USER/CLIENT`, or what there is of it.
fn shown(name: &ClientName) -> String {
    match (name.user.as_str(), name.client.as_str()) {
        ("", "") => "unnamed".to_owned(),
        ("", one) | (one, "") => one.to_owned(),
        (user, client) => format!("{user}/{client}"),
    }
}

struct Told(Arc<Usage>);

impl fmt::Debug for Told {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Usage")
    }
}

impl Collector for Told {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Usage { topics, clients, zones, .. } = &*self.0;
        topics.lock().encode(&mut encoder)?;
        zones.encode(&mut encoder)?;
        let mut clients = clients.lock();
        clients.count();
        clients.bytes.encode(&mut encoder, &CLIENTS, |name| Some(name.clone()))
    }
}

#[cfg(test)]
mod tests {
    use esker_metadata_core::State;
    use prometheus_client::encoding::text::encode;

    use super::*;

    #[test]
    fn answers_have_parts_and_together_they_are_whole() {
        let usage = Usage::register(View::detached(State::default()), "", Billed::default(), &mut Registry::default());
        let one = Amount::new(100, 1);
        for id in 1..=20_000 {
            usage.of_partition(TopicId::default(), PartitionId(id)).taken(Door::Kafka, one);
            usage.of_client(ClientName::new("", &format!("{id:0100}"))).given(Door::Quic, one);
        }
        let (mut request, mut partitions, mut parts) = (AskUsage::default(), Vec::new(), 0);
        loop {
            let told = usage.tell(&request);
            partitions.extend(told.partitions.iter().map(|of| of.partition));
            (request.after_partition, parts) = (partitions[partitions.len() - 1], parts + 1);
            if !told.more {
                break;
            }
        }
        assert!(parts > 1 && partitions.iter().copied().eq(1..=20_000), "{parts}, {}", partitions.len());
        let (mut request, mut clients) = (AskUsage { by_client: true, ..AskUsage::default() }, Vec::new());
        loop {
            let told = usage.tell(&request);
            clients.extend(told.clients.into_iter().map(|of| of.client));
            request.after_client = clients.last().cloned();
            if !told.more {
                break;
            }
        }
        assert_eq!(clients.len(), 20_000);
        assert!(clients.is_sorted());
    }

    #[test]
    fn who_has_gone_leaves_no_series_behind() {
        let mut registry = Registry::default();
        let usage = Usage::register(View::detached(State::default()), "", Billed::default(), &mut registry);
        let told = || {
            let mut text = String::new();
            encode(&mut text, &registry).expect("text");
            text
        };
        let counters = usage.of_client(ClientName::new("ann", "a\"b"));
        counters.taken(Door::Kafka, Amount::new(7, 1));
        let series = "esker_client_bytes_total{client=\"ann/a\\\"b\",direction=\"in\"} 7\n";
        assert!(told().contains(series), "{}", told());
        drop(counters);
        let began = Instant::now();
        (1..=60).for_each(|n| usage.look(began + n * LOOK));
        assert!(told().contains(series), "it may come back");
        (61..=121).for_each(|n| usage.look(began + n * LOOK));
        assert!(!told().contains("ann"), "{}", told());
    }
}
