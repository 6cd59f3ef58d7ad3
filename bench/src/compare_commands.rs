//! `esker-bench compare`.

use std::path::Path;

use anyhow::{Result, ensure};
use esker_bench::cluster::find_esker;
use esker_bench::compare::{Load, Missing, Outcome, Plan, Report, Workload, kafka, nats, pulsar};

use crate::args::{CompareArgs, LoadClient, Peer, PeerSync};

pub async fn compare(args: CompareArgs) -> Result<()> {
    ensure!(
        args.peer == Peer::Kafka || (args.client == LoadClient::Kafka && args.workload == Workload::Tuned),
        "--client and --workload require --peer kafka: against other peers each system is loaded by its own client"
    );
    let name = match args.peer {
        Peer::Kafka => "kafka",
        Peer::Nats => "nats",
        Peer::Pulsar => "pulsar",
    };
    let kit = args.kit.clone().unwrap_or_else(|| Path::new("target/peers").join(name));
    let folder = args.folder.join(format!("compare-{}", std::process::id()));
    let plan = Plan {
        esker: find_esker(args.esker)?,
        folder: std::path::absolute(&folder)?,
        load: Load {
            record_bytes: args.record_bytes,
            records: args.records,
            partitions: args.partitions,
            workload: args.workload,
        },
        gateways: args.gateways.into(),
        rounds: args.rounds,
        warm_up: args.warm_up,
        peer_synced: args.peer_sync.map_or(args.peer != Peer::Kafka, |sync| sync == PeerSync::Always),
    };
    std::fs::create_dir_all(&folder)?;
    let report = match args.peer {
        Peer::Kafka => with_kafka(&kit, args.client, &plan).await,
        Peer::Nats => with_nats(&kit, &plan).await,
        Peer::Pulsar => pulsar::against_pulsar(&kit, &plan, tell).await,
    };
    std::fs::remove_dir_all(&folder).ok();
    match report {
        Ok(report) if args.json => println!("{}", serde_json::to_string(&report)?),
        Ok(report) => println!("{}", summary(&report)),
        Err(error) if error.is::<Missing>() => println!("SKIP: {error}"),
        Err(error) => return Err(error),
    }
    Ok(())
}

async fn with_kafka(kit: &Path, client: LoadClient, plan: &Plan) -> Result<Report> {
    let client = match client {
        LoadClient::Kafka => kafka::Client::Java,
        LoadClient::Librdkafka => kafka::Client::Librdkafka(kafka::Librdkafka::at(&kit.join("librdkafka")).await?),
    };
    kafka::against_kafka(kit, &client, plan, tell).await
}

async fn with_nats(kit: &Path, plan: &Plan) -> Result<Report> {
    nats::against_nats(&nats::Kit::at(kit).await?, plan, tell).await
}

fn tell(name: &str, outcome: &Outcome) {
    let (rate, megabytes) = (outcome.records_per_second, outcome.megabytes_per_second);
    let latency = outcome.latency.as_ref().map(|l| format!(", p50 {:.0} ms, p99 {:.0} ms", l.p50_ms, l.p99_ms));
    let consumed =
        outcome.consumed_per_second.map(|rate| format!("; consumed {rate:.0} records/s")).unwrap_or_default();
    eprintln!("{name:19} {rate:9.0} records/s {megabytes:6.1} MB/s{}{consumed}", latency.unwrap_or_default());
}

fn summary(report: &Report) -> String {
    let durability = if report.peer_synced { "with" } else { "without" };
    let mut text = format!("Esker with fsync against {} {durability} fsync, median ratio (range):", report.against);
    let ratios =
        [("produce", Some(report.ratio)), ("consume", report.consume_ratio), ("p99 latency", report.p99_ratio)];
    for (name, ratio) in ratios {
        if let Some([least, median, most]) = ratio {
            text += &format!("\n  {name} {median:.2} ({least:.2} to {most:.2})");
        }
    }
    text
}
