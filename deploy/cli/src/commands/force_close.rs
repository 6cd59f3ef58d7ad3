//! `esker bookie force-close`: the one command that loses records. It says which, and asks twice.

use std::io::{BufRead, IsTerminal, Write};

use anyhow::{Result, bail};
use esker_client::native::{ForceClosePlan, GivenUp};
use serde_json::json;

use super::connect;
use crate::args::{Connect, Output};
use crate::parse;

pub async fn run(partition: &str, yes: bool, connect: &Connect, output: &Output) -> Result<()> {
    let (topic, index) = parse::partition(partition)?;
    let admin = connect::connect(connect).await?.admin();
    let plan = admin.plan_force_close(&topic, index).await?;
    if plan.open_from.is_none() && plan.closed.is_empty() {
        bail!("nothing to declare lost: live bookies have every record of {topic}/{index}");
    }
    if plan.open_from.is_some() && plan.open_missing.is_empty() && plan.closed.is_empty() {
        // Also without a silent member a recovery may stand still: where disks lost what they had.
        eprintln!("All bookies of the open segment are running. If one has just started, wait for it.");
    }
    explain(&topic, index, &plan);
    if !yes {
        agree(&format!("{topic}/{index}"))?;
    }
    let closed = admin.force_close(&topic, index).await?;
    if output.json {
        let range = |lost: &GivenUp| json!({ "from": lost.from, "to": lost.to });
        let segments: Vec<_> = plan.closed.iter().map(range).collect();
        println!(
            "{}",
            json!({ "topic": topic, "partition": index, "epoch": closed.epoch, "lost_from": closed.lost_from,
                "lost_to": closed.lost_to, "lost_segments": segments })
        );
    } else {
        eprintln!(
            "{topic}/{index} continues at offset {}; unreadable records in [{}, {}) are lost",
            closed.lost_to, closed.lost_from, closed.lost_to
        );
    }
    Ok(())
}

fn explain(topic: &str, index: u32, plan: &ForceClosePlan) {
    eprintln!("{topic}/{index} will permanently lose:");
    for lost in &plan.closed {
        eprintln!("  offsets {} to {}, which only {} had", lost.from, lost.to - 1, lost.bookies.join(", "));
    }
    if let Some(from) = plan.open_from {
        let had = match plan.open_missing[..] {
            [] => "whose disks lost it".to_owned(),
            _ => format!("of what {} had", plan.open_missing.join(", ")),
        };
        eprintln!("  of the newest records, from offset {from} on, those that no other bookie can read, {had}");
    }
    eprintln!("If one of these bookies can still be started, start it instead: then nothing is lost.");
}

/// Twice, and the second time in words that nobody types by habit.
fn agree(partition: &str) -> Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!(
            "cannot ask for confirmation, because stdin is not a terminal: add --yes to declare these records \
             lost"
        );
    }
    if !matches!(ask("Are those bookies permanently lost or damaged? [y/N] ")?.as_str(), "y" | "Y" | "yes") {
        bail!("nothing was declared lost");
    }
    if ask(&format!("To lose these records type {partition}: "))? != partition {
        bail!("nothing was declared lost");
    }
    Ok(())
}

pub(super) fn ask(question: &str) -> Result<String> {
    eprint!("{question}");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(answer.trim().to_owned())
}
