//! Produced batches on their way from the entry gateway to their leader. One task drives each partition's [`ForwardQueue`].

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use esker_gateway_core::relay::{Attempt, Dispatch, ForwardQueue, Forwarded};
use esker_gateway_core::spool::Staged;
use esker_gateway_data::cluster::Leader;
use esker_gateway_data::storage::partition::BatchRules;
use esker_gateway_data::telemetry::usage::Amount;
use esker_gateway_data::write::append::{Refused, Terms, validate};
use esker_gateway_data::write::spool::Staging;
use esker_metadata_core::PartitionRecord;
use esker_net::BoxFuture;
use esker_types::error::ErrorInfo;
use esker_types::{AllRules, ErrorCode, Frame, PartitionId, opcode};
use esker_wire::batch::{BATCH_HEADER_LEN, Batch};
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::intake::{attempt, failed};
use super::{Relay, wire};
use crate::listeners::kafka::appended::Appended;
use crate::listeners::kafka::connection::Counted;

/// From a batch's arrival. A move takes less; after a failure of the leader the client retries.
const RESEND_FOR: Duration = Duration::from_secs(3);
const RESEND_PAUSE: Duration = Duration::from_millis(20);
const INTERRUPTED: &str = "the leader was lost while the batch was in flight; it may still be stored";

pub struct Forwarding {
    pub partition: PartitionId,
    pub amount: Amount,
    pub result: oneshot::Receiver<Appended>,
}

/// How long a batch may still be sent.
#[derive(Clone, Copy)]
pub struct Patience {
    pub until: Instant,
    /// A producer without acks can disconnect right after its last batch.
    pub outlives_connection: bool,
}

#[derive(Default)]
pub(super) struct Queues {
    running: HashMap<PartitionId, mpsc::UnboundedSender<Job>>,
    started: u32,
}

struct Job {
    batch: Batch,
    terms: Terms,
    staging: Option<Staging>,
    staged: Staged,
    patience: Patience,
    arrived: Instant,
    /// Of the last attempt.
    result: Appended,
    reply: oneshot::Sender<Appended>,
    _memory: Counted,
}

impl Forwarded for Job {
    fn is_idempotent(&self) -> bool {
        self.batch.producer().is_some()
    }

    fn is_oldest(&self) -> bool {
        self.terms.oldest
    }

    fn is_ready(&self) -> bool {
        self.staging.is_none()
    }
}

impl Job {
    /// The client may have sent it again on another connection.
    fn is_abandoned(&self) -> bool {
        Instant::now() >= self.patience.until || (self.reply.is_closed() && !self.patience.outlives_connection)
    }
}

impl Relay {
    /// For a batch that the client may write.
    pub async fn forward(
        self: &Arc<Self>,
        record: &PartitionRecord,
        batch: Bytes,
        terms: Terms,
        patience: Patience,
    ) -> Result<Forwarding, Refused> {
        let (gateway, partition) = (&self.door.gateway, record.id);
        let rules = gateway
            .cluster
            .view
            .read(|state| state.topic(record.topic).map(|topic| BatchRules::of(topic, &state.effective(topic))));
        let rules = rules.ok_or_else(|| ErrorInfo::new(ErrorCode::TopicDeleted, "the topic was deleted"))?;
        let (batch, _) = validate(&gateway.write, rules, batch, &terms, gateway.clock.wall_ms()).await?;
        let amount = Amount::new(batch.bytes().len(), batch.count().into());
        let permit = self
            .door
            .forwarded
            .clone()
            .acquire_many_owned(amount.bytes.min(gateway.config.kafka.total_inflight.0) as u32)
            .await;
        let permit = permit.map_err(|_| ErrorInfo::new(ErrorCode::ShuttingDown, "the gateway is stopping"))?;
        let (reply, result) = oneshot::channel();
        let job = Job {
            staging: gateway.write.spool.begin(partition, &batch, rules.through_bucket),
            batch,
            terms,
            staged: Staged::default(),
            patience,
            arrived: Instant::now(),
            result: Appended::default(),
            reply,
            _memory: Counted::new(permit, gateway.telemetry.metrics.kafka_inflight_bytes.clone()),
        };
        let Queues { running, started } = &mut *self.queues.lock();
        let queue = running.entry(partition).or_insert_with(|| {
            let (queue, jobs) = mpsc::unbounded_channel();
            *started = started.wrapping_add(1);
            self.door.tasks.spawn(
                self.door.cancel.clone().run_until_cancelled_owned(self.clone().drive(partition, *started, jobs)),
            );
            queue
        });
        // It fails only while the gateway stops, and the client then sees a timeout.
        _ = queue.send(job);
        Ok(Forwarding { partition, amount, result })
    }

    /// Runs until the partition has no batch. `number` makes its rounds unique on the connection.
    async fn drive(self: Arc<Self>, partition: PartitionId, number: u32, mut jobs: mpsc::UnboundedReceiver<Job>) {
        let (mut queue, mut results) =
            (ForwardQueue::<AllRules, Leader, Job>::default(), FuturesOrdered::<BoxFuture<'static, Appended>>::new());
        loop {
            tokio::select! {
                biased;
                Some(result) = results.next() => {
                    let Some(job) = queue.first_in_flight() else { continue };
                    let (attempt, has_time) = (attempt(result.error.as_ref()), job.arrived.elapsed() < RESEND_FOR && !job.is_abandoned());
                    job.result = match attempt {
                        // After NOT_LEADER_OR_FOLLOWER, librdkafka sends a batch again even if it has no retries.
                        Attempt::Interrupted => Appended::failed(ErrorInfo::new(ErrorCode::TimedOutUnknown, INTERRUPTED)),
                        _ => result,
                    };
                    queue.finish(attempt, has_time).into_iter().for_each(|job| _ = job.reply.send(job.result));
                    if attempt != Attempt::Stored && results.is_empty() && !queue.is_empty() {
                        tokio::time::sleep(RESEND_PAUSE).await;
                    }
                }
                Some(()) = until_staged(queue.first_waiting()) => {}
                Some(job) = jobs.recv() => queue.push(job),
            }
            // Without a leader, the local attempt reports the error.
            let leader = self.door.gateway.cluster.leader(partition).unwrap_or(Leader::Local);
            while let Some(dispatch) = queue.dispatch(leader) {
                results.push_back(self.send(partition, leader, number, dispatch).await);
            }
            let mut queues = self.queues.lock();
            if queue.is_empty() && jobs.is_empty() {
                queues.running.remove(&partition);
                return;
            }
        }
    }

    async fn send(
        &self,
        partition: PartitionId,
        leader: Leader,
        number: u32,
        dispatch: Dispatch<'_, Job>,
    ) -> BoxFuture<'static, Appended> {
        let (gateway, Dispatch { batch: job, round, oldest }) = (&self.door.gateway, dispatch);
        if job.is_abandoned() {
            return failed(ErrorCode::TimedOutUnknown, "not acknowledged within the request's timeout");
        }
        let (transactional_id, joins) =
            job.terms.transaction.as_ref().map(|(id, joins)| (id.to_string(), *joins)).unzip();
        // A resend is whole (Z6).
        let staged = std::mem::take(&mut job.staged);
        let omits_records = leader == Leader::Remote(staged.leader.into());
        let round = u64::from(number) << 32 | u64::from(round);
        let request = wire::Append {
            partition: partition.0,
            round,
            oldest,
            transactional_id,
            joins: joins == Some(true),
            staged,
            omits_records,
        };
        let payload =
            if omits_records { job.batch.bytes().slice(..BATCH_HEADER_LEN) } else { job.batch.bytes().clone() };
        let Leader::Remote(leader) = leader else { return self.intake.append(gateway, request, payload).await };
        let frame = Frame::new(opcode::gateway::APPEND, 0, &request).with_payload(payload);
        let bytes = frame.wire_len();
        let Some(response) = async { self.link(leader).await?.rpc.start(frame).await.ok() }.await else {
            return failed(ErrorCode::NotOwner, "the partition's leader cannot be reached");
        };
        self.count(partition, bytes);
        let lost = || Appended::failed(ErrorInfo::new(ErrorCode::Moved, INTERRUPTED));
        response
            .map(move |response| response.ok().and_then(|frame| frame.decode_control().ok()).unwrap_or_else(lost))
            .boxed()
    }

    /// For traffic with the partition's leader.
    fn count(&self, partition: PartitionId, bytes: usize) {
        let (telemetry, view) = (&self.door.gateway.telemetry, &self.door.gateway.cluster.view);
        telemetry.metrics.kafka_relayed.inc();
        let zones = &telemetry.usage.zones;
        if view.read(|state| {
            Some(zones.is_afar(&state.gateway(state.partition(partition)?.owner.as_ref()?.gateway)?.zone))
        }) == Some(true)
        {
            zones.crossed(partition, bytes);
        }
    }
}

/// None: the batch does not wait. Cancel-safe.
async fn until_staged(job: Option<&mut Job>) -> Option<()> {
    let job = job?;
    (job.staged, job.staging) = (job.staging.as_mut()?.await.unwrap_or_default(), None);
    Some(())
}
