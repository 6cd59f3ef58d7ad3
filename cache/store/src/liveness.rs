//! Whether the cluster that holds a bucket is running (R59). `esker recover` writes a probe, and the metadata leader replies.
//!
//! The exchange needs no network path between the two and compares no clocks, and an idle cluster writes nothing for it. These
//! are the only two keys that are overwritten.

use std::time::Duration;

use bytes::Bytes;
use esker_types::BootId;
use tokio::time::{Instant, sleep};

use crate::{Class, Error, Kind, Store};

const PROBE: &str = "liveness/probe";
const REPLY: &str = "liveness/reply";
const BYTES_MAX: u64 = 1_024;
const POLL: Duration = Duration::from_millis(200);
const CLASS: Class = Class::Foreground;

impl Store {
    /// Returns the name of the metadata node that replies within `timeout`. `by` makes the probe unique.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn probe_cluster(&self, by: BootId, timeout: Duration) -> Result<Option<String>, Error> {
        let replied = self.await_reply(by, timeout).await;
        for key in [PROBE, REPLY] {
            if let Err(error) = self.delete(key, CLASS).await {
                tracing::debug!(%error, "a liveness probe stays in the bucket");
            }
        }
        replied
    }

    async fn await_reply(&self, by: BootId, timeout: Duration) -> Result<Option<String>, Error> {
        let stale = self.read_small(REPLY).await?;
        self.put(PROBE, format!("{by}\n").into(), CLASS).await?;
        let deadline = Instant::now() + timeout.min(Duration::from_secs(86_400));
        loop {
            let is_last = Instant::now() >= deadline;
            // A reply to a concurrent probe proves the same.
            if let Some(reply) = self.read_small(REPLY).await?.filter(|reply| Some(reply) != stale.as_ref()) {
                return Ok(Some(String::from_utf8_lossy(&reply).lines().next().unwrap_or_default().to_owned()));
            }
            if is_last {
                return Ok(None);
            }
            // A concurrent prober has finished, and deleted both objects.
            if self.read_small(PROBE).await?.is_none() {
                self.put(PROBE, format!("{by} {:?}\n", deadline - Instant::now()).into(), CLASS).await?;
            }
            sleep(POLL).await;
        }
    }

    /// Replies to the probe in the bucket, unless it is `answered`, the result of the previous call.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn answer_probe(&self, node: &str, answered: Option<&Bytes>) -> Result<Option<Bytes>, Error> {
        let probe = self.read_small(PROBE).await?;
        if let Some(probe) = probe.as_ref().filter(|probe| Some(*probe) != answered) {
            self.put(REPLY, [node.as_bytes(), b"\n", &probe[..]].concat().into(), CLASS).await?;
        }
        Ok(probe)
    }

    async fn read_small(&self, key: &str) -> Result<Option<Bytes>, Error> {
        match self.read_whole(key, BYTES_MAX, CLASS).await {
            Err(error) if matches!(error.kind, Kind::NotFound | Kind::Damaged) => Ok(None),
            read => read.map(Some),
        }
    }
}
