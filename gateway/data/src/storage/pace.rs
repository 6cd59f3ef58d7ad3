//! Compaction gives way to those who read history: nobody waits for it, and both want whole cores.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// Readers are heard of more often than this.
const READS: Duration = Duration::from_secs(1);
/// Idle cores are counted over so long a time: the system counts in steps of 10 ms.
const LOOK: Duration = Duration::from_millis(500);
/// A machine with less of a core to spare is busy.
const SPARE: f64 = 0.5;
/// On a busy machine with readers a pass rests so many times as long as it worked. It does go on: what is never compacted fills disks.
const RESTS: u32 = 4;
/// A piece of work that took longer had to wait for its core.
const PAUSE_MAX: Duration = Duration::from_millis(500);

pub struct Pace {
    since: Instant,
    /// When history was read last, in milliseconds from `since`, and one more. 0: never.
    read: AtomicU64,
    cores: Mutex<Cores>,
}

struct Cores {
    at: Instant,
    /// See [`esker_threads::idle_time`].
    idle: Option<Duration>,
    busy: bool,
}

impl Default for Pace {
    fn default() -> Self {
        let since = Instant::now();
        let cores = Mutex::new(Cores { at: since, idle: esker_threads::idle_time(), busy: false });
        Self { since, read: AtomicU64::new(0), cores }
    }
}

impl Pace {
    /// Somebody reads history.
    pub fn on_read(&self) {
        self.read.store(self.since.elapsed().as_millis() as u64 + 1, Ordering::Relaxed);
    }

    /// Does work that has no place among tasks, and lets others have the core for a while.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let began = Instant::now();
        let done = tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string())?;
        let now = Instant::now();
        if self.has_readers(now) && self.cores.lock().are_busy(now, esker_threads::idle_time) {
            sleep(pause(now - began)).await;
        }
        done
    }

    fn has_readers(&self, now: Instant) -> bool {
        let read = self.read.load(Ordering::Relaxed);
        read != 0 && now - self.since < Duration::from_millis(read) + READS
    }
}

impl Cores {
    fn are_busy(&mut self, now: Instant, idle: impl FnOnce() -> Option<Duration>) -> bool {
        let passed = now - self.at;
        if passed >= LOOK {
            let idle = idle();
            let spare = self.idle.zip(idle).map(|(before, now)| now.saturating_sub(before).div_duration_f64(passed));
            // Where the system does not say, compaction goes on as if it were alone.
            *self = Self { at: now, idle, busy: spare.is_some_and(|spare| spare < SPARE) };
        }
        self.busy
    }
}

fn pause(worked: Duration) -> Duration {
    (worked * RESTS).min(PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_busy_without_half_a_core_to_spare() {
        let start = Instant::now();
        let idle = |ms| move || Some(Duration::from_millis(ms));
        let mut cores = Cores { at: start, idle: idle(0)(), busy: false };
        assert!(!cores.are_busy(start + LOOK / 2, idle(0)), "too early to tell");
        assert!(cores.are_busy(start + LOOK, idle(240)));
        assert!(cores.are_busy(start + LOOK, idle(9_000)), "as it was found");
        assert!(!cores.are_busy(start + LOOK * 2, idle(500)));
        assert!(!cores.are_busy(start + LOOK * 3, || None), "nobody knows");
    }

    #[test]
    fn only_readers_of_late_count() {
        let pace = Pace::default();
        assert!(!pace.has_readers(pace.since));
        pace.on_read();
        assert!(pace.has_readers(pace.since + READS / 2));
        assert!(!pace.has_readers(Instant::now() + READS * 2));
    }

    #[test]
    fn pauses_end() {
        assert_eq!(pause(Duration::from_millis(10)), Duration::from_millis(40));
        assert_eq!(pause(Duration::from_secs(10)), PAUSE_MAX);
    }
}
