//! The `Subscribe` stream: one consumer of a subscription, attached to every partition of the topic that this gateway leads.

mod partition;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use esker_gateway_data::security::auth::Resource;
use esker_metadata_core::group_settings::queues::{MODE, RENEW_ENABLE};
use esker_metadata_core::queues::SubscriptionKind;
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::opcode::client as op;
use esker_types::{ErrorCode, Frame, PartitionId, TopicId};
use esker_wire::message;
use esker_wire::native::{
    DeliveryOrder, SUBSCRIBE_HEARTBEAT, SubscribeAck, SubscribeCredit, SubscribeOpen, SubscribeOpened,
    SubscribePartitions,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, sleep_until};

use self::partition::{Command, Context};
use super::calls::unknown_opcode;
use super::connection::Client;
use super::frames::{FrameReader, FrameWriter, StreamError};
use super::lane::Kind;
use crate::admin::subscriptions;

const MEMBER_BYTES_MAX: usize = 128;
/// Heartbeat intervals without a frame after which the consumer counts as lost.
const SILENT_MAX: u32 = 10;
/// Least time between two looks at the metadata, each of which visits all partitions of the topic.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
const LEAVE_WAIT: Duration = Duration::from_secs(5);
/// Frames that wait for the writer, and commands that wait for a partition. The sender waits when they are full.
const QUEUED_MAX: usize = 16;

struct Stream {
    context: Arc<Context>,
    topic: String,
    topic_id: TopicId,
    terms: SubscribeOpened,
    /// By partition index.
    partitions: BTreeMap<u32, mpsc::Sender<Command>>,
    /// Each returns the index of its partition.
    tasks: JoinSet<Result<u32, ErrorInfo>>,
}

enum End {
    /// The client finished the stream.
    Left,
    Lost,
    Refused(ErrorInfo),
    Broken(StreamError),
}

impl From<ErrorInfo> for End {
    fn from(error: ErrorInfo) -> Self {
        Self::Refused(error)
    }
}

pub async fn serve(
    client: &Arc<Client>,
    open: Frame,
    reader: &mut FrameReader,
    mut writer: FrameWriter,
) -> Result<(), StreamError> {
    let _counted = client.lane.enter(Kind::Live);
    let (out, mut queued) = mpsc::channel(QUEUED_MAX);
    let writing = async move {
        let mut frames = Vec::new();
        while queued.recv_many(&mut frames, QUEUED_MAX).await > 0 {
            if writer.write_all(&frames).await.is_err() {
                return;
            }
            frames.clear();
        }
        writer.finish();
        writer.stopped().await;
    };
    let serving = async move {
        let end = match Stream::open(client, &open, out.clone()).await {
            Ok(stream) => stream.run(reader).await,
            Err(error) => End::Refused(error),
        };
        match end {
            End::Refused(error) => _ = out.send(open.error_answer(&error)).await,
            End::Broken(error) => return Err(error),
            End::Left | End::Lost => {}
        }
        Ok(())
    };
    tokio::join!(serving, writing).0
}

fn invalid(message: impl Into<String>) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, message)
}

fn parse<M: prost::Message + Default>(frame: &Frame) -> Result<M, ErrorInfo> {
    frame.decode_control().map_err(|error| invalid(format!("frame {} does not parse: {error}", frame.opcode)))
}

fn authorize(client: &Client, topic: &str, subscription: &str) -> Result<(), ErrorInfo> {
    client.caller().demand(Operation::Read, Resource::Group(subscription))?;
    client.caller().demand(Operation::Read, Resource::Topic(topic))
}

impl Stream {
    async fn open(client: &Arc<Client>, frame: &Frame, out: mpsc::Sender<Frame>) -> Result<Self, ErrorInfo> {
        let SubscribeOpen { topic, topic_id, subscription, member, .. } = parse(frame)?;
        authorize(client, &topic, &subscription)?;
        if member.is_empty() || member.len() > MEMBER_BYTES_MAX {
            return Err(invalid(format!("the member id must have 1 to {MEMBER_BYTES_MAX} bytes")));
        }
        let (found, _) = subscriptions::find(client.caller(), &topic, &subscription).await?;
        if !topic_id.is_empty() && topic_id != found.id.0 {
            return Err(ErrorInfo::new(ErrorCode::UnknownTopicId, format!("topic {topic:?} was recreated")));
        }
        let context =
            Arc::new(Context { client: client.clone(), subscription, member, out, request_id: frame.request_id });
        let (terms, partitions, tasks) = (SubscribeOpened::default(), BTreeMap::new(), JoinSet::new());
        let mut stream = Self { context, topic, topic_id: found.id, terms, partitions, tasks };
        stream.terms = stream.read_metadata()?.0;
        stream.context.send(frame.answer(&stream.terms)).await;
        Ok(stream)
    }

    async fn run(mut self, reader: &mut FrameReader) -> End {
        let Err(end) = self.exchange(reader).await;
        let is_denied = matches!(&end, End::Refused(error) if error.error_code() == Some(ErrorCode::NotAuthorized));
        if is_denied || matches!(end, End::Left) {
            _ = tokio::time::timeout(LEAVE_WAIT, self.leave()).await;
        }
        // Partitions that have not left are aborted, which counts as a lost consumer.
        self.tasks.shutdown().await;
        end
    }

    async fn leave(&mut self) {
        for commands in self.partitions.values() {
            _ = commands.send(Command::Leave).await;
        }
        while self.tasks.join_next().await.is_some() {}
    }

    async fn exchange(&mut self, reader: &mut FrameReader) -> Result<std::convert::Infallible, End> {
        let context = self.context.clone();
        let (client, view) = (&context.client, &context.client.gateway.cluster.view);
        let mut rights = client.gateway.security.rights.subscribe();
        rights.mark_changed();
        let mut heartbeat = tokio::time::interval(SUBSCRIBE_HEARTBEAT);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut seen, mut look_at, mut silent) = (0, Instant::now(), 0);
        loop {
            let changed = async move {
                sleep_until(look_at).await;
                view.changed(seen).await
            };
            // Cancel-safe: the reader keeps a partial frame, and the others only wait.
            tokio::select! {
                biased;
                () = context.out.closed() => return Err(End::Lost),
                Ok(()) = rights.changed() => authorize(client, &self.topic, &context.subscription)?,
                revision = changed => {
                    (seen, look_at) = (revision, Instant::now() + LOOK_INTERVAL);
                    self.follow_metadata().await?;
                }
                Some(ended) = self.tasks.join_next() => {
                    self.partitions.remove(&ended.map_err(|_| End::Lost)??);
                    // The partition may have come back.
                    seen = 0;
                }
                _ = heartbeat.tick() => {
                    silent += 1;
                    if silent > SILENT_MAX {
                        return Err(End::Lost);
                    }
                    // A full queue shows the client as much.
                    _ = context.out.try_send(context.push(op::SUBSCRIBE_PARTITIONS, &SubscribePartitions::default()));
                    // A new session assigns partitions without a further change of the metadata.
                    seen = 0;
                }
                received = reader.next() => {
                    silent = 0;
                    self.on_frame(received.map_err(End::Broken)?.ok_or(End::Left)?.frame).await?;
                }
            }
        }
    }

    /// The subscription's terms, and the partitions of this gateway that have no task.
    fn read_metadata(&self) -> Result<(SubscribeOpened, Vec<(u32, PartitionId)>), ErrorInfo> {
        let (cluster, name) = (&self.context.client.gateway.cluster, &self.context.subscription);
        let session = cluster.session();
        cluster.view.read(|state| {
            let topic = state.topic_by_name(&self.topic).filter(|topic| topic.id == self.topic_id);
            let deleted = || ErrorInfo::new(ErrorCode::TopicDeleted, format!("topic {:?} was deleted", self.topic));
            let topic = topic.ok_or_else(deleted)?;
            let kind =
                state.subscription(topic.id, name).ok_or_else(|| subscriptions::unknown(&self.topic, name))?.kind;
            if kind != SubscriptionKind::Native {
                let message =
                    format!("{}/{name} is not a native subscription; create one with another name", self.topic);
                return Err(ErrorInfo::new(ErrorCode::InconsistentGroupProtocol, message));
            }
            let settings = subscriptions::settings(state, name);
            let order = match settings.queue_text(kind, MODE) {
                "shared" => DeliveryOrder::Unordered,
                "key" => DeliveryOrder::Key,
                _ => DeliveryOrder::Partition,
            };
            let renew = settings.queue_text(kind, RENEW_ENABLE) == "true";
            let is_ours = |id| {
                session.is_some() && state.partition(id).and_then(|p| p.owner.as_ref()).map(|o| o.session) == session
            };
            let all = (0..).zip(topic.partitions.iter().copied());
            let new = all.filter(|(index, id)| !self.partitions.contains_key(index) && is_ours(*id)).collect();
            Ok((message!(SubscribeOpened { order: order as i32, renew: renew }), new))
        })
    }

    async fn follow_metadata(&mut self) -> Result<(), ErrorInfo> {
        let (terms, new) = self.read_metadata()?;
        if std::mem::replace(&mut self.terms, terms) != terms {
            self.context.send(self.context.push(op::SUBSCRIBE_OPEN, &terms)).await;
        }
        for (index, id) in new {
            let (commands, inbox) = mpsc::channel(QUEUED_MAX);
            self.partitions.insert(index, commands);
            self.tasks.spawn(partition::run(self.context.clone(), index, id, inbox));
        }
        Ok(())
    }

    async fn on_frame(&self, frame: Frame) -> Result<(), ErrorInfo> {
        match frame.opcode {
            op::SUBSCRIBE_CREDIT => {
                for credit in parse::<SubscribeCredit>(&frame)?.partitions {
                    self.command(credit.partition, Command::Credit(credit)).await;
                }
            }
            op::SUBSCRIBE_ACK => {
                let SubscribeAck { partition, ranges, .. } = parse(&frame)?;
                let ranges = ranges.into_iter().map(partition::ack_range).collect::<Result<_, _>>()?;
                if !self.command(partition, Command::Ack(frame.request_id, ranges)).await {
                    self.context.send(frame.error_answer(&partition::not_served(partition))).await;
                }
            }
            _ => self.context.send(unknown_opcode(&frame)).await,
        }
        Ok(())
    }

    /// Returns false if the stream does not serve the partition.
    async fn command(&self, partition: u32, command: Command) -> bool {
        match self.partitions.get(&partition) {
            Some(commands) => commands.send(command).await.is_ok(),
            None => false,
        }
    }
}
