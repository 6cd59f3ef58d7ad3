//! The broker. It keeps nothing that it cannot rebuild from metadata and bookies.
//!
//! This crate starts and stops the parts: `esker-gateway-data`, `esker-gateway-services` and `esker-gateway-api`. Safety lies in the
//! cores, the bookies and metadata; the parts do the IO and enforce the limits. `deploy/docs/ARCHITECTURE.md` lists their directories.

mod server;

pub use esker_gateway_api::listeners::kafka::ListenerError as KafkaListenerError;
pub use esker_gateway_api::listeners::native::EndpointError;
pub use esker_gateway_data::cluster::keeper::RegisterError;
pub use esker_gateway_data::config::{
    AppendConfig, BATCH_BYTES_MAX, Config, GroupsConfig, InternalConfig, KafkaConfig, ListenerConfig, Mechanism,
    QuicConfig, ReadConfig, Rights, TokensConfig,
};
pub use esker_gateway_services::tiering::offload;
pub use server::{Addresses, Deps, Server, StartError};
