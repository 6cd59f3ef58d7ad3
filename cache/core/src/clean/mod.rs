//! Compaction: of the records with one key the newest stays, at its offset.
//!
//! ```text
//! log start            clean_to                    end            open segment
//!     | cleaned before    | written since            | not looked at      |
//!     |                   |-- Map: newest offsets -->|
//!     |-- Rewrite: objects without what was replaced |
//! ```
//! A pass first learns the keys of what was written since the last one, then writes objects anew without the records that these
//! replaced, a run of neighbours at a time, and at last notes in the manifest how far it came. [`Cleaner`] says what is next; a
//! driver reads, writes and tells how it went. A pass that ends early loses nothing but work: the next one begins where the last
//! whole one ended. Memory for keys is bounded: where it is full the pass ends, and the next one goes on from there.

mod entries;
mod history;
mod keys;
mod pass;
mod plan;

pub use entries::Rewriter;
pub use history::{Due, History, Manifest, Scope, Segment, Summary};
pub use keys::{KEY_BYTES, Keys};
pub use pass::{Expiry, Kept, Pass};
pub use plan::{Cleaner, Job, Run};
