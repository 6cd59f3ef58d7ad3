//! `esker-bench chaos`.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use esker_bench::chaos::hosts::{Inside, inside};
use esker_bench::chaos::{self, Report, Setup};
use esker_bench::cluster::find_esker;
use esker_bench::cluster::zones::Zones;

use crate::args::ChaosArgs;
use crate::tier_commands::empty_folder;

/// Before there are threads: where hosts can't be made here, this process starts another that can. True: it has done so, or there is
/// nothing to do.
pub fn elsewhere() -> Result<bool> {
    match inside()? {
        Inside::Yes => Ok(false),
        Inside::Done(true) => Ok(true),
        Inside::Done(false) => bail!("the run failed"),
        Inside::Never(why) => {
            println!("SKIP: network namespaces can't be made here: {why}");
            Ok(true)
        }
    }
}

pub async fn run(args: ChaosArgs) -> Result<()> {
    let folder = empty_folder(args.own.folder)?;
    let setup = Setup {
        folder: folder.clone(),
        esker: find_esker(args.own.esker)?,
        metadata: args.metadata,
        bookies: if args.zones.is_empty() { args.bookies } else { args.zones.len() },
        gateways: args.gateways,
        partitions: args.partitions,
        record_bytes: args.record_bytes.max(esker_bench::record::HEAD),
        rate: args.rate,
        time: Duration::from_secs(args.seconds),
        faults: args.faults,
        seed: args.seed,
        settings: args.own.sets,
        zones: Zones::new(&args.zones),
        outage: args.outage,
    };
    let seen = format!("what there is to see is in {}", folder.display());
    let report = chaos::run(setup).await.with_context(|| format!("seed {}: {seen}", args.seed))?;
    match args.own.json {
        true => println!("{}", serde_json::to_string(&report)?),
        false => print(&report),
    }
    if !report.anomalies.is_empty() {
        bail!("promises were broken; {seen}");
    }
    std::fs::remove_dir_all(&folder).with_context(|| format!("can't delete {}", folder.display()))
}

fn print(report: &Report) {
    let Report { seed, landed, acked, unknown, read, followed, well_after_ms, .. } = report;
    let kinds: Vec<String> = landed.iter().map(|(kind, count)| format!("{count} {kind:?}")).collect();
    println!("seed {seed}: {} faults landed: {}", landed.values().sum::<u64>(), kinds.join(", "));
    report.skipped.iter().for_each(|skipped| println!("SKIP {skipped}"));
    println!(
        "{acked} records acknowledged, {unknown} of unknown fate, {read} read back, {followed} followed at the tail"
    );
    println!("every partition took records {well_after_ms} ms after the last fault");
    for loss in &report.zone_losses {
        let how = if loss.partitioned { "cut off" } else { "killed" };
        let writable = loss.writable_after_ms.map_or("not writable".to_owned(), |ms| format!("writable after {ms} ms"));
        println!("zone {} {how} after a restart of {}: {writable}", loss.zone, loss.restarted);
    }
    println!("{} stalls of 15 s were named by a paging condition", report.paged);
    match report.anomalies.is_empty() {
        true => println!("0 anomalies"),
        false => report.anomalies.iter().for_each(|(name, fault)| {
            println!("ANOMALY {name}: {} times, first {}", fault.count, fault.first.as_deref().unwrap_or_default());
        }),
    }
}
