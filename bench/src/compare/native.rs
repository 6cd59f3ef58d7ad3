//! Esker's own client, in a process of its own like the clients of others.

use anyhow::Result;
use serde::Deserialize;
use tokio::process::Command;

use super::{Latency, Load, Outcome, figures};
use crate::cluster::Cluster;

#[derive(Deserialize)]
struct Printed {
    produce: Produced,
}

#[derive(Deserialize)]
struct Produced {
    records: u64,
    records_per_second: f64,
    latency: Waited,
}

#[derive(Deserialize)]
struct Waited {
    p50_ms: f64,
    p99_ms: f64,
}

/// Makes the topic and writes to it as fast as it goes, one producer for each partition.
pub async fn produce(cluster: &Cluster, topic: &str, load: &Load) -> Result<Outcome> {
    let mut client = Command::new(std::env::current_exe()?);
    client.args(["produce", "--json", "--topic", topic, "--server", &cluster.servers().join(",")]);
    client.arg("--ca").arg(cluster.ca());
    client.args(["--partitions", &load.partitions.to_string(), "--producers", &load.partitions.to_string()]);
    client.args(["--record-bytes", &load.record_bytes.to_string(), "--records", &load.records.to_string()]);
    figures("Esker's client", client, |said| read(said, load)).await
}

fn read(said: &str, load: &Load) -> Option<Outcome> {
    let Printed { produce } = serde_json::from_str(said).ok()?;
    let latency = Latency { p50_ms: produce.latency.p50_ms, p99_ms: produce.latency.p99_ms };
    (produce.records == load.records).then(|| Outcome::new(load, produce.records_per_second, Some(latency)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_count_only_when_all_records_were_acknowledged() {
        let said = r#"{"cpu_seconds_per_gb":{},"produce":{"records":500,"megabytes":0.05,"seconds":0.5,"records_per_second":1000.0,
                      "megabytes_per_second":0.1,"latency":{"p50_ms":2.5,"p99_ms":4.0,"p999_ms":4.5,"max_ms":5.0}}}"#;
        let load = Load { record_bytes: 100, records: 500, partitions: 4, workload: crate::compare::Workload::Tuned };
        let outcome = read(said, &load).expect("figures");
        assert_eq!((outcome.records_per_second, outcome.megabytes_per_second), (1000.0, 0.1));
        assert_eq!(outcome.latency, Some(Latency { p50_ms: 2.5, p99_ms: 4.0 }));
        assert_eq!(read(said, &Load { records: 501, ..load }), None);
        assert_eq!(read("", &load), None);
    }
}
