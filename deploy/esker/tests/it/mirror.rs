//! `esker mirror` between two brokers. The source is an Esker too, reached through its Kafka API.

mod cut_over;
mod deletion;
mod divergence;
mod second_try;
mod security;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Output;

use esker_bench::cluster::ports;
use esker_bench::cluster::process::RoleProcess;
use esker_bench::wait::until_ok;
use esker_client::{
    Client, ClientConfig, Compression, Identity, ProducerConfig, ReaderConfig, Record, Start, StoredRecord, Trust,
};
use serde_json::Value;

use crate::support::{ESKER, Standalone, get};

/// A broker with a Kafka listener at a known address.
struct Side {
    broker: Standalone,
    kafka: String,
}

impl Side {
    /// `listener` has more keys of the Kafka listener. In them, `TLS` stands for the broker's directory of certificates.
    async fn start(listener: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("temporary directory");
        let tls = folder.path().join("data/tls").to_string_lossy().into_owned();
        let kafka = format!("127.0.0.1:{}", ports::free(1).expect("a free port")[0]);
        let keys = listener.iter().map(|key| key.replace("TLS", &tls)).chain([format!("listen={kafka}")]);
        let mut sets: Vec<String> = keys.map(|key| format!("--set=gateway.listeners.mirrored.{key}")).collect();
        sets.push("--set=bookie.journal.file-bytes=64MiB".to_owned());
        let broker = Standalone::open(folder, &sets.iter().map(String::as_str).collect::<Vec<_>>()).await;
        Self { broker, kafka }
    }

    async fn client(&self) -> Client {
        let config = ClientConfig::new([self.broker.quic.clone()], Trust::CaFile(self.broker.ca()));
        let tls = self.broker.data().join("tls");
        let admin = Identity::Certificate { chain: tls.join("admin.pem"), key: tls.join("admin.key") };
        let config = ClientConfig { call_timeout: esker_bench::wait::PATIENCE, ..config };
        Client::connect_by(config, admin).await.expect("connected")
    }

    /// Writes a file beside the broker's data, and returns its path.
    fn file(&self, name: &str, text: &str) -> String {
        let path = self.broker.folder.path().join(name);
        std::fs::write(&path, text).expect("written");
        path.to_string_lossy().into_owned()
    }

    /// The configuration of a mirror of this broker.
    fn as_source(&self, more: &str) -> String {
        self.file("mirror.toml", &format!("source = '{}'\nsync-interval = '100ms'\n{more}", self.kafka))
    }

    /// Must succeed. Returns stdout and stderr.
    fn ok(&self, args: &[&str]) -> String {
        let output = self.broker.run(args);
        assert!(output.status.success(), "esker {}: {}", args.join(" "), text(&output));
        text(&output)
    }

    /// Must fail, and print all of `words`.
    fn fails(&self, args: &[&str], words: &[&str]) {
        let output = self.broker.run(args);
        assert!(
            output.status.code() == Some(1) && words.iter().all(|word| text(&output).contains(word)),
            "{}",
            text(&output)
        );
    }

    /// Repeats a command until it prints `word`.
    fn eventually(&self, args: &[&str], word: &str) {
        until_ok(word, || Some(text(&self.broker.run(args))).filter(|text| !text.contains(word)).map_or(Ok(()), Err));
    }

    fn caught_up(&self, file: &str) {
        self.ok(&["mirror", "status", file, "--wait", "4m"]);
    }

    /// Starts `esker mirror run` with this broker as the target.
    async fn mirror(&self, file: &str) -> RoleProcess {
        let http = format!("127.0.0.1:{}", ports::free(1).expect("a free port")[0]);
        let addresses = BTreeMap::from([("http".to_owned(), http.clone())]);
        let folder: PathBuf = self.broker.folder.path().to_owned();
        let mut process = RoleProcess::new("mirror".to_owned(), "mirror", addresses, folder, ESKER.into());
        let ca = self.broker.ca().to_string_lossy().into_owned();
        process.args =
            ["run", file, "--http", &http, "--server", &self.broker.quic, "--ca", &ca].map(str::to_owned).to_vec();
        process.spawn().expect("spawned");
        process.wait_ready().await.expect("ready");
        process
    }
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

fn await_metric(mirror: &RoleProcess, line: &str) {
    until_ok(line, || {
        let metrics = get(&mirror.addresses["http"], "/metrics").map_err(|error| error.to_string())?;
        if metrics.lines().any(|found| found == line) { Ok(()) } else { Err(metrics) }
    });
}

/// One batch for each value, which is also the key.
async fn produce(client: &Client, topic: &str, partition: u32, compression: Compression, values: &[&str]) {
    let producer = client.producer(ProducerConfig { compression, ..ProducerConfig::default() }).expect("valid");
    for value in values {
        let record = Record::key_value((*value).to_owned(), value.repeat(100));
        producer.send(topic, Some(partition), record).await.expect("sent").await.expect("acknowledged");
    }
    producer.close().await;
}

async fn records(client: &Client, topic: &str, partition: u32, uncommitted: bool) -> Vec<StoredRecord> {
    let end = client.admin().list_offsets(topic, partition, Start::Latest).await.expect("listed").high_watermark;
    let mut reader =
        client.reader_with(topic, partition, ReaderConfig { end: Some(end), ..ReaderConfig::new(Start::Earliest) });
    if uncommitted {
        reader.read_uncommitted();
    }
    let mut all = Vec::new();
    while let Some(fetched) = reader.next().await {
        all.extend(fetched.expect("read").records().expect("decoded").map(|record| record.expect("decoded")));
    }
    all
}

async fn offsets(client: &Client, topic: &str) -> Vec<i64> {
    records(client, topic, 0, false).await.iter().map(|record| record.offset).collect()
}
