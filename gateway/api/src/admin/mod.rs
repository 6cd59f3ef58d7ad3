//! The administrative operations of all listeners. This layer authorizes a request, charges its quota, proposes it to the metadata
//! quorum and records it in the audit log. Listeners only translate between their protocol and the plain types here.
//!
//! A batch is a `Vec<Result<Item, ErrorInfo>>`, in which an `Err` is an item that the listener could not translate. Its result has
//! one outcome per item, in the same order. Operations that only the native protocol has use its messages directly.

pub mod about;
pub mod acls;
pub mod bill;
pub mod bucket;
mod caller;
mod changes;
pub mod cluster;
pub mod configs;
pub mod declare_lost;
pub mod deletions;
pub mod force_close;
mod forwarding;
pub mod groups;
pub mod locate;
pub mod metadata;
pub mod mirrors;
pub mod moves;
mod mutations;
pub mod nodes;
pub mod offsets;
pub mod partitions;
pub mod placement;
pub mod producers;
mod propose;
pub mod quorum;
pub mod quotas;
pub mod recovery_point;
pub mod segments;
pub mod share;
mod shared_configs;
pub mod subscriptions;
pub mod timers;
pub mod topics;
pub mod trash;
pub mod undelete_records;
pub mod usage;
pub mod users;

pub use self::caller::{Caller, Denied, Refusal};
pub use self::mutations::{Mutations, OverQuota};
