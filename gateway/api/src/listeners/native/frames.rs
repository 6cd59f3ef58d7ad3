//! Frames on QUIC streams.
//!
//! The reader takes room for a large frame from the connection's ingress budget before it collects it: a client that
//! announces much and sends little holds nothing but its own budget.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use esker_types::frame::{Chunks, FRAME_HEADER_LEN};
use esker_types::{Frame, FrameError, FrameLimits};

/// Frames up to this size take nothing from the ingress budget: calls and small batches.
const SMALL_FRAME: usize = 64 << 10;
/// Least room asked for when the buffer is full.
const READ_CHUNK: usize = 64 << 10;
/// Most streams carry only one small request.
const FIRST_CHUNK: usize = 1 << 10;
/// Limits of one [`FrameWriter::write_some`]: its parts, and the bytes of small parts that are joined.
const PARTS_MAX: usize = 256;
const JOINED_MAX: usize = 32 << 10;
/// Packets' worth of a stream that are taken at once: each time costs a look at the connection, which its task holds most
/// of the time when it is busy.
const CHUNKS: usize = 8;

/// Why no further frame comes from a stream.
#[derive(Debug, thiserror::Error)]
pub enum StreamError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("the stream ended inside a frame")]
    Truncated,
    #[error("no frame within {0:?}")]
    Deadline(Duration),
    #[error("the stream broke: {0}")]
    Read(#[from] quinn::ReadError),
}

/// A frame with the share of the connection's ingress budget that it uses until it is answered.
#[derive(Debug)]
pub struct Received {
    pub frame: Frame,
    pub room: Option<OwnedSemaphorePermit>,
}

/// What one connection may hold in frames that are collected or unanswered.
#[derive(Clone)]
pub struct Ingress {
    room: Arc<Semaphore>,
    most: usize,
}

impl Ingress {
    pub fn new(bytes: usize) -> Self {
        let most = bytes.min(u32::MAX as usize).min(Semaphore::MAX_PERMITS);
        Self { room: Arc::new(Semaphore::new(most)), most }
    }

    /// A frame that is larger than all there is takes all of it, and so comes alone.
    async fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let permits = u32::try_from(bytes.min(self.most)).unwrap_or(u32::MAX);
        self.room.clone().acquire_many_owned(permits).await.ok()
    }
}

pub struct FrameReader {
    stream: quinn::RecvStream,
    chunks: Chunks,
    buffer: BytesMut,
    limits: FrameLimits,
    ingress: Ingress,
}

impl FrameReader {
    pub fn new(stream: quinn::RecvStream, limits: FrameLimits, ingress: Ingress) -> Self {
        Self { stream, chunks: Chunks::default(), buffer: BytesMut::with_capacity(FIRST_CHUNK), limits, ingress }
    }

    /// From now on frames may hold a payload of so many bytes, if that is more than they may anyway.
    pub fn allow(&mut self, payload: u32) {
        self.limits.frame_max = self.limits.frame_max.max(payload.saturating_add(self.limits.control_max));
    }

    /// From now on other frames come.
    pub fn expect(&mut self, limits: FrameLimits) {
        self.limits = limits;
    }

    /// The next frame; none when the peer finished the stream between frames.
    ///
    /// Not cancel-safe against the ingress permit of a half-read frame being given back, which is harmless: bytes
    /// already read stay in the buffer and the next call goes on with them.
    pub async fn next(&mut self) -> Result<Option<Received>, StreamError> {
        let mut room = None;
        loop {
            if let Some(total) = self.announced()? {
                if total > SMALL_FRAME && room.is_none() {
                    room = self.ingress.take(total).await;
                    // Within the client's own budget; what it does not send is never touched.
                    self.buffer.reserve(total.saturating_sub(self.buffer.len()));
                }
                if self.buffer.len() >= total {
                    let frame = Frame::decode(&mut self.buffer, self.limits)?;
                    if total > 4 * READ_CHUNK {
                        // Otherwise an idle stream would keep the frame's allocation.
                        self.buffer = BytesMut::from(&self.buffer[..]);
                    }
                    return Ok(frame.map(|frame| Received { frame, room }));
                }
            }
            if self.buffer.capacity() == self.buffer.len() {
                self.buffer.reserve(READ_CHUNK);
            }
            if self.chunks.feed(&mut self.buffer) {
                continue;
            }
            let mut chunks = [const { Bytes::new() }; CHUNKS];
            match self.stream.read_chunks(&mut chunks).await? {
                Some(read) => self.chunks.push(&mut chunks[..read]),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(StreamError::Truncated),
            }
        }
    }

    /// The same with a deadline, for frames that a well-behaved peer sends at once.
    pub async fn next_within(&mut self, deadline: Duration) -> Result<Option<Received>, StreamError> {
        tokio::time::timeout(deadline, self.next()).await.map_err(|_| StreamError::Deadline(deadline))?
    }

    /// Tells the peer to send no more on this stream.
    pub fn stop(&mut self, code: u32) {
        // An error means that the stream is over already.
        let _ = self.stream.stop(code.into());
    }

    /// Length of the frame at the front, once its header is there and within the limits.
    fn announced(&mut self) -> Result<Option<usize>, StreamError> {
        let Some(head) = self.buffer.first_chunk::<FRAME_HEADER_LEN>() else { return Ok(None) };
        let total = FRAME_HEADER_LEN + u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize;
        if total > FRAME_HEADER_LEN + self.limits.frame_max as usize {
            // Decoding checks the limits before anything else, and so names what is wrong.
            Frame::decode(&mut self.buffer, self.limits)?;
            return Err(FrameError::Crc.into());
        }
        Ok(Some(total))
    }
}

/// Writes frames without copying payloads.
pub struct FrameWriter {
    stream: quinn::SendStream,
    head: BytesMut,
}

impl FrameWriter {
    pub fn new(stream: quinn::SendStream) -> Self {
        Self { stream, head: BytesMut::new() }
    }

    /// Not cancel-safe: a frame may be cut off. Only for tasks that write and do nothing else.
    pub async fn write(&mut self, frame: &Frame) -> Result<(), quinn::WriteError> {
        self.write_all(std::slice::from_ref(frame)).await
    }

    /// Several frames in one go, so that small answers share packets. Not cancel-safe either.
    pub async fn write_all(&mut self, frames: &[Frame]) -> Result<(), quinn::WriteError> {
        let mut chunks: Vec<Bytes> = Vec::with_capacity(frames.len() + 1);
        for frame in frames {
            frame.encode_head(&mut self.head);
            if frame.payload.iter().any(|part| !part.is_empty()) {
                chunks.push(self.head.split().freeze());
                chunks.extend(frame.payload.iter().filter(|part| !part.is_empty()).cloned());
            }
        }
        if !self.head.is_empty() {
            chunks.push(self.head.split().freeze());
        }
        self.stream.write_all_chunks(&mut chunks).await
    }

    /// Writes as much as flow control allows, and returns its size. Cancel-safe.
    ///
    /// QUIC keeps what it was given until the peer acknowledges it. With `copies`, that does not keep `parts` in memory.
    pub async fn write_some(
        &mut self,
        parts: impl Iterator<Item = Bytes>,
        copies: bool,
    ) -> Result<usize, quinn::WriteError> {
        let mut parts: Vec<Bytes> = parts.take(PARTS_MAX).collect();
        if !copies {
            return Ok(self.stream.write_chunks(&mut parts).await?.bytes);
        }
        let mut bytes = 0;
        let fits = |part: &&Bytes| {
            bytes += part.len();
            bytes <= JOINED_MAX
        };
        match (parts.iter().take_while(fits).count(), parts.first()) {
            (0 | 1, Some(first)) => self.stream.write(first).await,
            (count, _) => self.stream.write(&parts[..count].concat()).await,
        }
    }

    /// Waits until flow control allows a write. Cancel-safe.
    pub async fn writable(&mut self) -> Result<(), quinn::WriteError> {
        self.stream.write(&[]).await.map(drop)
    }

    /// Aborts the stream. The peer discards an incomplete frame.
    pub fn reset(&mut self) {
        // An error means that the stream is over already.
        let _ = self.stream.reset(0u32.into());
    }

    /// Ends the stream in good order: all that was written still arrives.
    pub fn finish(&mut self) {
        // An error means that the peer stopped it already.
        let _ = self.stream.finish();
    }

    /// Resolves when the peer has everything, or wants no more.
    pub async fn stopped(&mut self) {
        let _ = self.stream.stopped().await;
    }
}
