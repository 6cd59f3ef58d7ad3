//! Bad days of a cluster of real processes, each on a host of its own: what producers were promised and what readers were given is held
//! against the log as it is in the end.

mod clock;
mod faults;
mod followers;
pub mod hosts;
mod outages;
mod pager;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use esker_client::{Client, ClientConfig, ProducerConfig, Trust};
use esker_types::random::Rng;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use self::clock::Clock;
use self::faults::Kind;
use self::followers::{Followers, Log, judge};
use self::hosts::Hosts;
use self::outages::{WRITABLE_WITHIN, ZoneLoss};
use self::pager::{Pager, Pages, Progress};
use crate::check::{Checker, Fault};
use crate::cluster::zones::Zones;
use crate::cluster::{Cluster, Place, Places, Spec};
use crate::workload::{Load, Running};
use crate::{read, record};

const TOPIC: &str = "chaos";
/// For every partition to take records again when nobody disturbs the cluster any more.
const PATIENCE: Duration = Duration::from_secs(60);
/// Of a bookie, in memory. Room enough for some minutes of load.
const DISK: &str = "640m";
/// For disks of that size.
const SETTINGS: [&str; 2] = ["bookie.journal.file-bytes=32MiB", "bookie.disk.reserve=256MiB"];

#[derive(Clone, Debug)]
pub struct Setup {
    /// Everything is below it. Empty.
    pub folder: PathBuf,
    pub esker: PathBuf,
    pub metadata: usize,
    pub bookies: usize,
    pub gateways: usize,
    pub partitions: u32,
    pub record_bytes: usize,
    /// Records a second of each partition.
    pub rate: u64,
    pub time: Duration,
    /// It goes on for longer until so many have landed.
    pub faults: usize,
    pub seed: u64,
    pub settings: Vec<String>,
    /// With three zones or more, each is lost twice after the other faults.
    pub zones: Zones,
    /// Stop all writes twice at the end, for long enough that a condition must page.
    pub outage: bool,
}

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub seed: u64,
    /// What happened, in order.
    pub faults: Vec<(Kind, String)>,
    /// How many of each kind have landed.
    pub landed: BTreeMap<Kind, u64>,
    /// Kinds that can't be had here, and why.
    pub skipped: Vec<String>,
    pub acked: u64,
    pub unknown: u64,
    pub read: u64,
    pub followed: u64,
    /// Until every partition took records again after the last fault.
    pub well_after_ms: u64,
    pub zone_losses: Vec<ZoneLoss>,
    /// Stalls of 15 s or more that a paging condition named.
    pub paged: u64,
    /// Broken promises by name.
    pub anomalies: BTreeMap<String, Fault>,
}

/// What faults work on.
pub struct World {
    pub cluster: Cluster,
    pub hosts: Hosts,
    pub clocks: BTreeMap<String, Clock>,
    folder: PathBuf,
}

impl World {
    pub fn nodes(&self) -> Vec<String> {
        ["metadata", "bookie", "gateway"].iter().flat_map(|role| self.cluster.ids(role)).collect()
    }

    pub fn pid(&self, id: &str) -> Result<u32> {
        let roles = self.cluster.describe().roles;
        roles
            .iter()
            .find(|role| role.id == id && role.pid != 0)
            .map(|role| role.pid)
            .with_context(|| format!("{id} is down"))
    }

    pub fn runs(&self, id: &str) -> bool {
        // A process that has ended and was not waited for is still listed.
        let state = self.pid(id).ok().and_then(|pid| std::fs::read_to_string(format!("/proc/{pid}/stat")).ok());
        state.is_some_and(|stat| stat.rsplit_once(") ").is_some_and(|(_, rest)| !rest.starts_with('Z')))
    }

    /// Of a bookie.
    pub fn disk(&self, id: &str) -> PathBuf {
        self.folder.join("cluster").join(id).join("data")
    }
}

/// # Errors
/// The cluster fails, or does not become well.
pub async fn run(setup: Setup) -> Result<Report> {
    let (mut world, skipped) = build(&setup).await?;
    let client = Client::connect(ClientConfig::new(world.cluster.servers(), Trust::CaFile(world.cluster.ca()))).await?;
    client.admin().create_topic(TOPIC, setup.partitions, &[("segment.bytes", "1048576")]).await?;
    let load = Load {
        topic: TOPIC.to_owned(),
        partitions: setup.partitions,
        record_bytes: setup.record_bytes,
        rate: setup.rate,
        producer: ProducerConfig::default(),
    };
    let mut load = Running::start(&client, load);
    let (progress, pages) = (Progress::new(setup.partitions), Pages::of(&world.cluster));
    let followers = Followers::start(&client, TOPIC, setup.partitions, &progress);
    let pager = Pager::start(pages.clone(), TOPIC, progress);

    let mut kinds: Vec<Kind> =
        faults::ALL.into_iter().filter(|kind| *kind != Kind::ClockJump || !world.clocks.is_empty()).collect();
    let (mut rng, until) = (Rng::stream(setup.seed, 0), Instant::now() + setup.time);
    let (mut struck, mut landed) = (Vec::new(), BTreeMap::new());
    // On a machine that is busy with other things it takes longer until enough has happened.
    while Instant::now() < until || struck.len() < setup.faults {
        sleep(Duration::from_millis(100 + rng.below(900))).await;
        // Every kind of fault occurs once before any is repeated.
        let turn = struck.len() % kinds.len();
        if turn == 0 {
            rng.shuffle(&mut kinds);
        }
        let kind = kinds[turn];
        let what = faults::strike(&mut world, kind, &mut rng).await.with_context(|| format!("{kind:?}"))?;
        *landed.entry(kind).or_default() += 1;
        struck.push((kind, what));
    }
    let (zone_losses, unwritable) = lose_zones(&mut world, &setup.zones, &mut load, &mut rng).await?;
    if setup.outage {
        outages::stop_writes(&mut world, &mut load).await.context("outage")?;
    }
    for node in world.nodes() {
        if !world.runs(&node) {
            bail!("{node} has ended by itself, see its log; there was {struck:?}");
        }
    }
    let healed = Instant::now();
    let well = timeout(PATIENCE, load.acked_after(healed)).await;
    well.with_context(|| format!("some partition takes no records {PATIENCE:?} after the last of {struck:?}"))??;
    let well_after_ms = u64::try_from(healed.elapsed().as_millis())?;
    let lingering = pages.clear(healed).await;
    let paging = pager.stop().await?;
    if setup.outage && paging.paged + paging.unpaged.count == 0 {
        bail!("the outages stalled no partition for long enough to check the conditions");
    }

    let promises = load.stop().await?;
    let (mut checker, mut logs) = (Checker::new(promises), Vec::new());
    for partition in 0..setup.partitions {
        let mut log = Log::new();
        let each = |offset, value: &[u8]| {
            checker.record(partition, offset, value);
            log.push((offset, record::verify(value)));
        };
        read::all(&client, TOPIC, partition, each).await?;
        logs.push(log);
    }
    let mut given = followers::Verdict::default();
    for (partition, (seen, log)) in followers.stop().await?.iter().zip(&logs).enumerate() {
        match seen {
            Ok(seen) => judge(&mut given, partition, seen, log),
            Err(error) => given.failed.add(|| format!("partition {partition}: {error}")),
        }
    }
    let kept = checker.finish();
    let operational = [
        ("not writable 10 s after the loss of a zone", &unwritable),
        ("stalled for 15 s without a page", &paging.unpaged),
        ("paging 60 s after the last fault", &lingering),
    ];
    let broken =
        kept.faults().into_iter().chain(given.faults()).chain(operational).filter(|(_, fault)| fault.count > 0);
    let anomalies = broken.map(|(name, fault)| (name.to_owned(), fault.clone())).collect();
    world.cluster.stop_all().await?;
    for bookie in world.cluster.ids("bookie") {
        hosts::run(&format!("umount {}", world.disk(&bookie).display()))?;
    }
    Ok(Report {
        seed: setup.seed,
        faults: struck,
        landed,
        skipped,
        acked: kept.acked,
        unknown: kept.unknown,
        read: kept.read,
        followed: given.followed,
        well_after_ms,
        zone_losses,
        paged: paging.paged,
        anomalies,
    })
}

/// Kills each zone in turn, then cuts each one off. Also returns the losses after which writes resumed too late.
async fn lose_zones(
    world: &mut World,
    zones: &Zones,
    load: &mut Running,
    rng: &mut Rng,
) -> Result<(Vec<ZoneLoss>, Fault)> {
    let (mut losses, mut late) = (Vec::new(), Fault::default());
    let names = Some(zones.names()).filter(|names| names.len() >= 3).unwrap_or_default();
    for (partitioned, zone) in [false, true].into_iter().flat_map(|how| names.iter().map(move |zone| (how, zone))) {
        let lost = outages::lose_zone(world, zones, zone, partitioned, load, rng).await;
        let lost = lost.with_context(|| format!("loss of zone {zone}"))?;
        if lost.writable_after_ms.is_none_or(|ms| Duration::from_millis(ms) > WRITABLE_WITHIN) {
            late.add(|| format!("{lost:?}"));
        }
        losses.push(lost);
    }
    Ok((losses, late))
}

/// Hosts, small disks and clocks, and the cluster on them.
async fn build(setup: &Setup) -> Result<(World, Vec<String>)> {
    let counts = [("metadata", setup.metadata), ("bookie", setup.bookies), ("gateway", setup.gateways)];
    let names: Vec<String> =
        counts.iter().flat_map(|(role, count)| (1..=*count).map(move |n| format!("{role}-{n}"))).collect();
    let hosts = Hosts::new(&names)?;
    let (mut places, mut clocks, mut skipped) = (Places::new(), BTreeMap::new(), Vec::new());
    let data = setup.folder.join("cluster");
    let faketime = clock::library();
    if faketime.is_none() {
        skipped.push("clock-jump: libfaketime is not installed (Debian's package: faketime)".to_owned());
    }
    if (1..3).contains(&setup.zones.names().len()) {
        skipped.push("zone losses: they require three zones".to_owned());
    }
    for name in &names {
        let before = ["ip", "netns", "exec", name].map(str::to_owned).to_vec();
        let mut env = Vec::new();
        if let Some(library) = faketime {
            let clock = Clock::new(&setup.folder.join("clocks").join(name))?;
            env = clock.environment(library);
            clocks.insert(name.clone(), clock);
        }
        places.insert(name.clone(), Place { host: hosts.address(name)?, before, env });
        if name.starts_with("bookie") {
            // Beside its log, which outlives it.
            let disk = data.join(name).join("data");
            std::fs::create_dir_all(&disk)?;
            hosts::run(&format!("mount -t tmpfs -o size={DISK} none {}", disk.display()))?;
        }
    }
    let settings = SETTINGS.iter().map(|text| (*text).to_owned()).chain(setup.zones.settings(setup.gateways));
    let spec = Spec {
        metadata: setup.metadata,
        bookies: setup.bookies,
        gateways: setup.gateways,
        data,
        esker: setup.esker.clone(),
        settings: settings.chain(setup.settings.iter().cloned()).collect(),
    };
    let cluster = Cluster::start_at(spec, &places).await?;
    Ok((World { cluster, hosts, clocks, folder: setup.folder.clone() }, skipped))
}
