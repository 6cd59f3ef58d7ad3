//! One request per row of a table, within a time limit for all of them.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::{Instant, timeout_at};

const CONCURRENCY: usize = 16;
const EACH: Duration = Duration::from_secs(3);
const ALL: Duration = Duration::from_secs(6);

/// The results, in order. None: that request timed out, or was not sent.
pub async fn gather<F: Future>(requests: Vec<F>) -> Vec<Option<F::Output>> {
    let deadline = Instant::now() + ALL;
    let limited: Vec<_> = requests.into_iter().map(|request| before(deadline, request)).collect();
    stream::iter(limited).buffered(CONCURRENCY).collect().await
}

async fn before<F: Future>(deadline: Instant, request: F) -> Option<F::Output> {
    let now = Some(Instant::now()).filter(|now| *now < deadline)?;
    timeout_at(deadline.min(now + EACH), request).await.ok()
}
