//! How the CLI and the console present a cluster and its records, and how they parse what a user types.

pub mod acl;
pub mod bill;
pub mod events;
pub mod filter;
pub mod record;
pub mod start;
pub mod text;
