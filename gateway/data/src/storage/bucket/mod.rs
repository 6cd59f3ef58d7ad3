//! The cluster's bucket: shared by whoever writes there, reads there, or recovers from there.

mod claim;
mod entries;
mod footers;
mod points;
mod search;
mod unreadable;

use std::collections::BTreeSet;
use std::sync::Arc;

use esker_cache::{Budget, Pools, Reader, Store};
use esker_net::BoxFuture;
use esker_types::ClusterId;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

pub use claim::Guard;
pub use entries::object_entries;
use points::PointState;
use search::Searches;
pub use unreadable::{Findings, Unreadable};

use crate::config::ObjectsConfig;

/// The cluster's bucket, as this process uses it.
#[derive(Clone, Debug)]
pub struct Bucket {
    pub store: Store,
    pub reader: Reader,
    pub cluster: ClusterId,
    pub findings: Findings,
    pub points: Arc<PointState>,
    pub guard: Arc<Guard>,
    /// Keys of unexplained objects that sweeps of this process have found.
    pub unexplained: Arc<Mutex<BTreeSet<String>>>,
    searches: Arc<Searches>,
    pools: Pools,
}

impl Bucket {
    /// None when no bucket is configured. A store that can't be reached is no reason not to start: offload and reads
    /// of old segments wait for it, produce does not.
    pub fn open<'a>(
        config: &'a ObjectsConfig,
        cluster: ClusterId,
        guard: Guard,
        registry: &'a mut Registry,
    ) -> BoxFuture<'a, Result<Option<Self>, esker_cache::Error>> {
        Box::pin(async move {
            if config.url.is_empty() {
                return Ok(None);
            }
            let store = Store::open(
                &config.url,
                config.cache.store.clone(),
                esker_cache::store::StoreMetrics::register(registry),
            )?;
            let pools = Pools::open(&config.cache, &esker_cache::pools::PoolMetrics::register(registry)).await?;
            let reader = Reader::new(store.clone(), pools.clone(), cluster, config.cache.index_memory);
            Ok(Some(Self {
                store,
                reader,
                cluster,
                findings: Findings::default(),
                points: Arc::new(PointState::register(registry)),
                guard: Arc::new(guard),
                unexplained: Arc::default(),
                searches: Arc::default(),
                pools,
            }))
        })
    }

    /// The budget in which scans reserve their read-ahead.
    pub fn read_ahead(&self) -> Budget {
        self.pools.scan.read_ahead().clone()
    }

    /// Bytes of blocks, and of decoded pages and footers, in memory.
    pub fn memory(&self) -> (usize, usize) {
        (self.pools.tail.memory_bytes() + self.pools.scan.memory_bytes(), self.reader.index_bytes())
    }

    /// Writes out what the caches keep for the next start.
    pub async fn close(&self) {
        self.pools.close().await;
    }
}
