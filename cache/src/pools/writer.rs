//! Writes fetched blocks to the SSD tier. No consumer waits for it.
//!
//! The library silently drops what does not fit its write buffer. After a restart it also ignores the rest of a file from the first
//! block that two threads submitted out of order. One task therefore submits all blocks, a buffer at a time.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::block::{BLOCK_MAX, Block, BlockKey};
use super::budget::{Budget, Reservation};
use super::disk::low_space;
use super::erase::Eraser;
use super::tiers::{Built, Tiers, buffer_bytes, guarded, write_failed};

/// Blocks that can wait, at about 100 bytes each.
const QUEUED_MAX: usize = 16_384;
/// The library adds a header to each block, and pads it to a page.
const PADDING_MAX: usize = 4_096 + 128;
/// The library drops a block that does not fit a file, and the smallest files have 16 MiB.
const ALWAYS_FITS: usize = 8 << 20;
/// A write buffer of each pool, and a margin.
const RESERVE: u64 = 2 * BLOCK_MAX as u64 + (16 << 20);
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);
/// A tier that fails sooner after it was opened does not reset the backoff.
const HEALTHY_AFTER: Duration = Duration::from_secs(3_600);

/// The queue of the writing task, which ends when this is dropped.
pub(super) struct Writer {
    queue: mpsc::Sender<Message>,
    /// `write-queue`.
    held: Budget,
    skipped: Counter,
}

enum Message {
    /// Without its bytes if `write-queue` was full. The block is then written only if the memory tier still has it.
    Write(BlockKey, Option<(Bytes, Reservation)>),
    Flush(oneshot::Sender<()>),
}

impl Writer {
    /// `skipped` counts the blocks that are not written.
    pub fn start(tiers: Arc<Tiers>, dir: Option<PathBuf>, skipped: Counter) -> Self {
        Self::with_reserve(tiers, dir, skipped, RESERVE)
    }

    fn with_reserve(tiers: Arc<Tiers>, dir: Option<PathBuf>, skipped: Counter, reserve: u64) -> Self {
        let (queue, messages) = mpsc::channel(QUEUED_MAX);
        let held = Budget::new(tiers.config.write_queue.as_usize());
        tokio::spawn(Task { tiers, messages, skipped: skipped.clone(), reserve }.run(dir));
        Self { queue, held, skipped }
    }

    /// Queues a block that is in the memory tier.
    pub fn write(&self, key: BlockKey, bytes: &Bytes) {
        let held = self.held.reserve(bytes.len()).map(|reserved| (bytes.clone(), reserved));
        if self.queue.try_send(Message::Write(key, held)).is_err() {
            self.skipped.inc();
        }
    }

    /// Waits until the blocks that are queued now are written or skipped.
    pub async fn flush(&self) {
        let (flushed, wait) = oneshot::channel();
        // An error means that nothing is left to write.
        let _ = self.queue.send(Message::Flush(flushed)).await;
        let _ = wait.await;
    }
}

struct Task {
    tiers: Arc<Tiers>,
    messages: mpsc::Receiver<Message>,
    skipped: Counter,
    /// Free bytes below which writing pauses.
    reserve: u64,
}

impl Task {
    /// `dir` is that of the open SSD tier. A tier that is not open, or that fails, is opened again.
    async fn run(mut self, mut dir: Option<PathBuf>) {
        let mut backoff = RETRY_MIN;
        loop {
            if let Some(dir) = dir {
                let opened = Instant::now();
                let Err(error) = self.write_to(&dir).await else { return };
                self.tiers.discard_ssd(dir, error).await;
                if opened.elapsed() > HEALTHY_AFTER {
                    backoff = RETRY_MIN;
                }
            }
            if timeout(backoff, self.skip_all()).await.is_ok() {
                return;
            }
            backoff = (backoff * 2).clamp(RETRY_MIN, RETRY_MAX);
            dir = self.tiers.open_ssd().await;
        }
    }

    /// Ends when the pool is dropped.
    async fn skip_all(&mut self) {
        while let Some(message) = self.messages.recv().await {
            if let Message::Write(..) = message {
                self.skipped.inc();
            }
        }
    }

    /// Returns `Ok` when the pool is dropped.
    async fn write_to(&mut self, dir: &Path) -> io::Result<()> {
        let (cache, buffer) = (self.tiers.cache(), buffer_bytes(&self.tiers.config));
        let mut eraser = Eraser::new(self.tiers.name, dir.to_owned(), self.tiers.erase_interval);
        let mut batch = Batch::default();
        // Some while space is low.
        let mut recheck: Option<Instant> = None;
        loop {
            // Cancel-safe: no wait takes anything if it loses.
            let message = tokio::select! {
                biased;
                () = eraser.due() => {
                    batch.finish(&cache).await?;
                    guarded(eraser.erase(&cache)).await?;
                    continue;
                }
                () = sleep_until(recheck.unwrap_or_else(Instant::now)), if recheck.is_some() => {
                    recheck = self.check_space(dir).await;
                    continue;
                }
                message = self.messages.recv() => message,
                () = std::future::ready(()), if batch.bytes > 0 => {
                    batch.finish(&cache).await?;
                    continue;
                }
            };
            match message {
                None => return Ok(()),
                Some(Message::Write(key, held)) => {
                    let (bytes, _reserved) = held.unzip();
                    let block =
                        bytes.map(Block).or_else(|| cache.memory().get(&key).map(|entry| entry.value().clone()));
                    let cost = block.as_ref().map_or(0, |block| block.0.len() + PADDING_MAX);
                    if batch.bytes + cost > buffer {
                        batch.finish(&cache).await?;
                    }
                    if batch.bytes == 0 && recheck.is_none() {
                        recheck = self.check_space(dir).await;
                    }
                    let Some(block) = block.filter(|_| cost <= buffer && recheck.is_none()) else {
                        self.skipped.inc();
                        continue;
                    };
                    batch = Batch { bytes: batch.bytes + cost, last: (cost <= ALWAYS_FITS).then_some(key) };
                    cache.insert(key, block);
                }
                Some(Message::Flush(flushed)) => {
                    batch.finish(&cache).await?;
                    // The caller may have timed out.
                    let _ = flushed.send(());
                }
            }
        }
    }

    /// If space is low, reports that and returns when to check again.
    async fn check_space(&mut self, dir: &Path) -> Option<Instant> {
        let (dir, reserve) = (dir.to_owned(), self.reserve);
        let low = tokio::task::spawn_blocking(move || low_space(&dir, reserve)).await.ok().flatten();
        match low {
            Some(free) => self.tiers.report(format!("the disk is full ({} MiB free)", free >> 20)),
            None => self.tiers.clear_failure(),
        }
        low.map(|_| Instant::now() + RETRY_MIN)
    }
}

/// The blocks that were submitted since the last wait.
#[derive(Default)]
struct Batch {
    bytes: usize,
    last: Option<BlockKey>,
}

impl Batch {
    /// Waits for the writes. The only sign of a failed one is that its block is not indexed.
    async fn finish(&mut self, cache: &Built) -> io::Result<()> {
        let last = std::mem::take(self).last;
        guarded(async {
            cache.storage().wait().await;
            if last.is_none_or(|key| cache.storage().may_contains(&key)) { Ok(()) } else { Err(write_failed()) }
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use esker_types::units::ByteCount;

    use super::*;
    use crate::config::Config;
    use crate::pools::disk::Folder;

    struct Setup {
        tiers: Arc<Tiers>,
        writer: Writer,
        dir: PathBuf,
        _held: (Arc<Folder>, tempfile::TempDir),
    }

    impl Setup {
        /// Space is low whenever the files can outgrow the disk.
        async fn new() -> Self {
            let root = tempfile::tempdir().expect("temporary directory");
            let (folder, mut config) = (Arc::new(Folder::new(root.path())), Config::default());
            config.scan.ssd = ByteCount::mib(64);
            let (tiers, dir) = Tiers::open("scan", &config.scan, &config, Some(&folder)).await.expect("opened");
            let writer = Writer::with_reserve(tiers.clone(), dir.clone(), Counter::default(), u64::MAX);
            Self { tiers, writer, dir: dir.expect("an SSD tier"), _held: (folder, root) }
        }

        async fn stores(&self, number: u64) -> bool {
            let key = BlockKey::new("object", number, 1);
            self.writer.write(key, &Bytes::from_static(b"block"));
            self.writer.flush().await;
            self.tiers.cache().storage().may_contains(&key)
        }

        async fn recovers_from(&self, cause: &str, repair: impl FnOnce()) {
            assert!(!self.stores(1).await);
            assert!(self.tiers.failure().is_some_and(|failure| failure.contains(cause)), "{:?}", self.tiers.failure());
            repair();
            let mut polls = tokio::time::interval(Duration::from_millis(20));
            let cleared = async {
                while self.tiers.failure().is_some() {
                    polls.tick().await;
                }
            };
            timeout(Duration::from_secs(60), cleared).await.expect("the failure clears");
            assert!(self.stores(2).await);
        }
    }

    #[tokio::test]
    async fn writing_pauses_while_space_is_low_and_the_cached_blocks_stay() {
        let setup = Setup::new().await;
        assert!(setup.stores(0).await);
        let disk = rustix::fs::statvfs(&setup.dir).expect("a file system");
        let sparse = std::fs::File::create(setup.dir.join("sparse")).expect("created");
        sparse.set_len(disk.f_blocks * disk.f_frsize).expect("extended");
        setup.recovers_from("the disk is full", || sparse.set_len(0).expect("truncated")).await;
        assert!(setup.tiers.cache().storage().may_contains(&BlockKey::new("object", 0, 1)));
    }

    #[tokio::test]
    async fn a_tier_that_loses_writes_is_replaced() {
        let setup = Setup::new().await;
        assert!(setup.stores(0).await);
        setup.tiers.cache().close().await.expect("closed");
        setup.recovers_from("a write failed", || ()).await;
        assert!(!setup.tiers.cache().storage().may_contains(&BlockKey::new("object", 0, 1)));
    }
}
