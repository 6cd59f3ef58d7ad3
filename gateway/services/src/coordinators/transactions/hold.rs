//! Delays transaction commits while a recovery point is cut. Produce requests and aborts are not delayed.

use std::time::Duration;

use esker_gateway_core::transactions::{Request, Response};
use esker_types::PartitionId;
use esker_types::points::Commits;
use tokio::time::Instant;

use super::Transactions;

/// Longest delay, whatever is requested.
pub const HOLD_MAX: Duration = Duration::from_secs(8);

impl Transactions {
    /// Replaces the current hold. It expires by itself, in case the requesting gateway fails.
    pub fn hold_commits(&self, duration: Duration) {
        self.shared.held_until.send_replace(Instant::now() + duration.min(HOLD_MAX));
    }

    /// None: the coordinator is not here, or not loaded.
    pub async fn commits(&self, partition: PartitionId) -> Option<Commits> {
        match self.send(partition, Request::Commits).await {
            Ok(Response::Commits(commits)) => commits.ok(),
            _ => None,
        }
    }

    pub(super) async fn until_commits_pass(&self) {
        let mut held_until = self.shared.held_until.subscribe();
        loop {
            let until = *held_until.borrow_and_update();
            if until <= Instant::now() {
                return;
            }
            let _ = tokio::time::timeout_at(until, held_until.changed()).await;
        }
    }
}
