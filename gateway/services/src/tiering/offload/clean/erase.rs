//! The erasure pass over the bucket: see [`esker_cache_core::erase`].
//!
//! It handles one partition at a time, beside the offload driver. Both move a manifest's root by compare-and-set.

use std::sync::Arc;

use esker_cache::{Class, For};
use esker_cache_core::clean::Segment;
use esker_cache_core::erase::{Census, Job, erased_below, next_job};
use esker_cache_core::manifest::{Buried, Edit, GRAVES_MAX, LEAF_MAX, LeafEntry, Page, RootPage, Swap, root_ref};
use esker_cache_core::object::{Encoder, EncoderOptions, Identity, SegmentFacts};
use esker_cache_core::steps::{Event, SHARE_SEGMENTS_MAX};
use esker_metadata_core::PartitionInfo;
use esker_types::{AllRules, ObjectKey, PartitionId, SegmentId};
use futures_util::future::try_join_all;
use tokio_util::sync::CancellationToken;

use super::GRAVES_SPARE;
use super::rewrite::ObjectSink;
use crate::tiering::compaction::erase::Failures;
use crate::tiering::compaction::{Error, Sink};
use crate::tiering::offload::work::{Failure, Work};

/// Graves that one job can need: for each moved segment its object and its leaf, and the released entries of the first leaf.
const JOB_GRAVES: usize = 2 * SHARE_SEGMENTS_MAX + LEAF_MAX + GRAVES_SPARE;
/// Segments of one move that are read concurrently.
const READS: usize = 16;
/// Attempts to commit a job while the driver changes the same manifest.
const COMMIT_TRIES: usize = 5;

/// Runs until `cancel`.
pub(in crate::tiering::offload) async fn run(work: Arc<Work>, cancel: CancellationToken) {
    let threads = work.gateway.storage.offload_threads.clone();
    let passes = async move {
        cancel.run_until_cancelled(work.compactor.erase_periodically("the bucket", || work.erase_all())).await;
    };
    threads.run(passes).await;
}

impl Work {
    async fn erase_all(&self) -> Failures {
        let (led, mut census, mut failures) = (self.compactor.led_partitions(), Census::default(), Failures::default());
        for id in &led {
            failures.note(*id, self.count(*id, &mut census, true).await.map_err(Error::from));
        }
        if census.has_dead_parts() {
            let all: Vec<_> = self.gateway.cluster.view.read(|state| state.partitions().map(|p| p.id).collect());
            for id in all.into_iter().filter(|id| led.binary_search(id).is_err()) {
                failures.note(id, self.count(id, &mut census, false).await.map_err(Error::from));
            }
        }
        // An outage of the bucket must not make every shared object look partly dead.
        if failures.is_empty() {
            for id in led {
                failures.note(id, self.erase(id, &census).await.map_err(Error::from));
            }
        }
        failures
    }

    async fn count(&self, id: PartitionId, census: &mut Census, is_led: bool) -> Result<(), Failure> {
        let Some(info) = self.gateway.cluster.view.read(|state| state.partition_info(id)) else { return Ok(()) };
        match self.entries(&info).await {
            Ok(entries) => census.count(&info, &entries, is_led),
            // A damaged manifest must not stop the erasure of other partitions. Its leader's pass reports it.
            Err(Failure::Other(_)) => {}
            Err(failure) => return Err(failure),
        }
        tokio::task::yield_now().await;
        Ok(())
    }

    async fn entries(&self, info: &PartitionInfo) -> Result<Vec<LeafEntry>, Failure> {
        match info.record.root.as_ref().is_some_and(|root| root.segments > 0) {
            true => self.listed(&self.top(info).await?).await,
            false => Ok(Vec::new()),
        }
    }

    async fn top(&self, info: &PartitionInfo) -> Result<RootPage, Failure> {
        let root = info.record.root.as_ref().ok_or_else(|| Failure::other("the partition has no manifest"))?;
        match &*self.bucket.reader.page(&root_ref(root), For::Scan).await? {
            Page::Root(top) => Ok(top.clone()),
            _ => Err(Failure::Other(format!("{} is not a root page", root.key))),
        }
    }

    async fn erase(&self, id: PartitionId, census: &Census) -> Result<(), Failure> {
        let mut is_cut = false;
        while let Some(info) = self.compactor.led(id)
            && let Some(job) = next_job::<AllRules>(&info, &self.entries(&info).await?, census, is_cut)
        {
            is_cut |= matches!(job, Job::Cut(_));
            let is_last = job == Job::Trim;
            // After this time the sweep may take an uncommitted object.
            let done = tokio::time::timeout(self.gateway.config.objects.sweep_age.0 / 2, self.erase_job(&info, job));
            done.await.map_err(|_| Failure::other("a rewrite took more than half of objects.sweep-age"))??;
            if is_last {
                break;
            }
        }
        Ok(())
    }

    async fn erase_job(&self, info: &PartitionInfo, job: Job) -> Result<(), Failure> {
        let cluster = &self.gateway.cluster;
        self.bucket.ours(cluster.incarnation(), cluster.boot).await.map_err(Failure::Other)?;
        self.check_graves(info, &[]).await?;
        let swaps = match job {
            Job::Follow(swaps) => {
                for row in &info.chain {
                    let Some(swap) = swaps.iter().find(|swap| swap.new.n == row.segment.n) else { continue };
                    self.check_written(SegmentFacts::from(&**row), &swap.new.place).await?;
                }
                swaps
            }
            Job::Cut(old) => match self.compactor.plan_cut(&info.record, Segment::Object(old.clone())).await? {
                Some((cleaner, run)) => vec![Swap { old, new: self.rewrite(info, &cleaner, &run).await? }],
                None => return Ok(()),
            },
            Job::Move(entries) => self.relocate(info, entries).await?,
            Job::Trim => Vec::new(),
        };
        let (log_start, now) = (erased_below::<AllRules>(&info.record), cluster.ages.now().metadata);
        let edit = Edit { log_start, swaps, trims_all: true, now, ..Edit::default() };
        for _ in 0..COMMIT_TRIES {
            let current = self.compactor.led(info.record.id).filter(|now| now.record.epoch == info.record.epoch);
            let current = current.ok_or_else(|| Failure::other("the partition's leader has changed"))?;
            self.check_graves(&current, &edit.swaps).await?;
            if let Event::PagesWritten(root) = self.fold(&current, current.record.root.clone(), &edit).await?
                && self.propose(root.into()).await?.is_none()
            {
                return Ok(());
            }
        }
        Err(Failure::other("the metadata quorum rejected the new manifest"))
    }

    /// A replaced object needs a grave, which keeps it for a restore from an older backup. A new one must not have a grave.
    async fn check_graves(&self, info: &PartitionInfo, swaps: &[Swap]) -> Result<(), Failure> {
        let graves = self.top(info).await?.graveyard;
        let is_new = |key: ObjectKey| !key.shared && swaps.iter().any(|swap| swap.new.place.key == key);
        if graves.iter().any(|grave| matches!(&grave.what, Buried::Object(object) if is_new(object.key))) {
            return Err(Failure::other("the segment's new object has been replaced meanwhile"));
        }
        match graves.len() + JOB_GRAVES <= GRAVES_MAX {
            true => Ok(()),
            false => Err(Failure::Other(format!("{} replaced objects and pages must be deleted first", graves.len()))),
        }
    }

    /// Copies the segments into one object, reads it back, and points their rows at it. `entries` is not empty.
    async fn relocate(&self, info: &PartitionInfo, entries: Vec<LeafEntry>) -> Result<Vec<Swap>, Failure> {
        let id = |entry: &LeafEntry| SegmentId { partition: info.record.id, n: entry.n };
        let key = self.object_name(info, id(&entries[0]), entries.len() > 1);
        let encoder = Encoder::new(Identity { cluster: self.bucket.cluster, key }, EncoderOptions::default());
        let upload = self.bucket.store.upload(&key.to_string(), Class::Offload)?;
        let mut sink = ObjectSink { pace: &self.gateway.storage.pace, encoder: Some(encoder), upload };
        let mut facts = Vec::with_capacity(entries.len());
        let sent = async {
            for some in entries.chunks(READS) {
                let reads: Vec<_> = some.iter().map(|entry| self.prefetch(id(entry), entry)).collect();
                try_join_all(reads).await?;
                for entry in some {
                    facts.push(self.copy_unchanged(id(entry), entry, &mut sink).await?);
                }
            }
            sink.encode(|encoder| Ok(encoder.finish())).await
        };
        let finished = match sent.await {
            Ok(finished) => finished,
            Err(error) => {
                sink.upload.abort().await;
                return Err(error.into());
            }
        };
        sink.upload.finish().await?;
        self.gateway.telemetry.metrics.compaction_written_bytes.inc_by(finished.len);
        let places: Vec<_> = finished.parts.iter().map(|part| part.place(key, finished.len)).collect();
        let (object, mut swaps) = (self.read_small(&places[0]).await?, Vec::new());
        for ((old, facts), place) in entries.into_iter().zip(facts).zip(places) {
            if !self.verify(facts, &place, object.clone()).await? {
                return Err(Failure::Other(format!("object {key} does not match what was written")));
            }
            self.replace_row(info, facts, &place).await?;
            swaps.push(Swap { new: LeafEntry { place, ..old.clone() }, old });
        }
        Ok(swaps)
    }

    /// Loads the footer and the first block into the cache. Most shared segments have no more.
    async fn prefetch(&self, segment: SegmentId, entry: &LeafEntry) -> Result<(), esker_cache::Error> {
        let footer = self.bucket.reader.footer(segment, &entry.place, For::Scan).await?;
        self.bucket.reader.block(segment, &entry.place, &footer, 0, For::Scan).await.map(drop)
    }

    /// The encoder fails unless the entries have the digest that the manifest lists.
    async fn copy_unchanged(
        &self,
        segment: SegmentId,
        entry: &LeafEntry,
        sink: &mut ObjectSink<'_>,
    ) -> Result<SegmentFacts, Error> {
        let footer = self.bucket.reader.footer(segment, &entry.place, For::Scan).await?;
        let facts = SegmentFacts { digest: entry.digest, ..footer.facts };
        let (aborted, first_n) = (footer.aborted.clone(), footer.first_n);
        let begin = move |encoder: &mut Encoder| {
            encoder.begin(facts).map_err(|error| error.to_string())?;
            encoder.set_aborted(aborted);
            first_n.into_iter().for_each(|first_n| encoder.set_first_n(first_n));
            Ok(())
        };
        sink.encode(begin).await?;
        for number in (0..).take(footer.blocks.len()) {
            let block = self.bucket.reader.block(segment, &entry.place, &footer, number, For::Scan).await?;
            sink.write(block.entries().collect::<Result<_, _>>().map_err(Error::other)?).await?;
        }
        sink.encode(|encoder| encoder.end().map_err(|error| error.to_string())).await?;
        Ok(facts)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Store(error) => Self::Store(error),
            Failure::Other(reason) => Self::Other(reason),
        }
    }
}
