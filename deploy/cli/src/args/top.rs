//! What lists about traffic take.

use clap::{Args, ValueEnum};
use esker_client::native::UsageBy;

use super::{Connect, Output};

#[derive(Args)]
#[command(after_help = "Examples: esker top --by client
          esker top --once --json | jq -r 'select(.bytes_in_per_second > 1e6) | .topic'")]
pub struct Top {
    /// Group the traffic by this dimension
    #[arg(long, value_enum, default_value_t = By::Topic)]
    pub by: By,
    /// Print once and exit
    #[arg(long)]
    pub once: bool,
    /// Refresh interval
    #[arg(long, default_value = "2s", conflicts_with = "once")]
    pub interval: esker_types::Interval,
    /// Maximum number of rows; 0 for all [default: 20; all with --once or --json]
    #[arg(long)]
    pub rows: Option<usize>,
    /// Include internal topics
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
    /// Bytes per second from producers
    In,
    /// Bytes per second to consumers
    Out,
    /// Bytes on bookies
    Bookies,
    /// Bytes in the bucket
    Bucket,
    /// Lag of the slowest consumer group, in records
    Lag,
}
