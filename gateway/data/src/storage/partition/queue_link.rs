//! What retention and planned moves need from the subscriptions of a partition.

use std::sync::{Arc, Weak};
use std::time::Duration;

use esker_gateway_core::queue::retention_limit;
use esker_metadata_core::queues::SubscriptionKind;
use esker_metadata_core::{State, feature};
use esker_types::{AllRules, Offset, TopicId};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

/// A move does not wait longer for the leases to be stored. Their records are then delivered again.
const DRAIN_WAIT: Duration = Duration::from_secs(2);

/// Lives as long as the machine that serves the subscriptions.
pub struct QueueLink {
    /// None: the machine has not reported one yet.
    floor: Mutex<Option<Offset>>,
    moves: mpsc::Sender<oneshot::Sender<()>>,
}

/// In a partition's handle. Empty unless its subscriptions are loaded.
#[derive(Default)]
pub struct QueueSlot(Mutex<Weak<QueueLink>>);

impl QueueLink {
    /// The receiver gets a message before each planned move, and responds when the leases are committed.
    pub fn new() -> (Arc<Self>, mpsc::Receiver<oneshot::Sender<()>>) {
        let (moves, receiver) = mpsc::channel(1);
        (Arc::new(Self { floor: Mutex::default(), moves }), receiver)
    }

    pub fn set_floor(&self, floor: Offset) {
        *self.floor.lock() = Some(floor);
    }
}

impl QueueSlot {
    pub fn set(&self, link: &Arc<QueueLink>) {
        *self.0.lock() = Arc::downgrade(link);
    }

    /// Retention deletes only below this offset, and nothing before the subscriptions that can hold it back are loaded (S14).
    pub fn retention_floor(&self, state: &State, topic: TopicId) -> Offset {
        let is_final = state.supports(feature::CHECKED_DELETION);
        let is_held = state.subscriptions(topic).iter().any(|subscription| match subscription.kind {
            SubscriptionKind::Native => true,
            SubscriptionKind::Share => false,
            // The source of a mirror holds its own timers.
            SubscriptionKind::Timers => !state.topic(topic).is_some_and(|topic| topic.follows_log_start() && is_final),
        });
        let floor = self.link().filter(|_| is_held).and_then(|link| *link.floor.lock());
        retention_limit::<AllRules>(is_held, floor)
    }

    /// Stops deliveries and stores the leases.
    pub async fn prepare_move(&self) {
        let Some(moves) = self.link().map(|link| link.moves.clone()) else { return };
        let (done, drained) = oneshot::channel();
        let stored = async {
            moves.send(done).await.ok()?;
            drained.await.ok()
        };
        let _ = tokio::time::timeout(DRAIN_WAIT, stored).await;
    }

    fn link(&self) -> Option<Arc<QueueLink>> {
        self.0.lock().upgrade()
    }
}
