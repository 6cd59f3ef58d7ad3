//! Redrive: dead letters are delivered to their subscription again.
//!
//! The dead-letter topic is read through one subscription per cause, so each dead letter is redriven once, whichever causes earlier
//! runs selected. A dead letter is acknowledged there only after its redrive is committed: an interrupted run can be repeated.

use std::collections::BTreeMap;

use esker_types::opcode::client as op;
use esker_types::{ErrorCode, Offset, TopicId};
use esker_wire::batch::Record as StoredRecord;
use esker_wire::native::{DEAD_LETTER_CAUSES, DEAD_LETTER_TOPIC_ID, REDRIVE_INFIX, RedrivenRecords};
use futures_util::FutureExt;

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;
use crate::producer::{ProducerConfig, Record};
use crate::reader::Start;
use crate::subscriber::{Message, Subscriber};
use crate::subscriptions::{POLL, records};

/// Dead letters in one round of requests.
const ROUND_MAX: usize = 2_000;
/// Dead letters without an original stay in flight until the run ends. This is half of the default limit of a partition.
const GONE_MAX: u64 = 10_000;
const ORIGIN_PREFIX: &str = "__dlq.errors.";
const CAUSE: &str = "esker.dead.cause";
const MISSING: &str = "esker.original.missing";

/// Options of [`Admin::redrive`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RedriveOptions {
    /// One of [`DEAD_LETTER_CAUSES`]. None: all.
    pub cause: Option<String>,
    /// If the original record was deleted, produce the dead letter to the topic. All consumers of the topic receive it.
    pub republish: bool,
}

/// Numbers of dead letters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Redriven {
    pub redriven: u64,
    pub republished: u64,
    /// Their originals were deleted. They are left for a later run with [`RedriveOptions::republish`].
    pub gone: u64,
}

struct Run<'a> {
    admin: &'a Admin,
    topic: &'a str,
    name: &'a str,
    republish: bool,
    topic_id: String,
    partitions: u32,
    /// For a mirror: the id of its source topic, and for each partition where their common offsets end, or -1.
    source: Option<(String, Vec<Offset>)>,
    dead_letter_topic: String,
    /// Of its partitions at the start. A record that fails again is not redriven twice in one run.
    ends: Vec<Offset>,
    done: Redriven,
}

impl Admin {
    /// Makes the subscription's dead letters unacknowledged again, with a delivery count of 0. Other subscriptions do not see them.
    /// It waits while the subscription is at its limit of waiting records, and stops after 10,000 dead letters whose originals
    /// are gone.
    pub async fn redrive(&self, topic: &str, name: &str, options: RedriveOptions) -> Result<Redriven, Error> {
        let causes = DEAD_LETTER_CAUSES.into_iter();
        let causes: Vec<&str> =
            causes.filter(|cause| options.cause.as_ref().is_none_or(|only| only == cause)).collect();
        if causes.is_empty() {
            return Err(Error::Config(format!("the cause must be one of {}", DEAD_LETTER_CAUSES.join(", "))));
        }
        let dead_letter_topic = self.describe_subscription(topic, name).await?.dead_letter_topic;
        if dead_letter_topic.is_empty() {
            return Err(Error::Config(format!(
                "{topic}/{name} has no dead-letter topic: set errors.deadletterqueue.topic.name"
            )));
        }
        let partitions = match self.describe_topic(&dead_letter_topic).await {
            // It is created with the first dead letter.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopic) => return Ok(Redriven::default()),
            described => described?.partition_count,
        };
        let mut ends = Vec::new();
        for partition in 0..partitions {
            ends.push(self.list_offsets(&dead_letter_topic, partition, Start::Latest).await?.high_watermark);
        }
        let (republish, done) = (options.republish, Redriven::default());
        let described = self.describe_topic(topic).await?;
        let (topic_id, partitions) = (id_text(&described.id), described.partition_count);
        let source = self.mirror(topic).await?.map(|mirror| (id_text(&mirror.source.topic_id), mirror.mirrored_to));
        let mut run =
            Run { admin: self, topic, name, republish, topic_id, partitions, source, dead_letter_topic, ends, done };
        for cause in causes {
            let cursor = cursor_name(topic, name, &run.dead_letter_topic, cause);
            self.create_subscription(&run.dead_letter_topic, &cursor, Start::Earliest, &[]).await?;
            let mut subscriber = self.client.subscribe(&run.dead_letter_topic, &cursor).await?;
            let mut kept = Vec::new();
            let drained = run.drain(&mut subscriber, &cursor, cause, &mut kept).await;
            kept.into_iter().for_each(|message| drop(message.release()));
            drained.and(subscriber.close().await)?;
        }
        Ok(run.done)
    }
}

/// The subscription of the dead-letter topic that holds the position of redrives.
pub(crate) fn cursor_name(topic: &str, name: &str, dead_letter_topic: &str, cause: &str) -> String {
    // A dead-letter topic can serve subscriptions of the same name on several topics.
    let is_default = dead_letter_topic.strip_suffix(".dlq") == Some(topic);
    format!("{name}{REDRIVE_INFIX}{cause}") + &if is_default { String::new() } else { format!(".{topic}") }
}

/// None: the record is not a dead letter of this subscription.
pub(crate) fn cause_of<'a>(record: &'a StoredRecord, topic: &str, name: &str) -> Option<&'a str> {
    let origin = (header_text(record, ORIGIN_PREFIX, "topic")?, header_text(record, ORIGIN_PREFIX, "group")?);
    header_text(record, "", CAUSE).filter(|_| origin == (topic, name))
}

fn header_text<'a>(record: &'a StoredRecord, prefix: &str, key: &str) -> Option<&'a str> {
    let is_it = |name: &[u8]| name.strip_prefix(prefix.as_bytes()) == Some(key.as_bytes());
    std::str::from_utf8(record.headers.iter().rfind(|header| is_it(&header.key))?.value.as_deref()?).ok()
}

fn id_text(id: &[u8]) -> String {
    id.try_into().map(|id| TopicId(id).to_string()).unwrap_or_default()
}

impl Run<'_> {
    /// `kept` receives the dead letters that are left for a later run.
    async fn drain(
        &mut self,
        subscriber: &mut Subscriber,
        cursor: &str,
        cause: &str,
        kept: &mut Vec<Message>,
    ) -> Result<(), Error> {
        let gone_before = self.done.gone;
        while self.done.gone - gone_before < GONE_MAX {
            let Ok(mut next) = tokio::time::timeout(POLL, subscriber.next()).await else {
                if self.is_drained(cursor, kept.len()).await? {
                    break;
                }
                continue;
            };
            let mut round: BTreeMap<u32, Vec<(Offset, Message)>> = BTreeMap::new();
            for taken in 1.. {
                let message = next.ok_or(Error::Closed)??;
                match self.origin(message.record(), cause) {
                    None => drop(message.ack()),
                    Some(_) if !self.is_old(&message) => kept.push(message),
                    Some((partition, offset)) => round.entry(partition).or_default().push((offset, message)),
                }
                let Some(ready) = (taken < ROUND_MAX).then(|| subscriber.next().now_or_never()).flatten() else {
                    break;
                };
                next = ready;
            }
            for (partition, letters) in round {
                self.requeue(partition, letters, kept).await?;
            }
        }
        Ok(())
    }

    fn is_old(&self, message: &Message) -> bool {
        self.ends.get(message.partition() as usize).is_some_and(|end| message.record().offset < *end)
    }

    async fn is_drained(&self, cursor: &str, kept: usize) -> Result<bool, Error> {
        let partitions = self.admin.subscription_status(&self.dead_letter_topic, cursor).await?;
        let is_read = partitions.iter().zip(&self.ends).all(|(p, end)| p.next_offset >= *end && p.waiting == 0);
        Ok(is_read && partitions.iter().map(|p| p.in_flight).sum::<u64>() <= kept as u64)
    }

    /// Partition and offset of the original, if this is a dead letter of our subscription with this cause.
    fn origin(&self, record: &StoredRecord, cause: &str) -> Option<(u32, Offset)> {
        let origin = |key| header_text(record, ORIGIN_PREFIX, key);
        if cause_of(record, self.topic, self.name)? != cause {
            return None;
        }
        Some((origin("partition")?.parse().ok()?, origin("offset")?.parse().ok().filter(|offset| *offset >= 0)?))
    }

    /// False: the original was in another topic of this name. Dead letters of older releases have no topic id.
    fn has_original(&self, letter: &StoredRecord, partition: u32, offset: Offset) -> bool {
        let header = letter.headers.iter().rfind(|header| header.key == DEAD_LETTER_TOPIC_ID);
        let is_of = |id: &str| header.is_none_or(|header| header.value.as_deref() == Some(id.as_bytes()));
        let is_mirrored = self.source.as_ref().is_some_and(|(id, ends)| {
            is_of(id) && ends.get(partition as usize).is_some_and(|end| *end < 0 || offset < *end)
        });
        partition < self.partitions && (is_of(&self.topic_id) || is_mirrored)
    }

    async fn requeue(
        &mut self,
        partition: u32,
        mut letters: Vec<(Offset, Message)>,
        kept: &mut Vec<Message>,
    ) -> Result<(), Error> {
        let foreign =
            letters.extract_if(.., |(offset, message)| !self.has_original(message.record(), partition, *offset));
        let mut orphans: Vec<Message> = foreign.map(|(_, message)| message).collect();
        while !letters.is_empty() {
            let request =
                records(self.topic, self.name, partition, letters.iter().map(|(offset, _)| *offset).collect());
            let mut response: RedrivenRecords =
                self.admin.any(Call::new("redrive", op::CALL_REDRIVE_RECORDS, &request)).await?;
            response.gone.sort_unstable();
            response.deferred.sort_unstable();
            for (offset, message) in std::mem::take(&mut letters) {
                if response.deferred.binary_search(&offset).is_ok() {
                    letters.push((offset, message));
                } else if response.gone.binary_search(&offset).is_err() {
                    self.done.redriven += 1;
                    message.ack();
                } else {
                    orphans.push(message);
                }
            }
            if !letters.is_empty() {
                tokio::time::sleep(POLL).await;
            }
        }
        let has_copy = |letter: &StoredRecord| {
            (letter.key.is_some() || letter.value.is_some())
                && letter.headers.iter().all(|header| header.key != MISSING)
        };
        for message in orphans.extract_if(.., |message| !self.republish || !has_copy(message.record())) {
            self.done.gone += 1;
            kept.push(message);
        }
        if orphans.is_empty() { Ok(()) } else { self.produce(partition, orphans).await }
    }

    async fn produce(&mut self, partition: u32, orphans: Vec<Message>) -> Result<(), Error> {
        let failed = |error: crate::SendError| Error::Interrupted {
            what: "republish",
            may_have_applied: error.class() == crate::ErrorClass::UnknownOutcome,
            reason: error.to_string(),
        };
        let producer = self.admin.client.producer(ProducerConfig::default())?;
        // A recreated topic can have fewer partitions.
        let partition = (partition < self.partitions).then_some(partition);
        let mut deliveries = Vec::new();
        for message in &orphans {
            let StoredRecord { key, value, mut headers, .. } = message.record().clone();
            headers.retain(|header| !header.key.starts_with(ORIGIN_PREFIX.as_bytes()) && header.key != CAUSE);
            let record = Record { key, value, headers, timestamp_ms: None };
            deliveries.push(producer.send(self.topic, partition, record).await.map_err(failed)?);
        }
        for (delivery, message) in deliveries.into_iter().zip(orphans) {
            delivery.await.map_err(failed)?;
            self.done.republished += 1;
            message.ack();
        }
        producer.close().await;
        Ok(())
    }
}
