//! What every `esker` process has: its allocator, limits, logs, signals, HTTP listener and connections to other nodes.

// First: its macros are for all that follows.
#[macro_use]
pub mod print;

mod allocator;
pub mod build;
pub mod errors;
pub mod exposition;
pub mod http;
pub mod huge_pages;
pub mod limits;
pub mod logging;
pub mod memory;
pub mod metadata_client;
pub mod node;
pub mod process;
pub mod recent;
pub mod resources;

/// Also keeps allocation failures errors instead of aborts where lengths come from outside.
#[global_allocator]
static ALLOCATOR: allocator::Allocator = allocator::Allocator;
