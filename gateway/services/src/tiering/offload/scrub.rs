//! The scrub: reads the objects of this gateway's partitions slowly, to find a missing or corrupt one before a consumer does.
//!
//! Three loops run side by side. One reads manifest pages and footers, one request per segment. One reads every block, which can
//! take far longer. One checks the findings again, so that a condition ends when its cause does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use esker_cache::Error;
use esker_cache_core::manifest::{Edit, LeafEntry, Page, PageRef, Remove, root_ref};
use esker_cache_core::object::SegmentFacts;
use esker_cache_core::steps::Event;
use esker_gateway_data::read::{Checked, Checker, Depth};
use esker_gateway_data::storage::bucket::Unreadable;
use esker_metadata_core::{PartitionInfo, PartitionRecord};
use esker_types::{Offset, PartitionId};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::survey;
use super::work::{Failure, Work};

/// Each step counts as at least this many bytes, which limits the request rate: 8 per second at the default rate.
const STEP_BYTES_MIN: u64 = 128 << 10;
/// Blocks are read once in this many `objects.scrub-interval`s.
const BLOCKS_EVERY: u32 = 7;
/// The first pass waits until the gateway has its partitions.
const FIRST: Duration = Duration::from_secs(600);
/// The default rate grows so that the pauses of a pass take no longer than this.
const PASS_MAX: Duration = Duration::from_secs(30 * 86_400);
const RECHECK: Duration = Duration::from_secs(30);

/// Runs until `cancel`. The bucket is known to be ours.
pub(super) async fn run(work: Arc<Work>, cancel: CancellationToken) {
    let interval = work.gateway.config.objects.scrub_interval.0;
    let loops = async {
        tokio::join!(
            work.scrub(Depth::Footers, interval),
            work.scrub(Depth::Blocks, interval.saturating_mul(BLOCKS_EVERY)),
            work.recheck(if interval.is_zero() { RECHECK } else { interval.min(RECHECK) }),
        )
    };
    cancel.run_until_cancelled(loops).await;
}

impl Work {
    async fn scrub(&self, depth: Depth, pause: Duration) {
        if pause.is_zero() {
            return;
        }
        sleep(pause.min(FIRST)).await;
        loop {
            let (gateway, session) = (&self.gateway, self.gateway.cluster.session());
            let ours = session.map(|session| gateway.cluster.view.read(|state| survey::with_history(state, session)));
            let mut ours = ours.unwrap_or_default();
            if gateway.config.objects.scrub_rate == super::ObjectsConfig::default().scrub_rate {
                let stored = |id: &PartitionId| {
                    gateway.cluster.view.read(|state| Some(state.stored(state.partition(*id)?).compressed))
                };
                self.scrub_rate
                    .store(ours.iter().filter_map(stored).sum::<u64>() / PASS_MAX.as_secs(), Ordering::Relaxed);
            }
            // A pass can outlast the process. Each one starts elsewhere, so that restarts leave no object unchecked.
            let seed = gateway.cluster.ages.now().records.0.unsigned_abs().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 8;
            let first = seed.checked_rem(ours.len() as u64).unwrap_or(0);
            ours.rotate_left(first as usize);
            for partition in ours {
                if let Err(error) = self.scrub_partition(partition, depth, seed).await {
                    tracing::warn!(%partition, %error, "the scrub skips a partition until its next pass");
                    sleep(gateway.config.objects.retry_max.0).await;
                }
            }
            sleep(pause).await;
        }
    }

    async fn scrub_partition(&self, partition: PartitionId, depth: Depth, seed: u64) -> Result<(), Error> {
        let Some(record) = self.gateway.cluster.view.read(|state| state.partition(partition).cloned()) else {
            return Ok(());
        };
        while depth == Depth::Footers
            && let Err(error) = self.check_manifest(partition).await
        {
            self.wait_for_store(error).await?;
        }
        let (mut checker, start) =
            (Checker::new(&self.gateway.read, &self.bucket, partition, depth), start(&record, seed));
        for mut offsets in [start..record.next_offset, record.kept_from()..start] {
            while !offsets.is_empty() && self.gateway.cluster.is_ours(partition) {
                match checker.step(offsets.start).await {
                    Ok(Some(Checked { next, bytes, unreadable })) => {
                        unreadable.into_iter().for_each(|found| self.bucket.findings.add(found));
                        offsets.start = next;
                        self.throttle(bytes).await;
                    }
                    Ok(None) => break,
                    Err(error) => self.wait_for_store(error).await?,
                }
            }
        }
        Ok(())
    }

    /// Returns the error if a retry cannot help.
    async fn wait_for_store(&self, error: Error) -> Result<(), Error> {
        if !error.kind.retryable() {
            return Err(error);
        }
        sleep(self.gateway.config.objects.retry_max.0).await;
        Ok(())
    }

    async fn throttle(&self, bytes: u64) {
        self.gateway.telemetry.metrics.scrubbed_bytes.inc_by(bytes);
        let rate = self.gateway.config.objects.scrub_rate.0.max(self.scrub_rate.load(Ordering::Relaxed)).max(1);
        sleep(Duration::from_secs_f64(bytes.max(STEP_BYTES_MIN) as f64 / rate as f64)).await;
    }

    async fn recheck(&self, every: Duration) {
        let findings = &self.bucket.findings;
        loop {
            let _ = timeout(every, findings.recheck.notified()).await;
            self.check_doubted().await;
            for known in findings.all() {
                match self.still_holds(&known).await {
                    Ok(true) => {}
                    Ok(false) => findings.remove(&known),
                    Err(error) => tracing::debug!(object = known.object, %error, "cannot check an unreadable object"),
                }
                self.throttle(0).await;
            }
        }
    }

    /// Adds what it finds in its place.
    async fn still_holds(&self, known: &Unreadable) -> Result<bool, Error> {
        if !self.gateway.cluster.is_ours(known.partition) {
            return Ok(false);
        }
        if known.is_page {
            return Ok(self.check_manifest(known.partition).await?.is_none_or(|found| found.contains(known)));
        }
        let mut checker = Checker::new(&self.gateway.read, &self.bucket, known.partition, Depth::Blocks);
        let mut offsets = known.offsets.clone();
        while !offsets.is_empty()
            && let Some(checked) = checker.step(offsets.start).await?
        {
            if let Some(found) = checked.unreadable {
                let is_same = found == *known;
                self.bucket.findings.add(found);
                return Ok(is_same);
            }
            offsets.start = checked.next;
            self.throttle(checked.bytes).await;
        }
        Ok(false)
    }

    /// Reads every page of the manifest. An unreadable page that no record depends on is removed; the others are rebuilt
    /// or reported.
    /// None: the manifest changed during the check.
    pub(super) async fn check_manifest(&self, partition: PartitionId) -> Result<Option<Vec<Unreadable>>, Error> {
        let current = || self.gateway.cluster.view.read(|state| state.partition_info(partition));
        let Some((info, root)) = current().and_then(|info| Some((info.clone(), info.record.root.clone()?))) else {
            return Ok(Some(Vec::new()));
        };
        let (reader, mut todo, mut failed) = (&self.bucket.reader, vec![root_ref(&root)], Vec::new());
        while let Some(of) = todo.pop() {
            let mut page = reader.verify_page(&of).await;
            if page.as_ref().is_err_and(|error| error.kind.is_loss()) {
                page = reader.verify_page(&of).await;
            }
            match page.as_deref() {
                Ok(Page::Root(root)) => todo.extend(root.children.iter().cloned()),
                Ok(Page::Inner(inner)) => todo.extend(inner.children.iter().cloned()),
                Ok(Page::Leaf(_)) => {}
                Err(error) if error.kind.is_loss() => failed.push((of.clone(), error.clone())),
                Err(error) => return Err(error.clone()),
            }
            todo.retain(|of| of.end_offset > info.record.kept_from());
            self.throttle(of.len.into()).await;
        }
        // Pages of an earlier version are deleted on purpose.
        let Some(info) = current().filter(|now| now.record.root.as_ref() == Some(&root)) else { return Ok(None) };
        let checker = Checker::new(&self.gateway.read, &self.bucket, partition, Depth::Footers);
        let is_needed = failed.iter().any(|(page, error)| !checker.unreadable_page(&info, page, error).is_redundant);
        if is_needed && self.rebuild_manifest(&info).await {
            return Ok(Some(Vec::new()));
        }
        let mut found = Vec::new();
        for (page, error) in failed {
            let unreadable = checker.unreadable_page(&info, &page, &error);
            if unreadable.is_redundant {
                match self.remove_page(&info, &page).await {
                    Ok(()) => {
                        tracing::warn!(%partition, page = %page.key, "removed an unreadable page from the manifest");
                        continue;
                    }
                    Err(failure) => tracing::debug!(%partition, ?failure, "cannot remove an unreadable page yet"),
                }
            }
            self.bucket.findings.add(unreadable.clone());
            found.push(unreadable);
        }
        Ok(Some(found))
    }

    /// Writes a manifest without `page`. Its segments that still have rows in metadata are listed again, and so are all later ones.
    async fn remove_page(&self, info: &PartitionInfo, page: &PageRef) -> Result<(), Failure> {
        let record = &info.record;
        if record.owner.as_ref().map(|owner| owner.session) != self.gateway.cluster.session() {
            return Err(Failure::other("this gateway is not the leader"));
        }
        let is_root = record.root.as_ref().is_some_and(|root| root.key == page.key);
        let has_rows = info.chain.first().is_some_and(|row| row.base_offset < page.end_offset);
        let from = page.base_offset.max(record.kept_from());
        let rows =
            info.chain.iter().filter(|row| has_rows && row.segment.n <= record.folded_to() && row.end_offset > from);
        let append = rows.filter_map(|row| Some(LeafEntry::new(&SegmentFacts::from(&**row), row.object.clone()?)));
        let end = if has_rows { Offset::MAX } else { page.end_offset };
        let edit = Edit {
            remove: Some(if is_root { Remove::Root } else { Remove::Pages(page.base_offset..end) }),
            append: append.collect(),
            folded_to: record.folded_to(),
            now: self.gateway.cluster.ages.now().metadata,
            ..Edit::default()
        };
        let Event::PagesWritten(command) = self.fold(info, record.root.clone(), &edit).await? else {
            return Err(Failure::other("no page was written"));
        };
        match self.propose(command.into()).await? {
            None => Ok(()),
            Some(_) => Err(Failure::other("the manifest changed meanwhile")),
        }
    }
}

/// An offset of the closed segments, evenly distributed over those that are not lost.
fn start(record: &PartitionRecord, seed: u64) -> Offset {
    let lost = record.lost.iter().map(|lost| lost.from.max(record.kept_from())..lost.to);
    let kept = record.next_offset - record.kept_from() - lost.clone().map(|lost| lost.end - lost.start).sum::<i64>();
    let nth = seed.cast_signed().checked_rem(kept.max(0)).unwrap_or(0);
    lost.fold(record.kept_from() + nth, |at, lost| if lost.start <= at { at + lost.end - lost.start } else { at })
}
