use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::{Connect, Output};

#[derive(Subcommand)]
pub enum Config {
    /// Validate a configuration file. Example: esker config check --role bookie bookie.toml
    Check {
        /// TOML configuration file
        file: PathBuf,
        /// Role that the file configures [default: detected from the file]
        #[arg(long, value_enum)]
        role: Option<RoleName>,
        /// Override a configuration key, as KEY=VALUE
        #[arg(long = "set")]
        sets: Vec<String>,
    },
    /// List configuration keys with their defaults, or show a running node's effective configuration. Examples: esker
    /// config show --role bookie; esker config show --node bookie-1
    Show(Box<Show>),
}

#[derive(Args)]
pub struct Show {
    /// Show this file's values instead of the defaults
    pub file: Option<PathBuf>,
    /// List the keys of this role
    #[arg(long, value_enum, required_unless_present_any = ["file", "node"])]
    pub role: Option<RoleName>,
    /// Show this node's effective configuration; use ROLE/NAME if the name is ambiguous
    #[arg(long, value_name = "NAME", conflicts_with_all = ["file", "role"])]
    pub node: Option<String>,
    /// Show all keys, not only the common ones
    #[arg(long)]
    pub all: bool,
    /// With --node
    #[command(flatten)]
    pub connect: Connect,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum RoleName {
    Metadata,
    Bookie,
    Gateway,
}
