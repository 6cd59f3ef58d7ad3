//! Decides whether a small group commit waits for more entries.
//!
//! On a fast disk, thousands of small entries a second make almost as many writes, each padded to 4 KiB. Waiting saves most
//! of them, at the cost of latency. It therefore applies only to frequent entries of many partitions, and is suspended if it
//! gains nothing: producers that wait for each ack send nothing more during the wait, and would only be slowed down.

use std::time::{Duration, Instant};

use esker_types::PartitionId;

/// A group of this size is written at once. Its padding averages a tenth of it.
pub(super) const GROUP_BYTES_ENOUGH: usize = 20 << 10;
/// The traffic of each period decides about the next.
const PERIOD: Duration = Duration::from_millis(100);
const ENTRIES_PER_SECOND_MIN: u128 = 2_000;
/// Partitions are counted by their id modulo 128.
const PARTITIONS_MIN: u32 = 32;
/// After this many useless waits in a row, there are none for [`SUSPENSION`].
const USELESS_MAX: u32 = 3;
const SUSPENSION: Duration = Duration::from_secs(1);

pub(super) struct GroupWait {
    /// From the start of one write to the start of the next. Zero: never wait.
    wait_max: Duration,
    period_began: Instant,
    entries: u64,
    partitions: u128,
    is_busy: bool,
    useless: u32,
    suspended_until: Instant,
}

impl GroupWait {
    pub fn new(wait_max: Duration, now: Instant) -> Self {
        Self {
            wait_max,
            period_began: now,
            entries: 0,
            partitions: 0,
            is_busy: false,
            useless: 0,
            suspended_until: now,
        }
    }

    pub fn on_entry(&mut self, partition: PartitionId) {
        self.entries += 1;
        self.partitions |= 1 << (partition.0 % 128);
    }

    /// A write starts. Returns the time until which the next one waits for [`GROUP_BYTES_ENOUGH`].
    pub fn on_write(&mut self, now: Instant) -> Option<Instant> {
        let period = now.duration_since(self.period_began);
        if period >= PERIOD {
            let is_frequent = u128::from(self.entries) * 1_000 >= ENTRIES_PER_SECOND_MIN * period.as_millis();
            self.is_busy = is_frequent && self.partitions.count_ones() >= PARTITIONS_MIN;
            (self.period_began, self.entries, self.partitions) = (now, 0, 0);
        }
        (self.is_busy && !self.wait_max.is_zero() && now >= self.suspended_until).then(|| now + self.wait_max)
    }

    /// A wait ended at `now`, and its entries arrived from `first` to `last`. It was useless if none came in its second half.
    pub fn on_waited(&mut self, first: Instant, last: Instant, now: Instant) {
        let is_useless = last.duration_since(first) < now.duration_since(last);
        self.useless = if is_useless { self.useless + 1 } else { 0 };
        if self.useless == USELESS_MAX {
            (self.useless, self.suspended_until) = (0, now + SUSPENSION);
        }
    }

    /// A wait ended early, because the group was large enough.
    pub fn on_filled(&mut self) {
        self.useless = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_millis(4);
    const WRITE: Duration = Duration::from_micros(200);

    /// Ten seconds of evenly spaced entries. Returns the writes and how many of them waited.
    fn open_loop(wait_max: Duration, per_second: u32, partitions: u64) -> (u32, u32) {
        let (start, gap) = (Instant::now(), Duration::from_secs(1) / per_second);
        let (mut wait, mut deadline) = (GroupWait::new(wait_max, start), None);
        let (mut next, mut writes, mut waits) = (0, 0, 0);
        while next < 10 * per_second {
            let first = start + gap * next;
            let now = deadline.unwrap_or(first).max(first);
            while start + gap * next <= now {
                wait.on_entry(PartitionId(u64::from(next) % partitions));
                next += 1;
            }
            if deadline.is_some() {
                wait.on_waited(first, start + gap * (next - 1), now);
                waits += 1;
            }
            deadline = wait.on_write(now);
            writes += 1;
        }
        (writes, waits)
    }

    #[test]
    fn frequent_entries_of_many_partitions_share_writes() {
        let (writes, _) = open_loop(WAIT, 4_000, 100);
        assert!(writes < 3_000, "{writes} writes for 40,000 entries");
        assert_eq!(open_loop(Duration::ZERO, 4_000, 100).1, 0, "switched off");
    }

    #[test]
    fn few_partitions_and_low_rates_never_wait() {
        assert_eq!(open_loop(WAIT, 20_000, 1).1, 0);
        assert_eq!(open_loop(WAIT, 20_000, 24).1, 0);
        assert_eq!(open_loop(WAIT, 1_000, 100).1, 0);
    }

    #[test]
    fn producers_that_wait_for_each_ack_keep_their_throughput() {
        // One producer that rotates over the partitions, and 64 with one partition each.
        for (producers, spread) in [(1, Duration::ZERO), (64, WRITE)] {
            let start = Instant::now();
            let (mut wait, mut now, mut deadline) = (GroupWait::new(WAIT, start), start, None::<Instant>);
            let (mut sent, mut lost) = (0, Duration::ZERO);
            while now < start + Duration::from_secs(10) {
                let (first, last) = (now + WRITE, now + WRITE + spread);
                (sent..sent + producers).for_each(|number| wait.on_entry(PartitionId(number % 64)));
                sent += producers;
                now = deadline.unwrap_or(last).max(last);
                if deadline.is_some() {
                    wait.on_waited(first, last, now);
                }
                lost += now - last;
                deadline = wait.on_write(now);
            }
            assert!(
                !lost.is_zero() && lost < Duration::from_millis(150),
                "{producers} producers lost {lost:?} of 10 s"
            );
        }
    }
}
