//! Does one step of one partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use esker_cache::{Class, For, Kind};
use esker_cache_core::manifest::{self, Edit, Need, Page, PageNames, PageRef};
use esker_cache_core::object::SegmentFacts;
use esker_cache_core::steps::{Event, Step};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::read::aborted_of;
use esker_metadata_client::ProposeError;
use esker_metadata_core::{Command, PartitionInfo, RootPlace, SetRoot};
use esker_types::{ObjectKey, PageKey, SegmentId};
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use super::Bucket;
use super::copy::Source;
use super::meter::Meter;
use super::shared_object::SecondReads;
use crate::coordinators::transactions::Transactions;
use crate::tiering::compaction::Compactor;
use crate::tiering::compaction::passes::Passes;

/// The step was not done, or nobody knows: it is tried again after a while.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// The bucket is in trouble, for others too.
    #[error(transparent)]
    Store(esker_cache::Error),
    /// Something about this partition.
    #[error("{0}")]
    Other(String),
}

impl Failure {
    pub fn other(error: impl std::fmt::Display) -> Self {
        Self::Other(error.to_string())
    }
}

impl From<esker_cache::Error> for Failure {
    fn from(error: esker_cache::Error) -> Self {
        match error.kind {
            Kind::NotFound | Kind::Damaged | Kind::Invalid | Kind::Shutdown => Self::other(error),
            _ => Self::Store(error),
        }
    }
}

/// Why an object was not written, and for which of its segments. None: the fault is none of theirs.
#[derive(Debug)]
pub(super) struct Failed {
    pub by: Option<usize>,
    pub failure: Failure,
}

impl Failed {
    pub fn store(error: esker_cache::Error) -> Self {
        Self { by: None, failure: error.into() }
    }
}

pub(super) struct Work {
    pub gateway: Arc<Gateway>,
    pub bucket: Bucket,
    /// Names given out by this process.
    pub names: AtomicU64,
    pub second_reads: SecondReads,
    pub incarnation: u8,
    pub compactor: Arc<Compactor>,
    pub passes: Passes,
    /// One permit for each read from bookies.
    pub reads: Arc<Semaphore>,
    pub meter: Meter,
    /// Bytes per second for each scrub pass, if the stored bytes need more than `objects.scrub-rate`.
    pub scrub_rate: AtomicU64,
}

impl Work {
    /// What is needed to write a segment. It must be decided which of its records count.
    async fn source(&self, info: &PartitionInfo, facts: SegmentFacts) -> Result<Source, Failure> {
        let row = info.chain.iter().find(|row| row.segment == facts.segment);
        let row = row.ok_or_else(|| Failure::other(format_args!("segment {} has no record", facts.segment)))?.clone();
        let copies = self.gateway.read.nearest_first(row.stored(), row.holders.clone());
        let rewritten = row.rewritten.is_some().then(|| (row.stored(), row.first_n()));
        if !Transactions::are_served(&self.gateway) {
            return Ok(Source { facts, copies, rewritten, aborted: Vec::new() });
        }
        let gateway = self.gateway.clone();
        let aborted = self.among_all(async move { aborted_of(&gateway.read, &row).await }).await?;
        let aborted = aborted.map_err(|error| Failure::Other(error.message))?;
        let open = || Failure::other(format_args!("transactions are open in segment {}", facts.segment));
        Ok(Source { facts, copies, rewritten, aborted: aborted.ok_or_else(open)? })
    }

    /// One step of one partition, or the same object for several: see [`Work::share`].
    pub async fn perform(&self, steps: Vec<(PartitionInfo, Step)>) -> Result<Vec<Option<Event>>, Failed> {
        if let [(info, step)] = &steps[..] {
            let performed = self.perform_one(info, step.clone()).await;
            return performed.map(|event| vec![event]).map_err(|failure| Failed { by: Some(0), failure });
        }
        let writes = steps.iter().filter_map(|(info, step)| match step {
            Step::Write(facts) => Some((info, *facts)),
            _ => None,
        });
        let members: Vec<(&PartitionInfo, SegmentFacts)> = writes.collect();
        assert_eq!(members.len(), steps.len(), "partitions share nothing but an object");
        Ok(self.share(&members).await?.into_iter().map(Some).collect())
    }

    async fn perform_one(&self, info: &PartitionInfo, step: Step) -> Result<Option<Event>, Failure> {
        match step {
            Step::Write(facts) => {
                let source = self.source(info, facts).await?;
                let places = self.write(&[source], self.object_name(info, facts.segment, false)).await;
                let place = places.map_err(|failed| failed.failure)?.swap_remove(0);
                self.gateway.telemetry.metrics.offloaded_bytes.inc_by(place.size);
                Ok(Some(Event::Written { n: facts.segment.n, place }))
            }
            Step::Verify { facts, place } => {
                let n = facts.segment.n;
                if self.whole(facts, &place).await? {
                    return Ok(Some(Event::Verified { n }));
                }
                // Nobody was told of it, unless it is shared. What this delete misses is left to the sweep.
                if !place.key.shared
                    && let Err(error) = self.bucket.store.delete(&place.key.to_string(), Class::Background).await
                {
                    tracing::debug!(%error, "an object that did not verify stays until the sweep");
                }
                Ok(Some(Event::Bad { n }))
            }
            // Read twice before anybody is alarmed: bytes may have been damaged on their way.
            Step::VerifyAgain { facts, place } => {
                match self.whole_again(facts, &place).await? || self.whole(facts, &place).await? {
                    true => Ok(Some(Event::VerifiedAgain { n: facts.segment.n })),
                    false => {
                        let key = place.key;
                        tracing::error!(%key, "a committed object does not hold its segment: keeping its replicas on bookies");
                        self.gateway.telemetry.metrics.alarms.inc();
                        Err(Failure::Other(format!("object {key} does not hold segment {}", facts.segment)))
                    }
                }
            }
            Step::Propose(command) => self.propose(command).await,
            Step::Fold { old, edit } => self.fold(info, old, &edit).await.map(Some),
            Step::Empty { root, upto_ver } => {
                self.empty(&root, upto_ver).await.map(|graves| Some(Event::Emptied(graves)))
            }
            Step::Clean { root, edit } => {
                self.clean(info, &root, edit).await.inspect_err(|_| self.passes.failed(info.record.id))
            }
            Step::Retain(_) => self.retain(info).await,
        }
    }

    /// Writes the segments of several partitions into one object, named after the first, and commits them.
    /// In the order of `members`, which is not empty.
    async fn share(&self, members: &[(&PartitionInfo, SegmentFacts)]) -> Result<Vec<Event>, Failed> {
        let ((first, facts), began) = (members[0], tokio::time::Instant::now());
        let key = self.object_name(first, facts.segment, true);
        let mut sources = Vec::with_capacity(members.len());
        for (at, (info, facts)) in members.iter().enumerate() {
            let source = self.source(info, *facts).await;
            sources.push(source.map_err(|failure| Failed { by: Some(at), failure })?);
        }
        let places = self.write(&sources, key).await?;
        let metrics = &self.gateway.telemetry.metrics;
        metrics.offloaded_bytes.inc_by(places[0].size);
        metrics.shared_objects.inc();
        metrics.shared_segments.inc_by(places.len() as u64);
        if let Err(failure) = self.commit_together(members, &places, began).await {
            tracing::debug!(%key, ?failure, "cannot commit a shared object at once; committing each segment separately");
        }
        let written = members.iter().zip(places);
        Ok(written.map(|((_, facts), place)| Event::Written { n: facts.segment.n, place }).collect())
    }

    /// A name that was never given out: this process holds the epoch, and counts.
    pub(super) fn object_name(&self, info: &PartitionInfo, first: SegmentId, shared: bool) -> ObjectKey {
        ObjectKey {
            incarnation: self.incarnation,
            partition: first.partition,
            n: first.n,
            epoch: info.record.epoch,
            attempt: self.names.fetch_add(1, Ordering::Relaxed),
            shared,
        }
    }

    /// At return our copy of the metadata shows what was applied.
    pub(super) async fn propose(&self, command: Command) -> Result<Option<Event>, Failure> {
        let name = command.name();
        let store = self.gateway.cluster.store.clone();
        match self.among_all(async move { store.propose(vec![command]).await }).await? {
            Ok(proposed) => {
                self.gateway.cluster.view.reached(proposed.revision).await;
                match proposed.single() {
                    Ok(_) => Ok(None),
                    Err(reject) => {
                        tracing::info!(
                            command = name,
                            reason = reject.reason,
                            "metadata quorum rejected an offload command; continuing from the current metadata"
                        );
                        Ok(Some(Event::Rejected))
                    }
                }
            }
            Err(error @ (ProposeError::NotApplied(_) | ProposeError::Unknown(_))) => Err(Failure::other(error)),
        }
    }

    /// Does what goes over connections of live traffic where those belong; see [`esker_threads::Bulk`].
    pub(super) async fn among_all<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Failure> {
        AbortOnDropHandle::new(self.gateway.storage.replay_threads.usual().spawn(work)).await.map_err(Failure::other)
    }

    /// Writes the pages of the manifest's next version. The pointer is moved by a step of its own.
    pub(super) async fn fold(
        &self,
        info: &PartitionInfo,
        old: Option<RootPlace>,
        edit: &Edit,
    ) -> Result<Event, Failure> {
        let mut names = PageNames {
            cluster: self.bucket.cluster,
            incarnation: self.incarnation,
            partition: info.record.id,
            epoch: info.record.epoch,
            next_seq: self.names.fetch_add(1 << 20, Ordering::Relaxed),
        };
        let mut at_hand: BTreeMap<PageKey, Arc<Page>> = BTreeMap::new();
        let edited = loop {
            let made = manifest::edit(old.as_ref(), edit, &mut names, &|of: &PageRef| at_hand.get(&of.key).cloned());
            match made {
                Ok(edited) => break edited,
                Err(Need(of)) => {
                    let page = self.bucket.reader.page(&of, For::Scan).await?;
                    at_hand.insert(of.key, page);
                }
            }
        };
        for (key, bytes, _) in edited.pages {
            let (store, key) = (&self.bucket.store, key.to_string());
            store.put(&key, bytes.clone(), Class::Offload).await?;
            // Once bookies let go, a page is the only way to what lies below it: it is read before anything points to it.
            if store.read(&key, 0..bytes.len() as u64, Class::Offload).await? != bytes {
                return Err(Failure::Other(format!("page {key} differs from what was written; rewriting it")));
            }
        }
        Ok(Event::PagesWritten(SetRoot {
            partition: info.record.id,
            epoch: info.record.epoch,
            expect_ver: old.map_or(0, |old| old.ver),
            root: edited.root,
            log_start: None,
        }))
    }
}
