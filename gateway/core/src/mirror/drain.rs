//! M5: the source's end is read after the fence, with no transaction open.

use std::time::Duration;

use esker_types::Offset;
use esker_types::rules::{Rule, Rules};

/// How long the ends must stay unchanged: a request that was authorized before the fence may still be queued at the leader.
pub const QUIET: Duration = Duration::from_secs(2);

/// One partition in both clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    pub last_stable: Offset,
    /// Where the source's high watermark will stop: the end of its leader's log.
    pub high_watermark: Offset,
    /// The target's high watermark.
    pub copied: Offset,
}

/// Watches the partitions of a cut-over until their topics can be promoted.
#[derive(Debug, Default)]
pub struct Drain {
    /// The source's high watermarks, and since when they are unchanged with no transaction open.
    settled: Option<(Vec<Offset>, Duration)>,
}

impl Drain {
    /// Returns true if the target has every record that the source will ever acknowledge.
    ///
    /// `fenced`: every leader of the source enforced the fence before `ends` were requested. `ends` has the same partitions in each
    /// call. `now` is monotonic.
    pub fn observe<R: Rules>(&mut self, now: Duration, fenced: bool, ends: &[Ends]) -> bool {
        if !R::holds(Rule::MirrorEndAfterFence) {
            return ends.iter().all(|ends| ends.copied >= ends.last_stable);
        }
        if !fenced || ends.iter().any(|ends| ends.last_stable != ends.high_watermark) {
            self.settled = None;
            return false;
        }
        let watermarks: Vec<Offset> = ends.iter().map(|ends| ends.high_watermark).collect();
        self.settled.take_if(|(known, _)| *known != watermarks);
        let (_, since) = self.settled.get_or_insert((watermarks, now));
        now.saturating_sub(*since) >= QUIET && ends.iter().all(|ends| ends.copied == ends.high_watermark)
    }
}
