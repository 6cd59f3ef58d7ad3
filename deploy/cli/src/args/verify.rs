//! The options of `esker cluster verify`.

use std::path::PathBuf;

use clap::Args;
use esker_types::Interval;

use super::{Connect, Output};

#[derive(Args)]
pub struct Verify {
    /// Wait this long for the test records to reach the bucket
    #[arg(long, value_name = "DURATION", default_value = "3m")]
    pub offload_timeout: Interval,
    /// Skip the offload and bucket checks, which take about a minute
    #[arg(long)]
    pub skip_bucket: bool,
    /// Skip a Kafka listener that this machine cannot reach: `kafka`, or a name in gateway.listeners. Repeatable
    #[arg(long, value_name = "NAME")]
    pub skip_listener: Vec<String>,
    /// Also trust the CA certificates in this PEM file for Kafka listeners
    #[arg(long, value_name = "FILE")]
    pub kafka_ca: Option<PathBuf>,
    #[command(flatten)]
    pub connect: Connect,
    #[command(flatten)]
    pub output: Output,
}
