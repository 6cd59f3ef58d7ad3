//! Backups in the bucket of state that lives in a partition of an internal topic. Such logs are never offloaded.

use std::time::SystemTime;

use bytes::Bytes;
use esker_cache::{Class, Error, Kind, Store};
use esker_cache_core::groups::{COPY_MAX, CopyName};
use esker_gateway_data::gateway::Gateway;
use esker_gateway_data::storage::bucket::Bucket;
use esker_types::PartitionId;

pub const CLASS: Class = Class::Background;

/// The backups of this incarnation that stay. Those of earlier incarnations all stay, as their objects do.
#[derive(Clone, Copy)]
pub struct Keep {
    pub newest: usize,
    /// Also the last one that was written up to this time.
    pub as_of: Option<SystemTime>,
}

impl Keep {
    /// The others of these backups, which have the times at which they were written.
    fn obsolete(self, mut backups: Vec<(CopyName, SystemTime)>) -> Vec<CopyName> {
        backups.sort_unstable_by_key(|(name, _)| std::cmp::Reverse(*name));
        let spared = backups.iter().find(|(_, written)| Some(*written) <= self.as_of).map(|(name, _)| *name);
        backups.into_iter().skip(self.newest).map(|(name, _)| name).filter(|name| Some(*name) != spared).collect()
    }
}

/// Writes a backup, then deletes older ones.
pub async fn write(gateway: &Gateway, bucket: &Bucket, name: CopyName, bytes: Bytes, keep: Keep) -> Result<(), String> {
    bucket.was_just_ours(gateway.cluster.incarnation(), gateway.cluster.boot).await?;
    let failed = |error: Error| error.to_string();
    bucket.store.put(&name.to_string(), bytes, CLASS).await.map_err(failed)?;
    let listed = bucket.store.list_all(&CopyName::folder(name.partition), CLASS).await.map_err(failed)?;
    let all = listed.iter().filter_map(|object| Some((object.key.parse::<CopyName>().ok()?, object.modified)));
    for old in keep.obsolete(all.filter(|(old, _)| *old <= name && old.incarnation == name.incarnation).collect()) {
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

    #[test]
    fn the_last_backup_before_the_recovery_point_stays() {
        let time = |seconds: i64| SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(seconds.unsigned_abs());
        let name = |end| CopyName { partition: PartitionId(7), incarnation: 0, epoch: Epoch(1), end };
        for (as_of, obsolete) in
            [(None, vec![3, 2, 1]), (Some(5), vec![3, 2, 1]), (Some(25), vec![3, 1]), (Some(45), vec![3, 2, 1])]
        {
            let backups = (1..=5).map(|end| (name(end), time(10 * end))).collect();
            let found = Keep { newest: 2, as_of: as_of.map(time) }.obsolete(backups);
            assert_eq!(found, obsolete.into_iter().map(name).collect::<Vec<_>>(), "{as_of:?}");
        }
    }

    /// If it counted as damaged, an older backup would bring deleted groups back.
    #[tokio::test]
    async fn an_empty_backup_is_not_damaged() {
        let store = Store::open("memory:", StoreConfig::default(), StoreMetrics::default()).expect("opens");
        let name = CopyName { partition: PartitionId(7), incarnation: 0, epoch: Epoch(1), end: 9 };
        store.put(&name.to_string(), Bytes::new(), CLASS).await.expect("written");
        assert!(read(&store, &name).await.expect("readable").is_empty());
    }
}
