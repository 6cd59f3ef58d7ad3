//! The door for Kafka clients: TCP, one request after the other, answers in the order of requests.
//!
//! ```text
//!  listener ── connection: reader ── frames ──> decoded requests ──> writer: one at a time, in order ──> client
//!                             └── Produce goes to its shards at once; the writer waits for the outcome
//! ```
//! Brokers are gateways, leaders are owners, leader epochs are partition epochs. Which APIs are advertised stands in
//! [`apis`]; what they look like on the wire is `esker-kafka`'s business alone.

mod alter_configs;
mod apis;
mod appended;
mod backlog;
mod broker_configs;
mod brokers;
mod cluster;
mod configs;
mod connection;
mod documentation;
mod downgrade;
mod epochs;
mod errors;
mod fetch;
mod fetch_memory;
mod fetch_session;
mod fetch_size;
mod fetch_turns;
mod frames;
mod groups;
mod lineup;
mod listener;
mod log_dirs;
mod login;
mod metadata;
mod mutations;
mod near;
mod offsets;
mod offsets_topic;
mod partitions;
mod produce;
mod producers;
mod proxy;
mod quorum;
mod quotas;
mod relay;
mod request_memory;
mod rights;
mod send;
mod session;
mod share;
mod topics;
mod transactions;
mod users;

pub use listener::{KafkaDoor, ListenerError, accept, open};
pub use relay::Relayed;
