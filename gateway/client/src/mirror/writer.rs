//! The `Mirror` stream of one partition.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_types::error::ErrorInfo;
use esker_types::{ErrorCode, Frame, opcode};
use esker_wire::native::{MirrorAppend, MirrorAppended, MirrorOpen, MirrorPartition};
use quinn::SendStream;

use crate::backoff::Backoff;
use crate::client::Client;
use crate::cluster::{Cluster, Owner};
use crate::error::{Error, RemoteError};
use crate::stream::{FrameReader, write_frame};

/// After this time without a response, other gateways are asked whether the leader has changed.
const SILENCE: Duration = Duration::from_secs(1);

/// Appends batches of another cluster to one partition of a mirror topic, at their original offsets.
///
/// Requests are pipelined: call [`MirrorWriter::send`] up to [`MirrorWriter::IN_FLIGHT_MAX`] times, and [`MirrorWriter::acked`]
/// once for each. Nothing is retried. After any error, some prefix of the batches in flight is in the log: open another writer and
/// continue at its [`MirrorPartition::end`].
#[derive(Debug)]
pub struct MirrorWriter {
    cluster: Arc<Cluster>,
    topic: String,
    partition: u32,
    leader: Owner,
    send: SendStream,
    frames: FrameReader,
    opened: MirrorPartition,
    sent: u64,
    acked: u64,
}

impl Client {
    /// Opens a stream to the partition's leader, with retries until the call timeout. `topic_id` is the id in this cluster.
    /// Requires Write and Alter on the topic.
    ///
    /// # Errors
    /// `PolicyViolation` unless the topic is in state `Following` or `Promoting`. Just after a change of state, the leader can
    /// still be in the previous one.
    pub async fn mirror_writer(&self, topic: &str, topic_id: &[u8], partition: u32) -> Result<MirrorWriter, Error> {
        let (cluster, request) = (&self.cluster, super::open(topic, topic_id, partition));
        let deadline = Instant::now() + cluster.pool.config.call_timeout;
        let mut backoff = Backoff::new(u64::from(partition));
        loop {
            let error = match cluster.owner(topic, partition).await {
                Ok(Some(leader)) => {
                    let opened = tokio::select! {
                        biased;
                        opened = MirrorWriter::open(cluster, topic, partition, &leader, &request) => opened,
                        () = cluster.replaced(topic, partition, &leader, SILENCE) => Err(interrupted("the leader changed")),
                        () = tokio::time::sleep_until(deadline.into()) => Err(interrupted("the leader did not respond in time")),
                    };
                    match opened {
                        Ok(writer) => return Ok(writer),
                        Err(error) => learn(cluster, topic, partition, &leader, error),
                    }
                }
                Ok(None) => {
                    let reason = format!("{topic}/{partition} currently has no leader");
                    Error::Refused(ErrorInfo::new(ErrorCode::NotOwner, reason).into())
                }
                Err(error) => error,
            };
            if !error.retryable() || Instant::now() + backoff.peek() >= deadline {
                return Err(error);
            }
            backoff.wait().await;
        }
    }
}

impl MirrorWriter {
    /// Requests that can be in flight.
    pub const IN_FLIGHT_MAX: usize = 64;
    /// Bytes of batches in one request. A single batch can be larger, up to [`MirrorWriter::BATCH_BYTES_MAX`].
    pub const REQUEST_BYTES_MAX: usize = 8 << 20;
    /// The largest batch. The topic's `max.message.bytes` does not apply: the source may have had a higher one.
    pub const BATCH_BYTES_MAX: usize = 50 << 20;

    async fn open(
        cluster: &Arc<Cluster>,
        topic: &str,
        partition: u32,
        leader: &Owner,
        request: &MirrorOpen,
    ) -> Result<Self, Error> {
        let server = &leader.addresses[0];
        let connection = cluster.pool.connection(server, u64::from(partition)).await?;
        let (mut send, mut frames) = connection.open_stream().await?;
        write_frame(&mut send, &Frame::new(opcode::client::MIRROR_OPEN, 1, request)).await.map_err(interrupted)?;
        let opened = response(server, &mut frames).await?;
        let (cluster, topic, leader) = (cluster.clone(), topic.to_owned(), leader.clone());
        Ok(Self { cluster, topic, partition, leader, send, frames, opened, sent: 0, acked: 0 })
    }

    /// The partition when the stream was opened. The first request expects its `end`.
    pub fn opened(&self) -> &MirrorPartition {
        &self.opened
    }

    /// Requests that were sent and not acknowledged.
    pub fn in_flight(&self) -> usize {
        (self.sent - self.acked) as usize
    }

    /// Sends `batches`, which are concatenated as in a Kafka fetch response. Waits while the leader applies backpressure, a quota
    /// or the disk throttle. Not cancel safe: drop the writer after a cancelled call.
    ///
    /// Send a request at least every 30 s, if necessary without batches: after 60 s the leader raises a condition.
    pub async fn send(&mut self, request: &MirrorAppend, batches: Bytes) -> Result<(), Error> {
        if self.in_flight() >= Self::IN_FLIGHT_MAX {
            return Err(Error::Config(format!("{} mirror requests are in flight: wait for one", self.in_flight())));
        }
        self.sent += 1;
        let frame = Frame::new(opcode::client::MIRROR_APPEND, self.sent, request).with_payload(batches);
        let written = tokio::select! {
            biased;
            written = write_frame(&mut self.send, &frame) => written,
            () = self.cluster.replaced(&self.topic, self.partition, &self.leader, SILENCE) => {
                return Err(interrupted("the leader changed"));
            }
        };
        match written {
            Ok(()) => Ok(()),
            // The leader stops the stream after an error, and the responses have the reason.
            Err(_) => loop {
                self.acked().await?;
            },
        }
    }

    /// Waits for the response to the oldest request in flight. Without one it waits until the stream ends, for example because the
    /// leader changed. Cancel safe.
    ///
    /// # Errors
    /// `Precondition` if the log does not end at `expected_end`, or has an open transaction. `PolicyViolation` if the topic no
    /// longer accepts the mirror. `InvalidBatch` and similar codes for a batch that is damaged or out of order.
    pub async fn acked(&mut self) -> Result<MirrorAppended, Error> {
        let waiting = self.in_flight() > 0;
        let appended = tokio::select! {
            biased;
            appended = response(&self.leader.addresses[0], &mut self.frames) => appended,
            () = self.cluster.replaced(&self.topic, self.partition, &self.leader, SILENCE), if waiting => {
                Err(interrupted("the leader changed"))
            }
        };
        self.acked += u64::from(waiting);
        appended.map_err(|error| learn(&self.cluster, &self.topic, self.partition, &self.leader, error))
    }
}

async fn response<M: prost::Message + Default>(server: &str, frames: &mut FrameReader) -> Result<M, Error> {
    let frame = frames.next().await.map_err(interrupted)?.ok_or_else(|| interrupted("the gateway ended the stream"))?;
    let malformed =
        |error: prost::DecodeError| Error::Protocol { server: server.to_owned(), reason: error.to_string() };
    match frame.is_error() {
        true => Err(Error::Refused(RemoteError::of(&frame).map_err(malformed)?)),
        false => frame.decode_control().map_err(malformed),
    }
}

/// Updates the cached leader after an error.
fn learn(cluster: &Cluster, topic: &str, partition: u32, leader: &Owner, error: Error) -> Error {
    let hint = if let Error::Refused(remote) = &error { remote.owner.as_ref() } else { None };
    if !cluster.learn_hint(topic, partition, hint) && error.retryable() {
        cluster.forget_owner(topic, partition, leader.epoch);
    }
    error
}

fn interrupted(reason: impl std::fmt::Display) -> Error {
    Error::Interrupted { what: "mirror append", reason: reason.to_string(), may_have_applied: true }
}
