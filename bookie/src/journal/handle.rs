//! How everybody else reaches the journal.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use esker_bookie_core::bookie::{BookieState, Compare, Compared, ConnId, Damage, Fetch, Fetched, ReadPlan};
use esker_bookie_core::journal::{FileId, Lsn};
use esker_bookie_core::wire::{Add, AddStatus, AddStatusKind, FenceRequest, FenceResponse, Read, ReadResponse};
use esker_types::{AllRules, BookieId};
use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::group_wait::GroupWait;
use super::output::Output;
use super::queue::{Queue, Room, Stopped};
use super::readers::Readers;
use super::superblock::SuperblockFile;
use super::thread::Worker;
use crate::disk::{DiskFile, DiskHooks, Fault, JournalFiles, Space, SpaceConfig};
use crate::metrics::Metrics;

/// Takes the answers for one connection. Called by the journal's thread: must not block.
pub type StatusSink = Arc<dyn Fn(AddStatus) + Send + Sync>;

/// Counted for each ADD beside its bytes: what a queued operation itself takes up.
const OP_BYTES: usize = 256;
/// Plans for one read: each further one means that garbage collection freed the file in between.
const READ_TRIES: u32 = 4;
/// A read that takes longer is not waited for: whoever asked asks another copy. Less than the patience of those who ask.
const READ_PATIENCE: Duration = Duration::from_secs(4);

/// What the journal needs to know.
#[derive(Clone, Debug)]
pub struct JournalConfig {
    pub dir: PathBuf,
    pub bookie: BookieId,
    pub file_bytes: u64,
    pub prepare_bytes: u64,
    pub group_bytes: usize,
    pub queue_bytes: u64,
    pub direct: bool,
    pub idle_epilogue: Duration,
    pub group_wait: Duration,
    /// Reads from disk under way at once.
    pub reads_max: usize,
    /// Bytes of footers kept in memory.
    pub index_cache: usize,
    /// Bytes of the newest writes kept in memory.
    pub tail_cache: usize,
}

/// The disk failed; the process must end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the journal failed: {0}")]
pub struct JournalFailed(pub String);

/// A read was not answered; nothing is said about the entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadRefused {
    #[error(transparent)]
    Stopped(#[from] Stopped),
    #[error("timed out reading the journal")]
    Late,
}

/// What the thread is asked to do.
pub(super) enum Op {
    Add {
        conn: ConnId,
        add: Add,
        room: Room,
        came: Instant,
    },
    Fence {
        request: FenceRequest,
        reply: oneshot::Sender<FenceResponse>,
    },
    Compared(Compared),
    File(FileId, DiskFile),
    /// The state was changed from outside: look again.
    Wake,
}

/// Where the journal stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Starting,
    Open,
    Failed(JournalFailed),
}

pub(super) struct Shared {
    pub queue: Queue<Op>,
    pub state: Mutex<BookieState<AllRules>>,
    pub files: JournalFiles,
    pub metrics: Metrics,
    pub killed: AtomicBool,
    superblock: SuperblockFile,
    bookie: BookieId,
    hooks: Arc<dyn DiskHooks>,
    sinks: RwLock<BTreeMap<ConnId, StatusSink>>,
    reads: Readers,
    phase: watch::Sender<Phase>,
    durable: watch::Sender<Lsn>,
    /// Where the current file began.
    file_began: AtomicU64,
    runtime: Handle,
}

/// Handle of the journal. Clones share it.
#[derive(Clone)]
pub struct Journal {
    shared: Arc<Shared>,
    space: Arc<Space>,
    thread: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl Journal {
    /// Starts the thread over a state fresh from [`BookieState::boot`]. Must be called inside a tokio runtime, on which
    /// repeated entries are compared. `spares` are files left over in the directory.
    pub fn start(
        config: JournalConfig,
        state: BookieState<AllRules>,
        superblock: SuperblockFile,
        spares: Vec<PathBuf>,
        hooks: Arc<dyn DiskHooks>,
        metrics: Metrics,
    ) -> io::Result<Self> {
        let durable = state.durable_lsn();
        let shared = Arc::new(Shared {
            queue: Queue::new(config.queue_bytes, metrics.clone()),
            state: Mutex::new(state),
            files: JournalFiles::for_journal(&config.dir, config.direct, config.index_cache, config.tail_cache),
            metrics: metrics.clone(),
            killed: AtomicBool::new(false),
            superblock,
            bookie: config.bookie,
            hooks: hooks.clone(),
            sinks: RwLock::default(),
            reads: Readers::new(config.reads_max),
            phase: watch::Sender::new(Phase::Starting),
            durable: watch::Sender::new(durable),
            file_began: AtomicU64::new(durable.0),
            runtime: Handle::current(),
        });
        let space_config = SpaceConfig {
            dir: config.dir.clone(),
            file_bytes: config.file_bytes,
            prepare_bytes: config.prepare_bytes,
            direct: config.direct,
        };
        let told = shared.clone();
        let on_ready = Box::new(move |id, file: io::Result<DiskFile>| match file {
            Ok(file) => drop(told.queue.push(Op::File(id, file))),
            Err(error) => told.fail(&format!("making journal file {id}: {error}")),
        });
        let space = Arc::new(Space::start(space_config, spares, hooks.clone(), on_ready)?);
        let worker = Worker {
            shared: shared.clone(),
            space: space.clone(),
            output: Output::new(space.clone(), hooks, metrics, shared.files.clone(), config.group_bytes),
            group_bytes: config.group_bytes,
            idle_epilogue: config.idle_epilogue,
            group_wait: GroupWait::new(config.group_wait, Instant::now()),
            ops: Vec::new(),
            blocks: Vec::new(),
            carry: None,
            actions: Vec::new(),
            fences: BTreeMap::new(),
            next_ticket: 1,
            held: 0,
            has_queued: false,
        };
        let thread = std::thread::Builder::new().name("esker-journal".to_owned()).spawn(move || worker.run())?;
        Ok(Self { shared, space, thread: Arc::new(Mutex::new(Some(thread))) })
    }

    /// Waits until what was decided at boot is durable. Nothing may be served before.
    pub async fn open(&self) -> Result<(), JournalFailed> {
        let mut phase = self.shared.phase.subscribe();
        let phase = phase.wait_for(|phase| *phase != Phase::Starting).await;
        match phase.as_deref() {
            Ok(Phase::Failed(failed)) => Err(failed.clone()),
            Ok(_) => Ok(()),
            Err(_) => Err(JournalFailed("the journal's thread is gone".to_owned())),
        }
    }

    /// As [`Journal::open`], but does not wait for room on a full disk. False: there is none. The journal goes on by itself once
    /// there is some; until then reads are answered, entries refused, and fences wait.
    pub async fn open_if_room(&self) -> Result<bool, JournalFailed> {
        let mut short = self.space.short();
        tokio::select! {
            biased;
            opened = self.open() => opened.map(|()| true),
            _ = short.wait_for(|short| *short) => Ok(false),
        }
    }

    /// Waits until the journal fails; for ever if it does not.
    pub async fn failed(&self) -> JournalFailed {
        let mut phase = self.shared.phase.subscribe();
        match phase.wait_for(|phase| matches!(phase, Phase::Failed(_))).await.as_deref() {
            Ok(Phase::Failed(failed)) => failed.clone(),
            _ => std::future::pending().await,
        }
    }

    /// Queues an entry; its outcome comes to the connection's sink. Waits while the queue is full: the caller must read
    /// nothing more from its connection meanwhile. `add` has been verified.
    pub async fn add(&self, conn: ConnId, add: Add) -> Result<(), Stopped> {
        let (came, bytes) = (Instant::now(), add.bytes.len());
        let room = self.shared.queue.room(bytes + OP_BYTES).await?;
        self.shared.queue.push_entry(Op::Add { conn, add, room, came }, bytes)
    }

    /// R4: decided in the order of the queue, answered when durable.
    pub async fn fence(&self, request: FenceRequest) -> Result<FenceResponse, Stopped> {
        let (reply, answer) = oneshot::channel();
        self.shared.queue.push(Op::Fence { request, reply })?;
        answer.await.map_err(|_| Stopped)
    }

    /// R10. Waits its turn when too many reads are under way.
    pub async fn read(&self, read: Read) -> Result<ReadResponse, ReadRefused> {
        // Garbage collection may move entries between the plan and the read: then the plan is made anew.
        let mut tries = 0;
        let response = loop {
            let plan = self.shared.state.lock().plan_read(&read);
            let fetch = match plan {
                ReadPlan::Answer(response) => break response,
                ReadPlan::Fetch(fetch) => fetch,
            };
            let fetching = timeout(READ_PATIENCE, self.fetch(fetch, read)).await;
            let fetched = fetching.map_err(|_| ReadRefused::Late)??;
            let moved = fetched.damage.is_some_and(|damage| !self.damaged(damage));
            tries += 1;
            if !(moved && fetched.response.entries.is_empty() && tries < READ_TRIES) {
                break fetched.response;
            }
        };
        let bytes = response.entries.iter().map(|entry| entry.len() as u64).sum();
        self.shared.metrics.read_answered(bytes);
        Ok(response)
    }

    async fn fetch(&self, fetch: Fetch, read: Read) -> Result<Fetched, ReadRefused> {
        let (shared, (reply, answer)) = (self.shared.clone(), oneshot::channel());
        let is_queued = self.shared.reads.run(move || {
            if reply.is_closed() {
                return;
            }
            let fetched = fetch.run(&shared.files);
            let (is_bulk, from) = (fetched.is_bulk, fetched.response.next);
            // The disk loads the next two responses while this one travels.
            if reply.send(fetched).is_ok() && is_bulk {
                let plan =
                    shared.state.lock().plan_read(&Read { from, max_bytes: read.max_bytes.saturating_mul(2), ..read });
                if let ReadPlan::Fetch(ahead) = plan {
                    ahead.prefetch(&shared.files);
                }
            }
        });
        if is_queued { answer.await.map_err(|_| Stopped.into()) } else { Err(ReadRefused::Late) }
    }

    /// An entry could not be read back. False: it was moved or dropped meanwhile, nothing is wrong with it.
    pub fn damaged(&self, damage: Damage) -> bool {
        let real = self.change(|state| state.on_damage(damage));
        if real {
            self.shared.metrics.read_fault();
            tracing::error!(segment = %damage.segment, entry = damage.entry, file = %damage.file, "entry is damaged");
        }
        real
    }

    /// Answers to ADDs of this connection go to `sink` from now on.
    pub fn connect(&self, conn: ConnId, sink: StatusSink) {
        self.shared.sinks.write().insert(conn, sink);
    }

    pub fn disconnect(&self, conn: ConnId) {
        self.shared.sinks.write().remove(&conn);
    }

    /// Looks at the state. Never across an await or a system call.
    pub fn look<T>(&self, look: impl FnOnce(&BookieState<AllRules>) -> T) -> T {
        look(&self.shared.state.lock())
    }

    /// Changes the state, then lets the thread write what came of it.
    pub fn change<T>(&self, change: impl FnOnce(&mut BookieState<AllRules>) -> T) -> T {
        let result = change(&mut self.shared.state.lock());
        // A stopped journal writes nothing more, whatever was changed.
        let _ = self.shared.queue.push(Op::Wake);
        result
    }

    pub fn durable(&self) -> watch::Receiver<Lsn> {
        self.shared.durable.subscribe()
    }

    /// Bytes in the file that is being written, about.
    pub fn written_in_file(&self) -> u64 {
        let durable = self.shared.durable.borrow().0;
        durable.saturating_sub(self.shared.file_began.load(Ordering::Relaxed))
    }

    pub fn files(&self) -> &JournalFiles {
        &self.shared.files
    }

    pub fn space(&self) -> &Space {
        &self.space
    }

    pub fn queued_bytes(&self) -> u64 {
        self.shared.queue.used_bytes()
    }

    /// Takes nothing more; the thread writes what is queued, as far as there is room for it, and ends.
    pub fn close(&self) {
        self.shared.queue.close();
        self.space.let_go();
    }

    /// Writes what is queued, then ends the thread.
    pub async fn stop(&self) {
        self.close();
        self.join().await;
    }

    /// Ends the thread as a crash would: whatever is queued is neither written nor answered. For tests.
    pub async fn kill(&self) {
        self.shared.killed.store(true, Ordering::Release);
        self.close();
        self.join().await;
    }

    async fn join(&self) {
        let Some(thread) = self.thread.lock().take() else { return };
        // A panic has been reported by the panic hook, and shows as a failed journal.
        let _ = tokio::task::spawn_blocking(move || thread.join()).await;
    }
}

impl Shared {
    pub fn superblock(&self, durable: Lsn, poisoned: bool) -> io::Result<()> {
        if self.killed.load(Ordering::Acquire) {
            return Ok(());
        }
        self.superblock.write(self.bookie, durable, poisoned)
    }

    /// How far the journal is durable, for the next start. It may lag: where the disk has no room for it, or the system does
    /// not let it be written, the last one stays.
    pub fn tell_superblock(&self, durable: Lsn) -> Result<(), String> {
        match self.superblock(durable, false) {
            Err(error) if Fault::of(&error).passes() => {
                tracing::warn!(%error, "cannot write the superblock; keeping the previous one");
                Ok(())
            }
            other => other.map_err(|error| format!("the superblock: {error}")),
        }
    }

    /// The header of a file is durable.
    pub fn opened(&self, durable: Lsn) {
        self.file_began.store(durable.0, Ordering::Relaxed);
        self.phase.send_if_modified(|phase| {
            let first = *phase == Phase::Starting;
            if first {
                *phase = Phase::Open;
            }
            first
        });
    }

    pub fn fail(&self, reason: &str) {
        self.hooks.poisoned(reason);
        self.phase.send_replace(Phase::Failed(JournalFailed(reason.to_owned())));
    }

    pub fn report(&self, state: &MutexGuard<'_, BookieState<AllRules>>) {
        let durable = state.durable_lsn();
        self.durable.send_if_modified(|known| std::mem::replace(known, durable) != durable);
    }

    pub fn send_status(&self, conn: ConnId, status: AddStatus) {
        if status.kind != AddStatusKind::Ok {
            self.metrics.add_refused();
        }
        // A connection that is gone needs no answer: its sender asks again on the next one.
        if let Some(sink) = self.sinks.read().get(&conn) {
            sink(status);
        }
    }

    /// Compares an entry that came twice with the stored one, off this thread.
    pub fn compare(self: &Arc<Self>, compare: Compare) {
        let shared = self.clone();
        self.runtime.spawn_blocking(move || {
            let compared = compare.run(&shared.files);
            // A stopped journal answers nothing more.
            let _ = shared.queue.push(Op::Compared(compared));
        });
    }
}
