//! `esker cluster recovery-point` and `esker cluster flush`.

use anyhow::{Result, bail};
use esker_client::RecoveryPoint;
use esker_types::Interval;
use esker_types::condition::Spoken;
use serde_json::json;

use super::{connect, table, top};
use crate::args;

const TOO_OLD: &str = "has no recovery points";

pub async fn run(args: args::RecoveryPoint) -> Result<()> {
    let admin = connect::connect(&args.connect).await?.admin();
    let status = match args.max_age {
        Some(Interval(max_age)) => admin.set_recovery_point(Some(max_age).filter(|age| !age.is_zero())).await,
        None => admin.recovery_point().await,
    };
    let status = top::of_newer(status, TOO_OLD)?;
    if args.output.json {
        print_json(&status);
        return Ok(());
    }
    match status.max_age {
        Some(max_age) => println!("maximum age:    {}", Interval(max_age)),
        None => println!("maximum age:    off"),
    }
    match status.taken_ms.zip(status.age) {
        Some((taken_ms, age)) => println!("recovery point: {} ({} ago)", table::moment(taken_ms), Spoken(age)),
        None => println!("recovery point: none; `esker cluster flush` takes one now"),
    }
    if let Some(progress) = &status.progress {
        println!("next point:     {progress}");
    }
    Ok(())
}

pub async fn flush(args: args::Flush) -> Result<()> {
    let admin = connect::connect(&args.connect).await?.admin();
    let mut progress = None;
    let flushing = admin.flush(|status| {
        if let Some(text) = status.progress.as_ref().filter(|_| status.progress != progress) {
            eprintln!("{text}");
            progress = Some(text.clone());
        }
    });
    let Ok(status) = tokio::time::timeout(args.wait.0, flushing).await else {
        bail!("the flush is not complete after {}: see `esker cluster check`, or raise --wait", args.wait);
    };
    let status = top::of_newer(status, TOO_OLD)?;
    if args.output.json {
        print_json(&status);
    } else {
        let taken = table::moment(status.taken_ms.unwrap_or(-1));
        println!("everything acked before {taken} is restorable from the bucket");
    }
    Ok(())
}

fn print_json(status: &RecoveryPoint) {
    let ms = |duration: std::time::Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let (max_age_ms, age_ms) = (status.max_age.map_or(0, ms), status.age.map(ms));
    let (taken_ms, progress) = (status.taken_ms, &status.progress);
    println!("{}", json!({ "max_age_ms": max_age_ms, "age_ms": age_ms, "taken_ms": taken_ms, "progress": progress }));
}
