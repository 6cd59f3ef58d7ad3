//! A consumer's attachment to one subscription of one partition.

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use esker_gateway_core::queue::{
    Ack, AckRange, Acquire, Delivery, Leaving, MEMBER_BYTES_MAX, Member, Refusal, Request, Response, Span,
};
use esker_gateway_data::security::auth::Principal;
use esker_gateway_data::telemetry::usage::{Amount, Door};
use esker_metadata_core::queues::SubscriptionKind;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, PartitionId};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};

use super::dispatcher::{Key, Mailbox, Message};
use super::hosted::Hosted;
use super::subscriptions::{other_kind, unknown};
use super::{Pushed, Queues, Shared};

/// How long an attachment waits for a partition that is loading.
const LOAD_WAIT: Duration = Duration::from_secs(1);

/// The listener's side. Dropping it counts as a lost connection. After a retriable error, attach again.
pub struct Consumer {
    key: Key,
    session: u64,
    mailbox: Mailbox,
    signals: Arc<Signals>,
}

/// The dispatcher's side. Dropping it ends the attachment.
pub struct Attachment {
    pub session: u64,
    /// Of the subscription in this partition.
    pub generation: u64,
    /// None: the consumer pulls. The consumer's credit bounds the channel.
    pushes: Option<mpsc::UnboundedSender<Pushed>>,
    signals: Arc<Signals>,
}

struct Signals {
    shared: Arc<Shared>,
    hosted: Arc<Hosted>,
    /// An acquire may succeed, or would fail.
    ready: watch::Sender<bool>,
    /// Set when the attachment ends. None: its machine stopped.
    ended: OnceLock<Option<ErrorInfo>>,
}

impl Queues {
    /// Attaches a consumer that pulls, at the leader of the data partition. Leases belong to the principal and the member id
    /// together: attaching again with both takes them over, also after a planned move.
    pub async fn attach(
        &self,
        partition: PartitionId,
        name: &str,
        kind: SubscriptionKind,
        principal: &Principal,
        member: &str,
    ) -> Result<Consumer, ErrorInfo> {
        self.consumer(partition, (name.into(), identity(principal, member)?), kind, None).await
    }

    /// Attaches a consumer of a native subscription, without credit. The channel closes when the attachment ends.
    pub async fn join(
        &self,
        partition: PartitionId,
        name: &str,
        principal: &Principal,
        member: &str,
    ) -> Result<(Consumer, mpsc::UnboundedReceiver<Pushed>), ErrorInfo> {
        let (key, (pushes, pushed)) = ((name.into(), identity(principal, member)?), mpsc::unbounded_channel());
        Ok((self.consumer(partition, key, SubscriptionKind::Native, Some(pushes)).await?, pushed))
    }

    async fn consumer(
        &self,
        partition: PartitionId,
        key: Key,
        kind: SubscriptionKind,
        pushes: Option<mpsc::UnboundedSender<Pushed>>,
    ) -> Result<Consumer, ErrorInfo> {
        let topic = self.shared.gateway.cluster.owned(partition).await?.topic;
        self.subscription(topic, &key.0).await?;
        let (hosted, mailbox) = self.serving(partition, LOAD_WAIT).await?;
        let plan = hosted.plan();
        let record = plan.subscription(&key.0).ok_or_else(|| unknown(&plan.topic.name, &key.0))?;
        if record.kind != kind {
            return Err(other_kind(&plan.topic.name, record));
        }
        let (generation, _) = record.start(hosted.index);
        let session = self.shared.sessions.fetch_add(1, Ordering::Relaxed);
        let (shared, ready) = (self.shared.clone(), watch::Sender::new(true));
        let signals = Arc::new(Signals { shared, hosted, ready, ended: OnceLock::new() });
        let attachment = Attachment { session, generation, pushes, signals: signals.clone() };
        let consumer = Consumer { key: key.clone(), session, mailbox, signals };
        let (reply, response) = oneshot::channel();
        consumer.send(Message::Attach(key, attachment, reply)).await;
        consumer.signals.response(response).await?;
        Ok(consumer)
    }
}

impl Consumer {
    /// Leases what is in memory now. None: nothing. Not cancel-safe: the leases would stay until they expire.
    pub async fn acquire(&self, records: u32, bytes: u64, strict: bool) -> Result<Option<Delivery>, ErrorInfo> {
        self.signals.ready.send_replace(false);
        let (subscription, member) = self.key.clone();
        let response = self.request(Request::Acquire(Acquire { subscription, member, records, bytes, strict })).await;
        let acquired = match self.signals.response(response).await {
            Ok(Response::Acquired(Err(_))) => return Ok(None),
            Ok(Response::Acquired(Ok(delivery))) => {
                self.signals.count(Door::Kafka, &delivery);
                Ok(Some(delivery))
            }
            Ok(_) => Err(unexpected()),
            Err(error) => Err(error),
        };
        self.signals.ready.send_replace(true);
        acquired
    }

    /// Resolves when an acquire may succeed or would fail: at once, unless the last one returned None. Cancel-safe.
    pub async fn ready(&self) {
        let _ = self.signals.ready.subscribe().wait_for(|ready| *ready).await;
    }

    /// Adds to the credit of a consumer that has joined.
    pub async fn credit(&self, records: u32, bytes: u64) {
        let ((subscription, member), session) = (self.key.clone(), self.session);
        self.send(Message::Request(Request::Credit { subscription, member, session, records, bytes }, None)).await;
    }

    /// Acks apply in the order in which these calls complete. The returned future yields the refused offsets when the others are
    /// committed. If `atomic`, an offset that is not leased fails all with `Precondition`.
    pub async fn ack(
        &self,
        ranges: Vec<AckRange>,
        atomic: bool,
        may_wait: bool,
    ) -> BoxFuture<'static, Result<Vec<Span>, ErrorInfo>> {
        let ((subscription, member), signals) = (self.key.clone(), self.signals.clone());
        let response = self.request(Request::Ack(Ack { subscription, member, ranges, atomic, may_wait })).await;
        let committed = async move {
            match signals.response(response).await? {
                Response::Acked { refused, .. } => Ok(refused),
                _ => Err(unexpected()),
            }
        };
        committed.boxed()
    }

    /// The consumer gets no lease for this long, and its leases are extended by as much.
    pub async fn throttled(&self, duration: Duration) {
        let (subscription, member) = self.key.clone();
        self.send(Message::Request(Request::Throttle { subscription, member, duration }, None)).await;
    }

    /// Returns when the end of the leases is committed, or the machine has stopped.
    pub async fn leave(&self, how: Leaving) {
        let (reply, response) = oneshot::channel();
        self.send(Message::Leave(self.key.clone(), self.session, how, Some(reply))).await;
        let _ = response.await;
    }

    async fn request(&self, request: Request) -> oneshot::Receiver<Response> {
        let (reply, response) = oneshot::channel();
        self.send(Message::Request(request, Some(reply))).await;
        response
    }

    /// After the end of the attachment the message is dropped, and with it its reply.
    async fn send(&self, message: Message) {
        if self.signals.ended.get().is_none() {
            let _ = self.mailbox.send(message).await;
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        let lost = Message::Leave(self.key.clone(), self.session, Leaving::Lost, None);
        if let Err(TrySendError::Full(lost)) = self.mailbox.try_send(lost) {
            let mailbox = self.mailbox.clone();
            self.signals.shared.tasks.spawn(async move { _ = mailbox.send(lost).await });
        }
    }
}

impl Attachment {
    /// The machine knows consumers that pull under session 0.
    pub fn machine_session(&self) -> u64 {
        if self.pushes.is_some() { self.session } else { 0 }
    }

    pub fn push(&self, pushed: Pushed) {
        if let Pushed::Delivery(delivery) = &pushed {
            self.signals.count(Door::Quic, delivery);
        }
        if let Some(pushes) = &self.pushes {
            // If the consumer is gone, its leave ends the leases.
            let _ = pushes.send(pushed);
        }
    }

    pub fn wake(&self) {
        self.signals.ready.send_replace(true);
    }

    /// Sets the error that the consumer gets. Drop the attachment next.
    pub fn end(&self, error: ErrorInfo) {
        let _ = self.signals.ended.set(Some(error));
    }
}

impl Drop for Attachment {
    fn drop(&mut self) {
        let _ = self.signals.ended.set(None);
        self.wake();
    }
}

impl Signals {
    async fn response(&self, response: oneshot::Receiver<Response>) -> Result<Response, ErrorInfo> {
        match response.await {
            Ok(Response::Refused(refusal)) => Err(refused(&refusal)),
            Ok(response) => Ok(response),
            Err(_) => Err(self.error()),
        }
    }

    /// Counts a delivery in the partition's traffic. The listener counts it for its client.
    fn count(&self, door: Door, delivery: &Delivery) {
        let (telemetry, data) = (&self.shared.gateway.telemetry, &self.hosted.data);
        telemetry.metrics.read_bytes.inc_by(delivery.charged);
        data.passed.given(delivery.charged as usize);
        data.counters(&telemetry.usage).given(door, Amount::new(delivery.charged as usize, delivery.records()));
    }

    fn error(&self) -> ErrorInfo {
        self.ended.get().cloned().flatten().unwrap_or_else(|| self.hosted.stopped(&self.shared.gateway))
    }
}

/// `principal/member`. The member id is escaped, so that no two principals can form the same identity.
fn identity(principal: &Principal, member: &str) -> Result<Member, ErrorInfo> {
    let identity = format!("{}/{}", principal.name, member.replace('%', "%25").replace('/', "%2F"));
    if identity.len() > MEMBER_BYTES_MAX {
        let message = format!("the member id and the principal's name exceed {MEMBER_BYTES_MAX} bytes together");
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, message));
    }
    Ok(identity.into())
}

/// The member id in an [`identity`].
pub fn member_id(identity: &str) -> String {
    identity.rsplit('/').next().unwrap_or(identity).replace("%2F", "/").replace("%25", "%")
}

pub fn refused(refusal: &Refusal) -> ErrorInfo {
    let code = match refusal {
        Refusal::Loading | Refusal::UnknownConsumer => ErrorCode::Recovering,
        Refusal::UnknownSubscription => ErrorCode::UnknownGroup,
        Refusal::Exclusive(_) | Refusal::TooManyConsumers(_) => ErrorCode::GroupFull,
        Refusal::Invalid(_) | Refusal::NotDelivered { .. } => ErrorCode::InvalidRequest,
        Refusal::NotLeased(_) => ErrorCode::Precondition,
        Refusal::Full(_) => ErrorCode::Overloaded,
    };
    ErrorInfo::new(code, refusal.to_string())
}

pub fn unexpected() -> ErrorInfo {
    ErrorInfo::new(ErrorCode::Internal, "the queue machine returned a response of another type")
}
