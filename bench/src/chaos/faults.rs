//! What goes wrong, and how it is put right again. Each fault says whether it has landed.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use esker_types::random::Rng;
use serde::Serialize;
use tokio::time::sleep;

use super::World;
use crate::cluster::Signal;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// SIGKILL, and it is started again.
    Kill,
    /// SIGSTOP, for less and for more than sessions last.
    Pause,
    /// A node and another lose what they send each other.
    Partition,
    /// The same in one direction only.
    OneWay,
    /// A node hears nobody, nor does anybody hear it.
    Isolated,
    /// A gateway and all of metadata hear nothing of each other: somebody else gets its partitions, and it goes on with clients and bookies.
    WithoutMetadata,
    /// The same with all bookies.
    WithoutBookies,
    SlowLink,
    FullDisk,
    ClockJump,
}

pub const ALL: [Kind; 10] = [
    Kind::Kill,
    Kind::Pause,
    Kind::Partition,
    Kind::OneWay,
    Kind::Isolated,
    Kind::WithoutMetadata,
    Kind::WithoutBookies,
    Kind::SlowLink,
    Kind::FullDisk,
    Kind::ClockJump,
];

/// Kilobits a second of a slow link: heartbeats pass, a load's bytes queue.
const SLOW: u32 = 4_000;
const HOUR: u64 = 3_600;

/// Does it, waits, and undoes it. Gives what happened, for the list.
pub async fn strike(world: &mut World, kind: Kind, rng: &mut Rng) -> Result<String> {
    let nodes = world.nodes();
    let node = pick(&nodes, rng).clone();
    let others: Vec<String> = nodes.iter().filter(|other| **other != node).cloned().collect();
    match kind {
        Kind::Kill => {
            world.cluster.signal(&node, Signal::Kill).await?;
            hold(rng, 0, 3_000).await;
            world.cluster.restart(&node).await?;
            Ok(node)
        }
        Kind::Pause => {
            world.cluster.signal(&node, Signal::Pause).await?;
            let pid = world.pid(&node)?;
            let time = hold(rng, 200, 4_000).await;
            let stopped = is_stopped(pid)?;
            world.cluster.signal(&node, Signal::Resume).await?;
            ensure!(stopped, "{node} did not stop");
            Ok(format!("{node} for {time:?}"))
        }
        Kind::Partition | Kind::OneWay => {
            let other = pick(&others, rng).clone();
            let mut cuts = vec![(node.clone(), other.clone())];
            if kind == Kind::Partition {
                cuts.push((other.clone(), node.clone()));
            }
            let time = cut(world, &cuts, rng).await?;
            Ok(format!("{node} to {other} for {time:?}"))
        }
        Kind::Isolated => {
            let time = cut(world, &both_ways(&node, &others), rng).await?;
            Ok(format!("{node} for {time:?}"))
        }
        Kind::WithoutMetadata | Kind::WithoutBookies => {
            let gateway = pick(&world.cluster.ids("gateway"), rng).clone();
            let role = if kind == Kind::WithoutMetadata { "metadata" } else { "bookie" };
            let time = cut(world, &both_ways(&gateway, &world.cluster.ids(role)), rng).await?;
            Ok(format!("{gateway} for {time:?}"))
        }
        Kind::SlowLink => {
            world.hosts.slow(&node, Some(SLOW))?;
            let time = hold(rng, 1_000, 4_000).await;
            world.hosts.slow(&node, None)?;
            Ok(format!("{node} for {time:?}"))
        }
        Kind::FullDisk => {
            let bookie = pick(&world.cluster.ids("bookie"), rng).clone();
            let file = world.disk(&bookie).join("filler");
            let filled = tokio::task::spawn_blocking({
                let file = file.clone();
                move || fill(&file)
            });
            let bytes = filled.await?;
            let time = hold(rng, 1_000, 4_000).await;
            std::fs::remove_file(&file).context("can't make room again")?;
            // A bookie may end itself rather than guess.
            if !world.runs(&bookie) {
                world.cluster.restart(&bookie).await?;
            }
            Ok(format!("{bookie} for {time:?}, {} MB were free", bytes? / 1_000_000))
        }
        Kind::ClockJump => {
            let clock = world.clocks.get(&node).context("no clock to turn")?.clone();
            let seconds = i64::try_from(1 + rng.below(HOUR))?;
            let seconds = if rng.one_in(2) { seconds } else { -seconds };
            clock.set(seconds)?;
            let time = hold(rng, 1_500, 4_000).await;
            clock.set(0)?;
            Ok(format!("{node} by {seconds} s for {time:?}"))
        }
    }
}

fn pick<'a>(from: &'a [String], rng: &mut Rng) -> &'a String {
    &from[rng.index(from.len())]
}

async fn hold(rng: &mut Rng, least_ms: u64, most_ms: u64) -> Duration {
    let time = Duration::from_millis(least_ms + rng.below(most_ms - least_ms));
    sleep(time).await;
    time
}

fn both_ways(node: &str, others: &[String]) -> Vec<(String, String)> {
    let pair = |other: &String| [(node.to_owned(), other.clone()), (other.clone(), node.to_owned())];
    others.iter().flat_map(pair).collect()
}

async fn cut(world: &World, cuts: &[(String, String)], rng: &mut Rng) -> Result<Duration> {
    for (from, to) in cuts {
        world.hosts.cut(from, to, true)?;
    }
    let time = hold(rng, 500, 4_000).await;
    for (from, to) in cuts {
        world.hosts.cut(from, to, false)?;
    }
    Ok(time)
}

/// proc_pid_stat(5): the state stands behind the name.
fn is_stopped(pid: u32) -> Result<bool> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))?;
    Ok(stat.rsplit_once(") ").is_some_and(|(_, rest)| rest.starts_with('T')))
}

/// Writes until there is no room. Gives how much there was.
fn fill(file: &PathBuf) -> Result<u64> {
    let (mut file, block, mut written) =
        (OpenOptions::new().create(true).append(true).open(file)?, vec![1; 1 << 20], 0);
    loop {
        match file.write(&block) {
            Ok(0) => bail!("a disk that takes nothing and is not full"),
            Ok(bytes) => written += bytes as u64,
            Err(error) if error.kind() == ErrorKind::StorageFull => return Ok(written),
            Err(error) => return Err(error).context("can't fill a disk"),
        }
    }
}
