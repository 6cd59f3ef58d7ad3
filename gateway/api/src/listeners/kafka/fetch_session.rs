//! Incremental fetch sessions (KIP-227): a request lists only the partitions that changed, and so does the response.
//!
//! A session belongs to the connection that created it, and therefore to its principal. A connection has at most one. A partition
//! whose consumer is at its end is idle: fetches skip it until its offsets, its leader, the ACLs or the client's position change.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use esker_gateway_data::read::BoundsWatch;
use esker_kafka::{Uuid, code, fetch};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{oneshot, watch};

use super::connection::Counted;
use super::request_memory;
use super::session::Session;

/// Epoch of a request that asks for a new session.
const INITIAL_EPOCH: i32 = 0;
/// One session may take this part of `kafka.fetch-sessions-total`.
const SESSION_PART: usize = 4;

/// A topic as requests name it: by name up to version 12, by id from version 13 on.
type TopicKey = (Arc<str>, [u8; 16]);
type PartitionKey = (TopicKey, i32);

/// The fetch session of one connection, if it has one.
#[derive(Default)]
pub struct FetchSessions {
    current: Option<FetchSession>,
    /// Of the newest session.
    last_id: i32,
}

struct FetchSession {
    id: i32,
    /// Of the next request.
    epoch: i32,
    uses_topic_ids: bool,
    topics: HashMap<TopicKey, HashMap<i32, Cached>>,
    /// The partitions that are not idle.
    active: HashSet<PartitionKey>,
    /// One for each idle partition. None: it has become active otherwise, or was removed.
    changes: FuturesUnordered<BoxFuture<'static, Option<PartitionKey>>>,
    acls: watch::Receiver<u64>,
    /// The highest [`Cached::rank`].
    ranks: u64,
    memory: Option<Counted>,
}

struct Cached {
    request: fetch::RequestPartition,
    /// Partitions are read in this order. One that returns records moves to the end, so that none starves.
    rank: u64,
    /// High watermark, last stable offset and log start offset as the client knows them. None: the next response includes them.
    reported: Option<[i64; 3]>,
    /// Set while the partition is idle. Dropping it ends the wait for a change.
    idle: Option<oneshot::Sender<()>>,
}

impl FetchSessions {
    /// Applies a request to the session and replaces its topics with all that are to be read.
    ///
    /// # Errors
    /// The error code of the response. The client then sends a full request.
    pub fn expand(&mut self, session: &Session, uses_topic_ids: bool, request: &mut fetch::Request) -> Result<(), i16> {
        if !is_incremental(request) {
            if request.session_epoch == INITIAL_EPOCH {
                self.create(session, uses_topic_ids, request);
            } else {
                self.current.take_if(|current| current.id == request.session_id);
            }
            return Ok(());
        }
        let current = self.current.as_mut().filter(|current| current.id == request.session_id);
        let current = current.ok_or(code::FETCH_SESSION_ID_NOT_FOUND)?;
        if current.epoch != request.session_epoch {
            return Err(code::INVALID_FETCH_SESSION_EPOCH);
        }
        if current.uses_topic_ids != uses_topic_ids {
            return Err(code::FETCH_SESSION_TOPIC_ID_ERROR);
        }
        current.epoch = next_positive(current.epoch);
        if current.update(request) && !current.account(session) {
            self.current = None;
            return Err(code::FETCH_SESSION_ID_NOT_FOUND);
        }
        // Unconstrained, because a partition that has changed must be in this response however many others have.
        while tokio::task::unconstrained(current.woken()).now_or_never().is_some() {}
        request.topics = current.topics(&current.active);
        self.current.take_if(|current| current.topics.is_empty());
        Ok(())
    }

    /// If memory is short there is no session, and the client continues with full requests.
    fn create(&mut self, session: &Session, uses_topic_ids: bool, request: &fetch::Request) {
        self.current = None;
        self.last_id = next_positive(self.last_id);
        let (id, topics) = (self.last_id, HashMap::new());
        let mut created = FetchSession {
            id,
            epoch: 1,
            uses_topic_ids,
            topics,
            active: HashSet::new(),
            changes: FuturesUnordered::new(),
            acls: session.gateway().security.rights.subscribe(),
            ranks: 0,
            memory: None,
        };
        created.update(request);
        self.current = (!created.topics.is_empty() && created.account(session)).then_some(created);
    }

    /// Whether the request covers partitions that [`FetchSessions::expand`] did not list.
    pub fn has_idle(&self, request: &fetch::Request) -> bool {
        is_incremental(request) && self.current.as_ref().is_some_and(|current| !current.changes.is_empty())
    }

    /// The consumer has all records of the partition, and the response reports the bounds that `bounds` has seen.
    pub fn set_idle(
        &mut self,
        request: &fetch::Request,
        (name, id): &(String, Uuid),
        index: i32,
        bounds: &BoundsWatch,
    ) {
        let Some(current) = self.current.as_mut().filter(|_| is_incremental(request)) else { return };
        let Some(key) = current.active.take(&(key(name, *id), index)) else { return };
        let Some(cached) = current.cached(&key) else { return };
        let ((idle, ended), mut bounds) = (oneshot::channel(), bounds.clone());
        cached.idle = Some(idle);
        current.changes.push(Box::pin(async move {
            tokio::select! {
                biased;
                _ = ended => None,
                () = bounds.changed() => Some(key),
            }
        }));
    }

    /// Waits for idle partitions that have to be read again. Cancel-safe.
    pub async fn woken(&mut self) -> Vec<fetch::RequestTopic> {
        let Some(current) = &mut self.current else { return std::future::pending().await };
        let mut keys = current.woken().await;
        while let Some(more) = current.woken().now_or_never() {
            keys.extend(more);
        }
        current.topics(&keys)
    }

    /// Notes what the response to a request reports. An incremental response keeps only the partitions that have something new.
    pub fn reduce(&mut self, request: &fetch::Request, response: &mut fetch::Response) {
        let is_incremental = is_incremental(request);
        let is_in_session = is_incremental || request.session_epoch == INITIAL_EPOCH;
        let Some(current) = self.current.as_mut().filter(|_| is_in_session) else { return };
        response.session_id = current.id;
        for topic in &mut response.responses {
            let Some(cached) = current.topics.get_mut(&key(&topic.topic, topic.topic_id)) else { continue };
            topic.partitions.retain(|partition| {
                let cached = cached.get_mut(&partition.partition_index);
                cached.is_none_or(|cached| cached.report(partition, &mut current.ranks)) || !is_incremental
            });
        }
        response.responses.retain(|topic| !is_incremental || !topic.partitions.is_empty());
    }
}

impl FetchSession {
    /// Returns whether partitions were added or removed.
    fn update(&mut self, request: &fetch::Request) -> bool {
        let mut is_resized = false;
        for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let entry = self.topics.entry(key(&topic.topic, topic.topic_id));
            let (key, cached) = (entry.key().clone(), entry.or_default());
            for partition in &topic.partitions {
                self.ranks += 1;
                let cached = cached.entry(partition.partition).or_insert_with(|| {
                    is_resized = true;
                    Cached { request: partition.clone(), rank: self.ranks, reported: None, idle: None }
                });
                (cached.request, cached.idle) = (partition.clone(), None);
                self.active.insert((key.clone(), partition.partition));
            }
        }
        for topic in request.forgotten_topics_data.iter().filter(|_| is_incremental(request)) {
            let key = key(&topic.topic, topic.topic_id);
            let Some(cached) = self.topics.get_mut(&key) else { continue };
            for partition in &topic.partitions {
                is_resized |= cached.remove(partition).is_some();
                self.active.remove(&(key.clone(), *partition));
            }
            // Only the partitions that remain are accounted for.
            cached.shrink_to(2 * cached.len());
            if cached.is_empty() {
                self.topics.remove(&key);
            }
        }
        self.topics.shrink_to(2 * self.topics.len());
        self.active.shrink_to(4 * self.active.len());
        is_resized
    }

    fn cached(&mut self, (topic, index): &PartitionKey) -> Option<&mut Cached> {
        self.topics.get_mut(topic)?.get_mut(index)
    }

    /// Waits for a change, and returns the partitions that it made active. Cancel-safe.
    async fn woken(&mut self) -> Vec<PartitionKey> {
        let mut keys: Vec<PartitionKey> = tokio::select! {
            biased;
            Ok(()) = self.acls.changed() => {
                self.topics.iter().flat_map(|(topic, cached)| cached.keys().map(|index| (topic.clone(), *index))).collect()
            }
            Some(key) = self.changes.next() => key.into_iter().collect(),
            else => std::future::pending().await,
        };
        keys.retain(|key| self.cached(key).is_some_and(|cached| cached.idle.take().is_some()));
        self.active.extend(keys.iter().cloned());
        keys
    }

    /// Reserves memory for the session and for the expanded request. False: there is not enough.
    fn account(&mut self, session: &Session) -> bool {
        let bytes =
            request_memory::sum(self.topics.iter().map(|((name, _), cached)| (name, cached.len()))).saturating_mul(2);
        if self.memory.as_ref().is_some_and(|memory| memory.bytes() == bytes) {
            return true;
        }
        self.memory = None;
        let gateway = session.gateway();
        let bytes_max = gateway.config.kafka.fetch_sessions_total.as_usize() / SESSION_PART;
        let permits = u32::try_from(bytes).ok().filter(|_| bytes <= bytes_max);
        let permit =
            permits.and_then(|permits| session.door.fetch_sessions.clone().try_acquire_many_owned(permits).ok());
        let gauge = &gateway.telemetry.metrics.kafka_fetch_session_bytes;
        self.memory = permit.map(|permit| Counted::new(permit, gauge.clone()));
        self.memory.is_some()
    }

    /// These partitions by rank. A topic is listed once for each run of its partitions.
    fn topics<'a>(&self, keys: impl IntoIterator<Item = &'a PartitionKey>) -> Vec<fetch::RequestTopic> {
        let all = keys.into_iter().filter_map(|(topic, index)| Some((topic, self.topics.get(topic)?.get(index)?)));
        let mut all: Vec<_> = all.collect();
        all.sort_unstable_by_key(|(_, cached)| cached.rank);
        let runs = all.chunk_by(|(one, _), (other, _)| one == other);
        runs.map(|run| {
            let (name, id) = run[0].0;
            let partitions = run.iter().map(|(_, cached)| cached.request.clone()).collect();
            fetch::RequestTopic { topic: name.to_string(), topic_id: Uuid(*id), partitions }
        })
        .collect()
    }
}

impl Cached {
    /// Whether the client has to be sent this partition.
    fn report(&mut self, partition: &fetch::Partition, ranks: &mut u64) -> bool {
        let has_records = !partition.records.is_empty();
        if has_records {
            *ranks += 1;
            self.rank = *ranks;
        }
        let is_normal = partition.error_code == code::NONE && partition.preferred_read_replica < 0;
        let offsets = [partition.high_watermark, partition.last_stable_offset, partition.log_start_offset];
        let before = std::mem::replace(&mut self.reported, is_normal.then_some(offsets));
        has_records || !is_normal || before != Some(offsets)
    }
}

/// With epoch 0 or -1 a request is complete, and closes the session that it names.
fn is_incremental(request: &fetch::Request) -> bool {
    request.session_id != 0 && request.session_epoch > 0
}

fn key(name: &str, id: Uuid) -> TopicKey {
    (name.into(), id.0)
}

/// Ids and epochs wrap to 1.
fn next_positive(number: i32) -> i32 {
    number.checked_add(1).unwrap_or(1)
}
