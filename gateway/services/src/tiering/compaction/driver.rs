//! Performs the jobs of a pass. Work on batches takes a core for milliseconds: see [`esker_gateway_data::storage::pace`].

use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use bytes::Bytes;
use esker_cache_core::clean::{History, Job, Kept, Rewriter, Run, Segment};
use esker_cache_core::manifest::Cleaned;
use esker_gateway_core::partition::{self, FinalSnapshot};
use esker_gateway_data::gateway::Gateway;
use esker_metadata_core::deletion::BeginCompaction;
use esker_metadata_core::{PartitionRecord, feature};
use esker_net::Network;
use esker_types::{AllRules, Entry, EntryKind, Offset, PartitionId};
use esker_wire::batch::{Batch, Left, split};
use tokio_util::sync::CancellationToken;

use super::passes::Shared;
use super::source::{Piece, Source};
use super::writer::Writers;

/// Longest time between two checks of a partition in which nothing happens.
const CHECK_MS: i64 = 60_000;
/// Shortest such time.
const CHECK_MS_MIN: i64 = 1_000;

/// One for each gateway.
pub struct Compactor {
    pub(super) gateway: Arc<Gateway>,
    pub(super) writers: Writers,
    /// Segment names given out by this process.
    pub(super) names: AtomicU32,
}

/// The result of one job.
pub enum Outcome {
    /// The history is unchanged: do the next job.
    Continue,
    /// Rows were replaced: read the history again.
    Replaced,
    /// The caller must write these objects through [`Compactor::copy`], and commit the result to the manifest.
    Objects(Run),
    /// The pass is complete: the caller records the note.
    Finished(Cleaned),
}

/// Takes the entries of a compacted segment, in order.
pub trait Sink {
    fn write(&mut self, entries: Vec<Entry>) -> impl Future<Output = Result<(), Error>> + Send;
}

/// A job failed. It can be repeated.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Store(#[from] esker_cache::Error),
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub fn other(error: impl std::fmt::Display) -> Self {
        Self::Other(error.to_string())
    }
}

impl Compactor {
    pub fn new(gateway: Arc<Gateway>, network: &Network, cancel: CancellationToken) -> Self {
        let writers = Writers::new(network, &gateway.cluster.view, gateway.clock, cancel);
        Self { gateway, writers, names: AtomicU32::new(1) }
    }

    pub fn cluster_version(&self) -> u32 {
        self.gateway.cluster.view.read(|state| state.cluster().map_or(0, |cluster| cluster.version))
    }

    /// How far segments on bookies can be compacted: up to the last stable offset. None: not now.
    pub fn rows_upto(&self, id: PartitionId) -> Option<Offset> {
        let news = self.gateway.storage.handles.get(id)?.news();
        (news.is_ready() && self.cluster_version() >= feature::BOOKIE_COMPACTION).then_some(news.decided)
    }

    /// The time between two checks of segments on bookies. Nothing signals the end of a transaction that holds them back.
    pub fn check_interval_ms(max_lag_ms: i64) -> i64 {
        (max_lag_ms / 4).clamp(CHECK_MS_MIN, CHECK_MS)
    }

    /// Does the next job of a pass.
    pub async fn step(&self, record: &PartitionRecord, cleaner: &Shared, history: &History) -> Result<Outcome, Error> {
        let job = cleaner.lock().next(history, self.gateway.cluster.ages.now().metadata);
        let run = match job {
            Job::Learn(segment) => return self.learn(record.id, cleaner, &segment).await.map(|()| Outcome::Continue),
            Job::Note(note) => return Ok(Outcome::Finished(note)),
            Job::Rewrite(run) => run,
        };
        if let Some(kept) = self.unchanged(record.id, cleaner, &run).await? {
            cleaner.lock().left(&run, kept);
            return Ok(Outcome::Continue);
        }
        if self.cluster_version() >= feature::CHECKED_DELETION {
            let begin = BeginCompaction { partition: record.id, epoch: record.epoch, to: run.last().end_offset };
            self.propose(vec![begin.into()]).await?;
        }
        // Before the commit: afterwards nothing says which of the cached records were aborted.
        self.gateway.storage.trim_tail(record.id, run.last().end_offset);
        if run.segments[0].row().is_none() {
            return Ok(Outcome::Objects(run));
        }
        self.rewrite_rows(record, cleaner, &run).await.map(|()| Outcome::Replaced)
    }

    /// Writes what is left of a run to `sink`.
    pub async fn copy(
        &self,
        record: &PartitionRecord,
        cleaner: &Shared,
        run: &Run,
        rewriter: Rewriter,
        sink: &mut impl Sink,
    ) -> Result<Kept, Error> {
        let mut source = Source::new(&self.gateway, record.id, &run.segments)?;
        source.needs_aborted = run.last().end_offset > record.kept_from() || !cleaner.lock().pass.is_erasing();
        let mut output = Output {
            rewriter,
            kept: run.kept.clone(),
            // An object has the list of aborted transactions in its footer instead.
            keeps_prologue: run.segments[0].row().is_some(),
            producers: run.is_anchor.then(|| FinalSnapshot::new(partition::Config::default().table)),
        };
        while let Some(piece) = source.next().await? {
            let cleaner = cleaner.clone();
            output = self.blocking(move || output.push(&cleaner, &piece).map(|()| output)).await?;
            sink.write(std::iter::from_fn(|| output.rewriter.take()).collect()).await?;
        }
        let (Output { mut rewriter, kept, producers, .. }, last) = (output, run.last());
        rewriter.finish(last.end_offset);
        match producers.and_then(|producers| producers.finish(last.end_offset)) {
            Some(chunks) => rewriter.append_snapshot(&chunks),
            None if record.last.as_ref().is_some_and(|newest| newest.n == last.n) => {
                return Err(Error::other(format_args!("the producer state of segment {} cannot be read", last.n)));
            }
            None => {}
        }
        sink.write(std::iter::from_fn(|| rewriter.take()).collect()).await?;
        Ok(kept)
    }

    async fn learn(&self, id: PartitionId, cleaner: &Shared, segment: &Segment) -> Result<(), Error> {
        let mut source = Source::new(&self.gateway, id, std::slice::from_ref(segment))?;
        while let Some(piece) = source.next().await? {
            let cleaner = cleaner.clone();
            let is_full = self.blocking(move || {
                let pass = &mut cleaner.lock().pass;
                for batches in piece.entries()?.iter().filter_map(payload) {
                    pass.learn(batches, &piece.aborted).map_err(|error| error.to_string())?;
                }
                Ok(pass.is_full())
            });
            if is_full.await? {
                break;
            }
        }
        cleaner.lock().learned(segment);
        Ok(())
    }

    /// What is kept of a run that needs no rewrite. None: a batch changes, or there are neighbours to be merged.
    async fn unchanged(&self, id: PartitionId, cleaner: &Shared, run: &Run) -> Result<Option<Kept>, Error> {
        if run.segments.len() > 1 {
            return Ok(None);
        }
        let (mut source, mut kept) = (Source::new(&self.gateway, id, &run.segments)?, run.kept.clone());
        while let Some(piece) = source.next().await? {
            let cleaner = cleaner.clone();
            let checked = self.blocking(move || {
                let entries = piece.entries()?;
                if entries.iter().any(|entry| entry.header.origin.is_aborted()) {
                    return Ok(None);
                }
                for batch in entries.iter().flat_map(batches) {
                    let batch = batch?;
                    // An empty batch only stands for the offsets of removed records.
                    if batch.count() > 0 && clean(&cleaner, &batch, &piece, &mut kept)? != Left::All {
                        return Ok(None);
                    }
                }
                Ok(Some(kept))
            });
            let Some(so_far) = checked.await? else { return Ok(None) };
            kept = so_far;
        }
        Ok(Some(kept))
    }

    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, Error> {
        self.gateway.storage.pace.blocking(work).await.map_err(Error::Other)
    }
}

/// The compacted segment while it is built.
struct Output {
    rewriter: Rewriter,
    kept: Kept,
    /// The next entry is copied if it is a snapshot: it tells how the transactions before the run ended.
    keeps_prologue: bool,
    producers: Option<FinalSnapshot<AllRules>>,
}

impl Output {
    fn push(&mut self, cleaner: &Shared, piece: &Piece) -> Result<(), String> {
        for entry in piece.entries()? {
            if std::mem::take(&mut self.keeps_prologue) && entry.header.kind == EntryKind::Snapshot {
                self.rewriter.begin(&entry.payload());
            }
            if let Some(producers) = &mut self.producers {
                producers.push(&entry);
            }
            for batch in batches(&entry) {
                let batch = batch?;
                match clean(cleaner, &batch, piece, &mut self.kept)? {
                    Left::All => self.rewriter.push(&batch),
                    Left::Some(batch) => self.rewriter.push(&batch),
                    Left::Nothing => {}
                }
            }
        }
        Ok(())
    }
}

fn clean(cleaner: &Shared, batch: &Batch, piece: &Piece, kept: &mut Kept) -> Result<Left, String> {
    cleaner.lock().pass.clean(batch, &piece.aborted, kept).map_err(|error| error.to_string())
}

/// Aborted batches of a mirror count as a gap.
fn payload(entry: &Entry) -> Option<Bytes> {
    let end = entry.header.end_offset();
    match entry.header.origin.is_aborted() && entry.header.count > 0 {
        true => Some(Batch::hole(end - 1, end).into_bytes()),
        false => (entry.header.kind == EntryKind::Data).then(|| entry.payload()),
    }
}

fn batches(entry: &Entry) -> impl Iterator<Item = Result<Batch, String>> + use<> {
    split(payload(entry).unwrap_or_default(), false).map(|batch| batch.map_err(|error| error.to_string()))
}
