//! NATS with JetStream. It and Esker speak different protocols, so each is written to by its makers' own client.

mod client;
mod kit;
mod servers;

use anyhow::{Result, ensure};

use super::{COPIES, Outcome, Plan, Report, by_turns, esker, native};
use crate::cluster::Cluster;
use crate::record;

pub use kit::Kit;

/// Esker with three bookies against three servers, whose streams have three copies in files. Either acknowledges with two of three.
pub async fn against_nats(kit: &Kit, plan: &Plan, tell: impl Fn(&str, &Outcome)) -> Result<Report> {
    let (least, given) = (record::HEAD, plan.load.record_bytes);
    ensure!(given as usize >= least, "--record-bytes {given} is too little: Esker's client writes {least} at least");
    let mut ours = Cluster::start(esker(plan)).await?;
    let theirs = servers::Servers::start(kit, &plan.folder.join("nats"), COPIES, plan.peer_synced)?;
    let (load, url) = (&plan.load, theirs.url());
    let report = by_turns(
        plan,
        format!("NATS {}", kit::SERVER),
        async |topic| native::produce(&ours, topic, load).await,
        async |topic| client::produce(kit, &url, topic, load).await,
        tell,
    )
    .await?;
    drop(theirs);
    ours.stop_all().await?;
    Ok(report)
}
