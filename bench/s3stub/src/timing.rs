//! The latency and transfer rate of a cloud bucket.

use std::time::Duration;

use axum::body::Body;
use futures_util::StreamExt;
use tokio::time::{Instant, sleep_until};

use crate::answer::Answer;

/// The default adds no delay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timing {
    /// Before every response.
    pub first_byte: Duration,
    /// Of each request body and each response body. 0: unlimited.
    pub bytes_per_second: u64,
}

impl Timing {
    /// `uploaded`: the length of the request's body.
    pub(crate) async fn apply(self, uploaded: u64, answer: Answer) -> Answer {
        let upload =
            Duration::from_micros(uploaded.saturating_mul(1_000_000).checked_div(self.bytes_per_second).unwrap_or(0));
        if !(self.first_byte + upload).is_zero() {
            tokio::time::sleep(self.first_byte + upload).await;
        }
        if self.bytes_per_second == 0 {
            return answer;
        }
        let (started, mut sent) = (Instant::now(), 0);
        answer.map(|body| {
            Body::from_stream(body.into_data_stream().then(move |chunk| {
                sent += chunk.as_ref().map_or(0, |chunk| chunk.len());
                let due = started + Duration::from_secs_f64(sent as f64 / self.bytes_per_second as f64);
                async move {
                    // A timer takes a millisecond at least, which is longer than a chunk.
                    if due > Instant::now() {
                        sleep_until(due).await;
                    }
                    chunk
                }
            }))
        })
    }
}
