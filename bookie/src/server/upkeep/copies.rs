//! Takes copies of closed segments that have too few: members were away, were lost, or are to be emptied (R13).

use std::collections::BTreeSet;

use esker_metadata_client::ReadError;
use esker_metadata_core::conditions::{Code, Failures};
use esker_metadata_core::{AddCopy, Answer, Command, CopiesQuery, CopyJob, PutIntent, Query, Reject, ReplaceMember};
use esker_net::Pool;
use esker_types::{Epoch, ErrorCode, Member, SegmentId};
use futures_util::stream::{self, StreamExt};

use super::Upkeep;
use super::pace::Pace;
use super::repair::{Sources, Unrepaired};

/// Looks for missing copies come every so many looks for limbo.
const PASSES: u32 = 6;
/// Copies that are remembered from one look, the most urgent first; the others are found again.
const JOBS_MAX: usize = 4_096;
/// Segments that are copied at once, at the configured rate together. Each step of one waits for a round trip and an fsync.
const CONCURRENCY: usize = 8;
/// An intent lasts so long, and twice the time that copying takes at the configured rate.
const INTENT_MS: u64 = 600_000;

impl Upkeep {
    pub(super) async fn take_copies(&self) {
        let pace = Pace::new(self.config.upkeep.gc_bytes_per_second.0);
        let pool = Pool::new(self.network.clone());
        let mut failures = Failures::default();
        while self.sleep(self.config.upkeep.repair_interval.0 * PASSES).await.is_ok() {
            let jobs = match self.cancel.run_until_cancelled(self.missing_copies()).await {
                None => return,
                Some(Ok(jobs)) => jobs,
                Some(Err(error)) => {
                    // Also while the metadata nodes are older than this bookie.
                    tracing::debug!(%error, "cannot determine which segments are under-replicated");
                    continue;
                }
            };
            let pending: BTreeSet<SegmentId> = jobs.iter().map(|job| job.segment.segment).collect();
            failures.retain(|segment| pending.contains(segment));
            self.report_stalls(&failures);
            let (pool, pace) = (&pool, &pace);
            let copy = |job: CopyJob| async move {
                (job.segment.segment, self.cancel.run_until_cancelled(self.take_copy(job, pool, pace)).await)
            };
            let mut copies = stream::iter(jobs).map(copy).buffer_unordered(CONCURRENCY);
            while let Some((segment, result)) = copies.next().await {
                match result {
                    None | Some(Err(Unrepaired::Stopping)) => return,
                    Some(Ok(fetched)) => {
                        failures.worked(&segment);
                        tracing::info!(%segment, fetched, "re-replicated a segment to this bookie");
                    }
                    Some(Err(error)) => {
                        tracing::debug!(%segment, %error, "re-replication failed; retrying");
                        failures.failed(self.board.now(), segment, Code::RepairStalled, error);
                    }
                }
                self.report_stalls(&failures);
            }
        }
    }

    fn report_stalls(&self, failures: &Failures<SegmentId>) {
        let (timeout, node) = (self.config.upkeep.stall_timeout.0, &self.config.node_name);
        let found = failures.findings(self.board.now(), timeout, node, |segment| format!("segment {segment}"));
        self.board.look("re-replication", found);
    }

    /// What is to be copied here, the segments with the fewest copies first, then the oldest.
    async fn missing_copies(&self) -> Result<Vec<CopyJob>, ReadError> {
        let (mut jobs, mut from) = (Vec::new(), SegmentId::default());
        while jobs.len() < JOBS_MAX {
            let query = CopiesQuery { instance: self.ids.instance, from };
            let Answer::CopiesFor(answer) = self.store.read(Query::CopiesFor(query)).await? else { break };
            jobs.extend(answer.jobs);
            let Some(next) = answer.next else { break };
            from = next;
        }
        jobs.sort_by_key(|job| (job.live, job.segment.closed));
        Ok(jobs)
    }

    /// The copy counts when metadata names it. What is unknown or refused is looked at anew in the next pass, and what was
    /// copied until then is still there.
    async fn take_copy(&self, job: CopyJob, pool: &Pool, pace: &Pace) -> Result<u64, Unrepaired> {
        let CopyJob { segment: record, replaces, sources, .. } = job;
        let (segment, ver) = (record.segment, record.ver);
        let me = Member { bookie: self.registered.bookie, instance: self.ids.instance };
        let copying_ms =
            record.bytes.saturating_mul(2_000 * CONCURRENCY as u64) / self.config.upkeep.gc_bytes_per_second.0.max(1);
        let ttl_ms = u32::try_from((INTENT_MS + copying_ms).min(86_400_000)).unwrap_or(u32::MAX);
        self.decide(PutIntent { segment, ver, epoch: Epoch(0), member: me, ttl_ms }).await?;
        let address = |source: esker_metadata_core::CopySource| Some((source.member, source.address.parse().ok()?));
        let holders = sources.into_iter().filter_map(address).collect();
        let fetched = self.make_whole(&record, Some(Sources { pool: pool.clone(), holders }), pace).await?;
        match replaces {
            Some(old) => self.decide(ReplaceMember { segment, ver, old, new: me }).await?,
            None => self.decide(AddCopy { segment, ver, member: me }).await?,
        }
        Ok(fetched)
    }

    async fn decide(&self, command: impl Into<Command>) -> Result<(), Unrepaired> {
        let proposed = self.store.propose(vec![command.into()]).await;
        let unknown =
            |error: esker_metadata_client::ProposeError| Reject::new(ErrorCode::MetadataUnavailable, error.to_string());
        proposed.map_err(unknown)?.single()?;
        Ok(())
    }
}
