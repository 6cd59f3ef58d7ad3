//! The `Produce` stream: batches in, acknowledgements out in the same order.
//!
//! One task reads and hands batches to the shard, another writes answers. The reader takes room for each batch in the
//! partition and in the gateway before it hands it on; while there is none it does not read, and QUIC's flow control
//! makes the client wait, on this stream alone.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use esker_gateway_data::security::Standing;
use esker_gateway_data::storage::partition::{Handle, News};
use esker_gateway_data::write::append::{self, Terms};
use esker_metadata_core::QuotaKind;
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, opcode};
use esker_wire::native::{ProduceOpen, ProduceOpened};
use tokio::sync::{mpsc, watch};

use super::answers::{self, Pending};
use super::connection::Client;
use super::frames::{FrameReader, FrameWriter, Received, StreamError};
use super::read::RECOVERY_WAIT;
use crate::admin::producers;

/// After a failure, the client is given this long to see it and end the stream.
const LAST_WORDS: Duration = Duration::from_secs(1);
const WAIT_UNDER_PRESSURE: Duration = Duration::from_millis(100);

pub async fn serve(
    client: &Client,
    open: Frame,
    reader: &mut FrameReader,
    mut writer: FrameWriter,
) -> Result<(), StreamError> {
    let gateway = &client.gateway;
    let (handle, terms, mut standing) = match open_partition(client, &open).await {
        Ok(opened) => opened,
        Err(error) => {
            refuse(&mut writer, &open, &error).await;
            return Ok(());
        }
    };
    let opened = ProduceOpened {
        topic_id: handle.topic.0.to_vec(),
        epoch: handle.news().epoch.0,
        batch_bytes_max: handle.rules().bytes_max,
        window_bytes: u32::try_from(gateway.config.append.partition_inflight.0).unwrap_or(u32::MAX),
    };
    if writer.write(&open.answer(&opened)).await.is_err() {
        return Ok(());
    }
    let (pending, inbox) = mpsc::channel(gateway.config.append.stream_pipeline as usize);
    let failed = AtomicBool::new(false);
    let writing = answers::write(client, &handle, inbox, writer, &failed);
    // Both end together: the reader drops `pending` at its end, and the writer ends when all is answered. If the writer
    // ends first, the client reads no answers any more and `pending` is closed. Dropping this future drops both.
    let (read, ()) =
        tokio::join!(take_batches(client, (&handle, &terms), &mut standing, reader, pending, &failed), writing);
    read
}

async fn open_partition(client: &Client, open: &Frame) -> Result<(Arc<Handle>, Terms, Standing), ErrorInfo> {
    let request: ProduceOpen = open
        .decode_control()
        .map_err(|e| ErrorInfo::new(ErrorCode::InvalidRequest, format!("PRODUCE_OPEN does not parse: {e}")))?;
    let topic = request.partition.as_ref().map_or("", |partition| &partition.topic);
    let standing = Standing::new(&client.gateway.security, &client.principal, Operation::Write, topic);
    let record = client.gateway.cluster.resolve(request.partition.as_ref(), |_| standing.judge().is_ok()).await?;
    let handle = client.gateway.cluster.owned(record.id).await?;
    // Before that its core would refuse every batch; the client has nothing better to do than to wait here.
    client.gateway.cluster.recovered(&handle, RECOVERY_WAIT).await?;
    let id = request.transactional_id;
    if id.is_empty() {
        return Ok((handle, Terms::default(), standing));
    }
    producers::check_transactional(client.caller(), &id)?;
    Ok((handle, Terms { transaction: Some((id.into(), true)), ..Terms::default() }, standing))
}

/// Reads until the client is done, something fails, or the partition is gone.
async fn take_batches(
    client: &Client,
    (handle, terms): (&Arc<Handle>, &Terms),
    standing: &mut Standing,
    reader: &mut FrameReader,
    pending: mpsc::Sender<Pending>,
    failed: &AtomicBool,
) -> Result<(), StreamError> {
    let mut news = handle.follow();
    loop {
        reader.allow(handle.rules().bytes_max);
        // Cancel-safe: a half-read frame stays in the reader.
        let received = tokio::select! {
            biased;
            received = reader.next() => received?,
            () = until_gone(&mut news) => {
                // Idle producers learn of the move too; whatever is under way is answered by the shard.
                let moved = client.gateway.cluster.not_owner(handle.id, ErrorCode::Moved);
                let _ = pending.send(Pending::last(moved)).await;
                return refuse_rest(reader, &pending).await;
            }
            refused = standing.lost() => {
                let _ = pending.send(Pending::last(refused)).await;
                return refuse_rest(reader, &pending).await;
            }
        };
        let Some(Received { frame, room }) = received else { return Ok(()) };
        if failed.load(Ordering::Acquire) {
            answer_now(&pending, &frame, earlier_failed()).await;
            return refuse_rest(reader, &pending).await;
        }
        client.quota.admit(QuotaKind::ProduceBytes, frame.payload_len()).await;
        if let Err(refused) = standing.check() {
            answer_now(&pending, &frame, refused).await;
            return refuse_rest(reader, &pending).await;
        }
        match submit(client, handle, &frame, terms.clone()).await {
            Ok(Some(waiting)) => {
                // Our part of the connection's budget is over: the batch is accounted for in the partition now.
                drop(room);
                if pending.send(waiting).await.is_err() {
                    return Ok(());
                }
            }
            Ok(None) => return Ok(()),
            Err(error) => {
                answer_now(&pending, &frame, error).await;
                drop((frame, room));
                return refuse_rest(reader, &pending).await;
            }
        }
    }
}

pub(super) async fn until_gone(news: &mut watch::Receiver<News>) {
    // An error means the same: the handle is gone.
    drop(news.wait_for(|news| news.gone || news.deleted).await);
}

/// Checks a batch and hands it to its shard. None: the gateway is stopping.
async fn submit(
    client: &Client,
    handle: &Arc<Handle>,
    frame: &Frame,
    terms: Terms,
) -> Result<Option<Pending>, ErrorInfo> {
    let gateway = &client.gateway;
    let arrived = Instant::now();
    if frame.opcode != opcode::client::PRODUCE {
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, format!("opcode {} on a Produce stream", frame.opcode)));
    }
    // Cancel-safe: a batch that still waits has not reached its shard.
    let submitted = tokio::select! {
        biased;
        submitted = append::submit(&gateway.write, handle, frame.payload_bytes(), terms) => submitted,
        // A producer without acks would not send it again.
        error = memory_is_short(client), if frame.request_id != 0 => return Err(error),
    };
    match submitted {
        Ok(submitted) => Ok(Some(Pending::shard(frame.request_id, submitted, arrived))),
        Err(refused) if refused.error.error_code() == Some(ErrorCode::ShuttingDown) => Ok(None),
        Err(refused) => Err(refused.error),
    }
}

/// Further batches pile up in QUIC's buffers behind one that waits. Under memory pressure they must wait in the client instead.
async fn memory_is_short(client: &Client) -> ErrorInfo {
    tokio::time::sleep(WAIT_UNDER_PRESSURE).await;
    // The sender lives as long as the gateway.
    drop(client.gateway.storage.memory.pressure.subscribe().wait_for(|is_short| *is_short).await);
    client.gateway.telemetry.metrics.memory_rejected_batches.inc();
    ErrorInfo::new(ErrorCode::TimedOutBefore, "the gateway is short of memory: send the batch again")
}

/// Nothing more is appended; frames that are under way are answered, so that the client knows.
pub(super) async fn refuse_rest(reader: &mut FrameReader, pending: &mpsc::Sender<Pending>) -> Result<(), StreamError> {
    while let Ok(Some(received)) = reader.next_within(LAST_WORDS).await {
        answer_now(pending, &received.frame, earlier_failed()).await;
    }
    reader.stop(ErrorCode::EarlierBatchFailed as u32);
    Ok(())
}

pub(super) fn earlier_failed() -> ErrorInfo {
    ErrorInfo::new(ErrorCode::EarlierBatchFailed, "an earlier batch of this stream failed; open another stream")
}

pub(super) async fn answer_now(pending: &mpsc::Sender<Pending>, frame: &Frame, error: ErrorInfo) {
    // Closed: the client reads no answers.
    let _ = pending.send(Pending::error(frame.request_id, error)).await;
}

pub(super) async fn refuse(writer: &mut FrameWriter, open: &Frame, error: &ErrorInfo) {
    // A client that is gone needs no answer.
    let _ = writer.write(&open.error_answer(error)).await;
    writer.finish();
    writer.stopped().await;
}
