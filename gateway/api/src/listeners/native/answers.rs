use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use esker_gateway_core::partition::Completed;
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::partition::Handle;
use esker_gateway_data::telemetry::usage::Door;
use esker_gateway_data::write::append::Submitted;
use esker_types::error::ErrorInfo;
use esker_types::frame::{FLAG_ANSWER, FLAG_ERROR};
use esker_types::{ErrorCode, Frame, Offset, opcode};
use esker_wire::native::{MirrorAppended, Produced};
use tokio::sync::mpsc;

use super::connection::Client;
use super::frames::FrameWriter;

/// Answers written in one go.
const TOGETHER: usize = 64;

/// An answer that is owed, in the order of the requests.
pub struct Pending {
    request_id: u64,
    arrived: Instant,
    state: State,
    request: Request,
}

#[derive(Clone, Copy)]
enum Request {
    Produce,
    /// With the end of its batches. None: it only reports.
    MirrorAppend(Option<Offset>),
}

enum State {
    Shard(Submitted),
    Error(ErrorInfo),
    /// Told without having been asked: the stream is over.
    Last(ErrorInfo),
}

impl Pending {
    pub fn shard(request_id: u64, submitted: Submitted, arrived: Instant) -> Self {
        Self { request_id, arrived, state: State::Shard(submitted), request: Request::Produce }
    }

    pub fn mirrored(request_id: u64, submitted: Submitted, end: Option<Offset>, arrived: Instant) -> Self {
        Self { request: Request::MirrorAppend(end), ..Self::shard(request_id, submitted, arrived) }
    }

    pub fn error(request_id: u64, error: ErrorInfo) -> Self {
        Self { request_id, arrived: Instant::now(), state: State::Error(error), request: Request::Produce }
    }

    pub fn last(error: ErrorInfo) -> Self {
        Self { state: State::Last(error), ..Self::error(0, ErrorInfo::default()) }
    }

    fn is_ready(&self) -> bool {
        match &self.state {
            State::Shard(Submitted { outcome, .. }) => !outcome.is_empty() || outcome.is_terminated(),
            State::Error(_) | State::Last(_) => true,
        }
    }
}

/// Writes answers in order, those that are ready together. Ends when the client reads no more, or all is answered.
/// Never dropped half-way through a write but with its stream.
pub async fn write(
    client: &Client,
    handle: &Handle,
    mut inbox: mpsc::Receiver<Pending>,
    mut writer: FrameWriter,
    failed: &AtomicBool,
) {
    let (mut frames, mut held) = (Vec::new(), None);
    loop {
        let next = match held.take() {
            Some(next) => Some(next),
            None => inbox.recv().await,
        };
        let Some(next) = next else { break };
        frames.extend(settle(client, handle, next, failed).await);
        while frames.len() < TOGETHER {
            match inbox.try_recv() {
                Ok(ready) if ready.is_ready() => frames.extend(settle(client, handle, ready, failed).await),
                Ok(later) => {
                    held = Some(later);
                    break;
                }
                Err(_) => break,
            }
        }
        if !frames.is_empty() && writer.write_all(&frames).await.is_err() {
            return;
        }
        frames.clear();
    }
    writer.finish();
    // Until the peer has everything: dropping the stream earlier could lose the last answers.
    writer.stopped().await;
}

/// Waits for the outcome. None: the client asked for no answer, or there is nothing to say.
async fn settle(client: &Client, handle: &Handle, pending: Pending, failed: &AtomicBool) -> Option<Frame> {
    let gateway = &client.gateway;
    let Pending { request_id, arrived, state, request } = pending;
    let outcome = match state {
        State::Shard(Submitted { outcome, append_time_ms, amount, .. }) => match outcome.await {
            Ok(Ok(completed)) => Ok((completed, append_time_ms, amount)),
            Ok(Err(refusal)) => Err(refused(gateway, handle, refusal.code, refusal.reason)),
            Err(_) => Err(gateway.cluster.not_owner(handle.id, ErrorCode::Moved)),
        },
        State::Error(error) => Err(error),
        State::Last(error) => {
            failed.store(true, Ordering::Release);
            return Some(error_frame(opcode::client::PRODUCE_OPEN, 0, &error));
        }
    };
    gateway.telemetry.metrics.answered_after(arrived.elapsed());
    match outcome {
        Ok((completed, append_time_ms, amount)) => {
            handle.counters(&gateway.telemetry.usage).taken(Door::Quic, amount);
            client.counters.taken(Door::Quic, amount);
            let Completed { base_offset, duplicate } = completed;
            let log_start = handle.news().log_start;
            let frame = match request {
                Request::Produce => {
                    let answer = Produced { base_offset, append_time_ms, log_start, duplicate };
                    Frame::new(opcode::client::PRODUCE, request_id, &answer)
                }
                Request::MirrorAppend(end) => {
                    let mut answer = MirrorAppended::default();
                    (answer.end, answer.log_start) = (end.unwrap_or(base_offset), log_start);
                    Frame::new(opcode::client::MIRROR_APPEND, request_id, &answer)
                }
            };
            let frame = Frame { flags: FLAG_ANSWER, ..frame };
            (request_id != 0).then_some(frame)
        }
        Err(error) => {
            failed.store(true, Ordering::Release);
            gateway.telemetry.metrics.append_errors.inc();
            (request_id != 0).then(|| error_frame(opcode::client::PRODUCE, request_id, &error))
        }
    }
}

fn refused(gateway: &Gateway, handle: &Handle, code: ErrorCode, reason: String) -> ErrorInfo {
    match code {
        ErrorCode::NotOwner | ErrorCode::Moved | ErrorCode::FencedEpoch | ErrorCode::Fenced => {
            ErrorInfo { message: reason, ..gateway.cluster.not_owner(handle.id, code) }
        }
        _ => ErrorInfo::new(code, reason),
    }
}

pub fn error_frame(opcode: u16, request_id: u64, error: &ErrorInfo) -> Frame {
    Frame { flags: FLAG_ANSWER | FLAG_ERROR, ..Frame::new(opcode, request_id, error) }
}
