//! What lists about traffic take.

use clap::{Args, ValueEnum};
use esker_client::native::UsageBy;

use super::{Connect, Output};

#[derive(Args)]
#[command(after_help = "Examples: esker top --by client
          esker top --once --json | jq -r 'select(.bytes_in_per_second > 1e6) | .topic'")]
pub struct Top {
    #[arg(long, value_enum, default_value_t = By::Topic)]
    pub by: By,
    /// Show it once and end
    #[arg(long)]
    pub once: bool,
    /// Pause between two looks
    #[arg(long, default_value = "2s", conflicts_with = "once")]
    pub interval: esker_types::Interval,
    /// Most that are shown; 0 for all [default: 20, and with --once or --json all]
    #[arg(long)]
    pub rows: Option<usize>,
    /// Topics that the cluster keeps for itself too
    #[arg(long)]
    pub internal: bool,
    #[command(flatten)]
    pub connect: Connect,
    #[command(flatten)]
    pub output: Output,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum By {
    Topic,
    Partition,
    Client,
    Gateway,
}

impl From<By> for UsageBy {
    fn from(by: By) -> Self {
        match by {
            By::Topic => Self::Topic,
            By::Partition => Self::Partition,
            By::Client => Self::Client,
            By::Gateway => Self::Gateway,
        }
    }
}

/// Of a list of topics.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Order {
    Name,
    /// Bytes a second from producers
    In,
    /// Bytes a second to readers
    Out,
    /// Bytes on bookies
    Bookies,
    /// Bytes in the bucket
    Bucket,
    /// Records that the slowest group has still to read
    Lag,
}
