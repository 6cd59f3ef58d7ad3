//! The console: pages and a JSON API that show a cluster and change it, over [`esker_client`] like any other client.
//!
//! It has no rights of its own. Each login is a connection to the cluster as that user ([`sessions`]), and where the cluster wants
//! none, everybody who reaches the console may do what everybody who reaches the cluster may.
//!
//! [`Console::answer`] answers one request, for whoever has an HTTP server already; [`Door`] is one.

mod api;
mod caller;
mod console;
mod door;
mod draw;
mod escape;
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
mod records;
mod scan;
mod segments;
mod sessions;
mod trouble;
mod xlsx;

pub use caller::AddressProver;
pub use console::{Console, NoRandomness};
pub use door::{Door, OpenError};
pub use public_url::{InvalidPublicUrl, PublicUrl};
