//! Reads objects without a manifest, from the store and past the caches. None means missing or corrupt in two attempts.

use std::sync::Arc;

use esker_cache::{Class, Error};
use esker_cache_core::object::{Directory, Footer, Identity};
use esker_cache_core::select::Held;
use esker_metadata_core::ObjectPlace;
use esker_types::{ObjectKey, SegmentId};

use super::Bucket;

/// Bytes can be corrupted in transit.
pub(super) async fn unless_lost<T, F: Future<Output = Result<T, Error>>>(
    read: impl Fn() -> F,
) -> Result<Option<T>, Error> {
    for _ in 0..2 {
        match read().await {
            Err(error) if error.kind.is_loss() => {}
            result => return result.map(Some),
        }
    }
    Ok(None)
}

impl Bucket {
    /// The directory of an object, and its size.
    pub async fn directory(&self, key: ObjectKey) -> Result<Option<(Directory, u64)>, Error> {
        let identity = Identity { cluster: self.cluster, key };
        unless_lost(|| self.store.directory(&identity, Class::Background)).await
    }

    /// What the footer says of a segment.
    pub async fn held(&self, segment: SegmentId, place: ObjectPlace) -> Result<Option<Held>, Error> {
        let footer = unless_lost(|| self.reader.verify_footer(segment, &place)).await?;
        Ok(footer.map(|footer| Held { facts: footer.facts, place, is_compacted: footer.is_compacted() }))
    }

    /// The footer of a segment whose blocks are all intact.
    pub async fn verified(&self, segment: SegmentId, place: &ObjectPlace) -> Result<Option<Arc<Footer>>, Error> {
        let Some(footer) = unless_lost(|| self.reader.verify_footer(segment, place)).await? else { return Ok(None) };
        for number in 0..footer.blocks.len() as u32 {
            if unless_lost(|| self.reader.verify_block(place, &footer, number)).await?.is_none() {
                return Ok(None);
            }
        }
        Ok(Some(footer))
    }
}
