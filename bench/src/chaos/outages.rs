//! Faults that take many nodes at once: the loss of a zone, which must stop nothing, and outages that must page.

use std::time::Duration;

use anyhow::Result;
use esker_types::random::Rng;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::pager::PAGE_WITHIN;
use super::{PATIENCE, World};
use crate::cluster::Signal;
use crate::cluster::zones::Zones;
use crate::workload::Running;

/// Every partition must be writable within this time after the loss of a zone.
pub const WRITABLE_WITHIN: Duration = Duration::from_secs(10);
const RESTART: Duration = Duration::from_secs(5);
/// Acks that were on their way when a fault began have arrived after this time.
const IN_FLIGHT: Duration = Duration::from_millis(300);
/// An outage lasts long enough for the stall to be judged.
const OUTAGE: Duration = PAGE_WITHIN.saturating_add(Duration::from_secs(6));

#[derive(Clone, Debug, Serialize)]
pub struct ZoneLoss {
    pub zone: String,
    /// The bookie that was down for 5 s just before.
    pub restarted: String,
    /// True: the zone's packets were dropped. False: its processes were killed.
    pub partitioned: bool,
    /// Until every partition was acked again. None: not while the zone was away.
    pub writable_after_ms: Option<u64>,
}

/// Restarts a bookie of another zone, then takes the zone away until every partition is writable without it.
pub async fn lose_zone(
    world: &mut World,
    zones: &Zones,
    zone: &str,
    partitioned: bool,
    load: &mut Running,
    rng: &mut Rng,
) -> Result<ZoneLoss> {
    let lost = zones.nodes(&world.cluster, zone);
    let others: Vec<String> = world.nodes().into_iter().filter(|node| !lost.contains(node)).collect();
    let bookies: Vec<String> = world.cluster.ids("bookie").into_iter().filter(|node| others.contains(node)).collect();
    let restarted = bookies[rng.index(bookies.len())].clone();
    world.cluster.signal(&restarted, Signal::Kill).await?;
    sleep(RESTART).await;
    world.cluster.restart(&restarted).await?;
    sleep(Duration::from_millis(rng.below(1_500))).await;

    match partitioned {
        true => cut(world, &lost, &others, true)?,
        false => kill(world, &lost).await?,
    }
    let began = Instant::now();
    let writable = timeout(PATIENCE, load.acked_after(began + IN_FLIGHT)).await.ok().transpose()?;
    let writable_after_ms = writable.map(|()| u64::try_from(began.elapsed().as_millis())).transpose()?;
    match partitioned {
        true => cut(world, &lost, &others, false)?,
        false => restart(world, &lost).await?,
    }
    Ok(ZoneLoss { zone: zone.to_owned(), restarted, partitioned, writable_after_ms })
}

/// Stops writes twice: by a cause that the metadata shows, then by one that only the partitions' leaders see.
pub async fn stop_writes(world: &mut World, load: &mut Running) -> Result<()> {
    let (bookies, gateways) = (world.cluster.ids("bookie"), world.cluster.ids("gateway"));
    let all_but_one = bookies.get(1..).unwrap_or_default();
    kill(world, all_but_one).await?;
    sleep(OUTAGE).await;
    restart(world, all_but_one).await?;
    timeout(PATIENCE, load.acked_after(Instant::now())).await??;

    // Every node keeps its session. The partitions of the restarted gateway cannot be recovered, the others get no acks.
    cut(world, &gateways, &bookies, true)?;
    if let [first, _, ..] = gateways.as_slice() {
        world.cluster.signal(first, Signal::Kill).await?;
    }
    sleep(OUTAGE).await;
    cut(world, &gateways, &bookies, false)?;
    restart(world, &gateways).await
}

async fn kill(world: &mut World, nodes: &[String]) -> Result<()> {
    for node in nodes {
        world.cluster.signal(node, Signal::Kill).await?;
    }
    Ok(())
}

/// Starts those that are not running.
async fn restart(world: &mut World, nodes: &[String]) -> Result<()> {
    for node in nodes {
        if !world.runs(node) {
            world.cluster.restart(node).await?;
        }
    }
    Ok(())
}

fn cut(world: &World, these: &[String], those: &[String], cut: bool) -> Result<()> {
    for (this, that) in these.iter().flat_map(|this| those.iter().map(move |that| (this, that))) {
        world.hosts.cut(this, that, cut)?;
        world.hosts.cut(that, this, cut)?;
    }
    Ok(())
}
