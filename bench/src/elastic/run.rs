//! One run: load, what happens meanwhile, and what is there in the end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use esker_client::Client;
use tokio::time::{Instant, sleep};

use super::fleet::Fleet;
use super::native::Told;
use super::owners::Watch;
use super::scenario::Scenario;
use super::series::{STEP, Series};
use super::{Picture, Report, Setup, Stage, kafka, native};
use crate::check::{Promises, Verdict};
use crate::workload;

const NATIVE: &str = "elastic";
const KAFKA: &str = "elastic-kafka";
/// Throughput has reached its target when it is so near to it, for [`STEADY`].
const NEAR: f64 = 0.10;
const STEADY: Duration = Duration::from_secs(1);
/// Of load before anything happens.
const WARM_UP: Duration = Duration::from_secs(3);
/// Steps that make one point of the picture.
const WIDTH: usize = 5;

/// What scenarios work with.
pub struct Run {
    pub fleet: Fleet,
    pub client: Client,
    pub series: Arc<Series>,
    pub watch: Watch,
    pub marks: Vec<Mark>,
    load: native::Load,
    partitions: u32,
}

/// Something was done to the cluster, from then until the next mark's beginning or the end of the run.
pub struct Mark {
    pub what: String,
    pub from: Instant,
    pub until: Instant,
    pub gateways: usize,
    /// Until the last partition of a dead gateway took records again, and how many it had.
    pub last: Option<(Duration, usize)>,
}

impl Mark {
    /// Ends now.
    pub fn new(what: String, from: Instant) -> Self {
        Self { what, from, until: Instant::now(), gateways: 0, last: None }
    }
}

impl Run {
    /// Where a partition stands in the series.
    pub fn lane(&self, (topic, partition): &(String, u32)) -> usize {
        let first = if topic == KAFKA { self.partitions } else { 0 };
        (first + partition) as usize
    }

    /// Every partition of our own client has a record that is due now.
    pub fn nudge(&self) {
        self.load.nudge();
    }
}

/// Plays the scenario under load, reads everything back and judges.
pub async fn run(mut fleet: Fleet, client: Client, setup: &Setup, scenario: &Scenario) -> Result<Report> {
    let gateways = fleet.names("gateway");
    let running = scenario.at_first(gateways.len()).clamp(1, gateways.len());
    for name in gateways[running..].iter().rev() {
        fleet.stop(name).await.with_context(|| format!("{name} should not run yet"))?;
    }
    let mut topics = Vec::new();
    for (name, partitions) in [(NATIVE, setup.partitions), (KAFKA, setup.kafka_partitions)] {
        if partitions > 0 {
            client.admin().create_topic(name, partitions, &[]).await?;
            topics.push(name.to_owned());
        }
    }
    let watch = Watch::start(&client, &topics);
    watch.settled(&gateways[..running]).await?;
    let copied_before = fleet.entries_copied().await?;

    let all = setup.partitions + setup.kafka_partitions;
    let series = Arc::new(Series::new(all));
    let turns = f64::from(all + setup.hot.max(1) - 1);
    let rate = setup.demand * 1e6 / setup.record_bytes as f64 / turns;
    let plan = native::Plan {
        topic: NATIVE.to_owned(),
        partitions: setup.partitions,
        record_bytes: setup.record_bytes,
        rate,
        hot: setup.hot,
    };
    let load = native::Load::start(&client, &plan, &series)?;
    let kafka = match setup.kafka_partitions {
        0 => None,
        partitions => {
            let servers = kafka::servers(&client).await?;
            let (topic, first, record_bytes) = (KAFKA.to_owned(), setup.partitions, setup.record_bytes);
            let plan = kafka::Plan { topic, partitions, first, record_bytes, rate, servers };
            Some(kafka::Load::start(&client, &plan, &series)?)
        }
    };
    sleep(WARM_UP).await;
    let mut run = Run { fleet, client, series, watch, marks: Vec::new(), load, partitions: setup.partitions };
    scenario.play(&mut run).await?;

    let Run { fleet, client, series, watch, marks, load, .. } = run;
    let ended = Instant::now();
    let (native, kafka) = (
        load.stop().await?,
        match kafka {
            Some(kafka) => kafka.stop().await?,
            None => Told::default(),
        },
    );
    let copied = fleet.entries_copied().await?;
    let mut report = Report {
        scenario: scenario.name().to_owned(),
        cores: std::thread::available_parallelism().map_or(1, usize::from),
        setup: Some(setup.clone()),
        stages: marks.iter().map(|mark| stage(&series, mark, setup)).collect(),
        errors: native.errors + kafka.errors,
        first_error: native.first_error.or(kafka.first_error),
        entries_copied: copied.zip(copied_before).map(|(now, before)| now.saturating_sub(before)),
        picture: picture(&series, &watch, ended),
        ..Report::default()
    };
    drop(watch);
    for (topic, partitions, promises) in
        [(NATIVE, setup.partitions, native.promises), (KAFKA, setup.kafka_partitions, kafka.promises)]
    {
        if partitions > 0 {
            judge(&client, topic, partitions, promises, &mut report).await?;
            client.admin().delete_topic(topic).await?;
        }
    }
    fleet.end().await?;
    Ok(report)
}

async fn judge(
    client: &Client,
    topic: &str,
    partitions: u32,
    promises: BTreeMap<u64, Promises>,
    report: &mut Report,
) -> Result<()> {
    let verdict = workload::judge(client, topic, partitions, promises).await?;
    let Verdict { acked, read, lost, duplicated, reordered, misplaced, corrupt, backwards, .. } = verdict;
    anyhow::ensure!(
        acked > 0 || report.errors > 0,
        "no record of {topic} was acknowledged, so the run checked nothing"
    );
    report.acked += acked;
    report.read_back += read;
    report.lost += lost.count;
    report.doubled += duplicated.count;
    report.reordered += reordered.count;
    report.wrong += misplaced.count + corrupt.count + backwards.count;
    Ok(())
}

fn stage(series: &Series, mark: &Mark, setup: &Setup) -> Stage {
    let since = |at: Instant| millis(at.saturating_duration_since(series.began));
    let target = setup.cap.map(|cap| (cap * mark.gateways as f64).min(setup.demand));
    let pauses = series.pauses(mark.from, mark.until);
    Stage {
        what: mark.what.clone(),
        from_ms: since(mark.from),
        until_ms: since(mark.until),
        gateways: mark.gateways,
        megabytes_per_second: series.rate(mark.from + (mark.until - mark.from) / 2, mark.until),
        target,
        reached_after_ms: target.and_then(|target| reached(series, mark, target)).map(millis),
        // Of a pause that began before, what is left of it.
        longest_pause_ms: pauses.iter().map(|pause| millis(pause.until - pause.from.max(mark.from))).max().unwrap_or(0),
        last_partition_ms: mark.last.map(|(last, _)| millis(last)),
        partitions_concerned: mark.last.map(|(_, concerned)| concerned),
    }
}

/// The beginning of the first second whose throughput is near the target.
fn reached(series: &Series, mark: &Mark, target: f64) -> Option<Duration> {
    let mut from = mark.from;
    while from + STEADY <= mark.until {
        if (series.rate(from, from + STEADY) / target - 1.0).abs() <= NEAR {
            return Some(from - mark.from);
        }
        from += STEP;
    }
    None
}

fn picture(series: &Series, watch: &Watch, ended: Instant) -> Picture {
    let step = STEP * WIDTH as u32;
    let mut rates = series.rates(WIDTH);
    rates.truncate((ended.saturating_duration_since(series.began).as_millis() / step.as_millis()) as usize);
    let mut pause_ms = vec![0u64; rates.len()];
    for pause in series.pauses(series.began, ended) {
        let at = (pause.until.saturating_duration_since(series.began).as_millis() / step.as_millis()) as usize;
        if let Some(longest) = pause_ms.get_mut(at) {
            *longest = (*longest).max(millis(pause.length()));
        }
    }
    let seen = watch.seen();
    let mut gateways: Vec<String> = seen.iter().flat_map(|(_, owners)| owners.keys().cloned()).collect();
    gateways.sort();
    gateways.dedup();
    let mut owners: Vec<(u64, Vec<u32>)> = Vec::new();
    for (at, of) in seen.iter().filter(|(at, _)| *at >= series.began && *at <= ended) {
        let counts: Vec<u32> = gateways.iter().map(|name| of.get(name).copied().unwrap_or(0)).collect();
        if owners.last().is_none_or(|(_, before)| *before != counts) {
            owners.push((millis(*at - series.began), counts));
        }
    }
    Picture { step_ms: millis(step), megabytes_per_second: rates, pause_ms, gateways, owners }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
