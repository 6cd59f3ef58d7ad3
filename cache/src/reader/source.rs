//! Where the parts of the bucket come from, and how each is recognised.

use std::sync::Arc;

use bytes::Bytes;
use esker_cache_core::manifest::{PAGE_VERSION, PageRef};
use esker_cache_core::object::{Footer, Identity, OBJECT_VERSION, verify_cached};
use esker_metadata_core::ObjectPlace;
use esker_types::{AllRules, SegmentId, checksum};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::coalesce::Coalescer;
use crate::pools::{Source, Want};
use crate::store::{Class, Error};

/// Cached pages and cached parts of objects are told apart, and so are versions of both.
const PAGES: u32 = 1 << 16 | PAGE_VERSION as u32;
const OBJECTS: u32 = OBJECT_VERSION as u32;

/// One object, as it is read on behalf of one class.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    ranges: Coalescer,
    key: String,
    class: Class,
    is_shared: bool,
}

impl Origin {
    pub(super) fn of(ranges: &Coalescer, place: &ObjectPlace, class: Class) -> Self {
        Self { ranges: ranges.clone(), key: place.key.to_string(), class, is_shared: place.key.shared }
    }

    async fn read(&self, start: u64, lengths: Vec<usize>) -> Result<Vec<Bytes>, Error> {
        match self.is_shared && self.class != Class::Background {
            true => self.ranges.read(&self.key, start, lengths, self.class).await,
            false => self.ranges.store.read_parts(&self.key, start, &lengths, self.class).await,
        }
    }

    fn load(&self, wants: &[Want]) -> BoxFuture<'static, Result<Vec<Bytes>, Error>> {
        let (origin, start) = (self.clone(), wants.first().map_or(0, |want| want.start));
        let lengths = wants.iter().map(|want| want.length).collect();
        async move { origin.read(start, lengths).await }.boxed()
    }
}

/// The blocks of a small segment, fetched along with its footer. They are verified later, like any response of the store.
#[derive(Debug)]
pub(super) struct Preload {
    position: u64,
    len: usize,
    bytes: Mutex<Option<Bytes>>,
}

impl Preload {
    pub(super) fn of(place: &ObjectPlace) -> Arc<Self> {
        Arc::new(Self { position: place.position, len: place.len as usize, bytes: Mutex::new(None) })
    }

    /// Returns the footer and keeps the blocks.
    async fn fetch(&self, origin: &Origin, footer: Want) -> Result<Vec<Bytes>, Error> {
        if self.position.checked_add(self.len as u64) == Some(footer.start) {
            let mut parts = origin.read(self.position, vec![self.len, footer.length]).await?.into_iter();
            *self.bytes.lock() = parts.next();
            return Ok(parts.collect());
        }
        let blocks = origin.read(self.position, vec![self.len]);
        let (blocks, footer) = tokio::join!(blocks, origin.read(footer.start, vec![footer.length]));
        // If the blocks failed, the pool requests them again and reports the error.
        *self.bytes.lock() = blocks.ok().and_then(|mut blocks| blocks.pop());
        footer
    }

    /// Succeeds only once, so a block that fails its check is fetched from the store again.
    fn take(&self, wants: &[Want]) -> Option<Vec<Bytes>> {
        let bytes = self.bytes.lock().take()?;
        let part = |want: &Want| {
            let from = usize::try_from(want.start.checked_sub(self.position)?).ok()?;
            let part = bytes.get(from..from.checked_add(want.length)?)?;
            // A cached block must not keep the memory of its neighbours.
            Some(if part.len() == bytes.len() { bytes.clone() } else { Bytes::copy_from_slice(part) })
        };
        wants.iter().map(part).collect()
    }
}

/// Something whose checksum its parent names.
struct Summed {
    origin: Origin,
    crc: u32,
    preload: Option<Arc<Preload>>,
}

pub(super) fn page(ranges: &Coalescer, of: &PageRef, class: Class) -> (Want, Arc<dyn Source>) {
    let origin = Origin { ranges: ranges.clone(), key: of.key.to_string(), class, is_shared: false };
    let want = Want::new(&origin.key, 0, of.len as usize, PAGES);
    (want, Arc::new(Summed { origin, crc: of.crc, preload: None }))
}

/// `preload` receives the blocks only if no cache has the footer. If one has, it probably has the blocks too.
pub(super) fn footer(origin: Origin, place: &ObjectPlace, preload: Option<Arc<Preload>>) -> (Want, Arc<dyn Source>) {
    let want = Want::new(&origin.key, place.footer_position, place.footer_len as usize, OBJECTS);
    (want, Arc::new(Summed { origin, crc: place.footer_crc, preload }))
}

impl Source for Summed {
    fn check(&self, _: &Want, bytes: &Bytes) -> bool {
        checksum::crc32c(bytes) == self.crc
    }

    fn load(&self, wants: Vec<Want>) -> BoxFuture<'static, Result<Vec<Bytes>, Error>> {
        match (self.preload.clone(), wants.as_slice()) {
            (Some(preload), &[footer]) => {
                let origin = self.origin.clone();
                async move { preload.fetch(&origin, footer).await }.boxed()
            }
            _ => self.origin.load(&wants),
        }
    }
}

/// The blocks of one segment in its object.
#[derive(Debug)]
pub(super) struct Located {
    origin: Origin,
    identity: Identity,
    segment: SegmentId,
    footer: Arc<Footer>,
    preload: Option<Arc<Preload>>,
}

impl Located {
    pub(super) fn new(origin: Origin, identity: Identity, segment: SegmentId, footer: Arc<Footer>) -> Self {
        Self { origin, identity, segment, footer, preload: None }
    }

    pub(super) fn preloaded(self, preload: Option<Arc<Preload>>) -> Self {
        Self { preload, ..self }
    }

    pub(super) fn key(&self) -> &str {
        &self.origin.key
    }

    pub(super) fn segment(&self) -> SegmentId {
        self.segment
    }

    pub(super) fn footer(&self) -> &Footer {
        &self.footer
    }

    /// None if there is no such block.
    pub(super) fn want(&self, number: u32) -> Option<Want> {
        let info = self.footer.blocks.get(number as usize)?;
        Some(Want::new(self.key(), info.position, info.stored as usize, OBJECTS))
    }
}

impl Source for Located {
    fn check(&self, want: &Want, bytes: &Bytes) -> bool {
        // Blocks are in the order of their positions.
        let Ok(at) = self.footer.blocks.binary_search_by_key(&want.start, |block| block.position) else { return false };
        verify_cached::<AllRules>(&self.identity, self.segment, at as u32, &self.footer.blocks[at], bytes)
    }

    fn load(&self, wants: Vec<Want>) -> BoxFuture<'static, Result<Vec<Bytes>, Error>> {
        match self.preload.as_ref().and_then(|preload| preload.take(&wants)) {
            Some(blocks) => std::future::ready(Ok(blocks)).boxed(),
            None => self.origin.load(&wants),
        }
    }
}
