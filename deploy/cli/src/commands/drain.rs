//! `esker bookie drain`: its checks, and its progress until the bookie can be stopped.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use esker_client::Admin;
use esker_client::native::{DrainPlan, Drained};
use esker_metadata_core::conditions::Code;
use esker_types::ConditionInfo;
use esker_types::condition::Spoken;
use serde_json::json;

use super::{table, top};
use crate::args::Output;

/// Between two looks.
const INTERVAL: Duration = Duration::from_secs(2);
/// So long only segments may be left that no other bookie takes: one may be restarting.
const PATIENCE: Duration = Duration::from_secs(60);
/// The longest wait without progress if no bookie reports a cause. The replicas of a silent bookie are replaced after 10 minutes.
const STALL_MAX: Duration = Duration::from_secs(20 * 60);

/// Fails if the drain would block writes. None: the gateway predates the check.
pub async fn plan(admin: &Admin, name: &str, force: bool) -> Result<Option<DrainPlan>> {
    let plan = match admin.plan_drain(name).await {
        Err(error) if top::is_older(&error) => return Ok(None),
        plan => plan?,
    };
    if plan.blocked_topics > 0 && !force {
        bail!(
            "{name} was not drained: too few bookies or zones would be left to accept writes (topics affected: {}); \
             start another bookie first, or add --force",
            plan.blocked_topics
        );
    }
    Ok(Some(plan))
}

pub async fn preview(admin: &Admin, name: &str, force: bool, output: &Output) -> Result<()> {
    let plan =
        plan(admin, name, force).await?.context("the gateway runs an older version without --dry-run: upgrade it")?;
    let Drained { remaining, remaining_bytes, stuck, thin, .. } = plan.segments;
    if output.json {
        let document = json!({ "bookie": name, "remaining": remaining, "remaining_bytes": remaining_bytes,
            "stuck": stuck, "thin": thin, "blocked_topics": plan.blocked_topics });
        println!("{document}");
        return Ok(());
    }
    println!("dry run: {name} would accept no new segments");
    println!(
        "segments to re-replicate:            {} ({})",
        remaining.saturating_sub(stuck),
        table::bytes(remaining_bytes)
    );
    println!("segments left under-replicated:      {thin}");
    println!("segments that wait for a new bookie: {stuck}");
    println!("topics that stop accepting writes:   {}", plan.blocked_topics);
    Ok(())
}

pub async fn wait(admin: &Admin, name: &str, first: Drained, output: &Output) -> Result<()> {
    let (began, mut moved_at, mut last) = (Instant::now(), Instant::now(), None);
    let mut now = first;
    loop {
        let left = (now.remaining, now.remaining_bytes);
        if last != Some(left) {
            tell(name, &first, &now, began.elapsed(), output);
            (last, moved_at) = (Some(left), Instant::now());
        }
        if now.remaining == 0 {
            return Ok(());
        }
        if now.remaining == now.stuck && moved_at.elapsed() >= PATIENCE {
            bail!(
                "{name} is still needed: stopping it would leave {} segments with fewer replicas than the ack \
                 quorum, and no other bookie can take one; start another bookie, then drain again",
                now.stuck
            );
        }
        if moved_at.elapsed() >= PATIENCE
            && let Some(cause) = stall_cause(&admin.check().await?.conditions, moved_at.elapsed())
        {
            let time = Spoken(moved_at.elapsed());
            bail!("the drain of {name} has made no progress for {time}, and continues in the background: {cause}");
        }
        tokio::time::sleep(INTERVAL).await;
        now = admin.drain_bookie(name, false).await?;
    }
}

/// None: a large segment may still be in transfer.
fn stall_cause(conditions: &[ConditionInfo], idle: Duration) -> Option<String> {
    let stalled = conditions.iter().find(|condition| condition.code == Code::RepairStalled.name());
    let unknown = || "no running bookie may have the remaining segments; see `esker cluster check`".to_owned();
    stalled.map(|condition| condition.what.clone()).or_else(|| (idle >= STALL_MAX).then(unknown))
}

fn tell(name: &str, first: &Drained, now: &Drained, elapsed: Duration, output: &Output) {
    if output.json {
        println!(
            "{}",
            json!({ "bookie": name, "remaining": now.remaining, "remaining_bytes": now.remaining_bytes,
                "stuck": now.stuck, "thin": now.thin, "safe_to_stop": now.remaining == 0 })
        );
        return;
    }
    if now.remaining > 0 {
        let time = time_left(first.remaining_bytes, now.remaining_bytes, elapsed).unwrap_or_default();
        let of = first.remaining.max(now.remaining);
        eprintln!("{name}: {} of {of} segments left, {}{time}", now.remaining, table::bytes(now.remaining_bytes));
        return;
    }
    eprintln!("{name}: safe to stop");
    if now.thin > 0 {
        eprintln!("{} segments will be under-replicated: there is no other bookie for them", now.thin);
    }
}

/// At the pace so far.
fn time_left(first: u64, now: u64, elapsed: Duration) -> Option<String> {
    let done = first.checked_sub(now).filter(|done| *done > 0)?;
    let seconds = (elapsed.as_secs_f64() * now as f64 / done as f64).ceil();
    Some(if seconds < 90.0 { format!(", about {seconds} s") } else { format!(", about {:.0} min", seconds / 60.0) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_without_progress_ends() {
        let condition = |code: Code| ConditionInfo {
            code: code.name().to_owned(),
            what: "cause".to_owned(),
            ..ConditionInfo::default()
        };
        assert_eq!(stall_cause(&[condition(Code::Versions)], PATIENCE), None);
        assert_eq!(stall_cause(&[condition(Code::RepairStalled)], PATIENCE).as_deref(), Some("cause"));
        assert!(stall_cause(&[], STALL_MAX).is_some());
    }

    #[test]
    fn time_goes_by_the_pace_so_far() {
        let after = Duration::from_secs(10);
        assert_eq!(time_left(100, 100, after), None, "nothing was copied yet");
        assert_eq!(time_left(100, 120, after), None, "more came than went");
        assert_eq!(time_left(100, 50, after).as_deref(), Some(", about 10 s"));
        assert_eq!(time_left(100, 95, after).as_deref(), Some(", about 3 min"));
    }
}
