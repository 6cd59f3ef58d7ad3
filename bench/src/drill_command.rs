//! `esker-bench drill`: runs a drill of `bench/drill`, from the source tree that this binary was built in.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use esker_bench::cluster::find_esker;

#[derive(Args)]
pub struct DrillArgs {
    #[arg(value_parser = ["zones", "quorum", "read-only", "restore", "restarts", "undelete", "ca-rotation", "chart-upgrade", "queues", "upgrade"])]
    name: String,
    /// The esker binary [default: the one beside esker-bench]
    #[arg(long)]
    esker: Option<PathBuf>,
    /// For `upgrade`: the esker binary of an earlier release
    #[arg(long)]
    old: Option<PathBuf>,
    /// Seed for the choice of nodes to restart
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Keep logs and data even if the drill passes
    #[arg(long)]
    keep: bool,
}

/// Replaces this process, so it returns only on failure.
pub fn run(args: DrillArgs) -> Result<()> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("drill/run");
    let mut command = Command::new(&script);
    command.arg(&args.name).arg("--esker").arg(find_esker(args.esker)?).args(["--seed", &args.seed.to_string()]);
    command.arg("--bench").arg(std::env::current_exe().context("cannot find this binary")?);
    if let Some(old) = args.old {
        command.arg("--old").arg(old);
    }
    command.args(args.keep.then_some("--keep"));
    Err(command.exec()).with_context(|| format!("cannot run {}: drills require the source tree", script.display()))
}
