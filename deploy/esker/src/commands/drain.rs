//! `esker bookie drain --wait`: how much is left, until the node can be stopped without harm.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use esker_client::Admin;
use esker_client::native::Drained;
use serde_json::json;

use super::table;
use crate::args::Output;

/// Between two looks.
const INTERVAL: Duration = Duration::from_secs(2);
/// So long only segments may be left that no other bookie takes: one may be restarting.
const PATIENCE: Duration = Duration::from_secs(60);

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
        tokio::time::sleep(INTERVAL).await;
        now = admin.drain_bookie(name, false).await?;
    }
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
    fn time_goes_by_the_pace_so_far() {
        let after = Duration::from_secs(10);
        assert_eq!(time_left(100, 100, after), None, "nothing was copied yet");
        assert_eq!(time_left(100, 120, after), None, "more came than went");
        assert_eq!(time_left(100, 50, after).as_deref(), Some(", about 10 s"));
        assert_eq!(time_left(100, 95, after).as_deref(), Some(", about 3 min"));
    }
}
