//! The broker. It keeps nothing that it can't rebuild from metadata and bookies.
//!
//! ```text
//!  doors (QUIC, Kafka) ── Produce ──> shard: Partition core ──ADD──> bookies
//!     │   │                     │  ▲        │ ▲                 │
//!     │   └── Read <── tail cache  └─ acks ─┼─┼─────────────────┘
//!     │              <── bookies            │ └ news ── keeper <── view of metadata
//!     └── admin ─> metadata <── proposer <──┘
//! ```
//! A partition belongs to one shard task, which drives its pure core (`esker-gateway-core`) and carries out its effects.
//! Doors see a partition through a `partition::Handle`. The keeper holds the session in the metadata quorum and tells
//! shards which partitions are theirs. Safety lies in the cores, the bookies and metadata; what is here is plumbing
//! with bounds.
//!
//! Modules import those below them, never the other way:
//!
//! ```text
//!  server                                what runs, from its start to its end
//!  door (QUIC), kafka (TCP), internal    what comes from clients and other nodes
//!  admin                                 what users and operators ask, the same for all doors
//!  groups                                coordinators of consumer groups
//!  host                                  machines whose state is a partition's log, whatever they are
//!  append, read                          records in, records out
//!  offload, compaction                   segments to the bucket, and without what was replaced in them
//!  gateway                               what they share
//!  keeper, shard                         our session in metadata; the owners of partitions
//!  auth, login, certificates, tokens     who asks, how that is proved; the decision is metadata's
//!  bucket, partition, tail, config, ...  know nothing of the others
//! ```

mod admin;
mod append;
mod asks;
mod audit;
mod audit_log;
mod auth;
mod bucket;
mod certificates;
mod clock;
mod compaction;
mod conditions;
mod config;
mod door;
mod gateway;
mod groups;
mod host;
mod ids;
mod internal;
mod internal_topic;
mod kafka;
mod keeper;
mod load;
mod log_limit;
mod login;
mod memory;
mod metrics;
pub mod offload;
mod owners;
mod pace;
mod partition;
mod producer_ids;
mod quotas;
mod rate;
mod read;
mod reborn;
mod rights;
mod round;
mod server;
mod shard;
mod sizes;
mod stages;
mod strangers;
mod tail;
mod throttle;
mod tokens;
mod transactions;
mod unpacking;
mod unsupported;
mod usage;

pub use config::{
    AppendConfig, BATCH_BYTES_MAX, Config, GroupsConfig, InternalConfig, KafkaConfig, ListenerConfig, Mechanism,
    QuicConfig, ReadConfig, Rights, TokensConfig,
};
pub use door::EndpointError;
pub use kafka::ListenerError as KafkaListenerError;
pub use keeper::RegisterError;
pub use server::{Addresses, Deps, Server, StartError};
