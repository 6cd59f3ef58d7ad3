//! `esker subscription`.

use clap::{Args, Subcommand, ValueEnum};
use esker_client::{Header, Start};

use super::{Connect, Output};
use crate::parse::starting_point;

#[derive(Subcommand)]
pub enum Subscription {
    /// Create a subscription. Example: esker subscription create orders/billing --mode key --from earliest
    Create {
        #[command(flatten)]
        target: Target,
        /// Start at earliest, latest, time:RFC3339 or time:-2h
        #[arg(long, default_value = "latest", value_parser = starting_point)]
        from: Start,
        #[command(flatten)]
        configs: Configs,
    },
    /// List subscriptions and share groups with their backlog. Example: esker subscription list orders
    List {
        /// Topic name [default: all topics]
        topic: Option<String>,
        /// Include the subscriptions that hold the positions of redrives; --json always does
        #[arg(long)]
        internal: bool,
        #[command(flatten)]
        connect: Connect,
        #[command(flatten)]
        output: Output,
    },
    /// Show a subscription's configs and the state of each partition. Example: esker subscription describe orders/billing
    Describe {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        output: Output,
    },
    /// Change the configs of all subscriptions of this name. Example: esker subscription alter orders/billing --config
    /// share.delivery.count.limit=5
    Alter {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        configs: Configs,
        /// Config to reset to its default; repeat the flag for each one
        #[arg(long, value_name = "KEY")]
        reset: Vec<String>,
        /// Allow a change of the filter or the dead-letter configs although other topics have a subscription of this name
        #[arg(long)]
        all_topics: bool,
    },
    /// Show why records are not delivered, and what to do. Example: esker subscription why-stuck orders/billing
    WhyStuck {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        output: Output,
    },
    /// Deliver the subscription's dead letters to it again. Example: esker subscription redrive orders/billing
    Redrive {
        #[command(flatten)]
        target: Target,
        /// Redrive only dead letters with this cause [default: all]
        #[arg(long, value_parser = esker_client::native::DEAD_LETTER_CAUSES)]
        cause: Option<String>,
        /// If the original record was deleted, produce the dead letter to the topic. All its consumers receive it
        #[arg(long)]
        republish: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Acknowledge a record without processing it. Example: esker subscription skip orders/billing --partition 0 --offset 17
    Skip {
        #[command(flatten)]
        target: Target,
        /// Partition number
        #[arg(long)]
        partition: u32,
        /// Offset of the record
        #[arg(long, value_parser = clap::value_parser!(i64).range(0..))]
        offset: i64,
    },
    /// Replay or skip records by moving the subscription's start. Example: esker subscription reset orders/billing --to
    /// time:-2h
    Reset {
        #[command(flatten)]
        target: Target,
        /// Start at earliest, latest, offset:N, time:RFC3339 or time:-2h. Earlier records count as acknowledged, and all
        /// others are delivered again
        #[arg(long, value_parser = starting_point)]
        to: Start,
        /// Partition to reset; repeat the flag for each one [default: all]
        #[arg(long = "partition", value_name = "PARTITION")]
        partitions: Vec<u32>,
        /// Print the new offsets without changing them
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Delete a subscription and its acknowledgements. Example: esker subscription delete orders/billing
    Delete {
        #[command(flatten)]
        target: Target,
    },
}

/// The flags of `esker consume` for a subscription.
#[derive(Args)]
pub struct FromSubscription {
    /// Consume from this subscription. Each record is acknowledged after its output is written (at least once)
    #[arg(long, value_name = "NAME", conflicts_with_all = ["group", "partition", "from", "bucket", "skip_lost"])]
    pub subscription: Option<String>,
    /// Return each record for redelivery instead of acknowledging it
    #[arg(long, requires = "subscription")]
    pub nack: bool,
    /// Dead-letter each record with this reason instead of acknowledging it
    #[arg(long, value_name = "REASON", requires = "subscription", conflicts_with = "nack")]
    pub reject: Option<String>,
}

#[derive(Args)]
pub struct Target {
    /// Topic and subscription name
    #[arg(value_name = "TOPIC/SUBSCRIPTION", value_parser = name)]
    pub name: (String, String),
    #[command(flatten)]
    pub connect: Connect,
}

#[derive(Args)]
pub struct Configs {
    /// Delivery order; sets esker.mode [default: shared]
    #[arg(long, value_enum)]
    pub mode: Option<Mode>,
    /// Deliver only records whose headers match, for example "tag in (a, b)"; sets esker.filter
    #[arg(long, value_name = "EXPRESSION")]
    pub filter: Option<String>,
    /// Group config to set; repeat the flag for each one
    #[arg(long = "config", value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Mode {
    /// Any record goes to any consumer
    Shared,
    /// Records with the same key are processed in order
    Key,
    /// One consumer per partition; others wait
    Failover,
    /// One consumer per partition; others are rejected
    Exclusive,
}

/// A topic name has no slash; a subscription name can have one.
fn name(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('/').filter(|(topic, name)| !topic.is_empty() && !name.is_empty());
    let (topic, name) = parts.ok_or("write TOPIC/SUBSCRIPTION, for example orders/billing")?;
    Ok((topic.to_owned(), name.to_owned()))
}

pub fn header(text: &str) -> Result<Header, &'static str> {
    let (key, value) = text.split_once('=').filter(|(key, _)| !key.is_empty()).ok_or("write KEY=VALUE")?;
    Ok(Header { key: key.to_owned().into(), value: Some(value.to_owned().into()) })
}
