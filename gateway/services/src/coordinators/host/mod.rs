//! Hosts of replicated state machines: one for each partition of an internal topic that this gateway owns.
//!
//! ```text
//!   guest ── send(request) ──> Host: Machine ── append, wait for the ack ──> shard ──> bookies
//!                                ▲   timers           │
//!                                └── load (replay) ───┘  on becoming owner, and after an append that failed
//! ```
//! What machine and host promise each other says [`esker_gateway_core::machine::Machine`]. A host lives as long as the partition's
//! handle. While it reads the log every request is refused with `CoordinatorLoading`: what a machine has committed is known or not
//! told, never guessed (R17).

mod append;
mod hosts;
mod life;
mod load;
mod metrics;
mod readiness;
mod serving;

use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::machine::Machine;
use esker_types::PartitionId;
use esker_types::error::ErrorInfo;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio_util::task::TaskTracker;

pub use self::append::{Outcome, append, trim};
pub use self::hosts::Hosts;
pub use self::load::{LoadError, read_log};
pub use self::metrics::HostMetrics;
pub use self::serving::{committed, let_go};
use esker_gateway_data::gateway::Gateway;

/// A kind of machine, and what its hosts need to know of it.
pub trait Guest: Send + Sync + 'static {
    type Machine: Machine<Request: Clone + Send, Response: Send> + Send;

    /// What its machines keep, for people.
    const WHAT: &'static str;

    /// All partitions of its internal topic, in order; none if there is no such topic yet.
    fn partitions(&self) -> Vec<PartitionId>;

    /// One that has read nothing yet.
    fn machine(&self) -> Self::Machine;

    /// The machine has read its log and is about to start: brings what it needs beside that.
    ///
    /// # Errors
    /// It can't be had now. The log is read again in a moment.
    fn prepare(
        &self,
        partition: PartitionId,
        machine: &mut Self::Machine,
    ) -> impl Future<Output = Result<(), ErrorInfo>> + Send;

    /// How many things the machine keeps, and how many bytes they take.
    fn size(machine: &Self::Machine) -> (usize, usize);

    /// Adds what the machine has counted to the guest's own metrics.
    fn count(&self, _machine: &mut Self::Machine) {}
}

/// Bounds of the hosts of one guest.
#[derive(Clone, Copy, Debug)]
pub struct HostLimits {
    /// How long appends that may wait for company do so.
    pub linger: Duration,
    /// Bytes of requests that wait for all hosts. When reached, whoever sends more waits.
    pub queue_bytes: usize,
}

type Request<G> = <<G as Guest>::Machine as Machine>::Request;
type Response<G> = <<G as Guest>::Machine as Machine>::Response;

/// What all hosts of a guest have in common.
pub struct Shared<G> {
    pub guest: G,
    pub gateway: Arc<Gateway>,
    pub limits: HostLimits,
    pub metrics: HostMetrics,
    pub tasks: TaskTracker,
}

/// A request on its way.
pub struct Job<G: Guest> {
    pub request: Request<G>,
    /// Dropped without an answer: the host lost its partition, or reads it anew.
    pub reply: oneshot::Sender<Response<G>>,
    /// Given back when the machine has the request.
    pub _room: OwnedSemaphorePermit,
}
