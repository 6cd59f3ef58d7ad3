//! Answers on TCP: lists of buffers, written together without copying them.

use std::collections::VecDeque;
use std::io::IoSlice;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::Instant;

const HELD_MAX: usize = 16 << 10;
/// How long a consumer may read nothing while others wait for memory.
const STALL_MAX: Duration = Duration::from_secs(2);

/// Buffers that lie one behind the other.
#[derive(Debug)]
pub struct Parts {
    parts: VecDeque<Bytes>,
    left: usize,
}

impl Parts {
    pub fn new(parts: Vec<Bytes>) -> Self {
        let left = parts.iter().map(Bytes::len).sum();
        Self { parts: parts.into_iter().filter(|part| !part.is_empty()).collect(), left }
    }
}

impl Buf for Parts {
    fn remaining(&self) -> usize {
        self.left
    }

    fn chunk(&self) -> &[u8] {
        self.parts.front().map_or(&[], |part| part)
    }

    fn chunks_vectored<'a>(&'a self, into: &mut [IoSlice<'a>]) -> usize {
        let filled = into.iter_mut().zip(&self.parts).map(|(slot, part)| *slot = IoSlice::new(part));
        filled.count()
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.left, "no more can be sent than is there");
        self.left -= count;
        while let Some(front) = self.parts.front_mut().filter(|_| count > 0) {
            let here = count.min(front.len());
            front.advance(here);
            count -= here;
            if front.is_empty() {
                self.parts.pop_front();
            }
        }
    }
}

/// Writes all of it. False: the connection broke, or the client took nothing for `patience`.
pub async fn send<W: AsyncWrite + Unpin>(stream: &mut W, parts: Vec<Bytes>, patience: Duration) -> bool {
    send_records(stream, parts, patience, || false).await
}

/// Like [`send`]. While other consumers wait for the memory of `parts`, the client must not stall, and has `patience` for all.
async fn send_records<W: AsyncWrite + Unpin>(
    stream: &mut W,
    parts: Vec<Bytes>,
    patience: Duration,
    is_memory_short: impl Fn() -> bool,
) -> bool {
    let (mut parts, began) = (Parts::new(parts), Instant::now());
    let mut progress = began;
    while parts.has_remaining() {
        if began.elapsed() >= patience && is_memory_short() {
            return false;
        }
        match tokio::time::timeout(patience.min(STALL_MAX), stream.write_buf(&mut parts)).await {
            Ok(Ok(written)) if written > 0 => progress = Instant::now(),
            Err(_) if progress.elapsed() < patience && !is_memory_short() => {}
            _ => return false,
        }
    }
    // TLS keeps a last record back until it is told to go.
    matches!(tokio::time::timeout(patience, stream.flush()).await, Ok(Ok(())))
}

/// Holds back small responses while the next one is ready too, so that they share a system call and a packet.
pub struct Outbox<W> {
    stream: W,
    patience: Duration,
    held: Vec<Bytes>,
    held_bytes: usize,
}

impl<W: AsyncWrite + Unpin> Outbox<W> {
    pub fn new(stream: W, patience: Duration) -> Self {
        Self { stream, patience, held: Vec::new(), held_bytes: 0 }
    }

    /// Queues a response, and sends it unless it is small and `may_wait`. False: as for [`send`].
    pub async fn push(&mut self, parts: Vec<Bytes>, may_wait: bool) -> bool {
        self.held_bytes += parts.iter().map(Bytes::len).sum::<usize>();
        self.held.extend(parts);
        (may_wait && self.held_bytes < HELD_MAX) || self.flush().await
    }

    /// Sends a fetch response. False: as for [`send_records`].
    pub async fn push_records(&mut self, parts: Vec<Bytes>, is_memory_short: impl Fn() -> bool) -> bool {
        self.flush().await && send_records(&mut self.stream, parts, self.patience, is_memory_short).await
    }

    /// False: as for [`send`].
    pub async fn flush(&mut self) -> bool {
        self.held_bytes = 0;
        self.held.is_empty() || send(&mut self.stream, std::mem::take(&mut self.held), self.patience).await
    }

    /// Awaits `work`. If it is not ready at once, the held responses are sent first. None: that failed.
    pub async fn flush_before<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        match futures_util::poll!(&mut work) {
            Poll::Ready(done) => Some(done),
            Poll::Pending if self.flush().await => Some(work.await),
            Poll::Pending => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;

    #[tokio::test]
    async fn parts_arrive_in_order_through_a_narrow_pipe() {
        let (mut client, mut server) = tokio::io::duplex(5);
        let parts: Vec<Bytes> = (0u8..20).map(|n| Bytes::from(vec![n; usize::from(n)])).collect();
        let all = parts.concat();
        let sending = tokio::spawn(async move { send(&mut server, parts, Duration::from_secs(5)).await });
        let mut got = Vec::new();
        client.read_to_end(&mut got).await.expect("reads");
        assert!(sending.await.expect("ran"));
        assert_eq!(got, all);
    }

    #[tokio::test]
    async fn a_response_is_held_only_while_no_wait_follows() {
        let mut outbox = Outbox::new(Vec::new(), Duration::from_secs(5));
        assert!(outbox.push(vec![Bytes::from_static(b"a")], true).await);
        assert_eq!(outbox.flush_before(async { 1 }).await, Some(1));
        assert!(outbox.push(vec![Bytes::from_static(b"b")], true).await);
        assert_eq!(outbox.stream, b"");
        assert_eq!(outbox.flush_before(tokio::task::yield_now()).await, Some(()));
        assert_eq!(outbox.stream, b"ab");
        assert!(outbox.push(vec![vec![0; HELD_MAX].into()], true).await);
        assert_eq!(outbox.stream.len(), 2 + HELD_MAX);
    }

    #[tokio::test]
    async fn a_client_that_never_reads_is_given_up() {
        let (_client, mut server) = tokio::io::duplex(5);
        assert!(!send(&mut server, vec![Bytes::from_static(&[0; 100])], Duration::from_millis(20)).await);
    }
}
