//! Consumers of one subscription, and the count of what they received.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Result, bail};
use esker_client::{Client, Message};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::PATIENCE;

/// Which of the records numbered from 0 have been seen.
pub struct Tally {
    seen: Vec<AtomicBool>,
    distinct: AtomicU64,
    duplicates: AtomicU64,
}

impl Tally {
    pub fn new(records: u64) -> Arc<Self> {
        let seen = (0..records).map(|_| AtomicBool::new(false)).collect();
        Arc::new(Self { seen, distinct: AtomicU64::new(0), duplicates: AtomicU64::new(0) })
    }

    /// A number that was never produced counts as a duplicate.
    pub fn see(&self, number: u64) {
        let is_new = self.seen.get(number as usize).is_some_and(|seen| !seen.swap(true, Relaxed));
        if is_new { &self.distinct } else { &self.duplicates }.fetch_add(1, Relaxed);
    }

    pub fn distinct(&self) -> u64 {
        self.distinct.load(Relaxed)
    }

    pub fn duplicates(&self) -> u64 {
        self.duplicates.load(Relaxed)
    }

    pub fn missing(&self) -> u64 {
        self.seen.len() as u64 - self.distinct()
    }

    /// Waits until `count` records were seen, `failed` is true, or nothing new has arrived for [`PATIENCE`].
    pub async fn reach(&self, count: u64, failed: impl Fn() -> bool) {
        let mut last = (self.distinct(), Instant::now());
        while self.distinct() < count && last.1.elapsed() < PATIENCE && !failed() {
            sleep(Duration::from_millis(2)).await;
            if self.distinct() > last.0 {
                last = (self.distinct(), Instant::now());
            }
        }
    }
}

type Handler = Arc<dyn Fn(Message) -> Result<()> + Send + Sync>;

pub struct Workers {
    topic: String,
    name: String,
    handler: Handler,
    /// Oldest first. Dropping the sender stops the consumer.
    running: VecDeque<(oneshot::Sender<()>, AbortOnDropHandle<Result<()>>)>,
}

impl Workers {
    /// One consumer for each client.
    pub async fn start(
        clients: &[Client],
        (topic, name): (&str, &str),
        handler: impl Fn(Message) -> Result<()> + Send + Sync + 'static,
    ) -> Result<Self> {
        let (topic, name) = (topic.to_owned(), name.to_owned());
        let mut workers = Self { topic, name, handler: Arc::new(handler), running: VecDeque::new() };
        for client in clients {
            workers.join(client).await?;
        }
        Ok(workers)
    }

    /// Consumers that acknowledge every record.
    pub async fn acking(clients: &[Client], subscription: (&str, &str), tally: &Arc<Tally>) -> Result<Self> {
        let tally = tally.clone();
        Self::start(clients, subscription, move |message| {
            tally.see(super::parse(message.record())?.0);
            message.ack();
            Ok(())
        })
        .await
    }

    pub async fn join(&mut self, client: &Client) -> Result<()> {
        let (mut subscriber, handler) = (client.subscribe(&self.topic, &self.name).await?, self.handler.clone());
        let (stop, mut stopped) = oneshot::channel();
        let work = async move {
            loop {
                // Cancel-safe: both only wait.
                tokio::select! {
                    biased;
                    _ = &mut stopped => return Ok(subscriber.close().await?),
                    next = subscriber.next() => match next {
                        Some(Ok(message)) => handler(message)?,
                        Some(Err(error)) if error.retryable() => eprintln!("{error}; retrying"),
                        Some(Err(error)) => bail!(error),
                        None => bail!("a subscriber has stopped"),
                    },
                }
            }
        };
        self.running.push_back((stop, AbortOnDropHandle::new(tokio::spawn(work))));
        Ok(())
    }

    /// The oldest consumer leaves.
    pub async fn leave(&mut self) -> Result<()> {
        let Some((stop, task)) = self.running.pop_front() else { return Ok(()) };
        drop(stop);
        task.await?
    }

    /// Waits for `count` records, then until all acknowledgements are committed. If records are missing, prints the reason.
    pub async fn finish(self, client: &Client, tally: &Tally, count: u64) -> Result<()> {
        tally.reach(count, || self.running.iter().any(|(_, task)| task.is_finished())).await;
        if tally.distinct() < count {
            let partitions = client.admin().subscription_status(&self.topic, &self.name).await?;
            partitions.iter().take(8).for_each(|partition| eprintln!("{partition:?}"));
        }
        let tasks: Vec<_> = self.running.into_iter().map(|(_, task)| task).collect();
        for task in tasks {
            task.await??;
        }
        Ok(())
    }
}
