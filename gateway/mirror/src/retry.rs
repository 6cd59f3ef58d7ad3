//! Retries for commands, which must outlast a change of leader but not an outage.

use std::time::Duration;

use esker_types::backoff::Backoff;
use tokio::time::{Instant, sleep};

use crate::error::Error;
use crate::source::Source;

const RETRY_FOR: Duration = Duration::from_secs(30);

pub struct Retry {
    backoff: Backoff,
    failing_since: Option<Instant>,
}

impl Default for Retry {
    fn default() -> Self {
        Self { backoff: Backoff::new(Duration::from_millis(50), Duration::from_secs(1)), failing_since: None }
    }
}

impl Retry {
    /// Waits and refreshes the source's metadata, or returns `error` if another attempt is pointless.
    pub async fn after(&mut self, error: impl Into<Error>, source: &Source) -> Result<(), Error> {
        let error = error.into();
        if !error.retriable() || self.failing_since.get_or_insert_with(Instant::now).elapsed() > RETRY_FOR {
            return Err(error);
        }
        tracing::debug!(%error, "retrying");
        sleep(self.backoff.take()).await;
        // If this fails, so does the next attempt.
        let _ = source.refresh().await;
        Ok(())
    }

    /// Repeats `attempt` while its error is retriable.
    pub async fn run<T, E: Into<Error>, F: Future<Output = Result<T, E>>>(
        source: &Source,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T, Error> {
        let mut retry = Self::default();
        loop {
            let error: Error = match attempt().await {
                Ok(value) => return Ok(value),
                Err(error) => error.into(),
            };
            retry.after(error, source).await?;
        }
    }
}
