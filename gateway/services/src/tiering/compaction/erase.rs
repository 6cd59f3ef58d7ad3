//! The schedule of erasure passes, and the pass over segments on bookies. [`esker_cache_core::erase`] decides what is rewritten.

use std::sync::Arc;
use std::time::Duration;

use esker_cache_core::clean::{Cleaner, Kept, Pass, Run, Segment};
use esker_cache_core::erase::{erased_below, row_to_cut};
use esker_cache_core::point::is_offloaded;
use esker_metadata_core::{PartitionInfo, PartitionRecord, feature};
use esker_net::BoxFuture;
use esker_types::{AllRules, EntryKind, Offset, PartitionId, SessionId};
use esker_wire::batch::{Left, split};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::driver::{Compactor, Error};
use super::passes::Shared;
use super::source::{Piece, Source};

/// The first pass of a process, and a retry, wait for this part of the interval: one hour of a day.
const PAUSES: u32 = 24;

/// The partitions that a pass could not finish.
#[derive(Default)]
pub struct Failures {
    count: usize,
    first: Option<(PartitionId, String)>,
}

impl Failures {
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn note(&mut self, partition: PartitionId, result: Result<(), Error>) {
        if let Err(error) = result {
            self.count += 1;
            self.first.get_or_insert_with(|| (partition, error.to_string()));
        }
    }
}

/// Runs until `cancel`.
pub fn run(compactor: Arc<Compactor>, cancel: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let pass = || async {
            let mut failures = Failures::default();
            for id in compactor.led_partitions() {
                failures.note(id, compactor.erase_row(id).await);
                tokio::task::yield_now().await;
            }
            failures
        };
        cancel.run_until_cancelled(compactor.erase_periodically("replicas", pass)).await;
    })
}

impl Compactor {
    /// Passes begin at multiples of the interval, so that a partition misses none by moving between gateways.
    pub async fn erase_periodically<F: Future<Output = Failures>>(&self, what: &str, pass: impl Fn() -> F) {
        let (cluster, interval) = (&self.gateway.cluster, self.gateway.config.retention.erase_interval.0);
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX);
        let is_read_only = self.gateway.storage.bucket.as_ref().is_some_and(|bucket| bucket.store.is_read_only());
        if interval_ms == 0 || is_read_only {
            return;
        }
        loop {
            tokio::time::sleep(interval / PAUSES).await;
            while self.cluster_version() >= feature::CHECKED_DELETION && cluster.session().is_some() {
                let into_interval = cluster.ages.now().metadata.0.unsigned_abs() % interval_ms;
                let next = tokio::time::sleep(Duration::from_millis(interval_ms - into_interval));
                let led = self.led_partitions();
                let Failures { count: partitions, first } = pass().await;
                if let Some((first, reason)) = first {
                    tracing::warn!(partitions, %first, reason, "erasure pass over {what} is incomplete; retrying");
                    break;
                }
                // The former leader of a partition that arrived meanwhile may not have reached it.
                if self.led_partitions().iter().any(|id| led.binary_search(id).is_err()) {
                    break;
                }
                tracing::info!("erasure pass over {what} is complete");
                next.await;
            }
        }
    }

    /// In ascending order.
    pub fn led_partitions(&self) -> Vec<PartitionId> {
        let session = self.gateway.cluster.session();
        self.gateway
            .cluster
            .view
            .read(|state| state.partitions().filter(|record| is_led(record, session)).map(|record| record.id).collect())
    }

    /// None: this gateway does not lead the partition.
    pub fn led(&self, id: PartitionId) -> Option<PartitionInfo> {
        let session = self.gateway.cluster.session();
        self.gateway.cluster.view.read(|state| state.partition_info(id)).filter(|info| is_led(&info.record, session))
    }

    async fn erase_row(&self, id: PartitionId) -> Result<(), Error> {
        let Some(info) = self.led(id) else { return Ok(()) };
        let segment = self.gateway.cluster.view.read(|state| {
            // A coordinator's log holds no records of users.
            let topic = state.topic(info.record.topic).filter(|topic| !topic.internal)?;
            row_to_cut::<AllRules>(&info, self.gateway.storage.bucket.is_some() && is_offloaded(state, topic))
        });
        let Some(segment) = segment else { return Ok(()) };
        let Some((cleaner, run)) = self.plan_cut(&info.record, segment).await? else { return Ok(()) };
        self.rewrite_rows(&info.record, &cleaner, &run).await
    }

    /// Prepares the rewrite of a segment without its released records. None: it needs none.
    pub async fn plan_cut(&self, record: &PartitionRecord, segment: Segment) -> Result<Option<(Shared, Run)>, Error> {
        let below = erased_below::<AllRules>(record);
        let place = segment.object().map(|entry| &entry.place).or_else(|| segment.row()?.object.as_ref());
        // Even without released records it would keep those of its neighbours in the bucket.
        let is_shared = place.is_some_and(|place| place.key.shared);
        if !is_shared && !self.has_records_below(record.id, &segment, below).await? {
            return Ok(None);
        }
        // Before the commit: afterwards nothing says which of the cached records were aborted.
        self.gateway.storage.trim_tail(record.id, segment.summary().end_offset);
        let run = Run { segments: vec![segment], is_anchor: true, kept: Kept::default() };
        Ok(Some((Arc::new(Mutex::new(Cleaner::erasing(below))), run)))
    }

    /// Reads the segment up to its first record.
    async fn has_records_below(&self, id: PartitionId, segment: &Segment, offset: Offset) -> Result<bool, Error> {
        let mut source = Source::new(&self.gateway, id, std::slice::from_ref(segment))?;
        source.needs_aborted = false;
        while let Some(piece) = source.next().await? {
            if let Some(is_below) = self.blocking(move || begins_below(&piece, offset)).await? {
                return Ok(is_below);
            }
        }
        Ok(false)
    }
}

fn is_led(record: &PartitionRecord, session: Option<SessionId>) -> bool {
    record.owner.as_ref().is_some_and(|owner| Some(owner.session) == session)
}

/// Whether the first record is below `offset`. None: the piece has no record.
fn begins_below(piece: &Piece, offset: Offset) -> Result<Option<bool>, String> {
    let data = piece.entries()?.into_iter().filter(|entry| entry.header.kind == EntryKind::Data);
    for batch in data.flat_map(|entry| split(entry.payload(), false)) {
        let batch = batch.map_err(|error| error.to_string())?;
        if batch.count() > 0 {
            let left = Pass::<AllRules>::erasing(offset).clean(&batch, &[], &mut Kept::default());
            return Ok(Some(left.map_err(|error| error.to_string())? != Left::All));
        }
    }
    Ok(None)
}
