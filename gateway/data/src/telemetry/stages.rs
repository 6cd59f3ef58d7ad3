//! Where the time of a batch goes, between its arrival and its answer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

/// A batch that spends longer in one stage is logged, but no more than one in so long.
const SLOW: Duration = Duration::from_secs(1);
const FOLD: Duration = Duration::from_secs(10);

/// Clones count into the same series.
#[derive(Clone, Debug)]
pub struct Stages {
    family: Family<[(&'static str, &'static str); 1], Histogram>,
    admission: Histogram,
    queue: Histogram,
    copies: Histogram,
    logged: Arc<Mutex<Option<Instant>>>,
}

impl Default for Stages {
    fn default() -> Self {
        let family = Family::<[(&'static str, &'static str); 1], Histogram>::new_with_constructor(|| {
            Histogram::new(exponential_buckets(50e-6, 2.0, 19))
        });
        // Looked up once, not for each batch.
        let stage = |name| family.get_or_create(&[("stage", name)]).clone();
        let (admission, queue, copies) = (stage("admission"), stage("queue"), stage("copies"));
        Self { family, admission, queue, copies, logged: Arc::default() }
    }
}

impl Stages {
    pub fn register(&self, registry: &mut Registry) {
        let help = "Produce latency by stage: validation and buffering (admission), waiting for the partition (queue), \
             and replication to the ack quorum (copies)";
        registry.register("append_stage_seconds", help, self.family.clone());
    }

    pub fn admitted(&self, took: Duration) {
        self.admission.observe(took.as_secs_f64());
    }

    pub fn queued(&self, took: Duration) {
        self.queue.observe(took.as_secs_f64());
        self.log_if_slow(took, "for its partition: this gateway may lack CPU time");
    }

    pub fn copied(&self, took: Duration) {
        self.copies.observe(took.as_secs_f64());
        self.log_if_slow(took, "for replication: check the bookies and their disks");
    }

    /// Not for admission, where waiting is how quotas and bounds work.
    fn log_if_slow(&self, took: Duration, waited: &str) {
        if took < SLOW {
            return;
        }
        let mut logged = self.logged.lock();
        if logged.is_none_or(|at| at.elapsed() >= FOLD) {
            *logged = Some(Instant::now());
            tracing::warn!(waited_ms = took.as_millis(), "a batch was delayed {waited}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stage_has_its_own_times() {
        let (stages, mut registry, mut text) = (Stages::default(), Registry::default(), String::new());
        stages.register(&mut registry);
        stages.admitted(Duration::from_millis(1));
        stages.queued(Duration::from_millis(20));
        stages.copied(Duration::from_millis(300));
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("text");
        for (stage, seconds) in [("admission", "0.001"), ("queue", "0.02"), ("copies", "0.3")] {
            let line = format!("append_stage_seconds_sum{{stage=\"{stage}\"}} {seconds}");
            assert!(text.lines().any(|found| found == line), "{line}: {text}");
        }
    }
}
