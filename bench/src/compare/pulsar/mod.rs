//! Apache Pulsar. Each system's own client produces, and then eight consumers of a shared subscription drain the topic.

use std::path::Path;

use anyhow::{Result, ensure};
use tokio::process::Child;

use super::jars::{Jars, listening};
use super::{COPIES, Load, Outcome, Plan, Report, by_turns, esker, figures, native};
use crate::cluster::ports;
use crate::queue::{Rig, throughput};
use crate::record;

const VERSION: &str = "4.2.4";
/// Pulsar's own start script passes these. Without them it falls back to slower checksums and buffers.
const JVM_OPTIONS: [&str; 8] = [
    "-Dio.netty.tryReflectionSetAccessible=true",
    "--add-opens=java.base/java.io=ALL-UNNAMED",
    "--add-opens=java.base/java.nio=ALL-UNNAMED",
    "--add-opens=java.base/java.util.zip=ALL-UNNAMED",
    "--add-opens=java.base/jdk.internal.misc=ALL-UNNAMED",
    "--add-opens=java.base/jdk.internal.platform=ALL-UNNAMED",
    "--add-opens=java.base/sun.net=ALL-UNNAMED",
    "-XX:MaxDirectMemorySize=3g",
];

/// Both have one broker and three bookies, and acknowledge when two bookies have a record.
pub async fn against_pulsar(kit: &Path, plan: &Plan, tell: impl Fn(&str, &Outcome)) -> Result<Report> {
    let (least, given) = (record::HEAD, plan.load.record_bytes);
    ensure!(given as usize >= least, "--record-bytes is {given}; Esker's client requires at least {least}");
    let jars = Jars::at(kit, include_str!("pom.xml")).await?;
    let mut ours = Rig::start(esker(plan)).await?;
    let theirs = Standalone::start(&jars, &plan.folder.join("pulsar"), plan.peer_synced).await?;
    let report = by_turns(
        plan,
        format!("Apache Pulsar {VERSION}"),
        async |topic| {
            let produced = native::produce(&ours.cluster, topic, &plan.load).await?;
            let consumed_per_second = Some(throughput::shared(&ours, topic, plan.load.records).await?);
            ours.client.admin().delete_topic(topic).await?;
            Ok(Outcome { consumed_per_second, ..produced })
        },
        async |topic| theirs.load(&jars, topic, &plan.load).await,
        tell,
    )
    .await?;
    drop(theirs);
    ours.cluster.stop_all().await?;
    Ok(report)
}

/// A broker and its bookies in one JVM, which spares Pulsar the cost of four more.
struct Standalone {
    service: u16,
    admin: u16,
    client: String,
    _running: Child,
}

impl Standalone {
    async fn start(jars: &Jars, home: &Path, synced: bool) -> Result<Self> {
        let ports = ports::free(2)?;
        let (service, admin) = (ports[0], ports[1]);
        std::fs::create_dir_all(home)?;
        let client = home.join("Load.java");
        std::fs::write(&client, include_str!("Load.java"))?;
        let settings = format!(
            "clusterName=standalone\nbrokerServicePort={service}\nwebServicePort={admin}\nbindAddress=127.0.0.1\n\
             advertisedAddress=127.0.0.1\nallowLoopback=true\nlisteningInterface=lo\nmanagedLedgerDefaultEnsembleSize={COPIES}\n\
             managedLedgerDefaultWriteQuorum={COPIES}\nmanagedLedgerDefaultAckQuorum=2\njournalSyncData={synced}\n\
             journalMaxGroupWaitMSec=1\nledgerStorageClass=org.apache.bookkeeper.bookie.storage.ldb.DbLedgerStorage\n\
             dbStorage_writeCacheMaxSizeMb=256\ndbStorage_readAheadCacheMaxSizeMb=128\nloadBalancerEnabled=false\n\
             diskUsageThreshold=0.99\ndiskUsageWarnThreshold=0.98\n"
        );
        std::fs::write(home.join("standalone.conf"), settings)?;
        let log = std::fs::File::create(home.join("log"))?;
        let mut command = jars.java_with(&JVM_OPTIONS, "org.apache.pulsar.PulsarStandaloneStarter", 2048);
        command.args(["-c", "standalone.conf", "-nss", "-nfw", "--num-bookies", &COPIES.to_string()]);
        let running = command.current_dir(home).stdout(log.try_clone()?).stderr(log).spawn()?;
        listening("Pulsar", &ports).await?;
        Ok(Self { service, admin, client: client.display().to_string(), _running: running })
    }

    async fn load(&self, jars: &Jars, topic: &str, load: &Load) -> Result<Outcome> {
        let mut client = jars.java_with(&JVM_OPTIONS, &self.client, 1024);
        client.arg(format!("pulsar://127.0.0.1:{}", self.service)).arg(format!("http://127.0.0.1:{}", self.admin));
        client.args([
            topic,
            &load.partitions.to_string(),
            &load.record_bytes.to_string(),
            &load.records.to_string(),
            &throughput::CONSUMERS.to_string(),
        ]);
        figures("Pulsar's client", client, |output| read(output, load)).await
    }
}

/// `records per second: 51234.5 80123.1`, of producing and of consuming.
fn read(output: &str, load: &Load) -> Option<Outcome> {
    let (produced, consumed) = output.rsplit_once("records per second: ")?.1.lines().next()?.split_once(' ')?;
    let consumed_per_second = Some(consumed.parse().ok()?);
    Some(Outcome { consumed_per_second, ..Outcome::new(load, produced.parse().ok()?, None) })
}
