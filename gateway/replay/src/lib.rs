//! Reads a cluster's history straight from its bucket: gateways tell where closed segments lie, and a replay takes nothing else
//! from them. It needs permission to read the bucket.
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use esker_client::{Client, ReaderConfig, Start};
//! use esker_replay::Bucket;
//! use esker_types::ByteCount;
//!
//! # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! // As in the gateways' `objects.url`. Credentials come from the environment.
//! let bucket = Bucket::open("s3://logs/esker?region=eu-west-1", ByteCount::mib(200)).await?;
//! let mut config = ReaderConfig::new(Start::Earliest);
//! config.history = Some(Arc::new(bucket));
//! let mut reader = client.reader_with("greetings", 0, config);
//! while let Some(fetched) = reader.next().await {
//!     println!("{} records", fetched?.count());
//! }
//! # Ok(())
//! # }
//! ```

use std::collections::BTreeSet;

use bytes::Bytes;
use esker_cache::pools::PoolMetrics;
use esker_cache::store::StoreMetrics;
use esker_cache::{Config, Error, For, Kind, Location, Pools, Reader, Start, Store, StoreConfig};
use esker_client::{Aborted, Batches, History, Offset, Scan};
use esker_metadata_core::ObjectPlace;
use esker_types::entry::ENTRY_HEADER_LEN;
use esker_types::units::ByteCount;
use esker_types::{ClusterId, Entry, EntryKind, PartitionId, ProducerId, SegmentId};
use esker_wire::batch::split;
use esker_wire::native::{Located, StoredSegment};

/// A cluster's bucket. Readers that share it also share its rate limit.
#[derive(Clone, Debug)]
pub struct Bucket {
    cluster: ClusterId,
    reader: Reader,
}

impl Bucket {
    /// Opens the bucket at `url`, with credentials from the environment. `bytes_per_second` limits all its readers
    /// together; 0 is unlimited.
    ///
    /// # Errors
    /// The message distinguishes an invalid URL, an unreachable store, a missing bucket and a missing permission.
    pub async fn open(url: &str, bytes_per_second: ByteCount) -> Result<Self, Error> {
        let location = Location::parse(url)?;
        if let Location::File { dir } = &location
            && !dir.is_dir()
        {
            return Err(Error::new(Kind::NoBucket, "open", url, ""));
        }
        let store = Store::open_as(location, None, StoreConfig::default(), StoreMetrics::default())?;
        Self::of(store, bytes_per_second).await
    }

    /// As [`Bucket::open`], for a store that is open already.
    ///
    /// # Errors
    /// Those of a store.
    pub async fn of(store: Store, bytes_per_second: ByteCount) -> Result<Self, Error> {
        let Some(claim) = store.newest_claim().await? else {
            let detail = "no cluster keeps its segments there: name the place as in the gateways' objects.url";
            return Err(Error::new(Kind::Invalid, "read", "the bucket", detail));
        };
        let mut config = Config::default();
        // A replay comes back to nothing: next to nothing is kept.
        (config.scan.memory, config.tail.memory) = (ByteCount::mib(1), ByteCount::mib(8));
        config.scan.bytes_per_second = bytes_per_second;
        let pools = Pools::open(&config, &PoolMetrics::default()).await?;
        let reader = Reader::new(store, pools, claim.cluster, config.index_memory);
        Ok(Self { cluster: claim.cluster, reader })
    }
}

impl History for Bucket {
    fn scan(&self, located: &Located, offset: Offset) -> Result<Box<dyn Scan>, String> {
        if located.cluster_id != self.cluster.0 {
            return Err(format!("the bucket belongs to another cluster, {}", self.cluster));
        }
        let scan = self.reader.scan(Start::Offset(offset), For::Scan);
        Ok(Box::new(Segments {
            partition: PartitionId(located.partition_id),
            scan,
            has_mirrored: false,
            mirrored_aborts: Vec::new(),
        }))
    }
}

#[derive(Debug)]
struct Segments {
    partition: PartitionId,
    scan: esker_cache::Scan,
    /// Whether the last block has mirrored entries, in which offsets may be missing.
    has_mirrored: bool,
    /// The aborted batches of those entries, by producer and entry.
    mirrored_aborts: Vec<Aborted>,
}

impl Scan for Segments {
    fn feed(&mut self, segment: &StoredSegment) -> Result<(), String> {
        let place = ObjectPlace {
            key: segment.object.parse().map_err(|e| format!("{e}"))?,
            position: segment.position,
            len: segment.len,
            footer_position: segment.footer_position,
            footer_len: segment.footer_len,
            footer_crc: segment.footer_crc,
            size: segment.size,
        };
        self.scan.feed(SegmentId { partition: self.partition, n: segment.n }, place);
        Ok(())
    }

    fn hungry(&self) -> bool {
        self.scan.hungry()
    }

    fn aborted(&self) -> Vec<Aborted> {
        let local = self.scan.footer().map_or(&[][..], |footer| &footer.aborted[..]);
        [local, &self.mirrored_aborts].concat()
    }

    fn compacted(&self) -> bool {
        self.has_mirrored || self.scan.footer().is_some_and(|footer| footer.is_compacted())
    }

    fn next(&mut self) -> Batches<'_> {
        Box::pin(async {
            let Some(block) = self.scan.next().await.map_err(|e| e.to_string())? else { return Ok(None) };
            let mut batches: Vec<Bytes> = Vec::new();
            (self.has_mirrored, self.mirrored_aborts) = (false, Vec::new());
            for entry in block.entries() {
                let entry = entry.map_err(|e| e.to_string())?;
                self.has_mirrored |= entry.header.origin.is_foreign();
                if entry.header.origin.is_aborted() {
                    self.mirrored_aborts.extend(aborts_of(&entry));
                }
                if entry.header.kind == EntryKind::Data && entry.header.count > 0 {
                    batches.push(entry.bytes.slice(ENTRY_HEADER_LEN..));
                }
            }
            Ok(Some(batches))
        })
    }
}

/// Describes an entry whose batches are all aborted as one aborted transaction for each of its producers.
fn aborts_of(entry: &Entry) -> impl Iterator<Item = Aborted> + use<> {
    let batches = split(entry.payload(), false).map_while(Result::ok);
    let producers: BTreeSet<u64> = batches.map(|batch| batch.header().producer_id.cast_unsigned()).collect();
    let (first, marker) = (entry.header.base_offset, entry.header.end_offset());
    producers.into_iter().map(move |id| Aborted { producer: ProducerId(id), first, marker })
}
