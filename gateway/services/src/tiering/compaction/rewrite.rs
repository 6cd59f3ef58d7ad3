//! Replaces a run of segments on bookies with one compacted segment.

use std::sync::atomic::Ordering;

use esker_bookie_client::placement::{self, Health};
use esker_bookie_core::owner::{Draft, SegmentSpec};
use esker_cache_core::clean::{Rewriter, Run, Segment};
use esker_gateway_data::write::shard::candidates;
use esker_metadata_core::{Command, PartitionRecord, PutIntent, Replaced, Rewrite, feature};
use esker_types::{AllRules, Entry, EntryKind, Member, Quorum, SegmentId};
use esker_wire::batch::BatchHeader;

use super::driver::{Compactor, Error, Sink};
use super::passes::Shared;
use super::source::on_live_threads;
use super::writer::Writer;

/// An intent lasts so long, ms: a segment of the largest size is written long before.
const INTENT_MS: u32 = 3_600_000;

struct BookieSink<'a> {
    writer: Writer<'a>,
    /// `chain` of the last entry, before the writer seals it once more under the name that bookies know.
    digest: u64,
}

impl Compactor {
    pub(super) async fn rewrite_rows(
        &self,
        record: &PartitionRecord,
        cleaner: &Shared,
        run: &Run,
    ) -> Result<(), Error> {
        let number = self.names.fetch_add(1, Ordering::Relaxed);
        let stored = SegmentId::rewritten(record.id, record.epoch, number);
        let (members, quorum) = self.members(record, run)?;
        self.announce(record, stored, &members).await?;
        let base_offset = run.first().base_offset;
        let spec = SegmentSpec { segment: stored, seg_epoch: record.epoch, quorum, members, base_offset };
        let mut sink = BookieSink { writer: self.writers.begin(spec, record.epoch), digest: 0 };
        // Sealed as the segment whose row it gets.
        let rewriter = Rewriter::new(SegmentId { partition: record.id, n: run.last().n }, record.epoch, base_offset);
        let kept = self.copy(record, cleaner, run, rewriter, &mut sink).await?;
        let BookieSink { writer, digest } = sink;
        let closing = writer.finish().await.map_err(Error::Other)?;
        cleaner.lock().written(run, digest, kept);
        let rewrite = Rewrite {
            partition: record.id,
            epoch: record.epoch,
            of: run
                .segments
                .iter()
                .map(Segment::summary)
                .map(|row| Replaced { n: row.n, digest: row.digest })
                .collect(),
            stored_n: stored.n,
            last: closing.entries.saturating_sub(1),
            digest,
            stored_digest: closing.digest,
            bytes: closing.totals.bytes,
            max_ts: closing.totals.max_ts,
            holders: closing.holders,
        };
        self.propose(vec![rewrite.into()]).await?;
        self.gateway.telemetry.metrics.compaction_written_bytes.inc_by(closing.totals.bytes);
        Ok(())
    }

    /// Fails if any of the commands is rejected.
    pub async fn propose(&self, commands: Vec<Command>) -> Result<(), Error> {
        let gateway = self.gateway.clone();
        let proposed = on_live_threads(&self.gateway, async move { gateway.cluster.propose(commands).await }).await?;
        let (_, results) = proposed.map_err(|error| Error::Other(error.message))?;
        results.into_iter().try_for_each(|result| result.map(drop)).map_err(|reject| Error::Other(reject.reason))
    }

    /// Bookies for the segment that replaces the run.
    fn members(&self, record: &PartitionRecord, run: &Run) -> Result<(Vec<Member>, Quorum), Error> {
        let bookies = &self.gateway.storage.bookies;
        let health = |bookie| if bookies.is_down(bookie) { Health::Down } else { Health::Good };
        let (candidates, zones, wanted) = self.gateway.cluster.view.read(|state| {
            let wanted = state.topic(record.topic).map(|topic| topic.settings.quorum);
            (candidates(state, health), state.zones(), wanted)
        });
        let wanted = wanted.ok_or_else(|| Error::other("the topic was deleted"))?;
        // Metadata of earlier versions requires the old ack quorum even if the topic's has been lowered.
        let old = run.segments.last().and_then(Segment::row).map(|row| row.quorum);
        let required = old.filter(|old| old.ack > wanted.ack && self.cluster_version() < feature::COMPACT_NEWEST);
        let picked = placement::pick_near::<AllRules>(
            &candidates,
            &zones,
            required.unwrap_or(wanted),
            &[],
            record.id.0,
            &self.gateway.config.zone,
        )
        .map_err(Error::other)?;
        Ok((picked.members, picked.quorum))
    }

    /// So that no bookie collects what nothing names yet.
    async fn announce(&self, record: &PartitionRecord, stored: SegmentId, members: &[Member]) -> Result<(), Error> {
        let intent = |member: &Member| PutIntent {
            segment: stored,
            ver: 0,
            epoch: record.epoch,
            member: *member,
            ttl_ms: INTENT_MS,
        };
        self.propose(members.iter().map(|member| intent(member).into()).collect()).await
    }
}

impl Sink for BookieSink<'_> {
    async fn write(&mut self, entries: Vec<Entry>) -> Result<(), Error> {
        for entry in entries {
            self.digest = entry.header.chain;
            let first_ts = match entry.header.kind {
                EntryKind::Data => BatchHeader::parse(&entry.payload()).map_or(-1, |header| header.base_ts),
                _ => -1,
            };
            let mut draft = Draft::again(&entry, first_ts);
            draft.snap = entry.header.snap;
            self.writer.append(draft).await.map_err(Error::Other)?;
        }
        Ok(())
    }
}
