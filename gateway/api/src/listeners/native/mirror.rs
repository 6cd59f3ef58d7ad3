//! The `Mirror` stream: batches of another cluster in, acknowledgements out in the same order. It applies backpressure as the
//! `Produce` stream does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use esker_gateway_core::partition::{MIRRORED_BYTES_MAX, Mirrored};
use esker_gateway_data::security::Standing;
use esker_gateway_data::storage::partition::{Handle, MirrorReport};
use esker_gateway_data::write::mirror;
use esker_metadata_core::QuotaKind;
use esker_metadata_core::rights::Operation;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, opcode};
use esker_wire::native::{MirrorAppend, MirrorOpen, MirrorPartition};
use tokio::sync::mpsc;

use super::answers::{self, Pending};
use super::connection::Client;
use super::frames::{FrameReader, FrameWriter, Received, StreamError};
use super::produce::{answer_now, earlier_failed, refuse, refuse_rest, until_gone};
use crate::admin::mirrors;

/// Write, as for a producer, and Alter: a mirror also chooses offsets and moves the log start.
type Permissions = [Standing; 2];

struct Stream {
    id: u64,
    has_appended: bool,
}

pub async fn serve(
    client: &Client,
    open: Frame,
    reader: &mut FrameReader,
    mut writer: FrameWriter,
) -> Result<(), StreamError> {
    let (handle, opened, permissions) = match open_partition(client, &open).await {
        Ok(opened) => opened,
        Err(error) => {
            refuse(&mut writer, &open, &error).await;
            return Ok(());
        }
    };
    if writer.write(&open.answer(&opened)).await.is_err() {
        return Ok(());
    }
    reader.allow(MIRRORED_BYTES_MAX as u32);
    let (pending, inbox) = mpsc::channel(client.gateway.config.append.stream_pipeline as usize);
    let failed = AtomicBool::new(false);
    let writing = answers::write(client, &handle, inbox, writer, &failed);
    let (read, ()) = tokio::join!(take_requests(client, &handle, permissions, reader, pending, &failed), writing);
    read
}

async fn open_partition(
    client: &Client,
    open: &Frame,
) -> Result<(Arc<Handle>, MirrorPartition, Permissions), ErrorInfo> {
    let gateway = &client.gateway;
    let request: MirrorOpen = open.decode_control().map_err(malformed)?;
    let topic = request.partition.as_ref().map_or("", |partition| &partition.topic);
    let permissions = [Operation::Write, Operation::Alter]
        .map(|operation| Standing::new(&gateway.security, &client.principal, operation, topic));
    let is_allowed = |_: &str| permissions.iter().all(|permission| permission.judge().is_ok());
    let record = gateway.cluster.resolve(request.partition.as_ref(), is_allowed).await?;
    let (handle, opened) = mirrors::at_leader(gateway, record.id).await?;
    mirrors::check_accepts_mirror(topic, &opened)?;
    Ok((handle, opened, permissions))
}

/// Reads until the client is done, a request fails, or the partition is gone.
async fn take_requests(
    client: &Client,
    handle: &Arc<Handle>,
    [mut write, mut alter]: Permissions,
    reader: &mut FrameReader,
    pending: mpsc::Sender<Pending>,
    failed: &AtomicBool,
) -> Result<(), StreamError> {
    let mut news = handle.follow();
    let mut stream = Stream { id: handle.mirror_streams.fetch_add(1, Ordering::Relaxed), has_appended: false };
    let last = loop {
        // Cancel-safe: a half-read frame stays in the reader.
        let received = tokio::select! {
            biased;
            received = reader.next() => received?,
            () = until_gone(&mut news) => break client.gateway.cluster.not_owner(handle.id, ErrorCode::Moved),
            denied = write.lost() => break denied,
            denied = alter.lost() => break denied,
        };
        let Some(Received { frame, room }) = received else { return Ok(()) };
        let submitted = match failed.load(Ordering::Acquire) {
            true => Err(earlier_failed()),
            false => submit(client, handle, &frame, &mut stream, [&mut write, &mut alter]).await,
        };
        drop(room);
        match submitted {
            Ok(waiting) => {
                if pending.send(waiting).await.is_err() {
                    return Ok(());
                }
            }
            Err(error) => {
                answer_now(&pending, &frame, error).await;
                return refuse_rest(reader, &pending).await;
            }
        }
    };
    // Closed: the client reads no responses.
    let _ = pending.send(Pending::last(last)).await;
    refuse_rest(reader, &pending).await
}

async fn submit(
    client: &Client,
    handle: &Arc<Handle>,
    frame: &Frame,
    stream: &mut Stream,
    permissions: [&mut Standing; 2],
) -> Result<Pending, ErrorInfo> {
    let (gateway, arrived) = (&client.gateway, Instant::now());
    if frame.opcode != opcode::client::MIRROR_APPEND {
        return Err(ErrorInfo::new(ErrorCode::InvalidRequest, format!("opcode {} on a Mirror stream", frame.opcode)));
    }
    let request: MirrorAppend = frame.decode_control().map_err(malformed)?;
    let mirrored = Mirrored::check(&request, frame.payload_bytes(), stream.id, !stream.has_appended);
    let mirrored = mirrored.map_err(|refusal| ErrorInfo::new(refusal.code, refusal.reason))?;
    client.quota.admit(QuotaKind::ProduceBytes, mirrored.bytes()).await;
    permissions.into_iter().try_for_each(Standing::check)?;
    MirrorReport::update(&mut handle.mirror_report.lock(), gateway.clock.now(), &request);
    let end = (!mirrored.is_report()).then_some(request.end);
    stream.has_appended |= end.is_some();
    let submitted = mirror::submit(&gateway.write, handle, mirrored).await?;
    Ok(Pending::mirrored(frame.request_id, submitted, end, arrived))
}

fn malformed(error: prost::DecodeError) -> ErrorInfo {
    ErrorInfo::new(ErrorCode::InvalidRequest, format!("the request does not parse: {error}"))
}
