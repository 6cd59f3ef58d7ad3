//! Limits the recoveries that run at once. A recovery needs several times the memory of a running partition.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use esker_types::{PartitionId, Time};

const WINDOW: usize = 128;
/// If no recovery ends for this long, the window doubles: partitions that wait for a bookie must not delay the others.
const PATIENCE: Duration = Duration::from_millis(250);

pub(super) struct Intake<T> {
    /// Assigned partitions that are not loaded yet.
    pub waiting: BTreeMap<PartitionId, T>,
    recovering: HashSet<PartitionId>,
    window: usize,
    admitted: Time,
}

impl<T> Intake<T> {
    pub fn new() -> Self {
        Self { waiting: BTreeMap::new(), recovering: HashSet::new(), window: WINDOW, admitted: Time::ZERO }
    }

    /// The next partition that may start its recovery.
    pub fn admit(&mut self, now: Time) -> Option<T> {
        let deadline = self.deadline()?;
        if now < deadline {
            return None;
        }
        if self.recovering.len() >= self.window {
            self.window *= 2;
        }
        let (id, next) = self.waiting.pop_first()?;
        self.recovering.insert(id);
        self.admitted = now;
        Some(next)
    }

    /// When [`Intake::admit`] returns a partition.
    pub fn deadline(&self) -> Option<Time> {
        let wait = if self.recovering.len() < self.window { Duration::ZERO } else { PATIENCE };
        (!self.waiting.is_empty()).then(|| self.admitted + wait)
    }

    pub fn finished(&mut self, id: PartitionId) {
        if !self.recovering.is_empty() && self.recovering.remove(&id) {
            self.window = (self.window - 1).max(WINDOW);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_moves_with_each_recovery_and_grows_while_none_ends() {
        let mut intake = Intake::new();
        intake.waiting.extend((0..1_000).map(|id| (PartitionId(id), ())));
        let admitted =
            |intake: &mut Intake<()>, waits| std::iter::from_fn(|| intake.admit(Time::ZERO + PATIENCE * waits)).count();
        assert_eq!(admitted(&mut intake, 0), WINDOW);
        [0, 0, 999].into_iter().for_each(|id| intake.finished(PartitionId(id)));
        assert_eq!([0, 0, 1, 2, 3].map(|waits| admitted(&mut intake, waits)), [1, 0, 128, 256, 487]);
        assert_eq!(intake.deadline(), None);
    }
}
