//! Apache Kafka. Both brokers speak its protocol, so both are written to by the same client.

mod brokers;
mod client;
mod librdkafka;

use std::path::Path;

use anyhow::Result;

use super::jars::Jars;
use super::{COPIES, Outcome, Plan, Report, by_turns, esker};
use crate::cluster::Cluster;

pub use client::Client;
pub use librdkafka::Librdkafka;

const VERSION: &str = "4.4.0";

/// Esker with three bookies against three brokers.
pub async fn against_kafka(kit: &Path, client: &Client, plan: &Plan, tell: impl Fn(&str, &Outcome)) -> Result<Report> {
    let kit = &Jars::at(kit, include_str!("../../../kafka/broker/pom.xml")).await?;
    let mut ours = Cluster::start(esker(plan)).await?;
    let theirs = brokers::Brokers::start(kit, &plan.folder.join("kafka"), COPIES, plan.peer_synced).await?;
    let doors: Vec<String> =
        ours.describe().roles.iter().filter_map(|role| role.addresses.get("kafka").cloned()).collect();
    let (doors, bootstrap) = (doors.join(","), theirs.bootstrap());
    let report = by_turns(
        plan,
        format!("Apache Kafka {VERSION}"),
        async |topic| client.run(kit, &doors, topic, &plan.load).await,
        async |topic| client.run(kit, &bootstrap, topic, &plan.load).await,
        tell,
    )
    .await?;
    drop(theirs);
    ours.stop_all().await?;
    Ok(report)
}
