//! Threads that let all others go first. What a replay costs beyond waiting for the store (checking blocks, packets and their
//! encryption) happens on them, and what the offload does (compression, checksums, signatures of requests), so that producers
//! and readers of the tail find a core however much is moved.
//!
//! They are runtimes of their own, because priority belongs to threads, not to tasks.

use std::sync::{Arc, OnceLock};
use std::thread::available_parallelism;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;

use crate::{give_way, lengthen_slice, yielding};

/// Made when there is something to do for them.
pub struct Bulk {
    name: &'static str,
    /// Called on each thread when it starts.
    prepare: fn(),
    /// None: there are no such threads, and their work is done among all else.
    threads: Option<usize>,
    usual: Handle,
    handle: OnceLock<Handle>,
    /// Empty before the first task, and after the stop.
    runtime: Mutex<Option<Runtime>>,
}

impl Bulk {
    /// Threads that run when nobody else wants the core. So many, 0 standing for half of the cores; or none. Must be called
    /// inside a runtime, as the other one.
    pub fn for_replays(threads: Option<u32>) -> Arc<Self> {
        // Else they are like all others, which is all right.
        let prepare = || {
            give_way();
        };
        Self::new("esker-replay", prepare, threads)
    }

    /// Threads that are interrupted by all others, but keep their share: what is not offloaded fills the disks of bookies.
    pub fn for_offload() -> Arc<Self> {
        Self::new("esker-offload", lengthen_slice, Some(0))
    }

    fn new(name: &'static str, prepare: fn(), threads: Option<u32>) -> Arc<Self> {
        let threads = threads.map(|threads| match threads {
            0 => available_parallelism().map_or(1, |cores| cores.get().div_ceil(2)),
            threads => threads as usize,
        });
        let (handle, runtime) = (OnceLock::new(), Mutex::new(None));
        Arc::new(Self { name, prepare, threads, usual: Handle::current(), handle, runtime })
    }

    fn handle(&self, threads: usize) -> &Handle {
        self.handle.get_or_init(|| match self.start(threads) {
            Some(runtime) => {
                let handle = runtime.handle().clone();
                *self.runtime.lock() = Some(runtime);
                handle
            }
            None => self.usual.clone(),
        })
    }

    /// Where all others are.
    pub fn usual(&self) -> &Handle {
        &self.usual
    }

    fn start(&self, threads: usize) -> Option<Runtime> {
        // Also of those threads that wait for files.
        let started = Builder::new_multi_thread()
            .thread_name(self.name)
            .worker_threads(threads)
            .enable_all()
            .on_thread_start(self.prepare)
            .build();
        match started {
            Ok(runtime) => Some(runtime),
            Err(error) => {
                tracing::warn!(%error, threads = self.name, "cannot be started; their work runs on the threads of live traffic");
                None
            }
        }
    }

    /// Does it over there. None: it panicked, or everything stops.
    pub async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Option<T> {
        if self.threads.is_none() {
            return Some(work.await);
        }
        AbortOnDropHandle::new(self.spawn(work)).await.ok()
    }

    /// Starts it over there.
    pub fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        match self.threads {
            Some(threads) => self.handle(threads).spawn(yielding(work)),
            None => self.usual.spawn(work),
        }
    }

    /// Drops what runs there. Later tasks find nobody to run them.
    pub fn stop(&self) {
        if let Some(runtime) = self.runtime.lock().take() {
            // Does not wait: this may be one of its threads.
            runtime.shutdown_background();
        }
    }
}

impl Drop for Bulk {
    fn drop(&mut self) {
        self.stop();
    }
}
