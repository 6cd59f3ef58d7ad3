//! Lookups in a partition's segment index, with the manifest pages that they need loaded from the bucket.

use esker_cache::For;
use esker_cache_core::manifest::{LoadedPages, Need};
use esker_metadata_core::index::SegmentIndex;
use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;

use super::ReadError;
use super::ReadPath;
use crate::storage::partition::{Handle, News};

/// The index of a partition, including the open segment up to the high watermark of `news`.
pub fn index_of(path: &ReadPath, handle: &Handle, news: News) -> Result<SegmentIndex, ReadError> {
    let index = path.cluster.view.read(|state| state.index(handle.id));
    let index = index.ok_or_else(|| path.cluster.not_owner(handle.id, ErrorCode::NotOwner))?;
    Ok(index.with_bounds(news.log_start, news.high_watermark))
}

/// Runs a lookup in a [`SegmentIndex`]. It reads from the bucket only if the result depends on the manifest.
pub async fn lookup<T>(path: &ReadPath, find: impl Fn(&LoadedPages) -> Result<T, Need>) -> Result<T, ReadError> {
    let found = match &path.storage.bucket {
        Some(bucket) => bucket.reader.lookup(For::Scan, find).await.map_err(|error| error.to_string()),
        None => find(&LoadedPages::default()).map_err(|Need(page)| {
            format!("cannot read manifest page {}: set objects.url as on the other gateways", page.key)
        }),
    };
    found.map_err(|message| ErrorInfo::new(ErrorCode::OffsetNotAvailable, message))
}
