//! The sending side: the buffer, and its way through the bucket.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use esker_cache::Class;
use esker_gateway_core::spool::{Delivery, Unspool, Unspooled};
use esker_net::Address;
use esker_types::checksum::crc32c;
use esker_types::random::Rng;
use esker_types::{Role, opcode};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Item, Node, PREFIX, Spool};

const BUFFER_BYTES_MAX: usize = 8 << 20;
/// For the PUT, the GETs and the staging together.
pub(super) const FLUSH_MAX: Duration = Duration::from_secs(1);
/// Batches are released in bursts of this size, so that other topics do not queue behind a whole buffer.
const BURST_BYTES: usize = 256 << 10;
/// Many small batches are spread over this many bursts, which takes about 50 ms.
const BURSTS: usize = 25;
const BURST_BATCHES_MIN: usize = 8;
const DELETE_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Buffer {
    items: Vec<Item>,
    bytes: usize,
}

/// For each node of a zone, its delivery and the indexes of its items.
type Plan = BTreeMap<Node, (Delivery, Vec<usize>)>;

impl Spool {
    pub(super) fn buffer(self: &Arc<Self>, item: Item) {
        let mut buffer = self.buffer.lock();
        if buffer.items.is_empty() {
            tokio::spawn(self.clone().flush_when_due(item.staged.id.number));
        }
        buffer.bytes += item.records.len();
        buffer.items.push(item);
        if buffer.bytes >= BUFFER_BYTES_MAX {
            tokio::spawn(self.clone().flush(std::mem::take(&mut *buffer).items));
        }
    }

    /// For the buffer that begins with item `first`, unless it fills up before.
    async fn flush_when_due(self: Arc<Self>, first: u64) {
        sleep(self.config.spool_wait.0).await;
        let items = match &mut *self.buffer.lock() {
            buffer if buffer.items.first().is_some_and(|item| item.staged.id.number == first) => {
                std::mem::take(buffer).items
            }
            _ => return,
        };
        self.flush(items).await;
    }

    pub(super) async fn flush(self: Arc<Self>, mut items: Vec<Item>) {
        let Some(id) = items.first().map(|item| item.staged.id) else { return };
        items.retain(|item| item.staged.id.session == id.session);
        let object: Bytes = match &items[..] {
            [only] => only.records.clone(),
            all => all.iter().map(|item| &item.records[..]).collect::<Vec<_>>().concat().into(),
        };
        let mut plans = plan(&items);
        let local = plans.remove(self.zone.as_str()).unwrap_or_default();
        let remote = plans.into_iter().filter(|_| object.len() >= self.config.spool_object_min.as_usize());
        let remote: Vec<_> =
            remote.filter_map(|(zone, plan)| Some((self.gateway_in(zone, id.number)?, plan))).collect();
        let key = format!(
            "{PREFIX}{}/{}/{}",
            self.view.read(|state| state.cluster().map_or(0, |cluster| cluster.incarnation)),
            id.session,
            id.number
        );
        let (here, there) = tokio::join!(
            self.deliver(id.session, &object, deliveries(&local)),
            self.through_bucket(&key, id.session, &object, &remote),
        );
        drop(object);
        let results = remote.iter().map(|(_, plan)| plan).zip(there).chain([(&local, here)]);
        for ((node, (_, indexes)), _) in
            results.flat_map(|(plan, confirmed)| plan.iter().zip(confirmed)).filter(|(_, is_ok)| *is_ok)
        {
            for index in indexes {
                match node {
                    Node::Bookie(bookie) => items[*index].staged.bookies.push(bookie.0),
                    Node::Leader(session) => items[*index].staged.leader = session.0,
                }
            }
        }
        release(items).await;
        if let Some(bucket) = self.storage.bucket.as_ref().filter(|_| !remote.is_empty()) {
            // The sweep deletes what remains.
            _ = timeout(DELETE_MAX, bucket.store.delete(&key, Class::Foreground)).await;
        }
    }

    /// Returns which deliveries each zone has confirmed.
    async fn through_bucket(
        &self,
        key: &str,
        session: u64,
        object: &Bytes,
        zones: &[(Address, Plan)],
    ) -> Vec<Vec<bool>> {
        let Some(bucket) = self.storage.bucket.as_ref().filter(|_| !zones.is_empty()) else { return Vec::new() };
        let (deadline, crc) = (Instant::now() + FLUSH_MAX, crc32c(object));
        let unspool = async |(address, plan): &(Address, Plan)| {
            let request = Unspool {
                key: key.to_owned(),
                length: object.len() as u32,
                crc,
                session,
                deliveries: deliveries(plan),
            };
            let asked = self.gateways.ask(
                address,
                Role::Gateway,
                opcode::gateway::UNSPOOL,
                &request,
                deadline - Instant::now(),
            );
            asked
                .await
                .map(|Unspooled { confirmed }| confirmed)
                .map_err(|error| format!("the gateway at {address} did not read {key}: {error}"))
        };
        let results = match timeout_at(deadline, bucket.store.put(key, object.clone(), Class::Foreground)).await {
            Ok(Ok(())) => join_all(zones.iter().map(unspool)).await,
            Ok(Err(error)) => vec![Err(error.to_string())],
            Err(_) => vec![Err(format!("writing {key} took more than {FLUSH_MAX:?}"))],
        };
        let failure = results.iter().find_map(|result| result.as_ref().err());
        match failure {
            Some(reason) => {
                self.last_failure.lock().clone_from(reason);
                self.metrics.spool_failures.inc()
            }
            None => self.metrics.spooled_bytes.inc_by(object.len() as u64),
        };
        self.breaker.lock().on_result(self.clock.now(), failure.is_none());
        results.into_iter().map(Result::unwrap_or_default).collect()
    }

    fn gateway_in(&self, zone: &str, seed: u64) -> Option<Address> {
        self.view.read(|state| {
            let live = state
                .gateways()
                .filter(|gateway| gateway.zone == zone && gateway.session.is_some() && !gateway.draining);
            live.min_by_key(|gateway| Rng::stream(seed, gateway.id.0).u64())?.addresses.internal.parse().ok()
        })
    }
}

/// By zone.
fn plan(items: &[Item]) -> BTreeMap<&str, Plan> {
    let (mut plans, mut start) = (BTreeMap::<&str, Plan>::new(), 0);
    for (index, item) in items.iter().enumerate() {
        for (zone, node) in &item.nodes {
            let (delivery, indexes) = plans.entry(zone).or_default().entry(*node).or_default();
            match node {
                Node::Bookie(bookie) => delivery.bookie = bookie.0,
                Node::Leader(session) => delivery.leader = session.0,
            }
            delivery.numbers.push(item.staged.id.number);
            delivery.starts.push(start);
            delivery.lengths.push(item.records.len() as u32);
            indexes.push(index);
        }
        start += item.records.len() as u32;
    }
    plans
}

fn deliveries(plan: &Plan) -> Vec<Delivery> {
    plan.values().map(|(delivery, _)| delivery.clone()).collect()
}

async fn release(items: Vec<Item>) {
    let (mut bytes, mut batches, batches_max) = (0, 0, (items.len() / BURSTS).max(BURST_BATCHES_MIN));
    for item in items {
        if bytes >= BURST_BYTES || batches == batches_max {
            sleep(Duration::from_millis(1)).await;
            (bytes, batches) = (0, 0);
        }
        (bytes, batches) = (bytes + item.records.len(), batches + 1);
        // The producer may have disconnected.
        _ = item.reply.send(item.staged);
    }
}
