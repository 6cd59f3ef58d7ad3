//! Kills and pauses one process after another, of every role.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use esker_types::random::Rng;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Signal};

/// Until `until`, and until each role was hit. All processes run again at the end. Gives how often each role was hit.
pub async fn run(cluster: &mut Cluster, rng: &mut Rng, until: Instant) -> Result<BTreeMap<String, u64>> {
    let roles = ["metadata", "bookie", "gateway"];
    let mut hits = BTreeMap::new();
    for turn in 0.. {
        sleep(Duration::from_millis(500 + rng.below(2_000))).await;
        if Instant::now() >= until && turn >= roles.len() {
            break;
        }
        let role = roles[turn % roles.len()];
        let ids = cluster.ids(role);
        let id = &ids[rng.index(ids.len())];
        *hits.entry(role.to_owned()).or_default() += 1;
        if rng.one_in(2) {
            cluster.signal(id, Signal::Kill).await?;
            sleep(Duration::from_millis(rng.below(3_000))).await;
            cluster.restart(id).await?;
        } else {
            cluster.signal(id, Signal::Pause).await?;
            // Some are taken for dead meanwhile, and wake up as zombies.
            sleep(Duration::from_millis(200 + rng.below(8_000))).await;
            cluster.signal(id, Signal::Resume).await?;
        }
    }
    Ok(hits)
}
