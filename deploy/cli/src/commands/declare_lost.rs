//! `esker bucket declare-lost`: lists the offsets whose objects are missing or corrupt, asks, and declares them lost.

use std::io::IsTerminal;

use anyhow::{Result, bail};
use esker_client::native::UnreadableRange;
use serde_json::json;

use super::connect;
use super::force_close::ask;
use crate::args::DeclareLost;
use crate::parse;

pub async fn run(args: DeclareLost) -> Result<()> {
    let (topic, index) = parse::partition(&args.partition)?;
    let (admin, name) = (connect::connect(&args.connect).await?.admin(), format!("{topic}/{index}"));
    let mut ranges = admin.find_unreadable(&topic, index, args.from..args.to.unwrap_or(i64::MAX)).await?;
    for range in &ranges {
        let state = if range.missing { "missing" } else { "corrupt" };
        eprintln!("{name}: offsets [{}, {}) are unreadable: {} is {state}", range.from, range.to, range.object);
    }
    if !args.dry_run {
        if ranges.is_empty() {
            bail!(
                "nothing to declare lost: the checked offsets of {name} are in intact objects or already declared lost"
            );
        }
        if !args.yes {
            confirm(&name)?;
        }
        // The leader checks again: an object can have been restored while the operator decided.
        for listed in std::mem::take(&mut ranges) {
            ranges.extend(admin.declare_lost(&topic, index, listed.from..listed.to).await?);
        }
    }
    if args.output.json {
        let fields =
            |r: &UnreadableRange| json!({ "from": r.from, "to": r.to, "object": r.object, "missing": r.missing });
        let ranges: Vec<_> = ranges.iter().map(fields).collect();
        println!("{}", json!({ "topic": topic, "partition": index, "dry_run": args.dry_run, "ranges": ranges }));
    } else {
        let offsets: i64 = ranges.iter().map(|range| range.to - range.from).sum();
        eprintln!("{name}: {offsets} offsets {}", if args.dry_run { "are unreadable" } else { "declared lost" });
    }
    Ok(())
}

fn confirm(name: &str) -> Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!("cannot ask for confirmation, because stdin is not a terminal: add --yes to declare these offsets lost");
    }
    if ask(&format!("This cannot be undone. To declare these offsets lost, type {name}: "))? != name {
        bail!("nothing was declared lost");
    }
    Ok(())
}
