//! The broker. It keeps nothing that it cannot rebuild from metadata and bookies.
//!
//! A partition belongs to one shard task, which drives its pure core (`esker-gateway-core`) and carries out its effects. Listeners see
//! a partition through a `storage::partition::Handle`. The keeper holds the session in the metadata quorum and assigns partitions to
//! shards. Safety lies in the cores, the bookies and metadata; this crate does the IO and enforces the limits.
//!
//! `deploy/docs/ARCHITECTURE.md` lists the directories, and which may import which.

mod admin;
mod admission;
mod clock;
mod cluster;
mod config;
mod coordinators;
mod gateway;
mod ids;
mod listeners;
mod queues;
mod read;
mod security;
mod server;
mod storage;
mod telemetry;
mod tiering;
mod write;

pub use cluster::keeper::RegisterError;
pub use config::{
    AppendConfig, BATCH_BYTES_MAX, Config, GroupsConfig, InternalConfig, KafkaConfig, ListenerConfig, Mechanism,
    QuicConfig, ReadConfig, Rights, TokensConfig,
};
pub use listeners::kafka::ListenerError as KafkaListenerError;
pub use listeners::native::EndpointError;
pub use server::{Addresses, Deps, Server, StartError};
pub use tiering::offload;
