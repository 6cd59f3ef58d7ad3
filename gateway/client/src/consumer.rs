//! A member of a consumer group that reads the partitions assigned to it.

mod config;
mod event;
mod fetcher;
mod heartbeat;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use esker_types::Offset;
use esker_wire::native::CommittedOffset;
use futures_util::Stream;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio_util::task::AbortOnDropHandle;

pub use self::config::ConsumerConfig;
pub use self::event::{ConsumerError, ConsumerEvent, ConsumerRecord, TopicPartition};
use self::fetcher::{Fetcher, Item, Piece};
use self::heartbeat::{Change, Heartbeat};
use crate::client::Client;
use crate::error::Error;
use crate::member::Member;
use crate::reader::{FetchedRecords, Start};
use crate::transactions::Transaction;

/// Batches read ahead of the application, in addition to one push per partition.
const BATCHES_AHEAD: usize = 8;
/// A position that is not known yet.
const UNKNOWN: Offset = -1;

/// A member of a consumer group. It shares the partitions of its topics with the other members, which may be Kafka clients.
///
/// Heartbeats run in the background. With [`ConsumerConfig::auto_commit`], a record counts as processed when the application asks
/// for the next one, so delivery is at least once. The consumer is also a [`Stream`] of the items of [`Consumer::next_event`].
///
/// ```no_run
/// # async fn example(client: esker_client::Client) -> Result<(), esker_client::ConsumerError> {
/// use esker_client::ConsumerConfig;
///
/// let mut consumer = client.consumer(ConsumerConfig::new("billing", ["invoices"]))?;
/// while let Some(record) = consumer.next_record().await {
///     let record = record?;
///     println!("{}: {:?}", record.partition, record.record.value);
/// }
/// consumer.close().await
/// # }
/// ```
///
/// A consumer that is dropped without [`Consumer::close`] commits nothing more, and keeps its partitions until its session expires.
#[derive(Debug)]
pub struct Consumer {
    client: Client,
    config: Arc<ConsumerConfig>,
    /// Locked for each request to the coordinator, so that a commit never carries an epoch that a heartbeat has replaced.
    member: Arc<Mutex<Member>>,
    heartbeat: AbortOnDropHandle<()>,
    changes: mpsc::UnboundedReceiver<Change>,
    /// Counts polls, so that the heartbeat notices an application that is stuck.
    polls: Arc<AtomicU64>,
    assigned: BTreeMap<TopicPartition, Assigned>,
    sender: mpsc::Sender<Item>,
    items: mpsc::Receiver<Item>,
    fetchers: u64,
    batch: Option<Batch>,
    /// The partition of the last item, and the position after it.
    returned: Option<(Arc<AtomicI64>, Offset)>,
    /// Given up at the next poll, after the application has seen the event.
    releasing: Option<(Vec<TopicPartition>, oneshot::Sender<()>)>,
}

#[derive(Debug)]
struct Assigned {
    /// Tells the items of the current fetcher from those that an earlier one read ahead.
    fetcher: u64,
    task: AbortOnDropHandle<()>,
    /// After the last record returned.
    position: Offset,
    /// What the heartbeat may commit.
    processed: Arc<AtomicI64>,
    is_at_end: bool,
}

/// The batch whose records are being returned.
#[derive(Debug)]
struct Batch {
    partition: TopicPartition,
    records: FetchedRecords,
    end: Offset,
}

type Next = Option<Result<ConsumerEvent, ConsumerError>>;

impl Client {
    /// Joins a consumer group in the background. Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// [`Error::Config`] if the group or the list of topics is empty.
    pub fn consumer(&self, config: ConsumerConfig) -> Result<Consumer, Error> {
        config.validate()?;
        let (config, polls) = (Arc::new(config), Arc::new(AtomicU64::new(0)));
        let member = Arc::new(Mutex::new(self.member(&config.group, config.topics.clone())));
        let (heartbeat, changes) = Heartbeat::new(self.clone(), config.clone(), member.clone(), polls.clone());
        let (sender, items) = mpsc::channel(BATCHES_AHEAD);
        Ok(Consumer {
            client: self.clone(),
            config,
            member,
            heartbeat: AbortOnDropHandle::new(tokio::spawn(heartbeat.run())),
            changes,
            polls,
            assigned: BTreeMap::new(),
            sender,
            items,
            fetchers: 0,
            batch: None,
            returned: None,
            releasing: None,
        })
    }
}

impl Consumer {
    /// Waits for the next record or event. Cancel safe.
    ///
    /// Returns `None` after an error that ends the membership, and with [`ConsumerConfig::stop_at_end`] when all assigned partitions
    /// are read. After [`ConsumerError::Read`], that partition stops until [`Consumer::seek`]; the others continue.
    pub async fn next_event(&mut self) -> Option<Result<ConsumerEvent, ConsumerError>> {
        poll_fn(|context| self.poll(context)).await
    }

    /// Like [`Consumer::next_event`], but skips everything that is not a record. Cancel safe.
    pub async fn next_record(&mut self) -> Option<Result<ConsumerRecord, ConsumerError>> {
        loop {
            match self.next_event().await? {
                Ok(ConsumerEvent::Record(record)) => return Some(Ok(record)),
                Ok(event) => tracing::debug!(group = self.config.group, ?event, "consumer event"),
                Err(error) => return Some(Err(error)),
            }
        }
    }

    /// The partitions that this consumer reads.
    pub fn assignment(&self) -> impl Iterator<Item = &TopicPartition> {
        self.assigned.keys()
    }

    /// The offset after the last record returned. `None` if the partition is not assigned, or its start is not resolved yet.
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.assigned.get(partition).map(|assigned| assigned.position).filter(|position| *position != UNKNOWN)
    }

    /// Continues an assigned partition at `to`, and discards what was read ahead.
    #[allow(clippy::result_large_err, reason = "the same error type as the other methods; a seek is rare")]
    pub fn seek(&mut self, partition: &TopicPartition, to: Start) -> Result<(), ConsumerError> {
        let assigned = self.assigned.remove(partition).ok_or_else(|| ConsumerError::NotAssigned(partition.clone()))?;
        self.returned.take_if(|(processed, _)| Arc::ptr_eq(processed, &assigned.processed));
        self.batch.take_if(|batch| batch.partition == *partition);
        self.fetch(partition.clone(), to, assigned.processed);
        Ok(())
    }

    /// Commits the position of every assigned partition, including the last record returned.
    ///
    /// # Errors
    /// [`ConsumerError::NotMember`] if the group has removed this consumer. Other members then receive the uncommitted records.
    pub async fn commit(&mut self) -> Result<(), ConsumerError> {
        // A later automatic commit must not go back to an older position.
        self.mark_processed();
        let offsets = self.positions();
        match offsets.is_empty() || self.member.lock().await.commit(offsets).await? {
            true => Ok(()),
            false => Err(ConsumerError::NotMember),
        }
    }

    /// Adds the positions to a transaction: they are committed only if it commits. Requires `auto_commit` to be off.
    ///
    /// Finish the transaction when [`ConsumerEvent::Revoking`] arrives, and abort it on [`ConsumerEvent::Lost`].
    pub async fn commit_in(&mut self, transaction: &mut Transaction<'_>) -> Result<(), ConsumerError> {
        if self.config.auto_commit {
            return Err(Error::Config("turn auto_commit off to commit offsets in transactions".to_owned()).into());
        }
        let offsets = self.positions();
        if !offsets.is_empty() {
            transaction.commit_offsets(&*self.member.lock().await, offsets).await?;
        }
        Ok(())
    }

    /// Commits if `auto_commit` is on, and leaves the group, so that the other members take over at once.
    pub async fn close(mut self) -> Result<(), ConsumerError> {
        let committed = if self.config.auto_commit { self.commit().await } else { Ok(()) };
        // The lock keeps the heartbeat from being aborted in the middle of a request.
        let mut member = self.member.lock().await;
        self.heartbeat.abort();
        let left = member.leave_in_place().await;
        committed.and(left.map_err(Into::into))
    }

    fn positions(&self) -> Vec<CommittedOffset> {
        let known = self.assigned.iter().filter(|(_, assigned)| assigned.position != UNKNOWN);
        known.map(|(partition, assigned)| partition.at(assigned.position)).collect()
    }

    fn mark_processed(&mut self) {
        if let Some((processed, position)) = self.returned.take() {
            processed.store(position, Ordering::Release);
        }
    }

    fn fetch(&mut self, partition: TopicPartition, start: Start, processed: Arc<AtomicI64>) {
        self.fetchers += 1;
        let fetcher = Fetcher {
            client: self.client.clone(),
            config: self.config.clone(),
            partition: partition.clone(),
            id: self.fetchers,
            sender: self.sender.clone(),
        };
        let task = AbortOnDropHandle::new(tokio::spawn(fetcher.run(start)));
        let position = if let Start::Offset(offset) = start { offset } else { UNKNOWN };
        if position != UNKNOWN {
            processed.store(position, Ordering::Release);
        }
        self.assigned
            .insert(partition, Assigned { fetcher: self.fetchers, task, position, processed, is_at_end: false });
    }

    fn advance(&mut self, partition: &TopicPartition, position: Offset) {
        if let Some(assigned) = self.assigned.get_mut(partition) {
            assigned.position = position;
            self.returned = Some((assigned.processed.clone(), position));
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Next> {
        self.polls.fetch_add(1, Ordering::Relaxed);
        loop {
            self.mark_processed();
            if let Some((partitions, done)) = self.releasing.take() {
                self.assigned.retain(|partition, _| !partitions.contains(partition));
                self.batch.take_if(|batch| partitions.contains(&batch.partition));
                // Fails only if the heartbeat has ended, which the channel reports below.
                let _ = done.send(());
            }
            let next = match self.changes.poll_recv(context) {
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Ready(Some(change)) => self.apply(change),
                Poll::Pending if self.batch.is_some() => self.take_record(),
                Poll::Pending if self.is_at_end() => return Poll::Ready(None),
                Poll::Pending => ready!(self.items.poll_recv(context)).and_then(|item| self.take_item(item)),
            };
            if next.is_some() {
                return Poll::Ready(next);
            }
        }
    }

    fn is_at_end(&self) -> bool {
        !self.assigned.is_empty() && self.assigned.values().all(|assigned| assigned.is_at_end)
    }

    fn apply(&mut self, change: Change) -> Next {
        Some(Ok(match change {
            Change::Ping => return None,
            Change::Failed(error) => return Some(Err(error.into())),
            Change::Retrying(error) => ConsumerEvent::Retrying(error.into()),
            Change::Assigned(new) => {
                let partitions = new.iter().map(|(partition, _)| partition.clone()).collect();
                for (partition, processed) in new {
                    let start = match processed.load(Ordering::Acquire) {
                        UNKNOWN => self.config.reader.start,
                        committed => Start::Offset(committed),
                    };
                    self.fetch(partition, start, processed);
                }
                ConsumerEvent::Assigned(partitions)
            }
            Change::Revoking(partitions, done) => {
                self.releasing = Some((partitions.clone(), done));
                ConsumerEvent::Revoking(partitions)
            }
            Change::Lost(done) => {
                let partitions: Vec<TopicPartition> = self.assigned.keys().cloned().collect();
                self.releasing = Some((partitions.clone(), done));
                ConsumerEvent::Lost(partitions)
            }
        }))
    }

    fn take_record(&mut self) -> Next {
        let batch = self.batch.as_mut()?;
        let (partition, end) = (batch.partition.clone(), batch.end);
        match batch.records.next() {
            Some(Ok(record)) => {
                self.advance(&partition, record.offset + 1);
                Some(Ok(ConsumerEvent::Record(ConsumerRecord { partition, record })))
            }
            Some(Err(error)) => self.stop(partition, error),
            // Markers and compacted records may follow the last record.
            None => {
                self.batch = None;
                self.advance(&partition, end);
                None
            }
        }
    }

    fn take_item(&mut self, Item { partition, fetcher, piece }: Item) -> Next {
        let assigned = self.assigned.get_mut(&partition).filter(|assigned| assigned.fetcher == fetcher)?;
        match piece {
            Piece::Opened(position) => self.advance(&partition, position),
            Piece::Records(fetched) => match fetched.records() {
                Ok(records) => self.batch = Some(Batch { partition, records, end: fetched.end_offset() }),
                Err(error) => return self.stop(partition, error),
            },
            Piece::Event(event) => return Some(Ok(event)),
            Piece::Failed(error) => return self.stop(partition, error),
            Piece::End => assigned.is_at_end = true,
        }
        None
    }

    /// Stops a partition at its position, so that no commit passes the records that could not be read.
    fn stop(&mut self, partition: TopicPartition, error: crate::ReadError) -> Next {
        self.batch = None;
        if let Some(assigned) = self.assigned.get_mut(&partition) {
            assigned.task.abort();
            assigned.fetcher = 0;
        }
        Some(Err(ConsumerError::Read { partition, error }))
    }
}

impl Stream for Consumer {
    type Item = Result<ConsumerEvent, ConsumerError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Next> {
        self.get_mut().poll(context)
    }
}
