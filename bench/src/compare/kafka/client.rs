//! What writes to a broker by Kafka's protocol.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::librdkafka::Librdkafka;
use crate::compare::jars::Jars;
use crate::compare::{Latency, Load, Outcome, Workload, figures};

/// For brokers that have just started to find each other.
const PATIENCE: Duration = Duration::from_secs(300);

pub enum Client {
    /// Apache Kafka's own performance client.
    Java,
    Librdkafka(Librdkafka),
}

impl Client {
    /// Creates the topic, runs the workload with `acks=all`, and deletes the topic.
    pub async fn run(&self, kit: &Jars, bootstrap: &str, topic: &str, load: &Load) -> Result<Outcome> {
        create(kit, bootstrap, topic, load.partitions).await?;
        // The leaders are elected meanwhile.
        tokio::time::sleep(Duration::from_millis(1_000 + 20 * u64::from(load.partitions))).await;
        let outcome = match (self, load.workload) {
            (Self::Java, Workload::EndToEnd) => end_to_end(kit, bootstrap, topic, load).await?,
            (Self::Java, Workload::Tuned | Workload::Defaults) => java(kit, bootstrap, topic, load).await?,
            (Self::Java, Workload::SmallBatches) => bail!("this workload requires --client librdkafka"),
            (Self::Librdkafka(library), _) => library.run(bootstrap, topic, load).await?,
        };
        // Otherwise its records would be written back while the other broker is measured.
        let mut delete = kit.java("org.apache.kafka.tools.TopicCommand", 128);
        let deleted = delete.args(["--bootstrap-server", bootstrap, "--delete", "--topic", topic]).output().await?;
        ensure!(deleted.status.success(), "cannot delete {topic}: {}", String::from_utf8_lossy(&deleted.stdout));
        Ok(outcome)
    }
}

async fn create(kit: &Jars, bootstrap: &str, topic: &str, partitions: u32) -> Result<()> {
    let until = Instant::now() + PATIENCE;
    loop {
        let mut create = kit.java("org.apache.kafka.tools.TopicCommand", 128);
        create.args(["--bootstrap-server", bootstrap, "--create", "--if-not-exists", "--topic", topic]);
        create.args(["--replication-factor", "3", "--partitions", &partitions.to_string()]);
        let created = create.output().await?;
        if created.status.success() {
            return Ok(());
        }
        if Instant::now() > until {
            bail!("the topic can't be made: {}", String::from_utf8_lossy(&created.stdout));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn java(kit: &Jars, bootstrap: &str, topic: &str, load: &Load) -> Result<Outcome> {
    let mut client = kit.java("org.apache.kafka.tools.ProducerPerformance", 512);
    client.args(["--topic", topic, "--throughput", "-1", "--num-records", &load.records.to_string()]);
    client.args(["--record-size", &load.record_bytes.to_string(), "--bootstrap-server", bootstrap]);
    if load.workload == Workload::Tuned {
        client.args(["--command-property", "linger.ms=5", "batch.size=262144", "buffer.memory=67108864"]);
    }
    figures("Kafka's client", client, |said| read(said, load)).await
}

async fn end_to_end(kit: &Jars, bootstrap: &str, topic: &str, load: &Load) -> Result<Outcome> {
    let mut client = kit.java("org.apache.kafka.tools.EndToEndLatency", 512);
    client.args(["--bootstrap-server", bootstrap, "--topic", topic, "--producer-acks", "all"]);
    client.args(["--num-records", &load.records.to_string(), "--record-size", &load.record_bytes.to_string()]);
    figures("Kafka's latency tool", client, |output| read_latency(output, load)).await
}

/// `Avg latency: 2.5000 ms`, then `Percentiles: 50th = 2, 99th = 9, 99.9th = 20`. The rate is the inverse of the mean.
fn read_latency(output: &str, load: &Load) -> Option<Outcome> {
    let after = |label: &str| output.rsplit_once(label)?.1.split([' ', ',']).next()?.parse::<f64>().ok();
    let latency = Latency { p50_ms: after("50th = ")?, p99_ms: after("99th = ")? };
    Some(Outcome::new(load, 1e3 / after("Avg latency: ")?, Some(latency)))
}

/// `500000 records sent, 98765.4 records/sec (96.45 MB/sec), 300.00 ms avg latency, 700.00 ms max latency, 290 ms 50th, 500 ms 95th, 600 ms
/// 99th, 690 ms 99.9th.`
fn read(said: &str, load: &Load) -> Option<Outcome> {
    let line = said.lines().rfind(|line| line.contains("99th"))?;
    let before =
        |word: &str| line.split(", ").find_map(|part| part.trim().strip_suffix(word)?.trim().parse::<f64>().ok());
    let records_per_second =
        line.split(", ").find_map(|part| part.split_once(" records/sec")?.0.parse::<f64>().ok())?;
    let latency = Latency { p50_ms: before("ms 50th")?, p99_ms: before("ms 99th")? };
    Some(Outcome::new(load, records_per_second, Some(latency)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_last_line_is_understood() {
        let line = "500000 records sent, 98765.4 records/sec (96.45 MB/sec), 300.25 ms avg latency, 700.00 ms max latency, 290 ms 50th, \
                    500 ms 95th, 600 ms 99th, 690 ms 99.9th.";
        let load =
            Load { record_bytes: 1_000, records: 500_000, partitions: 4, workload: crate::compare::Workload::Tuned };
        let outcome = read(line, &load).expect("figures");
        assert_eq!(outcome.records_per_second, 98765.4);
        assert_eq!(outcome.latency, Some(Latency { p50_ms: 290.0, p99_ms: 600.0 }));
        assert!((outcome.megabytes_per_second - 98.7654).abs() < 1e-9);
        assert_eq!(read("nothing", &load), None);
        let output = "Avg latency: 2.5000 ms\nPercentiles: 50th = 2, 99th = 9, 99.9th = 20\n";
        let outcome = read_latency(output, &load).expect("figures");
        assert_eq!((outcome.records_per_second, outcome.latency), (400.0, Some(Latency { p50_ms: 2.0, p99_ms: 9.0 })));
    }
}
