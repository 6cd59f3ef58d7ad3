//! The command line, configuration files, and the commands that administer a cluster. It links no server.

#[macro_use]
extern crate esker_runtime;

pub mod archive;
pub mod args;
pub mod certificate;
pub mod commands;
pub mod config;
pub mod machine;
pub mod parse;
pub mod profile;
pub mod roll_pods;
pub mod rollout;
pub mod secrets;
pub mod tls;
pub mod wait_for_dns;
