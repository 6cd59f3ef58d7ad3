use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{Connect, Output, Quorum};

#[derive(Subcommand)]
pub enum Debug {
    /// Collect status, configuration, metrics and warnings of all nodes into one archive. It contains no records and no
    /// secrets, and lists the nodes that did not respond. Example: esker debug bundle
    Bundle(Bundle),
}

#[derive(Args)]
pub struct Bundle {
    /// Output file; - is standard output [default: esker-debug-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    pub output: Option<PathBuf>,
    #[command(flatten)]
    pub connect: Connect,
    /// Used if no gateway responds
    #[command(flatten)]
    pub quorum: Quorum,
    #[command(flatten)]
    pub facts: Output,
}
