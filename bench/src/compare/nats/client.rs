//! `nats bench`, the load program of NATS' makers.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::kit::Kit;
use crate::compare::{Latency, Load, Outcome, figures};

/// For servers that have just started to find each other.
const PATIENCE: Duration = Duration::from_secs(60);
/// Records that one of its clients has under way. It waits for all of them before it sends more.
const BATCH: &str = "2000";

/// Makes a stream for each partition and writes to all as fast as it goes, with as many clients.
pub async fn produce(kit: &Kit, url: &str, topic: &str, load: &Load) -> Result<Outcome> {
    // As `nats bench` numbers its subjects.
    let digits = load.partitions.to_string().len();
    let streams: Vec<String> = (0..load.partitions).map(|number| format!("{number:0digits$}")).collect();
    for number in &streams {
        stream(kit, url, &format!("{topic}-{number}"), &format!("{topic}.{number}")).await?;
    }
    let mut client = kit.client(url);
    client.args(["bench", "js", "pub", "async", topic, "--no-progress", "--batch", BATCH]);
    client.args(["--stream", &format!("{topic}-{}", streams[0]), "--multisubject"]);
    client.args(["--multisubjectmax", &load.partitions.to_string(), "--clients", &load.partitions.to_string()]);
    client.args(["--msgs", &load.records.to_string(), "--size", &format!("{}B", load.record_bytes)]);
    figures("nats bench", client, |said| read(said, load)).await
}

async fn stream(kit: &Kit, url: &str, name: &str, subject: &str) -> Result<()> {
    let until = Instant::now() + PATIENCE;
    loop {
        let mut add = kit.client(url);
        add.args(["stream", "add", name, "--subjects", subject, "--storage", "file", "--replicas", "3", "--defaults"]);
        let added = add.output().await?;
        if added.status.success() {
            return Ok(());
        }
        if Instant::now() > until {
            bail!("NATS can't make a stream: {}", String::from_utf8_lossy(&added.stderr).trim());
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// With several clients, each has a line of its own before those of all:
/// ` NATS JetStream asynchronous publisher aggregated stats: 9,578 msgs/sec ~ 935 KiB/sec`
/// ` latencies per operation min 39,040.62us | ... | P50 95,000.10us | P90 151,557.08us | P99 212,504.96us | P99.9: 212,504.96us`
fn read(said: &str, load: &Load) -> Option<Outcome> {
    let number = |text: &str| text.trim_matches([' ', ':']).replace(',', "").parse::<f64>().ok();
    let all = said.rsplit_once("stats: ")?.1;
    let rate = number(all.split_once(" msgs/sec")?.0)?;
    let after = |word: &str| Some(number(all.split_once(word)?.1.split_once("us")?.0)? / 1e3);
    let latency = Latency { p50_ms: after("P50")?, p99_ms: after("P99")? };
    Some(Outcome::new(load, rate, Some(latency)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOAD: Load =
        Load { record_bytes: 100, records: 20_000, partitions: 2, workload: crate::compare::Workload::Tuned };

    #[test]
    fn figures_of_all_clients_are_taken() {
        let said = "
  [1] 5,000 msgs/sec ~ 488 KiB/sec ~ min: 39.62us ~ avg: 98,949.49us ~ max: 172,415.81us ~ P50: 95,000.10us ~ P90: 142,278.77us ~ P99: 172,415.81us ~ P99.9: 172,415.81us (10,000 msgs)
  [2] 4,789 msgs/sec ~ 468 KiB/sec ~ min: 39.06us ~ avg: 104,273.68us ~ max: 212,504.96us ~ P50: 85,330.10us ~ P90: 151,557.08us ~ P99: 172,504.96us ~ P99.9: 212,504.96us (10,000 msgs)

 NATS JetStream asynchronous publisher aggregated stats: 9,578 msgs/sec ~ 935 KiB/sec
 message rates min 4,789 | avg 4,894 | max 5,000 | stddev 105 msgs
 latencies per operation min 39,040.62us | avg 101,611.58us | max 212,504.96us | stddev 108,188.80us | P50 95,500.00us | P90 151,557.08us | P99 212,000.00us | P99.9: 212,504.96us
";
        let outcome = read(said, &LOAD).expect("figures");
        assert_eq!((outcome.records_per_second, outcome.megabytes_per_second), (9578.0, 0.9578));
        assert_eq!(outcome.latency, Some(Latency { p50_ms: 95.5, p99_ms: 212.0 }));
    }

    #[test]
    fn a_single_client_has_one_line() {
        let said = "\nNATS JetStream asynchronous publisher stats: 6,928 msgs/sec ~ 6.8 MiB/sec ~ min: 37,849.07us ~ avg: 72,144.99us ~ \
                    max: 129,598.14us ~ P50: 64,000.00us ~ P90: 109,815.08us ~ P99: 129,500.00us ~ P99.9: 129,598.14us\n";
        let outcome = read(said, &LOAD).expect("figures");
        assert_eq!(outcome.latency, Some(Latency { p50_ms: 64.0, p99_ms: 129.5 }));
        assert_eq!(read("nats: error: no servers available", &LOAD), None);
    }
}
