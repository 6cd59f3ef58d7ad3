//! Commands and flags about recovery points.

use std::path::PathBuf;

use clap::Args;
use esker_types::Interval;

use super::{Connect, Output};

#[derive(Args)]
pub struct RecoveryPoint {
    /// Set the bound on the age of acked records that a restore can lose: 5s to 1h, or off. New clusters have 5m
    #[arg(long, value_name = "DURATION", value_parser = max_age)]
    pub max_age: Option<Interval>,
    #[command(flatten)]
    pub connect: Connect,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Args)]
pub struct Flush {
    /// Fail if the flush is not complete after this time
    #[arg(long, value_name = "DURATION", default_value = "10m")]
    pub wait: Interval,
    #[command(flatten)]
    pub connect: Connect,
    #[command(flatten)]
    pub output: Output,
}

/// The flags of `esker recover` that use a recovery point.
#[derive(Args)]
pub struct FromPoint {
    /// Restore the newest recovery point: every transaction is whole or absent, and group offsets match the records.
    /// Newer records in the bucket are dropped
    #[arg(long, conflicts_with_all = ["backup", "read_only"])]
    pub consistent: bool,
    /// Restore this recovery point instead of the newest, as named in the bucket: points/...
    #[arg(long, value_name = "NAME", requires = "consistent")]
    pub point: Option<String>,
    /// Restore the SCRAM credentials with the key in this file, the original gateways' objects.credentials-key-file
    #[arg(long, value_name = "FILE")]
    pub credentials_key_file: Option<PathBuf>,
}

/// Zero for `off`.
fn max_age(text: &str) -> Result<Interval, String> {
    match text {
        "off" => Ok(Interval::secs(0)),
        _ => text.parse::<Interval>().map_err(|error| format!("{error}, or `off`")),
    }
}
