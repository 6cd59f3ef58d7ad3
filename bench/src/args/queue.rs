//! Options of `queue` and `delay`.

use clap::{Args, Subcommand, value_parser};
use esker_types::Interval;

use super::size::Own;

#[derive(Subcommand)]
pub enum QueueCommand {
    /// Drain a backlog of 1 KB records with 8 consumers: shared and key mode beside a plain read
    Throughput {
        #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..))]
        records: u64,
        #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
        rounds: u8,
        #[command(flatten)]
        common: Common,
    },
    /// Measure the servers' CPU time for 100 records/s in many partitions, beside a plain read
    Quiet {
        #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(1..))]
        partitions: u32,
        /// Duration of each of the two runs
        #[arg(long, default_value = "20s")]
        time: Interval,
        #[command(flatten)]
        common: Common,
    },
    /// Check the order per key while consumers join and leave, and the latency beside a stuck key
    Keys {
        #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u64).range(1..))]
        keys: u64,
        #[arg(long, default_value_t = 50, value_parser = value_parser!(u16).range(1..))]
        consumers: u16,
        /// Duration of each run
        #[arg(long, default_value = "30s")]
        time: Interval,
        /// Pairs of runs with and without a stuck key
        #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
        rounds: u32,
        #[command(flatten)]
        common: Common,
    },
    /// Kill the leader while records are unacknowledged: no committed acknowledgement may be undone
    Crash {
        /// Unacknowledged records
        #[arg(long, default_value_t = 30_000, value_parser = value_parser!(u64).range(1..))]
        records: u64,
        #[command(flatten)]
        common: Common,
    },
    /// Move a partition under load: no record may be delivered twice
    Moves {
        #[arg(long, default_value_t = 100, value_parser = value_parser!(u64).range(1..))]
        moves: u64,
        #[command(flatten)]
        common: Common,
    },
    /// Dead-letter records and redrive them, twice
    Redrive {
        #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u64).range(1..))]
        records: u64,
        #[command(flatten)]
        common: Common,
    },
}

#[derive(Args)]
pub struct DelayArgs {
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u64).range(1..=1_000_000_000))]
    pub records: u64,
    /// Time over which the records of the first run are due
    #[arg(long, default_value = "10m")]
    pub spread: Interval,
    #[command(flatten)]
    pub common: Common,
}

#[derive(Args)]
pub struct Common {
    /// Fail only for lost, duplicated, early or reordered records, and not for rates, latency or memory
    #[arg(long)]
    pub correctness_only: bool,
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u8).range(1..))]
    pub gateways: u8,
    #[command(flatten)]
    pub own: Own,
}
