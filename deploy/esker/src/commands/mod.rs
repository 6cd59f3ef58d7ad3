//! The commands that need the servers' code.

pub mod config;
pub mod console;
pub mod recover;
