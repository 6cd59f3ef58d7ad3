//! Reads that bypass the caches, to check what the store itself holds. A cached copy would hide a missing or corrupt object.

use std::sync::Arc;

use bytes::Bytes;
use esker_cache_core::manifest::{Page, PageRef, decode_page};
use esker_cache_core::object::Footer;
use esker_metadata_core::ObjectPlace;
use esker_types::SegmentId;

use super::source;
use super::{Reader, damaged};
use crate::pools::{Source, Want};
use crate::store::{Class, Error, Kind};

const CLASS: Class = Class::Background;

impl Reader {
    /// Whether a read through the caches has recently found an object missing or corrupt.
    pub fn has_recent_loss(&self) -> bool {
        self.inner.pools.tail.has_recent_loss() || self.inner.pools.scan.has_recent_loss()
    }

    /// The directory and the cause, while the SSD cache takes no writes.
    pub fn ssd_failure(&self) -> Option<String> {
        self.inner.pools.scan.ssd_failure().or_else(|| self.inner.pools.tail.ssd_failure())
    }

    /// A manifest page, from the store.
    ///
    /// # Errors
    /// Those of the store; `NotFound` if it is missing; `Damaged` if it is corrupt.
    pub async fn verify_page(&self, of: &PageRef) -> Result<Arc<Page>, Error> {
        let (want, source) = source::page(&self.inner.ranges, of, CLASS);
        let bytes = load(&of.key.to_string(), want, &*source).await?;
        decode_page(self.inner.cluster, of, &bytes).map(Arc::new).map_err(|e| damaged(of, &e.to_string()))
    }

    /// A segment's footer, from the store.
    ///
    /// # Errors
    /// As [`Reader::verify_page`].
    pub async fn verify_footer(&self, segment: SegmentId, place: &ObjectPlace) -> Result<Arc<Footer>, Error> {
        let (key, (want, source)) = (place.key.to_string(), source::footer(self.origin(place, CLASS), place, None));
        let bytes = load(&key, want, &*source).await?;
        let footer = Footer::decode(&self.identity(place), segment, place.footer_position, &bytes);
        footer.map(Arc::new).map_err(|e| Error::new(Kind::Damaged, "read", key, e.to_string()))
    }

    /// Checks block `number` of a segment in the store. Returns its size in bytes.
    ///
    /// # Errors
    /// As [`Reader::verify_page`].
    pub async fn verify_block(&self, place: &ObjectPlace, footer: &Arc<Footer>, number: u32) -> Result<usize, Error> {
        let located = self.located(footer.facts.segment, place, footer.clone(), CLASS);
        let want = located.want(number);
        let want =
            want.ok_or_else(|| Error::new(Kind::Invalid, "read", located.key(), format!("no block {number}")))?;
        Ok(load(located.key(), want, &located).await?.len())
    }
}

async fn load(key: &str, want: Want, source: &dyn Source) -> Result<Bytes, Error> {
    let bytes = source.load(vec![want]).await?.pop().unwrap_or_default();
    if bytes.len() == want.length && source.check(&want, &bytes) {
        return Ok(bytes);
    }
    Err(Error::new(Kind::Damaged, "read", key, format!("bytes {}..{} fail their check", want.start, want.end())))
}
