//! Writes a segment that is nobody's open one, by the protocol of live traffic and beside it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use esker_bookie_client::{BookieClient, BookieEvent, ClientConfig, Sink};
use esker_bookie_core::owner::{Closing, Draft, Owner, OwnerEffect, OwnerLimits, SegmentSpec};
use esker_gateway_data::clock::Clock;
use esker_net::{BoxFuture, Network};
use esker_types::{AllRules, Epoch, SegmentId};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Nobody waits for it: bookies get more time than from producers.
const LIMITS: OwnerLimits = OwnerLimits {
    in_flight_bytes: 4 << 20,
    kept_bytes: 32 << 20,
    member_timeout: Duration::from_secs(10),
    link_grace: Duration::from_secs(5),
};
/// Bytes that are written and not acked, at most, but for one entry.
const UNACKED_MAX: u64 = 8 << 20;
/// How long members behind the ack quorum are waited for when all is written. What they miss then they copy.
const STRAGGLERS: Duration = Duration::from_secs(5);
const ANSWERS: usize = 1_024;

/// Connections to bookies for this alone, and who waits for answers on them.
pub struct Writers {
    client: BookieClient,
    answers: Arc<Answers>,
    clock: Clock,
}

#[derive(Default)]
struct Answers(Mutex<HashMap<SegmentId, mpsc::Sender<BookieEvent>>>);

impl Sink for Answers {
    fn deliver(&self, event: BookieEvent) -> BoxFuture<'_, ()> {
        let writers = self.0.lock();
        let to: Vec<_> = match &event {
            BookieEvent::Add(answer) => writers.get(&answer.segment).into_iter().cloned().collect(),
            BookieEvent::Link { .. } => writers.values().cloned().collect(),
            BookieEvent::Fence(_) => Vec::new(),
        };
        Box::pin(async move {
            for writer in to {
                // One that has given up needs no answer.
                let _ = writer.send(event.clone()).await;
            }
        })
    }
}

impl Writers {
    pub fn new(network: &Network, view: &esker_metadata_client::View, clock: Clock, cancel: CancellationToken) -> Self {
        let answers = Arc::new(Answers::default());
        let (directory, config) = (Arc::new(view.clone()), ClientConfig::default());
        let client = BookieClient::new(network.clone(), directory, answers.clone(), config, cancel);
        Self { client, answers, clock }
    }

    pub fn begin(&self, spec: SegmentSpec, epoch: Epoch) -> Writer<'_> {
        let (sender, events) = mpsc::channel(ANSWERS);
        let segment = spec.segment;
        self.answers.0.lock().insert(segment, sender);
        Writer { writers: self, segment, owner: Owner::start(spec, epoch, LIMITS), events }
    }
}

/// A segment on its way. One that is dropped leaves entries on bookies that nothing names: they are collected.
pub struct Writer<'a> {
    writers: &'a Writers,
    segment: SegmentId,
    owner: Owner<AllRules>,
    events: mpsc::Receiver<BookieEvent>,
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        self.writers.answers.0.lock().remove(&self.segment);
    }
}

impl Writer<'_> {
    /// Waits while too much is on its way.
    pub async fn append(&mut self, draft: Draft) -> Result<(), String> {
        self.owner.append(self.writers.clock.now(), draft);
        self.perform()?;
        while self.owner.unacked().1 > UNACKED_MAX {
            self.wait(None).await?;
        }
        Ok(())
    }

    /// Nothing more comes. Gives what the segment is when an ack quorum holds all of it.
    pub async fn finish(mut self) -> Result<Closing, String> {
        while self.owner.whole().is_none() {
            self.wait(None).await?;
        }
        let until = Instant::now() + STRAGGLERS;
        while !self.owner.is_everywhere() && Instant::now() < until {
            self.wait(Some(until)).await?;
        }
        self.owner.whole().ok_or_else(|| format!("segment {} is no longer complete", self.segment))
    }

    /// For an answer, or until something is due.
    async fn wait(&mut self, until: Option<Instant>) -> Result<(), String> {
        let clock = self.writers.clock;
        let due = self.owner.deadline().map_or_else(|| Instant::now() + LIMITS.member_timeout, |at| clock.instant(at));
        match tokio::time::timeout_at(until.map_or(due, |until| until.min(due)), self.events.recv()).await {
            Ok(Some(BookieEvent::Add(answer))) => self.owner.on_answer(clock.now(), &answer),
            Ok(Some(BookieEvent::Link { instance, up, .. })) => self.owner.on_link(clock.now(), instance, up),
            Ok(Some(BookieEvent::Fence(_))) => {}
            Ok(None) => return Err("the gateway is stopping".to_owned()),
            Err(_) => self.owner.tick(clock.now()),
        }
        self.perform()
    }

    fn perform(&mut self) -> Result<(), String> {
        while let Some(effect) = self.owner.poll() {
            match effect {
                OwnerEffect::Send(add) => self.writers.client.add(&add),
                OwnerEffect::Acked(_) | OwnerEffect::Abandoned { .. } => {}
                OwnerEffect::QuorumLost => return Err("too few bookies are writable".to_owned()),
                OwnerEffect::Fenced { max_epoch } => return Err(format!("epoch {max_epoch} has fenced the partition")),
                OwnerEffect::Conflict { member, entry } => {
                    return Err(format!("bookie {} holds another entry {entry} of {}", member.bookie, self.segment));
                }
            }
        }
        Ok(())
    }
}
