//! The task behind a subscriber. It keeps a stream to each leader, and sends credit and acknowledgements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use esker_types::error::ErrorInfo;
use esker_types::opcode::client as op;
use esker_types::{ErrorCode, Frame};
use esker_wire::message;
use esker_wire::native::{PartitionCredit, SUBSCRIBE_HEARTBEAT, SubscribeCredit, SubscribeOpen, TopicInfo};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use tokio_util::task::AbortOnDropHandle;

use super::link::{Event, Link};
use super::partition::Partition;
use super::state::{Phase, Shared, State};
use crate::cluster::Cluster;
use crate::error::Error;

const TICK: Duration = Duration::from_millis(100);
/// Between metadata requests while every partition is served. Otherwise the pause grows from one tick to half of this.
const REFRESH: Duration = Duration::from_secs(2);
/// How long a consumer that leaves waits for the gateways to confirm it.
const LEAVE_WAIT: Duration = Duration::from_secs(5);
/// Events that links queue for the driver. When it is full, they stop reading.
const EVENTS_MAX: usize = 64;
/// Partitions in one credit frame, which keeps it below the gateway's limit.
const CREDITS_MAX: usize = 4_096;
/// A partition index beyond any topic's is ignored.
const PARTITIONS_MAX: u32 = 1 << 20;

struct Stream {
    server: String,
    /// Unbounded, since credit and leases bound what is sent.
    outgoing: mpsc::UnboundedSender<Frame>,
    serves: BTreeSet<u32>,
    _task: AbortOnDropHandle<()>,
}

struct Driver {
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    open: SubscribeOpen,
    streams: BTreeMap<u64, Stream>,
    events: mpsc::Sender<(u64, Event)>,
    /// For streams and requests.
    next_id: u64,
    /// At most one metadata request.
    refreshing: JoinSet<Result<TopicInfo, Error>>,
    refreshed: Instant,
    second: Instant,
    /// Since when some partition has no stream, and the last error.
    unserved_since: Option<Instant>,
    last_error: Option<Error>,
    /// Acknowledgements timed out while closing.
    unacked: Option<Error>,
}

pub(super) async fn run(
    cluster: Arc<Cluster>,
    shared: Arc<Shared>,
    topic: TopicInfo,
    member: String,
) -> Result<(), Error> {
    let (events, mut inbox) = mpsc::channel(EVENTS_MAX);
    let open = message!(SubscribeOpen {
        topic: topic.name.clone(),
        topic_id: topic.id.clone(),
        subscription: shared.config.subscription.clone(),
        member: member,
    });
    let mut driver = Driver {
        cluster,
        shared: shared.clone(),
        open,
        streams: BTreeMap::new(),
        events,
        next_id: 1,
        refreshing: JoinSet::new(),
        refreshed: Instant::now(),
        second: Instant::now(),
        unserved_since: None,
        last_error: None,
        unacked: None,
    };
    let ended = driver.drive(topic, &mut inbox).await;
    {
        let mut state = shared.state.lock();
        let error = ended.clone().err().unwrap_or(Error::Closed);
        state.partitions.iter_mut().for_each(|partition| _ = partition.fail_requests(None, &error));
        (state.phase, state.error) = (Phase::Ended, ended.clone().err());
    }
    shared.arrived.notify_one();
    // Closing the channels finishes the streams. The gateways release the remaining leases.
    let mut tasks: BTreeMap<_, _> = driver.streams.into_iter().map(|(id, stream)| (id, stream._task)).collect();
    let deadline = tokio::time::Instant::now() + LEAVE_WAIT;
    while !tasks.is_empty()
        && let Ok(Some((id, event))) = tokio::time::timeout_at(deadline, inbox.recv()).await
    {
        if matches!(event, Event::Ended(_)) {
            tasks.remove(&id);
        }
    }
    ended.and(driver.unacked.map_or(Ok(()), Err))
}

impl Driver {
    async fn drive(&mut self, topic: TopicInfo, inbox: &mut mpsc::Receiver<(u64, Event)>) -> Result<(), Error> {
        let shared = self.shared.clone();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.on_topic(&mut shared.state.lock(), Ok(topic))?;
        loop {
            // Cancel-safe: all four only wait.
            tokio::select! {
                biased;
                _ = tick.tick() => self.on_tick(&mut shared.state.lock()),
                Some(Ok(topic)) = self.refreshing.join_next() => self.on_topic(&mut shared.state.lock(), topic)?,
                Some((id, event)) = inbox.recv() => self.on_event(&mut shared.state.lock(), id, event)?,
                () = shared.work.notified() => {}
            }
            let mut state = shared.state.lock();
            self.flush(&mut state);
            shared.arrived.notify_one();
            let is_busy = |p: &Partition| p.has_requests() || (state.phase == Phase::Dropped && p.has_leases());
            if state.phase != Phase::Running && !state.partitions.iter().any(is_busy) {
                return Ok(());
            }
        }
    }

    fn on_tick(&mut self, state: &mut State) {
        let (now, timeout) = (Instant::now(), self.cluster.pool.config.call_timeout);
        if now >= self.second + SUBSCRIBE_HEARTBEAT {
            self.second = now;
            state.partitions.iter_mut().for_each(Partition::next_second);
            for stream in self.streams.values() {
                _ = stream.outgoing.send(Frame::new(op::SUBSCRIBE_CREDIT, 0, &SubscribeCredit::default()));
            }
        }
        state.share_limits(&self.shared.config);
        let renew = self.shared.config.auto_renew && state.terms.is_some_and(|terms| terms.renew);
        let reason = format!("no response within {timeout:?}");
        let late = Error::Interrupted { what: "acknowledge", reason, may_have_applied: true };
        let (expired, mut timed_out) = (now.checked_sub(timeout), false);
        for index in 0..state.partitions.len() as u32 {
            state.change(index, |partition| {
                partition.tick(now, renew);
                timed_out |= expired.is_some() && partition.fail_requests(expired, &late);
            });
        }
        if timed_out && state.phase == Phase::Closing {
            self.unacked = Some(late);
        }
        let unserved = state.partitions.iter().position(|partition| partition.link.is_none());
        self.unserved_since = unserved.map(|_| self.unserved_since.unwrap_or(now));
        if let Some(index) = unserved
            && self.unserved_since.take_if(|since| now - *since > timeout).is_some()
        {
            let why = self.last_error.take().map(|error| format!(": {error}")).unwrap_or_default();
            let reason = format!("{}/{index} has been unavailable for {timeout:?}{why}", self.open.topic);
            state.error = Some(Error::Interrupted { what: "subscribe", reason, may_have_applied: false });
        }
        let pause = self.unserved_since.map_or(REFRESH, |since| ((now - since) / 4).min(REFRESH / 2));
        if self.refreshing.is_empty() && now >= self.refreshed + pause {
            let (cluster, topic) = (self.cluster.clone(), self.open.topic.clone());
            self.refreshing.spawn(async move { cluster.topic(&topic, None).await });
        }
    }

    /// Opens a stream to each leader, and drops those to other gateways.
    fn on_topic(&mut self, state: &mut State, topic: Result<TopicInfo, Error>) -> Result<(), Error> {
        self.refreshed = Instant::now();
        let topic = match topic {
            Ok(topic) if topic.id == self.open.topic_id => topic,
            Err(error) if error.code() != Some(ErrorCode::UnknownTopic) => return self.on_error(error),
            _ => {
                let message = format!("topic {:?} was deleted", self.open.topic);
                return Err(Error::Refused(ErrorInfo::new(ErrorCode::TopicDeleted, message).into()));
            }
        };
        self.grow(state, topic.partition_count);
        let owners = (0..topic.partition_count).filter_map(|index| self.cluster.known_owner(&topic.name, index));
        let mut servers: BTreeSet<String> = owners.filter_map(|owner| owner.addresses.into_iter().next()).collect();
        let stale: Vec<u64> =
            self.streams.iter().filter(|(_, stream)| !servers.remove(&stream.server)).map(|(id, _)| *id).collect();
        stale.into_iter().for_each(|id| self.remove(state, id));
        for server in servers {
            self.next_id += 1;
            let (id, (outgoing, frames)) = (self.next_id, mpsc::unbounded_channel());
            let (cluster, limits, events) = (self.cluster.clone(), self.shared.config.decode, self.events.clone());
            let link = Link { id, server: server.clone(), cluster, limits, events };
            let task = AbortOnDropHandle::new(tokio::spawn(link.run(self.open.clone(), frames)));
            self.streams.insert(id, Stream { server, outgoing, serves: BTreeSet::new(), _task: task });
        }
        Ok(())
    }

    fn grow(&self, state: &mut State, count: u32) {
        if state.partitions.len() < count as usize && count <= PARTITIONS_MAX {
            state.partitions.resize_with(count as usize, Partition::default);
            state.share_limits(&self.shared.config);
        }
    }

    fn on_error(&mut self, error: Error) -> Result<(), Error> {
        if !error.retryable() {
            return Err(error);
        }
        self.last_error = Some(error);
        Ok(())
    }

    fn on_event(&mut self, state: &mut State, id: u64, event: Event) -> Result<(), Error> {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        match event {
            Event::Opened(terms) => state.terms = Some(terms),
            Event::Partitions(change) => {
                stream.serves.extend(&change.gained);
                change.lost.iter().for_each(|index| _ = stream.serves.remove(index));
                for index in change.gained {
                    self.grow(state, index.saturating_add(1));
                    state.change(index, |partition| partition.attach(Some(id)));
                }
                change.lost.into_iter().for_each(|index| self.detach(state, id, index));
            }
            Event::Delivered(decoded) => {
                let index = decoded.lease.partition;
                if let Some((error, _)) = &decoded.failed {
                    let reason = format!("{}/{index}: {error}; the records were nacked", self.open.topic);
                    state.error = Some(Error::Interrupted { what: "decode", reason, may_have_applied: false });
                }
                // Each partition has credit, so together they can exceed the limit.
                let keep = state.phase == Phase::Running && !self.is_full(state, 2);
                state.change(index, |partition| partition.receive(decoded, keep));
            }
            Event::Revoked(revoked) => state.change(revoked.partition, |partition| partition.revoke(revoked.ranges)),
            Event::Acked(request, response) => state.change(request as u32, |p| p.on_response(request, response)),
            Event::Ended(error) => {
                self.remove(state, id);
                return error.map_or(Ok(()), |error| self.on_error(error));
            }
        }
        Ok(())
    }

    fn is_full(&self, state: &State, factor: i64) -> bool {
        state.prefetched_bytes() > factor * self.shared.config.prefetch_bytes as i64
    }

    fn remove(&mut self, state: &mut State, id: u64) {
        for index in self.streams.remove(&id).into_iter().flat_map(|stream| stream.serves) {
            self.detach(state, id, index);
        }
    }

    /// A former leader can still claim a partition after its successor has.
    fn detach(&self, state: &mut State, id: u64, index: u32) {
        let other = self.streams.iter().find(|(_, stream)| stream.serves.contains(&index)).map(|(id, _)| *id);
        state.change(index, |partition| {
            if partition.link == Some(id) {
                partition.attach(other);
            }
        });
    }

    fn flush(&mut self, state: &mut State) {
        let dirty = state.take_dirty();
        let (limit, wants_records) =
            (state.limit, !dirty.is_empty() && state.phase == Phase::Running && !self.is_full(state, 1));
        let mut credits: BTreeMap<u64, Vec<PartitionCredit>> = BTreeMap::new();
        for index in dirty {
            let partition = &mut state.partitions[index as usize];
            let Some((id, stream)) = partition.link.and_then(|id| self.streams.get_key_value(&id)) else { continue };
            loop {
                // An error response has no partition field, so the id carries it.
                let request = (self.next_id + 1) << 32 | u64::from(index);
                let Some(ack) = partition.poll_request(index, request) else { break };
                self.next_id += 1;
                _ = stream.outgoing.send(Frame::new(op::SUBSCRIBE_ACK, request, &ack));
            }
            if let Some(credit) = partition.credit_due(limit).filter(|_| wants_records) {
                partition.granted(credit);
                let (records, bytes) = (u32::try_from(credit.records).unwrap_or(u32::MAX), credit.bytes as u64);
                credits.entry(*id).or_default().push(message!(PartitionCredit {
                    partition: index,
                    records: records,
                    bytes: bytes
                }));
            }
        }
        for (id, credits) in credits {
            for chunk in credits.chunks(CREDITS_MAX) {
                let credit = message!(SubscribeCredit { partitions: chunk.to_vec() });
                _ = self.streams[&id].outgoing.send(Frame::new(op::SUBSCRIBE_CREDIT, 0, &credit));
            }
        }
    }
}
