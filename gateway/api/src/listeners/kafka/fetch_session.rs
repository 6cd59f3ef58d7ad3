//! Incremental fetch sessions (KIP-227): a request lists only the partitions that changed, and so does the response.
//!
//! A session belongs to the connection that created it, and therefore to its principal. A connection has at most one. The session
//! only expands a request to a full one: ACLs, leadership and offsets are checked for every partition on every fetch.

use std::collections::HashMap;

use esker_kafka::{Uuid, code, fetch};

use super::connection::Counted;
use super::request_memory;
use super::session::Session;

/// Epoch of a request that asks for a new session.
const INITIAL_EPOCH: i32 = 0;
/// One session may take this part of `kafka.fetch-sessions-total`.
const SESSION_PART: usize = 4;

/// A topic as requests name it: by name up to version 12, by id from version 13 on.
type TopicKey = (String, [u8; 16]);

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
        current.update(request);
        if !current.account(session) {
            self.current = None;
            return Err(code::FETCH_SESSION_ID_NOT_FOUND);
        }
        request.topics = current.topics();
        self.current.take_if(|current| current.topics.is_empty());
        Ok(())
    }

    /// If memory is short there is no session, and the client continues with full requests.
    fn create(&mut self, session: &Session, uses_topic_ids: bool, request: &fetch::Request) {
        self.current = None;
        self.last_id = next_positive(self.last_id);
        let (id, topics) = (self.last_id, HashMap::new());
        let mut created = FetchSession { id, epoch: 1, uses_topic_ids, topics, ranks: 0, memory: None };
        created.update(request);
        self.current = (!created.topics.is_empty() && created.account(session)).then_some(created);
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
    fn update(&mut self, request: &fetch::Request) {
        for topic in &request.topics {
            let cached = self.topics.entry(key(&topic.topic, topic.topic_id)).or_default();
            for partition in &topic.partitions {
                self.ranks += 1;
                let added = || Cached { request: partition.clone(), rank: self.ranks, reported: None };
                cached.entry(partition.partition).or_insert_with(added).request = partition.clone();
            }
        }
        for topic in request.forgotten_topics_data.iter().filter(|_| is_incremental(request)) {
            let Some(cached) = self.topics.get_mut(&key(&topic.topic, topic.topic_id)) else { continue };
            for partition in &topic.partitions {
                cached.remove(partition);
            }
            // Only the partitions that remain are accounted for.
            cached.shrink_to(2 * cached.len());
        }
        self.topics.retain(|_, cached| !cached.is_empty());
        self.topics.shrink_to(2 * self.topics.len());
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

    /// All partitions by rank. A topic is listed once for each run of its partitions.
    fn topics(&self) -> Vec<fetch::RequestTopic> {
        let all = self.topics.iter().flat_map(|(key, cached)| cached.values().map(move |cached| (key, cached)));
        let mut all: Vec<_> = all.collect();
        all.sort_unstable_by_key(|(_, cached)| cached.rank);
        let runs = all.chunk_by(|(one, _), (other, _)| std::ptr::eq(*one, *other));
        runs.map(|run| {
            let (name, id) = run[0].0;
            let partitions = run.iter().map(|(_, cached)| cached.request.clone()).collect();
            fetch::RequestTopic { topic: name.clone(), topic_id: Uuid(*id), partitions }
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
    (name.to_owned(), id.0)
}

/// Ids and epochs wrap to 1.
fn next_positive(number: i32) -> i32 {
    number.checked_add(1).unwrap_or(1)
}
