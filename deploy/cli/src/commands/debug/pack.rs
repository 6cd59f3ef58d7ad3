//! The files of a bundle while it is made, and what could not be had.

use std::fmt::Write;
use std::time::Duration;

use anyhow::Result;
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::told;
use crate::archive::{Archive, Packed};
use crate::secrets;

/// Text in a bundle, before it is compressed.
const BYTES_MAX: usize = 64 << 20;
/// Kept for the list of what is missing, and the page that explains the rest.
const LAST_BYTES: usize = 1 << 20;
const MISSING_MAX: usize = 1_000;

/// What the files are, by the beginnings of their names.
const PAGE: &str = "\
Diagnostics of an Esker cluster. They contain no records; passwords, keys and tokens are redacted.

missing.txt     what could not be collected, and why
here.txt        the machine on which this was collected
check.txt       conditions, most severe first; RUNBOOKS.md explains each code
cluster.json    nodes, health, totals: `esker cluster status --json`
nodes.jsonl     gateways and bookies with their disk usage and supported versions
topics.jsonl    topics with their configs, sizes and throughput
groups.jsonl    consumer groups and their lag
nodes/          details of each node, by role and name:
  about.txt     its version and machine
  settings.txt  its effective configuration, with the source of each value
  events.txt    its latest warnings and errors, the oldest first
  metrics.txt   its Prometheus metrics
";

/// See the module.
pub struct Pack {
    archive: Archive<Vec<u8>>,
    missing: Vec<String>,
    until: Instant,
}

/// A bundle that is done.
pub struct Bundle {
    pub bytes: Vec<u8>,
    pub files: Vec<Packed>,
    pub missing: Vec<String>,
}

impl Pack {
    /// `at`: seconds since the epoch.
    pub fn new(folder: &str, at: u64, until: Instant) -> Self {
        let archive = Archive::new(Vec::new(), folder, at, BYTES_MAX - LAST_BYTES);
        Self { archive, missing: Vec::new(), until }
    }

    pub fn add(&mut self, name: &str, text: &str) {
        match self.archive.add(name, text) {
            Ok(true) => {}
            Ok(false) => self.miss(name, "the bundle would be too large with it"),
            Err(error) => self.miss(name, &error.to_string()),
        }
    }

    /// One document a line.
    pub fn add_lines(&mut self, name: &str, documents: impl Iterator<Item = Value>) {
        let text = documents.fold(String::new(), |mut text, document| {
            let _ = writeln!(text, "{document}");
            text
        });
        self.add(name, &text);
    }

    pub fn miss(&mut self, what: &str, why: &str) {
        if self.missing.len() < MISSING_MAX {
            self.missing.push(secrets::hide(&format!("{what}: {why}")).replace('\n', " "));
        }
    }

    /// The time that is left for everything, but no more than `limit`.
    pub fn deadline(&self, limit: Duration) -> Instant {
        self.until.min(Instant::now() + limit)
    }

    /// What `asked` gives in time, or one line that says why there is nothing.
    pub async fn within<T, E: Into<anyhow::Error>>(
        &self,
        limit: Duration,
        asked: impl Future<Output = Result<T, E>>,
    ) -> Result<T, String> {
        match timeout_at(self.deadline(limit), asked).await {
            Ok(answer) => answer.map_err(told),
            Err(_) => Err("timed out".to_owned()),
        }
    }

    pub fn finish(mut self) -> Result<Bundle> {
        let missing = match self.missing.is_empty() {
            true => "nothing\n".to_owned(),
            false => self.missing.join("\n") + "\n",
        };
        self.archive.more_room(LAST_BYTES);
        self.archive.add("missing.txt", &missing)?;
        self.archive.add("README.txt", PAGE)?;
        let files = self.archive.packed().to_vec();
        Ok(Bundle { bytes: self.archive.finish()?, files, missing: self.missing })
    }
}
