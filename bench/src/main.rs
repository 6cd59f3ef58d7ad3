//! `esker-bench`: clusters to try things on, load, and the check that promises were kept.

mod args;
mod chaos_commands;
mod compare_commands;
mod drill_command;
mod elastic_commands;
mod limits_commands;
mod load_commands;
mod queue_commands;
mod size_commands;
mod store_commands;
mod tier_commands;
mod txn_commands;

use std::process::ExitCode;

use anyhow::Result;
use clap::Parser;
use esker_bench::cluster::{self, Cluster, Request, Spec};
use tokio::signal::unix::{SignalKind, signal};

use args::{Cli, ClusterArgs, ClusterCommand, Command, TierCommand};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    rustls::crypto::ring::default_provider().install_default().ok();
    tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(std::io::stderr).init();
    let cli = Cli::parse();
    // Before the runtime: its threads inherit it.
    if cli.background {
        step_aside();
    } else {
        esker_threads::shorten_slices();
    }
    if matches!(cli.command, Command::Chaos(_)) {
        match chaos_commands::elsewhere() {
            Ok(false) => {}
            Ok(true) => return ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("esker-bench: {error:#}");
                return ExitCode::FAILURE;
            }
        }
    }
    let mut threads = tokio::runtime::Builder::new_multi_thread();
    if matches!(cli.command, Command::Tier(TierCommand::Live(_))) {
        // The live load is little for one, and several would wait for each other, and the servers for them.
        threads.worker_threads(1);
    }
    let done = threads.enable_all().build().map_err(Into::into).and_then(|runtime| runtime.block_on(run(cli)));
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("esker-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Has one core from now on, and that only when nobody else wants it.
fn step_aside() {
    use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
    esker_threads::give_way();
    // Where either is not to be had, others feel more of what this process does.
    let Ok(cores) = sched_getaffinity(None) else { return };
    if let Some(last) = (0..CpuSet::MAX_CPU).rev().find(|core| cores.is_set(*core)) {
        let mut one = CpuSet::new();
        one.set(last);
        sched_setaffinity(None, &one).ok();
    }
}

async fn run(cli: Cli) -> Result<()> {
    match cli.command {
        Command::Cluster(args) => run_cluster(args).await,
        Command::Produce(args) => load_commands::produce(args).await,
        Command::Consume(args) => load_commands::consume(args).await,
        Command::Replay(args) => store_commands::replay(args).await,
        Command::History(args) => store_commands::history(args).await,
        Command::Tier(command) => tier_commands::run(command).await,
        Command::Queue(command) => queue_commands::queue(command).await,
        Command::Delay(args) => queue_commands::delay(args).await,
        Command::Txn(args) => txn_commands::run(args).await,
        Command::Compare(args) => compare_commands::compare(args).await,
        Command::Limits(args) => limits_commands::limits(args).await,
        Command::ScaleOut(args) => elastic_commands::scale(args, &[1, 2, 4]).await,
        Command::ScaleIn(args) => elastic_commands::scale(args, &[4, 2, 1]).await,
        Command::Failover(args) => elastic_commands::failover(args).await,
        Command::RollingRestart(args) => elastic_commands::rolling_restart(args).await,
        Command::LoseBookie(args) => size_commands::lose_bookie(args).await,
        Command::Idle(args) => size_commands::idle(args).await,
        Command::Chaos(args) => chaos_commands::run(args).await,
        Command::Drill(args) => drill_command::run(args),
        Command::S3(args) => store_commands::s3(args).await,
    }
}

async fn run_cluster(args: ClusterArgs) -> Result<()> {
    let data = args.data;
    let described = match args.command {
        Some(ClusterCommand::Restart { id, data }) => cluster::ask(&data, &Request::Restart { id }).await?,
        Some(ClusterCommand::Stop { id, data }) => cluster::ask(&data, &Request::Stop { id }).await?,
        Some(ClusterCommand::Status { data }) => cluster::ask(&data, &Request::Status).await?,
        None => {
            let spec = Spec {
                metadata: args.metadata,
                bookies: args.bookies,
                gateways: args.gateways,
                data,
                esker: cluster::find_esker(args.esker)?,
                settings: args.sets,
            };
            return stay(spec, args.json).await;
        }
    };
    println!("{}", serde_json::to_string(&described)?);
    Ok(())
}

/// Starts the cluster and keeps it until SIGINT or SIGTERM. A role that dies stays dead until it is restarted.
async fn stay(spec: Spec, json: bool) -> Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut cluster = Cluster::start(spec).await?;
    let described = cluster.describe();
    if json {
        println!("{}", serde_json::to_string(&described)?);
    } else {
        for role in &described.roles {
            println!("{:12} pid {:7} {}", role.id, role.pid, join(&role.addresses));
        }
        println!("\nexport ESKER_SERVER={} ESKER_CA={}", cluster.servers().join(","), described.ca.display());
    }
    let stopped = async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    cluster::serve(&mut cluster, stopped).await?;
    cluster.stop_all().await
}

fn join(addresses: &std::collections::BTreeMap<String, String>) -> String {
    addresses.iter().map(|(door, address)| format!("{door} {address}")).collect::<Vec<_>>().join("  ")
}
