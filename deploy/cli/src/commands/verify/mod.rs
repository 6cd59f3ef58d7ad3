//! `esker cluster verify`: a smoke test of a running deployment, on a temporary topic.

mod kafka;
mod listeners;
mod report;
mod scratch;
mod zones;

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use esker_client::native::{ClusterStatus, GatewayStatus};
use esker_client::{Admin, Client};
use esker_runtime::process::asked_to_stop;
use esker_types::Severity;
use esker_types::about::AskAbout;

use self::kafka::Prober;
use self::listeners::Settings;
use self::report::{Outcome, Report};
use self::scratch::{Scratch, Written};
use super::connect;
use crate::args::Verify;

/// How often a gateway's checks are repeated if the balancer moves its partition away meanwhile.
const ATTEMPTS: usize = 5;

pub async fn run(args: Verify) -> Result<()> {
    let prober = Prober::new(&args)?;
    let client = connect::connect(&args.connect).await?;
    let status = client.admin().cluster_status().await?;
    let mut report = Report::new(args.output.json);
    report.add("nodes", "cluster", nodes(&status));
    report.add("conditions", "cluster", conditions(&status));
    report.add("zones", "bookies", Ok(zones::of_bookies(&status.bookies)));

    let scratch = Scratch::new(&client)?;
    let mut verifier = Verifier { args: &args, client: &client, status: &status, scratch: &scratch, prober, report };
    // The signal handlers are installed before the topic is created.
    let tested = tokio::select! {
        biased;
        _ = asked_to_stop() => Err(anyhow!("interrupted")),
        tested = verifier.test() => tested,
    };
    let mut report = verifier.report;
    if let Err(error) = tested {
        report.add("topic", &scratch.topic, Err(error));
    }
    report.add("cleanup", &scratch.topic, scratch.remove().await.map(|()| Outcome::Passed("deleted".to_owned())));
    report.finish()
}

struct Verifier<'a> {
    args: &'a Verify,
    client: &'a Client,
    status: &'a ClusterStatus,
    scratch: &'a Scratch,
    prober: Prober,
    report: Report,
}

/// The result of one check of a gateway, and the check's name.
type Checked = (String, Result<Outcome>);

impl Verifier<'_> {
    async fn test(&mut self) -> Result<()> {
        let gateways: Vec<_> =
            self.status.gateways.iter().filter(|gateway| gateway.live && !gateway.draining).collect();
        ensure!(!gateways.is_empty(), "no gateway can lead partitions: see `esker gateway list`");
        self.scratch.create(u32::try_from(gateways.len())?).await.context("cannot create the test topic")?;
        let mut records = Vec::new();
        for gateway in gateways {
            match self.gateway(gateway).await {
                Ok((written, has_bucket)) => records.push((gateway, written, has_bucket)),
                Err(error) => self.report.add("native API", &gateway.name, Err(error)),
            }
        }
        let segments = self.client.admin().list_segments(&self.scratch.topic, None).await?;
        self.report.add("zones", "replicas", zones::of_segments(&self.status.bookies, &segments));

        let some_have_a_bucket = records.iter().any(|(.., has_bucket)| *has_bucket);
        let deadline = tokio::time::Instant::now() + self.args.offload_timeout.0.min(Duration::from_secs(86_400));
        for (gateway, written, has_bucket) in records {
            let outcome = if self.args.skip_bucket {
                Ok(Outcome::Skipped("--skip-bucket".to_owned()))
            } else if has_bucket {
                self.scratch.read_from_bucket(&written, deadline).await
            } else if some_have_a_bucket {
                Err(anyhow!("gateway.objects.url is not set on this gateway, but is set on others"))
            } else {
                Ok(Outcome::Warning("no bucket is configured: there is no tiered storage and no backup".to_owned()))
            };
            self.report.add("bucket", &gateway.name, outcome);
        }
        Ok(())
    }

    /// Checks a gateway's listeners. Returns the record that it wrote, and whether it has a bucket.
    async fn gateway(&mut self, gateway: &GatewayStatus) -> Result<(Written, bool)> {
        let admin = self.client.admin();
        let address = reachable_address(&admin, gateway).await?;
        let about = admin.about_node(Some("gateway"), &gateway.name, AskAbout::default()).await?;
        let settings = Settings::parse(&about.settings, gateway)?;
        for _ in 0..ATTEMPTS {
            let Some(led) = self.scratch.led_by(gateway).await? else { continue };
            let written = self.scratch.round_trip(led.index).await?;
            let checks = self.kafka_listeners(&settings, &written).await;
            if self.scratch.leader_is_unchanged(&led).await? {
                let detail = format!("{address}: produced and consumed a record");
                self.report.add("native API", &gateway.name, Ok(Outcome::Passed(detail)));
                checks.into_iter().for_each(|(check, outcome)| self.report.add(&check, &gateway.name, outcome));
                return Ok((written, settings.has_bucket));
            }
        }
        bail!(
            "the test partition moved away {ATTEMPTS} times: wait until `esker cluster plan` shows no moves, then retry"
        )
    }

    async fn kafka_listeners(&self, settings: &Settings, written: &Written) -> Vec<Checked> {
        let mut checks = Vec::new();
        for listener in &settings.listeners {
            let outcome = match self.args.skip_listener.contains(&listener.name) {
                true => Ok(Outcome::Skipped("--skip-listener".to_owned())),
                false => self.prober.probe(listener, &self.scratch.topic, written).await,
            };
            checks.push((format!("listener {}", listener.name), outcome));
        }
        checks
    }
}

/// Native clients use the first of a gateway's addresses that responds.
async fn reachable_address(admin: &Admin, gateway: &GatewayStatus) -> Result<String> {
    let mut failures = Vec::new();
    for address in &gateway.addresses {
        match admin.ping(address).await {
            Ok(()) => return Ok(address.clone()),
            Err(error) => failures.push(error.to_string()),
        }
    }
    bail!("{}; check gateway.quic.advertised, and that its UDP port is open", failures.join("; "))
}

fn nodes(status: &ClusterStatus) -> Result<Outcome> {
    let metadata = status.metadata.iter().filter(|node| !node.live).map(|node| node.name.as_str());
    let bookies = status.bookies.iter().filter(|node| node.state == "gone").map(|node| node.name.as_str());
    // A gateway that was shut down gracefully stays in the list for a day.
    let gateways = status.gateways.iter().filter(|node| !node.live && !node.draining).map(|node| node.name.as_str());
    let down: Vec<&str> = metadata.chain(bookies).chain(gateways).collect();
    ensure!(down.is_empty(), "not responding: {}", down.join(", "));
    let live_gateways = status.gateways.iter().filter(|node| node.live).count();
    let (metadata, bookies) = (status.metadata.len(), status.bookies.len());
    Ok(Outcome::Passed(format!("metadata nodes: {metadata}, bookies: {bookies}, gateways: {live_gateways}")))
}

fn conditions(status: &ClusterStatus) -> Result<Outcome> {
    let codes: Vec<&str> = status.conditions.iter().map(|condition| condition.code.as_str()).collect();
    let detail = format!("{}: run `esker cluster check`", codes.join(", "));
    match status.conditions.iter().map(|condition| condition.severity()).max() {
        None => Ok(Outcome::Passed("none".to_owned())),
        Some(Severity::Page) => bail!(detail),
        Some(_) => Ok(Outcome::Warning(detail)),
    }
}
