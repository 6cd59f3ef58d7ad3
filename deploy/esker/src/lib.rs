//! The parts of the program that can be tested without a broker.

pub mod archive;
pub mod certificate;
pub mod config;
pub mod errors;
pub mod exposition;
pub mod limits;
pub mod lines;
pub mod machine;
pub mod memory;
pub mod parse;
pub mod profile;
pub mod recent;
pub mod resources;
pub mod rollout;
pub mod secrets;
pub mod tls;

pub use esker_console::record;
