use std::sync::Arc;
use std::time::Duration;

use esker_gateway_core::machine::Machine;
use esker_gateway_data::storage::partition::{Handle, News};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::load::{LoadError, load};
use super::readiness::Readiness;
use super::serving::{Ended, Serving};
use super::{Guest, Job, Shared};

/// Between tries to read a log that can't be read now, and one that can't be understood.
const RETRY: Duration = Duration::from_millis(200);
const BROKEN_RETRY: Duration = Duration::from_secs(10);

/// Runs the machine of one partition as long as the partition is ours.
pub struct Host<G: Guest> {
    pub shared: Arc<Shared<G>>,
    pub handle: Arc<Handle>,
    pub inbox: mpsc::Receiver<Job<G>>,
    pub standing: Arc<Readiness>,
    pub news: watch::Receiver<News>,
}

impl<G: Guest> Host<G> {
    /// Loads, serves, and loads again when an append failed. Ends when the partition is gone.
    pub async fn run(mut self) {
        let mut sent_before = false;
        loop {
            let Some(machine) = self.load(sent_before).await else { return };
            let serving = Serving::new(self.shared.clone(), self.handle.clone(), self.standing.clone(), machine);
            let ended = serving.run(&mut self.inbox, &mut self.news).await;
            // Whoever waits for a place in the queue finds out from the standing; the others are let go.
            while let Ok(job) = self.inbox.try_recv() {
                drop(job);
            }
            match ended {
                Ended::Gone => return,
                Ended::Unsure(refusal) => {
                    self.shared.metrics.append_failures.inc();
                    tracing::info!(partition = %self.handle.id, %refusal, "an append of {} failed; reading their log again", G::WHAT);
                    sent_before = true;
                }
            }
        }
    }

    /// Reads the log to its end. None: the partition is gone.
    async fn load(&mut self, sent_before: bool) -> Option<G::Machine> {
        let mut told = Instant::now();
        loop {
            let ready = self.news.wait_for(|news| news.gone || news.is_ready()).await.map(|news| *news).ok()?;
            if ready.gone {
                return None;
            }
            let (began, shared) = (Instant::now(), &self.shared);
            let pause = match load(&shared.guest, &shared.gateway, &self.handle, ready, sent_before).await {
                Ok(mut machine) => {
                    machine.start(shared.gateway.clock.now(), ready.epoch);
                    shared.metrics.loads.inc();
                    shared.metrics.load_seconds.observe(began.elapsed().as_secs_f64());
                    return Some(machine);
                }
                Err(error @ LoadError::Read(_)) => {
                    if told.elapsed() >= BROKEN_RETRY {
                        told = Instant::now();
                        tracing::warn!(partition = %self.handle.id, %error, "{} are unavailable: their log cannot be read yet", G::WHAT);
                    }
                    RETRY
                }
                Err(error) => {
                    self.standing.broken();
                    tracing::error!(partition = %self.handle.id, %error, "cannot parse the log of {}; they are unavailable", G::WHAT);
                    BROKEN_RETRY
                }
            };
            // Cancel-safe: the end of the pause has no effect.
            tokio::select! {
                biased;
                _ = self.news.wait_for(|news| news.gone) => return None,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }
}
