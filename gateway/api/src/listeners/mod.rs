//! The listeners for native (QUIC) clients, Kafka clients and other nodes.

pub mod internal;
pub mod kafka;
pub mod native;
