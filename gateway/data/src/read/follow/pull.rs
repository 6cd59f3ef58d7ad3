//! Copies newly acked entries from the nearest bookie into a follower's tail cache. Consumers read any that are missing themselves.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use esker_bookie_client::ReadRange;
use esker_bookie_core::wire::{TAIL_RANGES_MAX, TailRange, TailRequest};
use esker_metadata_core::State;
use esker_types::{BookieId, Entry, EntryKind, Member, PartitionId, SegmentId};
use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};
use tokio::time::{Instant, timeout};

use crate::read::ReadPath;
use crate::storage::tail::CachedEntry;

/// The longest delay of a mark.
const PULL_MAX: Duration = Duration::from_millis(500);
/// The first mark of a segment can arrive before its metadata.
const METADATA_WAIT: Duration = Duration::from_millis(50);
/// For how long another replica is preferred to one that failed.
const AVOID: Duration = Duration::from_secs(2);
/// The number and the size of concurrent reads after a miss.
const READS: usize = 16;
const READ_BYTES: u32 = 1 << 20;

#[derive(Default)]
pub(super) struct Puller {
    /// A bookie can lack single segments, because their leader has abandoned it.
    failed: HashMap<(SegmentId, BookieId), Instant>,
}

struct Missing {
    cache_key: PartitionId,
    range: TailRange,
}

impl Puller {
    /// A bookie keeps entries in memory only after a first request.
    pub async fn prepare(&self, path: &ReadPath) {
        let local: Vec<BookieId> = path.cluster.view.read(|state| {
            let local = state.bookies().filter(|bookie| bookie.zone == path.config.zone && bookie.session.is_some());
            local.map(|bookie| bookie.id).collect()
        });
        let empty = TailRequest::default();
        _ = timeout(PULL_MAX, join_all(local.into_iter().map(|bookie| path.storage.bookies.tail(bookie, &empty))))
            .await;
    }

    pub async fn pull(&mut self, path: &ReadPath, ranges: Vec<(PartitionId, TailRange)>) {
        self.failed.retain(|_, at| at.elapsed() < AVOID);
        let view = &path.cluster.view;
        let until_known = async {
            while let revision = view.revision()
                && view.read(|state| ranges.iter().any(|(_, range)| is_ahead(state, range.segment())))
            {
                view.changed(revision).await;
            }
        };
        _ = timeout(METADATA_WAIT, until_known).await;
        let mut by_member = BTreeMap::<Member, Vec<Missing>>::new();
        for (cache_key, range) in ranges {
            if let Some(member) = self.replica(path, range.segment()) {
                by_member.entry(member).or_default().push(Missing { cache_key, range });
            }
        }
        let pulls = by_member.iter_mut().map(|(member, missing)| pull_from(path, *member, missing));
        _ = timeout(PULL_MAX, join_all(pulls)).await;
        for (member, missing) in by_member {
            let failed = missing.iter().filter(|missing| !missing.is_empty());
            self.failed.extend(failed.map(|missing| ((missing.range.segment(), member.bookie), Instant::now())));
        }
        path.metrics.tail_bytes.set(path.storage.tail.used() as i64);
    }

    fn replica(&self, path: &ReadPath, segment: SegmentId) -> Option<Member> {
        let members = path.cluster.view.read(|state| {
            let open = state.partition(segment.partition)?.open.as_ref().filter(|open| open.n == segment.n);
            open.map(|open| open.members.clone()).or_else(|| Some(state.segment(segment)?.members.clone()))
        })?;
        let is_usable = |bookie| !self.failed.contains_key(&(segment, bookie)) && !path.storage.bookies.is_down(bookie);
        path.nearest_first(segment, members).into_iter().find(|member| is_usable(member.bookie))
    }
}

fn is_ahead(state: &State, segment: SegmentId) -> bool {
    state.partition(segment.partition).is_some_and(|record| {
        record.open.as_ref().map(|open| open.n).or(record.last.as_ref().map(|last| last.n)) < Some(segment.n)
    })
}

async fn pull_from(path: &ReadPath, member: Member, all: &mut Vec<Missing>) {
    loop {
        let request = TailRequest { ranges: all.iter().take(TAIL_RANGES_MAX).map(|missing| missing.range).collect() };
        let mut entries =
            path.storage.bookies.tail(member.bookie, &request).await.unwrap_or_default().into_iter().peekable();
        let mut has_progress = false;
        for missing in all.iter_mut() {
            while entries.next_if(|entry| missing.take(path, entry)).is_some() {
                has_progress = true;
            }
        }
        all.retain(|missing| !missing.is_empty());
        if all.is_empty() || !has_progress {
            break;
        }
    }
    path.metrics.follower_misses.inc_by(all.len() as u64);
    stream::iter(all).for_each_concurrent(READS, |missing| missing.read(path, member)).await;
}

impl Missing {
    fn is_empty(&self) -> bool {
        self.range.entries().is_empty()
    }

    /// Caches the entry if it is the next one.
    fn take(&mut self, path: &ReadPath, entry: &Entry) -> bool {
        let header = &entry.header;
        if self.is_empty() || (header.segment, header.entry) != (self.range.segment(), self.range.from) {
            return false;
        }
        self.range.from += 1;
        if header.kind == EntryKind::Data && header.count > 0 {
            path.storage.tail.insert(self.cache_key, CachedEntry::new(header, entry.payload()));
        }
        true
    }

    async fn read(&mut self, path: &ReadPath, member: Member) {
        while !self.is_empty() {
            let range = ReadRange {
                segment: self.range.segment(),
                from: self.range.from,
                to: self.range.to,
                bytes_max: READ_BYTES,
            };
            let Ok(entries) = path.storage.bookies.read_from(member, range).await else { return };
            if !entries.into_iter().all(|bytes| Entry::parse(bytes).is_ok_and(|entry| self.take(path, &entry))) {
                return;
            }
        }
    }
}
