//! `esker-bench queue` and `delay`.

use anyhow::{Context, Result, ensure};
use esker_bench::cluster::{Spec, find_esker};
use esker_bench::queue::{Figure, Rig, delay, faults, keys, throughput};

use crate::args::queue::{Common, DelayArgs, QueueCommand};
use crate::tier_commands::empty_folder;

pub async fn queue(command: QueueCommand) -> Result<()> {
    match command {
        QueueCommand::Throughput { records, rounds, common } => {
            run(common, async |rig| throughput::backlog(rig, records, rounds.into()).await).await
        }
        QueueCommand::Quiet { partitions, time, common } => {
            run(common, async |rig| throughput::quiet(rig, partitions, time.0).await).await
        }
        QueueCommand::Keys { keys, consumers, time, rounds, common } => {
            run(common, async |rig| keys::run(rig, keys, consumers.into(), time.0, rounds).await).await
        }
        QueueCommand::Crash { records, common } => run(common, async |rig| faults::crash(rig, records).await).await,
        QueueCommand::Moves { moves, common } => run(common, async |rig| faults::moves(rig, moves).await).await,
        QueueCommand::Redrive { records, common } => run(common, async |rig| faults::redrive(rig, records).await).await,
    }
}

pub async fn delay(DelayArgs { records, spread, common }: DelayArgs) -> Result<()> {
    run(common, async |rig| delay::run(rig, records, spread.0).await).await
}

async fn run(common: Common, benchmark: impl AsyncFnOnce(&mut Rig) -> Result<Vec<Figure>>) -> Result<()> {
    let Common { correctness_only, gateways, own } = common;
    let (data, esker) = (empty_folder(own.folder)?, find_esker(own.esker)?);
    let logs = || format!("the run failed; the logs are in {}", data.display());
    let spec =
        Spec { metadata: 1, bookies: 3, gateways: gateways.into(), data: data.clone(), esker, settings: own.sets };
    let mut rig = Rig::start(spec).await.with_context(logs)?;
    let figures = benchmark(&mut rig).await.with_context(logs)?;
    rig.cluster.stop_all().await?;
    match own.json {
        true => println!("{}", serde_json::to_string(&figures)?),
        false => figures.iter().for_each(|figure| println!("{figure}")),
    }
    ensure!(!figures.iter().any(Figure::is_violation), logs());
    std::fs::remove_dir_all(&data).with_context(|| format!("cannot delete {}", data.display()))?;
    ensure!(correctness_only || figures.iter().all(Figure::passes), "a figure misses its bar");
    for figure in figures.iter().filter(|figure| !figure.passes()) {
        eprintln!("SKIP --correctness-only ignores a missed performance target: {}", figure.name);
    }
    Ok(())
}
