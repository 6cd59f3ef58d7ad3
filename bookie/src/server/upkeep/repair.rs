//! Makes copies of closed segments whole: what is missing or damaged is fetched from other holders, and everything is verified
//! against the record that closed the segment. Only then a copy leaves limbo (R9), or counts at all (R13).

use std::time::Duration;

use bytes::Bytes;
use esker_bookie_core::bookie::Refused;
use esker_bookie_core::wire::{Read, ReadResponse};
use esker_metadata_client::{ReadError, View};
use esker_metadata_core::conditions::{Finding, OnBookies};
use esker_metadata_core::{Answer, ClosedSegment, PartitionQuery, Query, Reject};
use esker_net::{Address, Pool};
use esker_types::entry::CHAIN_START;
use esker_types::{Entry, EntryId, Member, Role, SegmentId};

use super::pace::Pace;
use super::{STEP_BYTES, Stopping, Upkeep};
use crate::disk::JournalFiles;

const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a copy is not whole for now.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unrepaired {
    #[error("the server is stopping")]
    Stopping,
    #[error("the metadata quorum does not respond: {0}")]
    Metadata(#[from] ReadError),
    #[error("the segment is not closed yet, or not known")]
    NotClosed,
    #[error("no other replica has entry {0}")]
    NoSource(EntryId),
    #[error("the replica's digest is {found:#018x}, the record says {expected:#018x}")]
    Digest { expected: u64, found: u64 },
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error("metadata: {0}")]
    Rejected(#[from] Reject),
}

impl From<Stopping> for Unrepaired {
    fn from(_: Stopping) -> Self {
        Self::Stopping
    }
}

/// Where the entries of one segment may be had.
pub(super) struct Sources {
    pub pool: Pool,
    pub holders: Vec<(Member, Address)>,
}

impl Upkeep {
    pub(super) async fn repair(&self) {
        let pace = Pace::new(self.config.upkeep.gc_bytes_per_second.0);
        loop {
            let limbo: Vec<SegmentId> = self.journal.look(|state| state.limbo_segments().collect());
            let mut missing = Vec::new();
            for segment in limbo {
                match self.cancel.run_until_cancelled(self.repair_segment(segment, &pace)).await {
                    None | Some(Err(Unrepaired::Stopping)) => return,
                    Some(Ok(fetched)) => {
                        self.metrics.repaired(fetched);
                        tracing::info!(%segment, fetched, "the replica is verified and complete again");
                    }
                    Some(Err(Unrepaired::NotClosed)) => {
                        let damaged = self.journal.look(|state| state.damaged(segment));
                        missing.extend(damaged.first().map(|entry| (segment, *entry)));
                    }
                    Some(Err(error)) => {
                        tracing::warn!(%segment, %error, "cannot repair the replica yet");
                        if let Unrepaired::NoSource(entry) = error {
                            missing.push((segment, entry));
                        }
                    }
                }
            }
            let Some(found) = self.cancel.run_until_cancelled(self.unreadable(missing)).await else { return };
            self.board.look("repair", found);
            if self.sleep(self.config.upkeep.repair_interval.0).await.is_err() {
                return;
            }
        }
    }

    /// Reports the entries of `missing` that consumers need, and that neither the bucket nor a running bookie has.
    async fn unreadable(&self, missing: Vec<(SegmentId, EntryId)>) -> Vec<Finding> {
        let mut found = Vec::new();
        if missing.is_empty() {
            return found;
        }
        let stop = self.cancel.child_token();
        let _stop = stop.clone().drop_guard();
        let view = View::follow(&*self.store, stop);
        view.ready().await;
        for (segment, entry) in missing {
            let info = view.read(|state| state.partition_info(segment.partition));
            let Some(needed) = info.and_then(|info| OnBookies::find(&info, segment, entry)) else { continue };
            if self.sources_among(&view, needed.replicas.iter()).fetch(segment, entry, entry + 1, None).await.is_none()
            {
                found.push(view.read(|state| needed.unreadable(state, entry)));
            }
        }
        found
    }

    /// Returns how many entries had to be fetched.
    async fn repair_segment(&self, segment: SegmentId, pace: &Pace) -> Result<u64, Unrepaired> {
        let record = self.closed(segment).await?;
        let fetched = self.make_whole(&record, None, pace).await?;
        let seq = self.journal.change(|state| state.clear_limbo(segment, record.last + 1))?;
        self.durable(seq).await?;
        Ok(fetched)
    }

    /// Walks the whole copy in order, on the disk here as far as it goes: each entry must verify and follow the one before
    /// it, and the last one must be the record's. Without `sources` they are looked for when there is need. Returns how many
    /// entries had to be fetched; all are durable then.
    pub(super) async fn make_whole(
        &self,
        record: &ClosedSegment,
        mut sources: Option<Sources>,
        pace: &Pace,
    ) -> Result<u64, Unrepaired> {
        let (segment, end) = (record.stored(), record.last + 1);
        let files = self.verifying_files();
        let (mut at, mut chain, mut fetched, mut last_seq) = (0, CHAIN_START, 0, 0);
        while at < end {
            let local = self.local_entries(&files, segment, at, end, chain).await;
            if let Some(last) = local.last() {
                (at, chain) = (last.header.entry + 1, last.header.chain);
                last_seq = self.rewrite_doubtful(segment, &local)?.unwrap_or(last_seq);
                let bytes = local.iter().map(|entry| entry.bytes.len() as u64).sum();
                self.sleep(pace.after(bytes)).await?;
                continue;
            }
            let sources = match &mut sources {
                Some(sources) => sources,
                none => none.insert(self.sources(record).await?),
            };
            let entries = sources.fetch(segment, at, end, Some(chain)).await.ok_or(Unrepaired::NoSource(at))?;
            let bytes = entries.iter().map(|entry| entry.bytes.len() as u64).sum();
            for entry in entries {
                let (number, crc) = (entry.header.entry, entry.crc());
                last_seq = self.journal.change(|state| state.copy_in(segment, number, crc, entry.bytes))?;
                (at, chain) = (number + 1, entry.header.chain);
                fetched += 1;
            }
            self.durable(last_seq).await?;
            self.sleep(pace.after(bytes)).await?;
        }
        if chain != record.stored_digest() {
            return Err(Unrepaired::Digest { expected: record.stored_digest(), found: chain });
        }
        self.durable(last_seq).await?;
        Ok(fetched)
    }

    /// Entries that could not be read once and verify now (a passing fault of the disk) are written again: only a fresh
    /// copy takes the mark of damage off them.
    fn rewrite_doubtful(&self, segment: SegmentId, entries: &[Entry]) -> Result<Option<u64>, Refused> {
        self.journal.change(|state| {
            let damaged = state.damaged(segment);
            let mut seq = None;
            for entry in entries.iter().filter(|entry| damaged.binary_search(&entry.header.entry).is_ok()) {
                seq = Some(state.repair(segment, entry.header.entry, entry.crc(), entry.bytes.clone())?);
            }
            Ok(seq)
        })
    }

    /// Local entries from `at` that verify and follow each other. None: the entry must be fetched.
    async fn local_entries(
        &self,
        files: &JournalFiles,
        segment: SegmentId,
        at: EntryId,
        end: EntryId,
        chain: u64,
    ) -> Vec<Entry> {
        let (response, damage) = self.read_local(files, segment, at, end).await;
        if let Some(damage) = damage {
            self.journal.damaged(damage);
        }
        linked(response.entries, segment, at, Some(chain))
    }

    async fn closed(&self, segment: SegmentId) -> Result<ClosedSegment, Unrepaired> {
        let query = Query::Partition(PartitionQuery { partition: segment.partition });
        let Answer::Partition(answer) = self.store.read(query).await? else { return Err(Unrepaired::NotClosed) };
        let info = answer.info.ok_or(Unrepaired::NotClosed)?;
        let closed = info.chain.iter().find(|closed| closed.stored() == segment);
        closed.map(|closed| (**closed).clone()).ok_or(Unrepaired::NotClosed)
    }

    /// Addresses of the other bookies that hold the segment. The metadata copy is made for this and let go again:
    /// limbo is rare, and a bookie needs no metadata otherwise.
    async fn sources(&self, record: &ClosedSegment) -> Result<Sources, Unrepaired> {
        let stop = self.cancel.child_token();
        let _stop = stop.clone().drop_guard();
        let view = View::follow(&*self.store, stop);
        view.ready().await;
        Ok(self.sources_among(&view, record.holders.iter().chain(&record.members)))
    }

    fn sources_among<'a>(&self, view: &View, replicas: impl Iterator<Item = &'a Member>) -> Sources {
        let others = replicas.filter(|m| m.instance != self.ids.instance);
        let mut holders: Vec<(Member, Address)> = view.read(|state| {
            let address = |member: &Member| Some((*member, state.member(*member)?.address.parse().ok()?));
            others.filter_map(address).collect()
        });
        holders.dedup_by_key(|(member, _)| *member);
        Sources { pool: Pool::new(self.network.clone()), holders }
    }
}

impl Sources {
    /// Entries from `at` that verify and follow each other, from the first holder that has them.
    async fn fetch(&self, segment: SegmentId, at: EntryId, end: EntryId, chain: Option<u64>) -> Option<Vec<Entry>> {
        for (member, address) in &self.holders {
            let read = Read { instance: member.instance, segment, from: at, to: end, max_bytes: STEP_BYTES };
            let frame = read.to_frame(0);
            let rpc = match self.pool.rpc(address, Role::Bookie).await {
                Ok(rpc) => rpc,
                Err(error) => {
                    tracing::debug!(%address, %error, "holder out of reach");
                    continue;
                }
            };
            let answer = rpc.call_frame(frame, READ_TIMEOUT).await;
            let response = answer.map(|frame| ReadResponse::from_frame(&frame));
            match response {
                Ok(Ok(response)) if response.instance == member.instance => {
                    let entries = linked(response.entries, segment, at, chain);
                    if !entries.is_empty() {
                        return Some(entries);
                    }
                }
                other => tracing::debug!(%address, ?other, "holder gives nothing"),
            }
        }
        None
    }
}

/// The longest prefix that is what it says and follows the chain.
fn linked(entries: Vec<Bytes>, segment: SegmentId, at: EntryId, chain: Option<u64>) -> Vec<Entry> {
    let (mut expected, mut chain) = (at, chain);
    let mut out = Vec::new();
    for bytes in entries {
        let Ok(entry) = Entry::parse(bytes) else { break };
        let header = &entry.header;
        if header.segment != segment || header.entry != expected || chain.is_some_and(|chain| !header.follows(chain)) {
            break;
        }
        (expected, chain) = (expected + 1, Some(header.chain));
        out.push(entry);
    }
    out
}
