//! The console: pages and a JSON API that show a cluster and change it, over [`esker_client`] like any other client.
//!
//! It has no rights of its own. Each login is a connection to the cluster as that user ([`sessions`]), and where the cluster wants
//! none, everybody who reaches the console may do what everybody who reaches the cluster may.
//!
//! [`Console::answer`] answers one request, for whoever has an HTTP server already; [`Door`] is one.

pub mod acl;
mod api;
pub mod bill;
mod caller;
mod console;
mod door;
mod draw;
pub mod events;
mod form;
mod fresh;
mod gather;
mod growth;
mod guard;
mod history;
mod keys;
mod link;
mod pages;
mod public_url;
pub mod record;
mod records;
mod scan;
mod segments;
mod sessions;
pub mod start;
pub mod text;
mod trouble;
mod xlsx;

pub use caller::AddressProver;
pub use console::{Console, NoRandomness};
pub use door::{Door, OpenError};
pub use public_url::{InvalidPublicUrl, PublicUrl};
