//! One partition of a `Subscribe` stream.

use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::queue::{AckRange, Delivery, Leaving, Span, Verdict};
use esker_gateway_data::security::quotas::User;
use esker_gateway_data::telemetry::usage::{Amount, Door};
use esker_gateway_services::queues::{Consumer, Pushed};
use esker_metadata_core::QuotaKind;
use esker_types::error::ErrorInfo;
use esker_types::opcode::client as op;
use esker_types::{ErrorClass, ErrorCode, Frame, PartitionId};
use esker_wire::message;
use esker_wire::native::{
    AckAction, AckedRange, CREDIT_BYTES_MAX, CREDIT_RECORDS_MAX, LeasedRange, OffsetRange, PartitionCredit,
    SubscribeAck, SubscribeAcked, SubscribeDelivery, SubscribePartitions,
};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc;

use crate::listeners::native::connection::Client;

/// Before the next attempt to join a partition that is loading or moving.
const RETRY: Duration = Duration::from_millis(50);
/// Acknowledgements that wait for their commit. Further commands wait.
const UNCOMMITTED_MAX: usize = 64;
/// Revoked ranges in one frame.
const REVOKED_MAX: usize = 4_096;

/// What the partitions of a stream share.
pub struct Context {
    pub client: Arc<Client>,
    pub subscription: String,
    pub member: String,
    pub out: mpsc::Sender<Frame>,
    /// Of `SUBSCRIBE_OPEN`.
    pub request_id: u64,
}

impl Context {
    pub fn push(&self, opcode: u16, message: &impl prost::Message) -> Frame {
        Frame::new(opcode, self.request_id, message)
    }

    /// If the client is gone, the stream's own task notices it.
    pub async fn send(&self, frame: Frame) {
        _ = self.out.send(frame).await;
    }
}

pub enum Command {
    Credit(PartitionCredit),
    /// With the id of the request.
    Ack(u64, Vec<AckRange>),
    /// Release the leases and end.
    Leave,
}

pub fn not_served(index: u32) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::NotOwner, format!("this stream does not serve partition {index}"))
}

pub fn ack_range(range: AckedRange) -> Result<AckRange, ErrorInfo> {
    let verdict = match AckAction::try_from(range.action) {
        Ok(AckAction::Ack) => Verdict::Accept,
        Ok(AckAction::Nack) => Verdict::Nack { delay: range.delay_ms.map(Duration::from_millis) },
        Ok(AckAction::Reject) => Verdict::Reject { message: range.reason.into() },
        Ok(AckAction::Release) => Verdict::Release,
        Ok(AckAction::Renew) => Verdict::Renew,
        _ => return Err(super::invalid(format!("unknown acknowledgement action {}", range.action))),
    };
    let span = Span::new(range.first, range.last);
    if !span.is_valid() {
        return Err(super::invalid(format!("invalid offset range {} to {}", span.first, span.last)));
    }
    Ok(AckRange { span, delivery: Some(range.delivery), verdict })
}

fn response(request_id: u64, outcome: Result<SubscribeAcked, ErrorInfo>) -> Frame {
    let request = Frame::new(op::SUBSCRIBE_ACK, request_id, &());
    outcome.map_or_else(|error| request.error_answer(&error), |acked| request.answer(&acked))
}

/// Serves the partition until it has another leader or the consumer leaves. An error ends the whole stream.
pub async fn run(
    context: Arc<Context>,
    index: u32,
    id: PartitionId,
    mut commands: mpsc::Receiver<Command>,
) -> Result<u32, ErrorInfo> {
    let client = &context.client;
    while client.gateway.cluster.is_ours(id) {
        match client.queues.join(id, &context.subscription, &client.principal, &context.member).await {
            Ok((consumer, pushed)) => {
                let gained = message!(SubscribePartitions { gained: vec![index] });
                context.send(context.push(op::SUBSCRIBE_PARTITIONS, &gained)).await;
                let attached = Attached { context: &context, index, consumer, pushed, records: 0, bytes: 0 };
                if attached.serve(&mut commands).await {
                    return Ok(index);
                }
                let lost = message!(SubscribePartitions { lost: vec![index] });
                context.send(context.push(op::SUBSCRIBE_PARTITIONS, &lost)).await;
            }
            Err(error) if is_final(&error) => return Err(error),
            Err(_) => {}
        }
        tokio::time::sleep(RETRY).await;
        while let Ok(command) = commands.try_recv() {
            match command {
                Command::Credit(_) => {}
                Command::Ack(request_id, _) => context.send(response(request_id, Err(not_served(index)))).await,
                Command::Leave => return Ok(index),
            }
        }
    }
    Ok(index)
}

/// Whether topic and subscription exist is for the stream to decide, from the metadata.
fn is_final(error: &ErrorInfo) -> bool {
    use ErrorCode::{TopicDeleted, UnknownGroup, UnknownPartition, UnknownTopic};
    error.class() == ErrorClass::Fatal
        && !matches!(error.error_code(), Some(UnknownGroup | UnknownTopic | UnknownPartition | TopicDeleted))
}

struct Attached<'a> {
    context: &'a Context,
    index: u32,
    consumer: Consumer,
    pushed: mpsc::UnboundedReceiver<Pushed>,
    /// Unused credit. Its limit bounds what waits in `pushed` for a client that does not read.
    records: u32,
    bytes: u64,
}

impl Attached<'_> {
    /// Returns true if the consumer has left, and false if the attachment has ended.
    async fn serve(mut self, commands: &mut mpsc::Receiver<Command>) -> bool {
        let mut responses: FuturesOrdered<BoxFuture<'static, Frame>> = FuturesOrdered::new();
        let has_left = loop {
            // Cancel-safe: all three only wait. Revocations go first: the client expects them before the response to a nack.
            tokio::select! {
                biased;
                pushed = self.pushed.recv() => match pushed {
                    Some(pushed) => self.forward(pushed).await,
                    None => break false,
                },
                Some(frame) = responses.next() => self.context.send(frame).await,
                command = commands.recv(), if responses.len() < UNCOMMITTED_MAX => match command {
                    Some(Command::Credit(credit)) => self.credit(credit).await,
                    Some(Command::Ack(request_id, ranges)) => {
                        // A consumer that acknowledges single records may be waiting for each response.
                        let may_wait = ranges.len() > 1 || ranges.iter().any(|range| range.span.count() > 1);
                        let (committed, index) = (self.consumer.ack(ranges, false, may_wait).await, self.index);
                        responses.push_back(committed.map(move |refused| response(request_id, acked(index, refused))).boxed());
                    }
                    Some(Command::Leave) | None => break true,
                },
            }
        };
        if has_left {
            self.consumer.leave(Leaving::Release).await;
        }
        while let Some(frame) = responses.next().await {
            self.context.send(frame).await;
        }
        has_left
    }

    async fn credit(&mut self, credit: PartitionCredit) {
        let records = credit.records.min(CREDIT_RECORDS_MAX - self.records);
        let bytes = credit.bytes.min(CREDIT_BYTES_MAX - self.bytes);
        (self.records, self.bytes) = (self.records + records, self.bytes + bytes);
        self.consumer.credit(records, bytes).await;
    }

    /// Sends `first`. Revocations that directly follow each other share a frame.
    async fn forward(&mut self, first: Pushed) {
        let (mut next, mut revoked) = (Some(first), Vec::new());
        while let Some(Pushed::Revoked { delivery, span }) = next {
            revoked.push(message!(AckedRange { delivery: delivery, first: span.first, last: span.last }));
            next = if revoked.len() < REVOKED_MAX { self.pushed.try_recv().ok() } else { None };
        }
        if !revoked.is_empty() {
            let revoked = message!(SubscribeAck { partition: self.index, ranges: revoked });
            self.context.send(self.context.push(op::SUBSCRIBE_REVOKE, &revoked)).await;
        }
        if let Some(Pushed::Delivery(delivery)) = next {
            self.deliver(delivery).await;
        }
    }

    async fn deliver(&mut self, delivery: Delivery) {
        self.records = self.records.saturating_sub(u32::try_from(delivery.records()).unwrap_or(u32::MAX));
        self.bytes = self.bytes.saturating_sub(delivery.charged);
        let ranges = delivery.ranges.iter().map(|range| {
            message!(LeasedRange { first: range.span.first, last: range.span.last, delivery_count: range.count.into() })
        });
        let head = message!(SubscribeDelivery {
            partition: self.index,
            delivery: delivery.id,
            ranges: ranges.collect(),
            charged: delivery.charged,
            lease_ms: delivery.lease_ms,
        });
        let records = delivery.records();
        let payload = match delivery.decompresses() {
            true => self.context.client.gateway.admission.unpacking.run(move || delivery.payload()).await,
            false => Ok(delivery.payload()),
        };
        // It fails only if the gateway is stopping.
        let Ok(payload) = payload else { return };
        let frame = Frame { payload, ..self.context.push(op::SUBSCRIBE_DELIVER, &head) };
        let throttle = self.count(frame.payload_len(), records);
        if !throttle.is_zero() {
            self.consumer.throttled(throttle).await;
        }
        self.context.send(frame).await;
    }

    /// Counts a delivery for the client and its quota. Returns for how long the consumer is throttled.
    fn count(&self, bytes: usize, records: u64) -> Duration {
        let (client, amount) = (&self.context.client, Amount::new(bytes, records));
        let gateway = &client.gateway;
        client.counters.given(Door::Quic, amount);
        let user = User { principal: &client.quota.principal, client: &client.quota.client };
        gateway
            .cluster
            .view
            .read(|state| gateway.security.quotas.used(state, QuotaKind::FetchBytes, user, bytes as f64))
    }
}

fn acked(index: u32, refused: Result<Vec<Span>, ErrorInfo>) -> Result<SubscribeAcked, ErrorInfo> {
    let refused = refused?.into_iter().map(|span| OffsetRange { from: span.first, to: span.last + 1 });
    Ok(message!(SubscribeAcked { partition: index, refused: refused.collect() }))
}
