//! What topics have consumed lately. Amounts and the time that they stand for fade alike, so that one over the other is the pace of about
//! the last hour, in one number for each. Amounts of several gateways add up: a partition that moved is counted once.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_types::TopicId;
use esker_types::consumed::Consumed;

/// What is so old counts for 1/e.
const MEMORY: Duration = Duration::from_secs(3_600);
/// Less than this comes to no byte and no request in a month.
const NOTHING: f64 = 1e-4;

#[derive(Clone, Debug, Default)]
pub struct Fading {
    topics: BTreeMap<TopicId, Consumed>,
    seconds: f64,
}

impl Fading {
    pub fn add(&mut self, topic: TopicId, more: Consumed) {
        *self.topics.entry(topic).or_default() += more;
    }

    /// What was added since the last call came within `time`.
    pub fn pass(&mut self, time: Duration) {
        let kept = (-time.div_duration_f64(MEMORY)).exp();
        self.seconds = (self.seconds + time.as_secs_f64()) * kept;
        self.topics.retain(|_, consumed| {
            *consumed = *consumed * kept;
            consumed.cross_zone_bytes + consumed.bucket_writes + consumed.bucket_reads >= NOTHING
        });
    }

    pub fn topics(&self) -> &BTreeMap<TopicId, Consumed> {
        &self.topics
    }

    pub fn seconds(&self) -> f64 {
        self.seconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn live(gateway: &mut Fading, minutes: u32, reads_a_second: f64) {
        for _ in 0..minutes * 12 {
            gateway.add(TopicId::default(), Consumed { bucket_reads: 5.0 * reads_a_second, ..Consumed::default() });
            gateway.pass(Duration::from_secs(5));
        }
    }

    fn reads(gateway: &Fading) -> f64 {
        gateway.topics().values().map(|consumed| consumed.bucket_reads).sum()
    }

    #[test]
    fn a_steady_pace_is_told_from_the_start_and_across_a_move() {
        let (mut old, mut new) = (Fading::default(), Fading::default());
        for minutes in [1, 600] {
            live(&mut old, minutes, 3.0);
            assert!((reads(&old) / old.seconds() - 3.0).abs() < 1e-6);
        }
        live(&mut old, 20, 0.0);
        live(&mut new, 20, 3.0);
        assert!(((reads(&old) + reads(&new)) / old.seconds() - 3.0).abs() < 1e-6);
        live(&mut old, 24 * 60, 0.0);
        assert!(old.topics().is_empty(), "what is long over takes no memory");
    }
}
