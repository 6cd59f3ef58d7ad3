//! The `Subscribe` stream to one gateway.

use std::sync::Arc;
use std::time::{Duration, Instant};

use esker_types::Frame;
use esker_types::opcode::client as op;
use esker_wire::batch::DecodeLimits;
use esker_wire::native::{
    OffsetRange, SubscribeAck, SubscribeAcked, SubscribeOpen, SubscribeOpened, SubscribePartitions,
};
use quinn::SendStream;
use tokio::sync::mpsc;

use super::decode::{Decoded, decode};
use crate::cluster::Cluster;
use crate::error::{Error, RemoteError};
use crate::stream::write_frame;

/// The gateway sends a frame every second.
const SILENCE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) enum Event {
    Opened(SubscribeOpened),
    Partitions(SubscribePartitions),
    Delivered(Decoded),
    Revoked(SubscribeAck),
    /// The id of the request, and the offsets that were refused.
    Acked(u64, Result<Vec<OffsetRange>, Error>),
    /// The last event.
    Ended(Option<Error>),
}

pub(super) struct Link {
    pub id: u64,
    pub server: String,
    pub cluster: Arc<Cluster>,
    pub limits: DecodeLimits,
    pub events: mpsc::Sender<(u64, Event)>,
}

/// Resets the stream unless it was finished. The gateway must not take an aborted consumer for one that left.
struct Sending(Option<SendStream>);

impl Drop for Sending {
    fn drop(&mut self) {
        if let Some(stream) = &mut self.0 {
            _ = stream.reset(crate::stream::NO_MORE);
        }
    }
}

impl Link {
    /// Sends `outgoing` until it is closed, which makes the consumer leave.
    pub(super) async fn run(self, open: SubscribeOpen, outgoing: mpsc::UnboundedReceiver<Frame>) {
        let error = self.exchange(open, outgoing).await.err();
        _ = self.events.send((self.id, Event::Ended(error))).await;
    }

    async fn exchange(&self, open: SubscribeOpen, mut outgoing: mpsc::UnboundedReceiver<Frame>) -> Result<(), Error> {
        let lost = |reason: String| Error::Unreachable(format!("{}: {reason}", self.server));
        let connection = self.cluster.pool.connection(&self.server, self.id).await?;
        let (send, mut frames) = connection.open_stream().await?;
        let writing = async {
            let (mut sending, mut next) = (Sending(Some(send)), Some(Frame::new(op::SUBSCRIBE_OPEN, 1, &open)));
            while let Some(stream) = &mut sending.0 {
                match next {
                    // The reader gets the reason of a failed write.
                    Some(frame) if write_frame(stream, &frame).await.is_ok() => next = outgoing.recv().await,
                    Some(_) => break,
                    None => {
                        _ = stream.finish();
                        sending.0 = None;
                    }
                }
            }
            std::future::pending().await
        };
        let reading = async {
            loop {
                let heard = connection.heard();
                let Ok(frame) = tokio::time::timeout(SILENCE, frames.next()).await else {
                    self.cluster.give_up_if_silent(&connection, heard);
                    return Err(lost(format!("no response within {SILENCE:?}")));
                };
                let Some(frame) = frame.map_err(|error| lost(error.to_string()))? else { return Ok(()) };
                let malformed = |error: prost::DecodeError| Error::Protocol {
                    server: self.server.clone(),
                    reason: error.to_string(),
                };
                match self.event(&frame).map_err(malformed)? {
                    Some(Event::Ended(Some(error))) => return Err(error),
                    Some(event) => self.events.send((self.id, event)).await.map_err(|_| Error::Closed)?,
                    None => {}
                }
            }
        };
        // Cancel-safe: the stream is not used afterwards.
        tokio::select! {
            biased;
            never = writing => never,
            ended = reading => ended,
        }
    }

    /// None: a frame of a newer gateway.
    fn event(&self, frame: &Frame) -> Result<Option<Event>, prost::DecodeError> {
        Ok(Some(match (frame.opcode, frame.is_error()) {
            (op::SUBSCRIBE_ACK, true) => Event::Acked(frame.request_id, Err(Error::Refused(RemoteError::of(frame)?))),
            (_, true) => Event::Ended(Some(Error::Refused(RemoteError::of(frame)?))),
            (op::SUBSCRIBE_ACK, _) => {
                Event::Acked(frame.request_id, Ok(frame.decode_control::<SubscribeAcked>()?.refused))
            }
            (op::SUBSCRIBE_OPEN, _) => Event::Opened(frame.decode_control()?),
            (op::SUBSCRIBE_PARTITIONS, _) => Event::Partitions(frame.decode_control()?),
            (op::SUBSCRIBE_REVOKE, _) => Event::Revoked(frame.decode_control()?),
            (op::SUBSCRIBE_DELIVER, _) => {
                Event::Delivered(decode(&frame.decode_control()?, frame.payload_bytes(), self.limits, Instant::now()))
            }
            _ => return Ok(None),
        }))
    }
}
