//! librdkafka's performance client.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use tokio::process::Command;

use crate::compare::{Load, Missing, Outcome, Workload, figures};

/// With its text in here the program needs no source tree.
const BUILD: &str = include_str!("../../../kafka/librdkafka.sh");

/// The folder in which it was built.
pub struct Librdkafka(PathBuf);

impl Librdkafka {
    /// Takes it from `folder`, or builds it there.
    ///
    /// # Errors
    /// [`Missing`] where cargo can't fetch it or it can't be built.
    pub async fn at(folder: &Path) -> Result<Self> {
        let folder = std::path::absolute(folder)?;
        let mut build = Command::new("bash");
        build.args(["-c", BUILD, "librdkafka.sh"]).arg(&folder).stdin(Stdio::null()).kill_on_drop(true);
        let built = build.output().await.context("can't run bash")?;
        if !built.status.success() {
            let said = String::from_utf8_lossy(&built.stderr);
            let why = said.lines().rfind(|line| !line.trim().is_empty()).unwrap_or("it does not say why");
            bail!(Missing(format!("librdkafka can't be built: {}", why.trim())));
        }
        Ok(Self(String::from_utf8(built.stdout)?.trim_end().into()))
    }

    /// Produces the records, then reads them back with one consumer.
    pub async fn run(&self, bootstrap: &str, topic: &str, load: &Load) -> Result<Outcome> {
        let settings: &[&str] = match load.workload {
            // The bounds of the Java client's run. Only bytes limit it, whatever the records' size.
            Workload::Tuned => &[
                "linger.ms=5",
                "batch.size=262144",
                "queue.buffering.max.kbytes=65536",
                "queue.buffering.max.messages=10000000",
                "batch.num.messages=1000000",
            ],
            Workload::Defaults => &[],
            Workload::SmallBatches => {
                &["batch.num.messages=4", "sticky.partitioning.linger.ms=0", "enable.idempotence=true"]
            }
            Workload::EndToEnd => bail!("this workload requires --client kafka"),
        };
        let mut client = self.client(bootstrap, topic, load);
        client.args(["-P", "-a", "-1", "-s", &load.record_bytes.to_string()]);
        client.args(settings.iter().flat_map(|setting| ["-X", setting]));
        let produced = figures("librdkafka's producer", client, |said| read(said, load)).await?;

        let mut client = self.client(bootstrap, topic, load);
        // By default the client pauses for a second whenever its queue is full.
        client.args(["-C", "-X", "fetch.queue.backoff.ms=10"]);
        // With `beginning`, it would wait 0.5 to 1.5 s on its own timers before it has the start offsets.
        client.args(["-o", "0"]);
        client.args((0..load.partitions).flat_map(|partition| ["-p".to_owned(), partition.to_string()]));
        // The client's own clock starts at the first record, which would hide a slow first fetch.
        let began = Instant::now();
        let consumed = format!("% {} messages (", load.records);
        let rate =
            |output: &str| output.contains(&consumed).then(|| load.records as f64 / began.elapsed().as_secs_f64());
        let outcome = |output: &str| Some(Outcome { consumed_per_second: Some(rate(output)?), ..produced.clone() });
        figures("librdkafka's consumer", client, outcome).await
    }

    fn client(&self, bootstrap: &str, topic: &str, load: &Load) -> Command {
        let mut client = Command::new(self.0.join("examples/rdkafka_performance"));
        client.env("LD_LIBRARY_PATH", self.0.join("src")).stdin(Stdio::null());
        client.args(["-t", topic, "-b", bootstrap, "-q", "-q", "-c", &load.records.to_string()]);
        client
    }
}

/// `% 500000 messages produced (50000000 bytes), 500000 delivered (offset 0, 0 failed) in 612ms: 816993 msgs/s and 81.70 MB/s, 0 produce
/// failures, 0 in queue, no compression`
fn read(said: &str, load: &Load) -> Option<Outcome> {
    let line = said.lines().rfind(|line| line.contains(" msgs/s and "))?;
    let delivered: u64 = line.split_once(" delivered ")?.0.rsplit_once(' ')?.1.parse().ok()?;
    let rate: f64 = line.split_once(" msgs/s and ")?.0.rsplit_once(' ')?.1.parse().ok()?;
    (delivered == load.records).then(|| Outcome::new(load, rate, None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_count_only_when_all_records_were_delivered() {
        let said = "% Using random seed 1, verbosity level 1\n% 500000 messages produced (50000000 bytes), 500000 delivered (offset 0, 0 \
                    failed) in 612ms: 816993 msgs/s and 81.70 MB/s, 0 produce failures, 0 in queue, no compression\n";
        let load =
            Load { record_bytes: 100, records: 500_000, partitions: 4, workload: crate::compare::Workload::Tuned };
        let outcome = read(said, &load).expect("figures");
        assert_eq!((outcome.records_per_second, outcome.latency), (816_993.0, None));
        assert_eq!(read(said, &Load { records: 500_001, ..load }), None);
    }
}
