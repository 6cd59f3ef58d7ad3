//! The only place that asks what time it is.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use esker_metadata_client::View;
use esker_metadata_core::State;
use esker_types::{AgeClock, Clocks, Time, WallMs};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Monotonic time for cores, and wall time for records. Clones agree.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: Instant,
}

impl Default for Clock {
    fn default() -> Self {
        Self { origin: Instant::now() }
    }
}

impl Clock {
    pub fn now(&self) -> Time {
        Time(u64::try_from(self.origin.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// When `at` is, for sleeping.
    pub fn instant(&self, at: Time) -> Instant {
        self.origin + at.since(Time::ZERO)
    }

    /// Milliseconds since the Unix epoch: record time, never safety. What is deleted by its age asks [`Ages`].
    pub fn wall_ms(&self) -> i64 {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
    }
}

/// What time it is for whatever is deleted by its age: a clock that is wrong must delete nothing. Clones agree.
#[derive(Clone)]
pub struct Ages {
    clock: Clock,
    view: View,
    /// With whether the machine's clock was in doubt at the last look.
    judge: Arc<Mutex<(AgeClock, bool)>>,
}

impl Ages {
    pub fn new(clock: Clock, view: View) -> Self {
        Self { clock, view, judge: Arc::default() }
    }

    pub fn now(&self) -> Clocks {
        let state = self.view.read(State::wall);
        let mut judge = self.judge.lock();
        let clocks = judge.0.read(self.clock.now(), WallMs(self.clock.wall_ms()), state);
        let doubt = judge.0.doubt();
        if std::mem::replace(&mut judge.1, doubt.is_some()) != doubt.is_some() {
            match doubt {
                Some(ahead) => tracing::warn!(
                    ?ahead,
                    "system clock jumped forward; retention ignores the jump for up to 24 h; check NTP"
                ),
                None => tracing::info!("the system clock is stable again; retention uses it"),
            }
        }
        clocks
    }
}
