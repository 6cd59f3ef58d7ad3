//! Finds the segments of a partition in objects that its manifest does not list, to rebuild that manifest and before offsets are
//! declared lost (R82).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use esker_cache::{Class, Error, Listed};
use esker_cache_core::manifest::{Grave, LeafEntry, Page, PageRef, root_ref};
use esker_cache_core::object::SegmentFacts;
use esker_cache_core::select::{Held, Relisted, relist};
use esker_metadata_core::PartitionInfo;
use esker_types::{ObjectKey, Offset, PartitionId};
use futures_util::stream::{self, StreamExt};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::footers::unless_lost;
use super::{Bucket, Unreadable};

/// Objects that are read at once.
const PARALLEL: usize = 4;
/// Shared objects whose partitions are remembered: 2 KiB each at most.
const SHARED_MAX: usize = 8_192;
/// A search is dropped if its client has not asked for this long.
const ABANDONED: Duration = Duration::from_secs(10);

type Search = AbortOnDropHandle<Result<Vec<Held>, Error>>;

#[derive(Debug, Default)]
pub(super) struct Searches {
    /// Spares the search for the next partition most of its requests.
    shared: Mutex<BTreeMap<ObjectKey, Vec<PartitionId>>>,
    /// Searches that have outlasted a request, by partition and first offset, and when that request ended.
    running: Mutex<BTreeMap<(PartitionId, Offset), (Search, Instant)>>,
}

/// What can be read of a manifest.
#[derive(Default)]
pub struct Remains {
    pub entries: Vec<LeafEntry>,
    pub graves: Vec<Grave>,
    pub unreadable: Vec<PageRef>,
}

impl Remains {
    /// The contents of each unreadable page.
    pub fn relist(&self, info: &PartitionInfo, found: &[Held]) -> Vec<Relisted> {
        let rows = info.chain.iter().filter_map(|row| {
            Some(Held { facts: SegmentFacts::from(&**row), place: row.object.clone()?, is_compacted: false })
        });
        let rows: Vec<Held> = rows.collect();
        self.unreadable.iter().map(|page| relist(&info.record, page, &rows, found)).collect()
    }
}

impl Bucket {
    pub async fn remains(&self, info: &PartitionInfo) -> Result<Remains, Error> {
        let (mut remains, mut todo) = (Remains::default(), Vec::from_iter(info.record.root.as_ref().map(root_ref)));
        while let Some(of) = todo.pop() {
            match unless_lost(|| self.reader.verify_page(&of)).await?.map(Arc::unwrap_or_clone) {
                Some(Page::Root(root)) => (todo, remains.graves) = (root.children, root.graveyard),
                Some(Page::Inner(inner)) => todo.extend(inner.children),
                Some(Page::Leaf(leaf)) => remains.entries.extend(leaf.entries),
                None => remains.unreadable.push(of),
            }
        }
        Ok(remains)
    }

    /// The footers of the partition's segments that neither `remains` nor a row lists. Shared objects are named after other
    /// partitions, so this lists the whole bucket.
    pub async fn unlisted(&self, info: &PartitionInfo, remains: &Remains, incarnation: u8) -> Result<Vec<Held>, Error> {
        let mut listed: BTreeSet<_> = remains.entries.iter().map(|entry| (entry.place.key, entry.n)).collect();
        listed.extend(info.chain.iter().filter_map(|row| Some((row.object.as_ref()?.key, row.segment.n))));
        let store = self.store.without_incarnations(self.store.abandoned_incarnations().await?);
        let (id, mut keys) = (info.record.id, Vec::new());
        let may_hold = |key: &ObjectKey| match key.shared {
            true => self.searches.shared.lock().get(key).is_none_or(|partitions| partitions.contains(&id)),
            false => key.partition == id && !listed.contains(&(*key, key.n)),
        };
        for folder in 0..=incarnation {
            let keep = |object: Listed| keys.extend(object.key.parse().ok().filter(may_hold));
            store.list_each(&folder.to_string(), Class::Background, keep).await?;
        }
        let mut reads = stream::iter(keys).map(|key| self.segments_of(id, key, &listed)).buffer_unordered(PARALLEL);
        let mut found = Vec::new();
        while let Some(segments) = reads.next().await {
            found.extend(segments?);
        }
        Ok(found)
    }

    async fn segments_of(
        &self,
        id: PartitionId,
        key: ObjectKey,
        listed: &BTreeSet<(ObjectKey, u64)>,
    ) -> Result<Vec<Held>, Error> {
        let Some((directory, size)) = self.directory(key).await? else { return Ok(Vec::new()) };
        if key.shared && self.searches.shared.lock().len() < SHARED_MAX {
            self.searches
                .shared
                .lock()
                .insert(key, directory.parts.iter().map(|part| part.segment.partition).collect());
        }
        let mut found = Vec::new();
        for part in directory.parts {
            if part.segment.partition == id && !listed.contains(&(key, part.segment.n)) {
                found.extend(self.held(part.segment, part.place(key, size)).await?);
            }
        }
        Ok(found)
    }

    /// The unlisted segments that hold offsets of `unreadable`. None: the search continues after `until`; call again.
    pub async fn substitutes(
        &self,
        info: PartitionInfo,
        unreadable: &Unreadable,
        incarnation: u8,
        until: Instant,
    ) -> Result<Option<Vec<Held>>, String> {
        let id = (unreadable.partition, unreadable.offsets.start);
        self.searches.running.lock().retain(|_, (_, asked)| asked.elapsed() < ABANDONED);
        let running = self.searches.running.lock().remove(&id);
        let mut search = running.map(|(search, _)| search).unwrap_or_else(|| {
            AbortOnDropHandle::new(tokio::spawn(self.clone().search(info, unreadable.clone(), incarnation)))
        });
        let Ok(ended) = timeout_at(until, &mut search).await else {
            self.searches.running.lock().insert(id, (search, Instant::now()));
            return Ok(None);
        };
        ended.map_err(|error| error.to_string())?.map(Some).map_err(|error| error.to_string())
    }

    async fn search(self, info: PartitionInfo, unreadable: Unreadable, incarnation: u8) -> Result<Vec<Held>, Error> {
        let (remains, Range { start, end }) = (self.remains(&info).await?, unreadable.offsets);
        let mut found = self.unlisted(&info, &remains, incarnation).await?;
        if unreadable.is_page {
            // The rebuilt manifest will list these. Their corrupt blocks, if any, can be declared lost then.
            return Ok(remains.relist(&info, &found).into_iter().flat_map(|page| page.segments).collect());
        }
        found.retain(|one| one.facts.base_offset < end && start < one.facts.end_offset);
        let mut intact = Vec::new();
        for one in found {
            if self.verified(one.facts.segment, &one.place).await?.is_some() {
                intact.push(one);
            }
        }
        Ok(intact)
    }
}
