//! The task that keeps a consumer in its group, follows the assignment and commits automatically.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use esker_types::Offset;
use esker_wire::native::GroupPartition;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::{ConsumerConfig, TopicPartition, UNKNOWN};
use crate::client::Client;
use crate::error::Error;
use crate::member::{Held, Member};

const RETRY: Duration = Duration::from_secs(1);
const OFFSETS_WAIT: Duration = Duration::from_secs(10);
const INTERVAL_MIN: Duration = Duration::from_millis(20);

/// From the heartbeat to the consumer. The consumer answers a sender once it has given the partitions up.
#[derive(Debug)]
pub(super) enum Change {
    /// Wakes a consumer that waits for records, so that it counts a poll.
    Ping,
    /// Each partition with its processed offset, which starts as the committed one.
    Assigned(Vec<(TopicPartition, Arc<AtomicI64>)>),
    Revoking(Vec<TopicPartition>, oneshot::Sender<()>),
    Lost(oneshot::Sender<()>),
    Retrying(Error),
    Failed(Error),
}

pub(super) struct Heartbeat {
    client: Client,
    config: Arc<ConsumerConfig>,
    member: Arc<Mutex<Member>>,
    changes: mpsc::UnboundedSender<Change>,
    polls: Arc<AtomicU64>,
    /// The count of polls that was seen last, and since when.
    polled: (u64, Instant),
    held: BTreeMap<TopicPartition, Progress>,
    /// Still held until the consumer answers.
    revoking: Option<(Vec<TopicPartition>, oneshot::Receiver<()>)>,
}

struct Progress {
    processed: Arc<AtomicI64>,
    committed: Offset,
}

impl Heartbeat {
    pub fn new(
        client: Client,
        config: Arc<ConsumerConfig>,
        member: Arc<Mutex<Member>>,
        polls: Arc<AtomicU64>,
    ) -> (Self, mpsc::UnboundedReceiver<Change>) {
        // The queue is bounded in effect: a consumer that does not poll leaves the group, and then nothing more is sent.
        let (changes, receiver) = mpsc::unbounded_channel();
        let (polled, held) = ((u64::MAX, Instant::now()), BTreeMap::new());
        (Self { client, config, member, changes, polls, polled, held, revoking: None }, receiver)
    }

    pub async fn run(mut self) {
        loop {
            let pause = match self.beat().await {
                Ok(interval) => interval,
                Err(error) if error.retryable() => {
                    self.send(Change::Retrying(error));
                    RETRY
                }
                Err(error) => return self.send(Change::Failed(error)),
            };
            match &mut self.revoking {
                None => tokio::time::sleep(pause).await,
                Some((_, released)) => {
                    if tokio::time::timeout(pause, released).await.is_ok() {
                        self.release().await;
                    }
                }
            }
        }
    }

    /// Returns the time until the next heartbeat.
    async fn beat(&mut self) -> Result<Duration, Error> {
        let is_stuck = self.is_stuck();
        let committed = self.commit().await;
        if is_stuck {
            tracing::warn!(group = self.config.group, "leaving the group: no poll within max_poll_interval");
            // If this fails, the session expires instead.
            let _ = self.member.lock().await.leave_in_place().await;
            return Ok(self.lose().await);
        }
        committed?;
        let held: Held = self.held.keys().map(|partition| (partition.topic.to_string(), partition.index)).collect();
        let (assigned, interval) = {
            let mut member = self.member.lock().await;
            (member.beat(&held).await?, member.interval())
        };
        let Some(assigned) = assigned else { return Ok(self.lose().await) };
        let named = |(topic, index): &(String, u32)| TopicPartition::new(topic.as_str(), *index);
        let revoked: Vec<TopicPartition> = held.difference(&assigned).map(named).collect();
        if !revoked.is_empty() && self.revoking.is_none() {
            let (done, released) = oneshot::channel();
            self.send(Change::Revoking(revoked.clone(), done));
            self.revoking = Some((revoked, released));
        }
        self.assign(assigned.difference(&held).map(named).collect()).await?;
        Ok(interval.max(INTERVAL_MIN))
    }

    fn is_stuck(&mut self) -> bool {
        let polls = self.polls.load(Ordering::Relaxed);
        if polls == self.polled.0 {
            return self.polled.1.elapsed() > self.config.max_poll_interval;
        }
        self.polled = (polls, Instant::now());
        self.send(Change::Ping);
        false
    }

    async fn assign(&mut self, partitions: Vec<TopicPartition>) -> Result<(), Error> {
        if partitions.is_empty() {
            return Ok(());
        }
        let place =
            |at: &TopicPartition| GroupPartition { topic: at.topic.to_string(), partition: at.index.cast_signed() };
        // The previous member's transaction may still commit. Waiting for it must not delay the next heartbeat for long.
        let admin = self.client.admin();
        let described = admin.describe_stable(&self.config.group, partitions.iter().map(place).collect());
        let Ok(described) = tokio::time::timeout(OFFSETS_WAIT, described).await else { return Ok(()) };
        let offsets = described?.offsets;
        let offsets: BTreeMap<_, _> = offsets.iter().map(|at| ((at.topic.as_str(), at.partition), at.offset)).collect();
        let mut new = Vec::new();
        for partition in partitions {
            let committed = offsets.get(&(&*partition.topic, partition.index.cast_signed()));
            let committed = committed.copied().filter(|offset| *offset >= 0).unwrap_or(UNKNOWN);
            let processed = Arc::new(AtomicI64::new(committed));
            self.held.insert(partition.clone(), Progress { processed: processed.clone(), committed });
            new.push((partition, processed));
        }
        self.send(Change::Assigned(new));
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), Error> {
        if !self.config.auto_commit {
            return Ok(());
        }
        // Locked before the offsets are read, so that they are never older than those of an explicit commit.
        let member = self.member.lock().await;
        let processed =
            self.held.iter_mut().map(|(name, progress)| (name, progress.processed.load(Ordering::Acquire), progress));
        let new: Vec<_> = processed.filter(|(_, offset, progress)| *offset != progress.committed).collect();
        // If the group has removed this member, the next heartbeat reports it.
        if !new.is_empty() && member.commit(new.iter().map(|(name, offset, _)| name.at(*offset)).collect()).await? {
            new.into_iter().for_each(|(_, offset, progress)| progress.committed = offset);
        }
        Ok(())
    }

    async fn release(&mut self) {
        // The next member then receives some records again, which is better than waiting for this one.
        if let Err(error) = self.commit().await {
            tracing::warn!(%error, "cannot commit the offsets of revoked partitions");
        }
        for partition in self.revoking.take().into_iter().flat_map(|(partitions, _)| partitions) {
            self.held.remove(&partition);
        }
    }

    /// Waits until the application knows. If it joined again before, it could commit old positions under the new membership.
    async fn lose(&mut self) -> Duration {
        (self.held, self.revoking) = (BTreeMap::new(), None);
        let (done, released) = oneshot::channel();
        self.send(Change::Lost(done));
        let _ = released.await;
        Duration::ZERO
    }

    fn send(&self, change: Change) {
        // Fails only after the consumer is dropped, which aborts this task.
        let _ = self.changes.send(change);
    }
}
