//! Backups in the bucket of state that lives in a partition of an internal topic. Such logs are never offloaded.

use bytes::Bytes;
use esker_cache::{Class, Error, Kind, Store};
use esker_cache_core::groups::{COPY_MAX, CopyName};
use esker_types::PartitionId;

use crate::gateway::Gateway;
use crate::storage::bucket::Bucket;

pub const CLASS: Class = Class::Background;

/// Writes a backup, then deletes all but the newest `keep` of this incarnation. Those of earlier incarnations stay, as their
/// objects do.
pub async fn write(
    gateway: &Gateway,
    bucket: &Bucket,
    name: CopyName,
    bytes: Bytes,
    keep: usize,
) -> Result<(), String> {
    bucket.ours(gateway.cluster.incarnation(), gateway.cluster.boot).await?;
    let failed = |error: Error| error.to_string();
    bucket.store.put(&name.to_string(), bytes, CLASS).await.map_err(failed)?;
    let all = list(bucket, name.partition).await.map_err(failed)?;
    for old in all.into_iter().filter(|old| *old <= name && old.incarnation == name.incarnation).skip(keep) {
        bucket.store.delete(&old.to_string(), CLASS).await.map_err(failed)?;
    }
    Ok(())
}

/// The newest backup of a partition that `parse` accepts. None: there is none.
///
/// # Errors
/// The bucket does not respond.
pub async fn newest<T>(
    gateway: &Gateway,
    partition: PartitionId,
    mut parse: impl FnMut(Bytes) -> Result<T, String>,
) -> Result<Option<(CopyName, T)>, Error> {
    let Some(bucket) = &gateway.storage.bucket else { return Ok(None) };
    let abandoned = bucket.store.abandoned_incarnations().await?;
    for name in list(bucket, partition).await?.into_iter().filter(|name| !abandoned.contains(&name.incarnation)) {
        let damaged = |why| Error::new(Kind::Damaged, "read", name.to_string(), why);
        match read(&bucket.store, &name).await.and_then(|bytes| parse(bytes).map_err(damaged)) {
            Ok(parsed) => return Ok(Some((name, parsed))),
            // The source cluster has just replaced it. The next attempt lists the new one.
            Err(error) if error.kind == Kind::NotFound && bucket.store.is_read_only() => return Err(error),
            Err(error) if error.kind.is_loss() => {
                tracing::error!(%partition, %error, "a backup is unusable; trying an older one");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

/// Newest first.
pub async fn list(bucket: &Bucket, partition: PartitionId) -> Result<Vec<CopyName>, Error> {
    let listed = bucket.store.list_all(&CopyName::folder(partition), CLASS).await?;
    let mut names: Vec<CopyName> = listed.iter().filter_map(|listed| listed.key.parse().ok()).collect();
    names.sort_unstable_by(|a, b| b.cmp(a));
    Ok(names)
}

async fn read(store: &Store, name: &CopyName) -> Result<Bytes, Error> {
    // No range can be read of an empty object.
    match store.size(&name.to_string(), CLASS).await? {
        0 => Ok(Bytes::new()),
        _ => store.read_whole(&name.to_string(), COPY_MAX, CLASS).await,
    }
}

#[cfg(test)]
mod tests {
    use esker_cache::StoreConfig;
    use esker_cache::store::StoreMetrics;
    use esker_types::Epoch;

    use super::*;

    /// If it counted as damaged, an older backup would bring deleted groups back.
    #[tokio::test]
    async fn an_empty_backup_is_not_damaged() {
        let store = Store::open("memory:", StoreConfig::default(), StoreMetrics::default()).expect("opens");
        let name = CopyName { partition: PartitionId(7), incarnation: 0, epoch: Epoch(1), end: 9 };
        store.put(&name.to_string(), Bytes::new(), CLASS).await.expect("written");
        assert!(read(&store, &name).await.expect("readable").is_empty());
    }
}
