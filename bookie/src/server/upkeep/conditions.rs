use esker_metadata_client::LOOK_EVERY;
use esker_metadata_core::conditions::{Code, Finding, Late};

use super::Upkeep;

impl Upkeep {
    /// Looks each second for what needs a person.
    pub(super) async fn watch_conditions(&self) {
        let mut late = Late::default();
        loop {
            self.board.look("bookie", self.look(&mut late));
            if self.sleep(LOOK_EVERY).await.is_err() {
                return;
            }
        }
    }

    fn look(&self, late: &mut Late) -> Vec<Finding> {
        let name = &self.config.node_name;
        let mut found = Vec::new();
        let (segments, entries) = self.metrics.damage();
        if segments > 0 {
            let what = format!("{name} has {segments} segments that may be incomplete; {entries} entries are damaged");
            found.push(Finding::new(Code::Damage, name, what));
        }
        let (fsyncs, slow) = self.metrics.fsyncs();
        if late.look(fsyncs, slow) {
            let what = format!("the p99 fsync latency of {name} is above 100 ms");
            found.push(Finding::new(Code::DiskSlow, name, what));
        }
        found
    }
}
