//! The checks before the first change of a recovery. A dry run makes the same ones, and reports failures instead of stopping.

use std::time::Duration;

use anyhow::{Result, anyhow};
use esker_cli::args::Recover;

use super::target::{Ready, Target};

/// A dry run often precedes the start of the new metadata nodes.
const DRY_RUN_PATIENCE: Duration = Duration::from_secs(2);

pub fn require(args: &Recover, check: Result<()>) -> Result<()> {
    match check {
        Err(error) if args.dry_run => {
            eprintln!("without --dry-run, this would fail: {error:#}");
            Ok(())
        }
        check => check,
    }
}

/// None in a dry run, which creates no directory.
pub async fn target<'a>(args: &Recover, target: &Target<'a>) -> Result<Option<Ready<'a>>> {
    if !args.dry_run {
        return target.ready().await.map(Some);
    }
    if matches!(target, Target::Voters(..)) {
        let ready = tokio::time::timeout(DRY_RUN_PATIENCE, target.ready()).await;
        require(args, ready.unwrap_or_else(|_| Err(anyhow!("not all of --voters respond"))).map(drop))?;
    }
    Ok(None)
}

/// Prints the changes in their order. `claim`: the incarnation for which the bucket is claimed.
pub fn announce(args: &Recover, claim: Option<u8>, fenced: &[String]) {
    eprintln!("{}", if args.dry_run { "without --dry-run, the changes are:" } else { "the changes are:" });
    if let Some(incarnation) = claim {
        let condition =
            if args.dry_run && !args.take_over { ", unless the original cluster replies to a probe" } else { "" };
        eprintln!("  claim the bucket for incarnation {incarnation}{condition}");
    }
    if !fenced.is_empty() {
        eprintln!("  fence {}", fenced.join(", "));
    }
    if args.from_point.consistent {
        eprintln!("  write the last segments, the offsets and the subscriptions of the recovery point to the bucket");
    }
    let target = if args.voters.is_empty() { args.data.display().to_string() } else { args.voters.join(", ") };
    eprintln!("  write the metadata to {target}");
}
