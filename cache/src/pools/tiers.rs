//! The memory and SSD tiers of a pool. The library does not recover from a failed write, so its cache can be replaced.

use std::fmt::Display;
use std::io;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use foyer::{
    BlockEngineConfig, DeviceBuilder, FsDeviceBuilder, HybridCache, HybridCacheBuilder, HybridCachePolicy,
    IoEngineConfig, PsyncIoEngineConfig, RecoverMode, S3FifoConfig,
};
use futures_util::FutureExt;
use parking_lot::{Mutex, RwLock};
use tokio::task::spawn_blocking;

use super::block::{BLOCK_MAX, Block, BlockKey};
use super::disk::{self, Files, Folder};
use crate::config::{Config, IoEngine, PoolConfig};
use crate::store::{Error, Kind};

/// Memory that one cached block takes beside its bytes.
const OVERHEAD: usize = 160;
const DISK_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) type Built = HybridCache<BlockKey, Block>;

pub(super) struct Tiers {
    pub name: &'static str,
    pub config: PoolConfig,
    pub erase_interval: Duration,
    engine: IoEngine,
    /// Weak, so that dropping the pools releases the directory before their writers have ended.
    folder: Weak<Folder>,
    cache: RwLock<Built>,
    failure: Mutex<Option<String>>,
}

impl Tiers {
    /// Also returns the directory of the SSD tier, if that is open.
    pub async fn open(
        name: &'static str,
        config: &PoolConfig,
        shared: &Config,
        folder: Option<&Arc<Folder>>,
    ) -> Result<(Arc<Self>, Option<PathBuf>), Error> {
        let cache = RwLock::new(memory_only(name, config).await?);
        let tiers = Arc::new(Self {
            name,
            config: config.clone(),
            erase_interval: shared.erase_interval.0,
            engine: shared.io_engine,
            folder: folder.map(Arc::downgrade).unwrap_or_default(),
            cache,
            failure: Mutex::default(),
        });
        let dir = tiers.open_ssd().await;
        Ok((tiers, dir))
    }

    pub fn cache(&self) -> Built {
        self.cache.read().clone()
    }

    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    pub fn report(&self, cause: impl Display) {
        *self.failure.lock() = self.folder.upgrade().map(|folder| format!("{}: {cause}", folder.root.display()));
    }

    pub fn clear_failure(&self) {
        *self.failure.lock() = None;
    }

    /// Returns the tier's directory. None if it is not configured, or if it failed, which is reported.
    pub async fn open_ssd(&self) -> Option<PathBuf> {
        let (folder, name, files) = (self.folder.upgrade()?, self.name, Files::of(self.config.ssd.as_usize()));
        let opened = async {
            let Some(dir) = spawn_blocking(move || folder.pool(name, files)).await?? else { return Ok(None) };
            let cache = hybrid(name, &self.config, self.engine, &dir).await?;
            self.replace(cache);
            self.clear_failure();
            io::Result::Ok(Some(dir))
        };
        match opened.await {
            Err(error) if files.count > 0 => {
                tracing::warn!(pool = name, %error, "cannot use the SSD cache directory; caching in memory only");
                self.report(error);
                None
            }
            result => result.ok().flatten(),
        }
    }

    /// Continues in memory only. Deletes the files, because no erasure pass covers them any more.
    pub async fn discard_ssd(&self, dir: PathBuf, error: io::Error) {
        // Without the lock, the files may belong to another process.
        let Some(_lock) = self.folder.upgrade() else { return };
        tracing::warn!(pool = self.name, %error, "the SSD cache failed; deleting it and caching in memory only");
        self.report(&error);
        if let Ok(cache) = memory_only(self.name, &self.config).await {
            self.replace(cache);
        }
        if let Err(error) = guarded(async { spawn_blocking(move || disk::discard(&dir)).await? }).await {
            tracing::warn!(pool = self.name, %error, "erasure pass over the SSD cache is incomplete; delete the directory and restart");
        }
    }

    fn replace(&self, cache: Built) {
        let old = std::mem::replace(&mut *self.cache.write(), cache);
        // After a failure, the library's own tasks may never release it.
        old.memory().clear();
    }
}

/// After a failed write, a wait for the library can panic or never end.
pub(super) async fn guarded(work: impl Future<Output = io::Result<()>>) -> io::Result<()> {
    match tokio::time::timeout(DISK_TIMEOUT, AssertUnwindSafe(work).catch_unwind()).await {
        Ok(result) => result.unwrap_or_else(|_| Err(write_failed())),
        Err(_) => Err(io::Error::other(format!("the disk did not respond within {} s", DISK_TIMEOUT.as_secs()))),
    }
}

/// The library logs the error, but does not return it.
pub(super) fn write_failed() -> io::Error {
    io::Error::other("a write failed; the gateway's log has the disk's error")
}

/// The size of each of the library's two write buffers.
pub(super) fn buffer_bytes(config: &PoolConfig) -> usize {
    config.write_queue.as_usize().min(BLOCK_MAX)
}

fn shards(memory: usize) -> usize {
    // Each shard is bounded on its own, so it must hold a good number of the largest usual blocks.
    (memory / (32 << 20)).clamp(1, 8)
}

async fn memory_only(name: &'static str, config: &PoolConfig) -> Result<Built, Error> {
    let memory = config.memory.as_usize();
    let built = HybridCacheBuilder::new()
        .with_name(name)
        .memory(memory)
        .with_shards(shards(memory))
        .with_eviction_config(S3FifoConfig::default())
        .with_weighter(|_, block: &Block| block.0.len() + OVERHEAD)
        .storage()
        .build()
        .await;
    built.map_err(|e| Error::new(Kind::Disk, "open", "the cache", e.to_string()))
}

async fn hybrid(name: &'static str, config: &PoolConfig, engine: IoEngine, dir: &Path) -> io::Result<Built> {
    if engine == IoEngine::IoUring {
        match build(name, config, io_uring(), dir).await {
            Ok(cache) => return Ok(cache),
            Err(error) => tracing::warn!(pool = name, %error, "no io_uring here, using ordinary reads and writes"),
        }
    }
    build(name, config, Box::new(PsyncIoEngineConfig::new()), dir).await.map_err(io::Error::other)
}

#[cfg(target_os = "linux")]
fn io_uring() -> Box<dyn IoEngineConfig> {
    Box::new(foyer::UringIoEngineConfig::new())
}

#[cfg(not(target_os = "linux"))]
fn io_uring() -> Box<dyn IoEngineConfig> {
    Box::new(PsyncIoEngineConfig::new())
}

async fn build(
    name: &'static str,
    config: &PoolConfig,
    engine: Box<dyn IoEngineConfig>,
    dir: &Path,
) -> foyer::Result<Built> {
    let memory = config.memory.as_usize();
    let buffer = buffer_bytes(config);
    let files = Files::of(config.ssd.as_usize());
    let device = FsDeviceBuilder::new(dir).with_capacity(files.count * files.bytes).build()?;
    let storage = BlockEngineConfig::new(device)
        .with_block_size(files.bytes)
        .with_buffer_pool_size(buffer)
        .with_submit_queue_size_threshold(buffer);
    HybridCacheBuilder::new()
        .with_name(name)
        // Once per block, soon after its fetch: after a kill -9 the SSD is still warm.
        .with_policy(HybridCachePolicy::WriteOnInsertion)
        .with_flush_on_close(false)
        .memory(memory)
        .with_shards(shards(memory))
        .with_eviction_config(S3FifoConfig::default())
        .with_weighter(|_, block: &Block| block.0.len() + OVERHEAD)
        .storage()
        .with_io_engine_config(engine)
        .with_engine_config(storage)
        .with_recover_mode(RecoverMode::Quiet)
        .build()
        .await
}
