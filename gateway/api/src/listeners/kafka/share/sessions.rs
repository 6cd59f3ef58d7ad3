//! Share sessions. A session belongs to the connection that opened it, and therefore to its principal. When the connection ends,
//! the records that the session holds are delivered again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::queue::Leaving;
use esker_gateway_data::security::auth::Resource;
use esker_gateway_services::queues::Consumer;
use esker_kafka::{Uuid, code, share_fetch};
use esker_metadata_core::TopicRecord;
use esker_metadata_core::queues::SubscriptionKind;
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, PartitionId, TopicId};
use futures_util::future::join_all;
use tokio::time::Instant;

use super::{Failure, Key, check_version};
use crate::admin::Refusal;
use crate::listeners::kafka::connection::Counted;
use crate::listeners::kafka::session::Session;

/// Epochs of the requests that open and close a session.
pub const OPEN: i32 = 0;
pub const CLOSE: i32 = -1;
/// Clients have one session per connection.
const SESSIONS_MAX: usize = 16;
/// As in Kafka.
const MEMBER_BYTES_MAX: usize = 36;
/// What a session, and each of its partitions, takes of `kafka.fetch-sessions-total`.
const SESSION_BYTES: usize = 1024;
const PARTITION_BYTES: usize = 512;
/// One session may take this part of it.
const SESSION_PART: usize = 4;

/// The share sessions of one connection. A request takes its session out, and puts it back unless it closes it.
#[derive(Default)]
pub struct ShareSessions(Vec<ShareSession>);

pub(super) struct ShareSession {
    pub group: String,
    member: String,
    /// Of the next request.
    epoch: i32,
    pub slots: BTreeMap<Key, Slot>,
    /// The partition that delivered last. The next fetch begins after it, so that none starves.
    pub last_served: Key,
    memory: Option<Counted>,
}

/// One partition of a session.
#[derive(Default)]
pub(super) struct Slot {
    pub attached: Option<Consumer>,
    /// False: the client has forgotten the partition. The slot stays while the client may still acknowledge records.
    pub is_fetched: bool,
    /// The error code in the last response. None: the partition is new to the session.
    pub reported: Option<i16>,
    /// Offsets delivered and not acknowledged, at most.
    pub held: u64,
    /// When the last lease expires.
    pub held_until: Option<Instant>,
}

impl ShareSessions {
    /// Authorizes the request, and returns the session that it opens or continues. `check` validates the rest of the request.
    pub(super) fn take(
        &mut self,
        session: &Session,
        (group, member): (Option<String>, Option<String>),
        epoch: i32,
        check: Result<(), Failure>,
    ) -> Result<ShareSession, Failure> {
        check_version(session)?;
        let group = group.ok_or_else(|| Failure::invalid("the group id is missing"))?;
        let member = member.unwrap_or_default();
        let found = self.0.iter().position(|known| known.group == group && known.member == member);
        if let Err(failure) = authorize(session, &group) {
            drop(found.map(|at| self.0.swap_remove(at)));
            return Err(failure);
        }
        if !(1..=MEMBER_BYTES_MAX).contains(&member.len()) {
            return Err(Failure::invalid("the member id must have 1 to 36 bytes"));
        }
        check?;
        if epoch == OPEN {
            return match found {
                // Its leases stay valid, as in Kafka.
                Some(at) => Ok(self.0.swap_remove(at).reopened()),
                None if self.0.len() >= SESSIONS_MAX => {
                    let message = format!("the connection has reached its limit of {SESSIONS_MAX} share sessions");
                    Err(Failure::new(code::SHARE_SESSION_LIMIT_REACHED, message))
                }
                None => Ok(ShareSession::new(group, member)),
            };
        }
        let at =
            found.ok_or_else(|| Failure::new(code::SHARE_SESSION_NOT_FOUND, "this connection has no such session"))?;
        let expected = self.0[at].epoch;
        if epoch != expected && epoch != CLOSE {
            let message = format!("the session expects epoch {expected}, not {epoch}");
            return Err(Failure::new(code::INVALID_SHARE_SESSION_EPOCH, message));
        }
        Ok(ShareSession { epoch: expected.checked_add(1).unwrap_or(1), ..self.0.swap_remove(at) })
    }

    /// Keeps the session for the next request, or closes it and releases its records.
    pub(super) async fn finish(&mut self, mut share: ShareSession, epoch: i32) {
        if epoch == CLOSE {
            let attached = share.slots.values().filter_map(|slot| slot.attached.as_ref());
            join_all(attached.map(|consumer| consumer.leave(Leaving::Nack))).await;
            return;
        }
        let now = Instant::now();
        share.slots.retain(|_, slot| slot.is_fetched || (slot.held > 0 && slot.held_until > Some(now)));
        self.0.push(share);
    }
}

impl ShareSession {
    fn new(group: String, member: String) -> Self {
        Self { group, member, epoch: 1, slots: BTreeMap::new(), last_served: Key::default(), memory: None }
    }

    fn reopened(mut self) -> Self {
        self.slots.values_mut().for_each(|slot| slot.is_fetched = false);
        Self { epoch: 1, ..self }
    }

    /// Adds the partitions that a fetch lists, and removes those that it forgets.
    pub fn update(&mut self, session: &Session, request: &share_fetch::Request) -> Result<(), Failure> {
        for topic in &request.topics {
            for partition in &topic.partitions {
                let slot = self.slots.entry((topic.topic_id, partition.partition_index)).or_default();
                if !std::mem::replace(&mut slot.is_fetched, true) {
                    slot.reported = None;
                }
            }
        }
        for topic in &request.forgotten_topics_data {
            for index in &topic.partitions {
                if let Some(slot) = self.slots.get_mut(&(topic.topic_id, *index)) {
                    slot.is_fetched = false;
                }
            }
        }
        self.account(session)
    }

    fn account(&mut self, session: &Session) -> Result<(), Failure> {
        let bytes = SESSION_BYTES + self.group.len() + PARTITION_BYTES * self.slots.len();
        if self.memory.as_ref().is_some_and(|memory| memory.bytes() == bytes) {
            return Ok(());
        }
        self.memory = None;
        let gateway = session.gateway();
        let bytes_max = gateway.config.kafka.fetch_sessions_total.as_usize() / SESSION_PART;
        let permits = u32::try_from(bytes).ok().filter(|_| bytes <= bytes_max);
        let permit =
            permits.and_then(|permits| session.door.fetch_sessions.clone().try_acquire_many_owned(permits).ok());
        let permit = permit.ok_or_else(|| {
            let message = "the gateway has no memory for this session: raise kafka.fetch-sessions-total";
            Failure::new(code::SHARE_SESSION_LIMIT_REACHED, message)
        })?;
        self.memory = Some(Counted::new(permit, gateway.telemetry.metrics.kafka_fetch_session_bytes.clone()));
        Ok(())
    }

    /// Checks the permission on each of these partitions, and attaches to those that have no consumer yet. Returns the failures.
    /// A partition without permission loses its consumer, and with it its leases.
    pub async fn attach(&mut self, session: &Session, keys: impl Iterator<Item = Key>) -> BTreeMap<Key, Failure> {
        let (mut failures, mut missing) = (BTreeMap::new(), Vec::new());
        let mut last: Option<(Uuid, Result<Arc<TopicRecord>, Failure>)> = None;
        let cluster = &session.gateway().cluster;
        for key in keys {
            last.take_if(|(id, _)| *id != key.0);
            let (_, topic) = last.get_or_insert_with(|| (key.0, readable(session, key.0)));
            match topic.as_ref().map_err(Failure::clone).and_then(|topic| partition_of(topic, key.1)) {
                Ok(_) if self.slots.get(&key).is_some_and(|slot| slot.attached.is_some()) => {}
                // Attaching waits for metadata that may lag. Doing so in every fetch would delay the other partitions.
                Ok(partition) if self.was_misdirected(key) && !cluster.is_ours(partition) => {
                    failures.insert(key, Failure::of_partition(cluster.not_owner(partition, ErrorCode::NotOwner)));
                }
                Ok(partition) => missing.push((key, partition)),
                Err(failure) => {
                    self.detach(key);
                    failures.insert(key, failure);
                }
            }
        }
        let (queues, principal) = (&session.door.queues, &session.principal);
        let attaching = missing.iter().map(|(_, partition)| {
            queues.attach(*partition, &self.group, SubscriptionKind::Share, principal, &self.member)
        });
        let attached = join_all(attaching).await;
        for ((key, _), attached) in missing.into_iter().zip(attached) {
            match attached {
                Ok(consumer) => self.slots.entry(key).or_default().attached = Some(consumer),
                Err(error) => _ = failures.insert(key, Failure::of_partition(error)),
            }
        }
        failures
    }

    fn was_misdirected(&self, key: Key) -> bool {
        self.slots.get(&key).is_some_and(|slot| slot.reported == Some(code::NOT_LEADER_OR_FOLLOWER))
    }

    pub fn detach(&mut self, key: Key) {
        if let Some(slot) = self.slots.get_mut(&key) {
            (slot.attached, slot.held) = (None, 0);
        }
    }

    /// The connection is not read for this long, so the client cannot acknowledge.
    pub async fn throttled(&mut self, time: Duration) {
        for slot in self.slots.values_mut().filter(|slot| slot.held > 0) {
            slot.held_until = slot.held_until.map(|until| until + time);
            if let Some(consumer) = &slot.attached {
                consumer.throttled(time).await;
            }
        }
    }
}

pub(super) fn authorize(session: &Session, group: &str) -> Result<(), Failure> {
    let authorized = session.caller().authorize(Operation::Read, Resource::Group(group));
    authorized.map_err(|denied| Refusal::from(denied).into())
}

fn readable(session: &Session, id: Uuid) -> Result<Arc<TopicRecord>, Failure> {
    let topic = session.gateway().cluster.view.read(|state| state.live_topic(TopicId(id.0)).cloned());
    let topic = topic.ok_or_else(|| ErrorInfo::new(ErrorCode::UnknownTopicId, "there is no topic with this id"));
    let topic = topic.and_then(|topic| session.demand(Operation::Read, Resource::Topic(&topic.name)).map(|()| topic));
    topic.map_err(Failure::of_partition)
}

fn partition_of(topic: &TopicRecord, index: i32) -> Result<PartitionId, Failure> {
    let partition = usize::try_from(index).ok().and_then(|index| topic.partitions.get(index));
    partition.copied().ok_or_else(|| Failure::new(code::UNKNOWN_TOPIC_OR_PARTITION, "the topic has no such partition"))
}
