//! The port for other nodes: moves asked for by the controller or another gateway, and producer state from a
//! partition's former owner.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use esker_gateway_core::follow::wire::Follow;
use esker_gateway_core::partition::Transfer;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::follow::leader;
use esker_gateway_data::read::open_segments;
use esker_gateway_data::security::audit_log;
use esker_gateway_data::write::shard::Control;
use esker_gateway_data::write::shard::transfers::READY_WAIT;
use esker_gateway_services::coordinators::transactions::Transactions;
use esker_gateway_services::queues::Queues;
use esker_gateway_services::tiering::points::{self, Points};
use esker_net::{BoxFuture, ConnectionCtx, Listener, Service, unknown_opcode};
use esker_types::error::ErrorInfo;
use esker_types::load::GatewayLoad;
use esker_types::moves::{MoveAnswer, MoveRequest, NoteEvents, NotedEvents, TransferAnswer, TransferRequest};
use esker_types::{Epoch, ErrorCode, Frame, PartitionId, Role, SessionId, checksum, opcode};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::kafka::Relayed;
use crate::admin::moves::move_here;

pub struct Internal {
    pub gateway: Arc<Gateway>,
    pub transactions: Transactions,
    pub points: Points,
    pub queues: Queues,
    pub relayed: Relayed,
    /// By connection.
    pub followers: Mutex<HashMap<u64, mpsc::Sender<Follow>>>,
}

impl Service for Internal {
    fn in_order(&self, code: u16) -> bool {
        matches!(code, opcode::gateway::FOLLOW | opcode::gateway::APPEND)
    }

    fn on_close(&self, ctx: &ConnectionCtx) {
        self.followers.lock().remove(&ctx.id);
        self.relayed.close(ctx);
    }

    fn handle<'a>(&'a self, ctx: &'a ConnectionCtx, frame: Frame) -> BoxFuture<'a, Option<Frame>> {
        Box::pin(async move {
            let role = ctx.peer.role;
            let answered = match frame.opcode {
                opcode::gateway::MOVE if matches!(role, Role::Metadata | Role::Gateway | Role::Admin) => {
                    self.hand_over(&frame).await.map(|answer| frame.answer(&answer))
                }
                opcode::gateway::STATE_TRANSFER if role == Role::Gateway => {
                    self.take_over(&frame).await.map(|answer| frame.answer(&answer))
                }
                opcode::CONDITIONS if role != Role::Client => Ok(self.gateway.telemetry.board.answer(&frame)),
                opcode::gateway::OPEN_BYTES if role == Role::Gateway => {
                    decode(&frame).map(|request| frame.answer(&open_segments::own(&self.gateway.read, &request)))
                }
                opcode::gateway::NEXT_RECORDS if role == Role::Gateway => self.next_records(&frame).await,
                opcode::gateway::TRANSACTION if role == Role::Gateway => self.transaction(&frame).await,
                opcode::gateway::FOLLOW if role == Role::Gateway => Err(self.follow(ctx, &frame).await.err()?),
                opcode::gateway::ABORTED if role == Role::Gateway => self.aborted(&frame).await,
                opcode::gateway::UNSPOOL if role == Role::Gateway => self.unspool(&frame).await,
                opcode::STAGE if role == Role::Gateway => self.stage(&frame),
                opcode::gateway::RELAY_OPEN | opcode::gateway::RELAY | opcode::gateway::APPEND
                    if role == Role::Gateway =>
                {
                    self.relayed.handle(ctx, &frame).await.transpose()?
                }
                opcode::gateway::NOTE if role == Role::Gateway => self.note(&frame).await,
                opcode::gateway::CUT if role == Role::Gateway => self.cut(&frame).await,
                opcode::gateway::RECOVERY_POINT if role == Role::Gateway => self.recovery_point(&frame).await,
                opcode::gateway::QUEUE | opcode::gateway::FORWARD if role == Role::Gateway => {
                    self.queues.serve(&frame).await
                }
                opcode::gateway::LOAD if role == Role::Metadata => Ok(frame.answer(&self.load())),
                opcode::gateway::USAGE if role == Role::Gateway => {
                    decode(&frame).map(|request| frame.answer(&self.gateway.telemetry.usage.tell(&request)))
                }
                opcode::gateway::CONSUMED if role == Role::Gateway => {
                    decode(&frame).map(|request| frame.answer(&self.gateway.telemetry.usage.consumed(&request)))
                }
                opcode::gateway::MOVE
                | opcode::gateway::CONSUMED
                | opcode::gateway::STATE_TRANSFER
                | opcode::gateway::OPEN_BYTES
                | opcode::gateway::NEXT_RECORDS
                | opcode::gateway::TRANSACTION
                | opcode::gateway::NOTE
                | opcode::gateway::RELAY_OPEN
                | opcode::gateway::RELAY
                | opcode::gateway::APPEND
                | opcode::gateway::UNSPOOL
                | opcode::STAGE
                | opcode::gateway::FOLLOW
                | opcode::gateway::ABORTED
                | opcode::gateway::CUT
                | opcode::gateway::RECOVERY_POINT
                | opcode::gateway::QUEUE
                | opcode::gateway::FORWARD
                | opcode::gateway::LOAD
                | opcode::gateway::USAGE => {
                    let message = format!("a {} is not allowed to send this request", role.as_str());
                    Err(ErrorInfo::new(ErrorCode::NotAuthorized, message))
                }
                _ => return unknown_opcode(&frame),
            };
            Some(answered.unwrap_or_else(|error| frame.error_answer(&error)))
        })
    }
}

impl Internal {
    /// Until cancelled.
    pub fn serve(self, listener: Listener, cancel: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(esker_net::serve(listener, Arc::new(self), cancel))
    }

    fn load(&self) -> GatewayLoad {
        self.gateway.cluster.meter.measure(&self.gateway.storage.handles, self.gateway.config.append.rate_max.0)
    }

    async fn next_records(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let request = decode(frame)?;
        Ok(frame.answer(&open_segments::own_next_records(&self.gateway.read, request).await))
    }

    async fn follow(&self, ctx: &ConnectionCtx, frame: &Frame) -> Result<(), ErrorInfo> {
        let feed = self
            .followers
            .lock()
            .entry(ctx.id)
            .or_insert_with(|| leader::feed(&self.gateway.read, ctx.tx.clone()))
            .clone();
        feed.send(decode(frame)?).await.map_err(|_| ErrorInfo::new(ErrorCode::ShuttingDown, "the gateway is stopping"))
    }

    async fn aborted(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let list = leader::list_aborted(&self.gateway.read, decode(frame)?).await?;
        Ok(frame.answer(&()).with_payload(prost::Message::encode_to_vec(&list)))
    }

    async fn unspool(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        Ok(frame.answer(&self.gateway.write.spool.unspool(decode(frame)?).await?))
    }

    fn stage(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let staged = self.gateway.write.spool.stage.lock().on_request(self.gateway.clock.now(), frame);
        staged.map(|()| frame.answer(&())).map_err(|error| ErrorInfo::new(ErrorCode::InvalidRequest, error.to_string()))
    }

    async fn cut(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let reports = self.points.serve(decode(frame)?).await?;
        Ok(frame.answer(&()).with_payload(prost::Message::encode_to_vec(&reports)))
    }

    async fn recovery_point(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        Ok(frame.answer(&points::request(&self.gateway, decode(frame)?, false).await?))
    }

    async fn note(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let NoteEvents { partition, batch } = decode(frame)?;
        audit_log::note(&self.gateway.cluster, &self.gateway.write, PartitionId(partition), batch.into()).await?;
        Ok(frame.answer(&NotedEvents {}))
    }

    async fn transaction(&self, frame: &Frame) -> Result<Frame, ErrorInfo> {
        let answer = self.transactions.serve(decode(frame)?).await?;
        Ok(frame.answer(&answer))
    }

    async fn hand_over(&self, frame: &Frame) -> Result<MoveAnswer, ErrorInfo> {
        let request: MoveRequest = decode(frame)?;
        let epoch = (request.epoch != 0).then_some(Epoch(request.epoch));
        let moved =
            move_here(&self.gateway, PartitionId(request.partition), epoch, SessionId(request.to_session)).await?;
        let pause_us = u64::try_from(moved.pause.as_micros()).unwrap_or(u64::MAX);
        Ok(MoveAnswer { epoch: moved.epoch.0, pause_us })
    }

    /// Passes the state on, if there is any, and answers when the partition is ready here.
    async fn take_over(&self, frame: &Frame) -> Result<TransferAnswer, ErrorInfo> {
        let request: TransferRequest = decode(frame)?;
        let partition = PartitionId(request.partition);
        let meant_for_us = || self.gateway.cluster.session() == Some(SessionId(request.to_session));
        if !meant_for_us() {
            return Err(ErrorInfo::new(ErrorCode::NoSuchSession, "the transfer is for another session"));
        }
        if !request.chunk_lens.is_empty() {
            let transfer = Transfer {
                digest: request.digest,
                end_offset: request.end_offset,
                snapshot: chunks(&request, frame.payload_bytes())?,
            };
            self.gateway.write.shards.tell(partition, Control::Transfer { partition, transfer }).await;
            return Ok(TransferAnswer { ready: false, epoch: 0 });
        }
        let ready = tokio::time::timeout(READY_WAIT, self.until_ready(partition)).await;
        let epoch = ready.ok().filter(|_| meant_for_us());
        Ok(TransferAnswer { ready: epoch.is_some(), epoch: epoch.map_or(0, |epoch| epoch.0) })
    }

    async fn until_ready(&self, partition: PartitionId) -> Epoch {
        loop {
            // The news that it is ours may still be on its way.
            let Some(handle) = self.gateway.storage.handles.get(partition) else {
                tokio::time::sleep(Duration::from_micros(500)).await;
                continue;
            };
            let mut news = handle.follow();
            let settled = news.wait_for(|news| news.gone || news.is_ready()).await.map(|news| *news);
            if let Ok(news) = settled
                && news.is_ready()
            {
                return news.epoch;
            }
            tokio::time::sleep(Duration::from_micros(500)).await;
        }
    }
}

fn decode<M: prost::Message + Default>(frame: &Frame) -> Result<M, ErrorInfo> {
    frame
        .decode_control()
        .map_err(|e| ErrorInfo::new(ErrorCode::InvalidRequest, format!("the request does not parse: {e}")))
}

fn chunks(request: &TransferRequest, mut payload: Bytes) -> Result<Vec<Bytes>, ErrorInfo> {
    let broken = || ErrorInfo::new(ErrorCode::InvalidRequest, "the transfer's payload does not match its header");
    let total: u64 = request.chunk_lens.iter().map(|len| u64::from(*len)).sum();
    if total != payload.len() as u64 || checksum::crc32c(&payload) != request.payload_crc {
        return Err(broken());
    }
    Ok(request.chunk_lens.iter().map(|len| payload.split_to(*len as usize)).collect())
}
