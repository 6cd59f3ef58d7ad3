//! The door for native clients: QUIC, one stream per conversation. `gateway/PROTOCOL.md` is the protocol.

mod answers;
mod calls;
mod clients;
mod connection;
mod endpoint;
mod frames;
mod isolation;
mod lane;
mod login;
mod mirror;
mod produce;
mod read;
mod subscribe;
mod unsent;
mod welcome;

pub use clients::{ClientCertificates, follow_cluster_ca};
pub use connection::{Door, accept};
pub use endpoint::{EndpointError, open, renew};
