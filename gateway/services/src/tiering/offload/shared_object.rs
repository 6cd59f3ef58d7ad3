//! Verifies and commits the segments of a shared object together. One at a time, each would cost three GETs and a metadata
//! round trip, and thousands of quiet partitions would take longer than the interval between recovery points.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use esker_cache::{Class, Error};
use esker_cache_core::object::SegmentFacts;
use esker_metadata_core::{Command, ObjectPlace, OffloadCommit, PartitionInfo};
use esker_types::ObjectKey;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::work::{Failure, Work};

/// Shared objects up to this size are read in one request.
const OBJECT_BYTES_MAX: u64 = 8 << 20;
/// The segments of an object were closed together, so their second reads (R12) are due together. One read serves them for
/// this long.
const SECOND_READ_VALID: Duration = Duration::from_secs(10);
const SECOND_READS_KEPT: usize = 4;

/// The latest second reads of small shared objects.
#[derive(Default)]
pub(super) struct SecondReads(Mutex<VecDeque<(ObjectKey, Instant, Bytes)>>);

impl Work {
    /// Verifies the segments of an object that was just written, and commits them in one proposal (R12). A segment that is
    /// not committed here takes the usual steps by itself.
    pub(super) async fn commit_together(
        &self,
        members: &[(&PartitionInfo, SegmentFacts)],
        places: &[ObjectPlace],
        began: Instant,
    ) -> Result<(), Failure> {
        let (object, mut commits) = (self.read_small(&places[0]).await?, Vec::new());
        for ((info, facts), place) in members.iter().zip(places) {
            if self.verify(*facts, place, object.clone()).await? {
                commits.push(Command::from(OffloadCommit {
                    partition: info.record.id,
                    epoch: info.record.epoch,
                    n: facts.segment.n,
                    digest: facts.digest,
                    end_offset: facts.end_offset,
                    place: place.clone(),
                }));
            }
        }
        // After this time the sweep may take an uncommitted object.
        if commits.is_empty() || began.elapsed() > self.gateway.config.objects.sweep_age.0 / 2 {
            return Ok(());
        }
        let store = self.gateway.cluster.store.clone();
        let proposed = self.among_all(async move { store.propose(commits).await }).await?.map_err(Failure::other)?;
        self.gateway.cluster.view.reached(proposed.revision).await;
        Ok(())
    }

    /// [`Work::whole`] for the second read.
    pub(super) async fn whole_again(&self, facts: SegmentFacts, place: &ObjectPlace) -> Result<bool, Failure> {
        match async { self.verify(facts, place, self.second_read(place).await?).await }.await {
            Err(error) if error.kind.is_loss() => Ok(false),
            verified => Ok(verified?),
        }
    }

    async fn second_read(&self, place: &ObjectPlace) -> Result<Option<Bytes>, Error> {
        let recent = {
            let mut reads = self.second_reads.0.lock();
            reads.retain(|(_, at, _)| at.elapsed() < SECOND_READ_VALID);
            reads.iter().find(|(key, ..)| *key == place.key).map(|(.., bytes)| bytes.clone())
        };
        if recent.is_some() {
            return Ok(recent);
        }
        let object = self.read_small(place).await?;
        if let Some(bytes) = &object {
            let mut reads = self.second_reads.0.lock();
            reads.push_front((place.key, Instant::now(), bytes.clone()));
            reads.truncate(SECOND_READS_KEPT);
        }
        Ok(object)
    }

    /// All bytes of the object. None: it is not shared, is large, or has an unexpected size.
    pub(super) async fn read_small(&self, place: &ObjectPlace) -> Result<Option<Bytes>, Error> {
        if !place.key.shared || place.size > OBJECT_BYTES_MAX {
            return Ok(None);
        }
        let (bytes, size) = self.bucket.store.read_end(&place.key.to_string(), place.size, Class::Offload).await?;
        Ok((size == place.size && bytes.len() as u64 == size).then_some(bytes))
    }
}
