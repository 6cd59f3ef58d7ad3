//! `esker-bench txn`.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use esker_bench::cluster::find_esker;
use esker_bench::txn::{self, Setup};

use crate::args::TxnArgs;
use crate::tier_commands::empty_folder;

pub async fn run(args: TxnArgs) -> Result<()> {
    let folder = empty_folder(args.folder)?;
    let setup = Setup {
        folder: folder.clone(),
        esker: find_esker(args.esker)?,
        metadata: args.metadata,
        bookies: args.bookies,
        gateways: args.gateways,
        partitions: args.partitions,
        tellers: args.tellers,
        record_bytes: args.record_bytes.max(esker_bench::record::HEAD),
        time: Duration::from_secs(args.secs),
        seed: args.seed,
    };
    let report = txn::run(setup).await.with_context(|| format!("what there is to see is in {}", folder.display()))?;
    let verdict = &report.verdict;
    if args.json {
        println!("{}", serde_json::to_string(&report)?);
    } else {
        let txn::Verdict { committed, taken_back, unknown, read, .. } = verdict;
        println!(
            "transactions: {committed} committed, {taken_back} taken back, {unknown} of which nobody was told the end"
        );
        println!(
            "records read: {read}, and a copy of each; from the bucket too, out of {} segments",
            report.stored_segments
        );
        if report.stored_segments == 0 {
            println!("SKIP reading transactions from the bucket: no segment was offloaded; raise --secs");
        }
        println!("kills and pauses: {:?}; copiers began anew {} times", report.hits, report.copier_lives);
        println!("no transaction was open {} ms after the last fault", report.settled_after_ms);
        for (name, fault) in verdict.faults() {
            println!(
                "{name:>9} {}{}",
                fault.count,
                fault.first.as_ref().map_or(String::new(), |first| format!("  {first}"))
            );
        }
    }
    if verdict.faults().iter().any(|(_, fault)| fault.count > 0) {
        bail!("promises were broken; what there is to see is in {}", folder.display());
    }
    std::fs::remove_dir_all(&folder).with_context(|| format!("can't delete {}", folder.display()))
}
