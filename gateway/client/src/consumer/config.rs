use std::time::Duration;

use crate::error::Error;
use crate::reader::{ReaderConfig, Start};

/// Settings of a [`Consumer`](crate::Consumer). Create them with [`ConsumerConfig::new`], then set fields.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ConsumerConfig {
    /// Kafka's `group.id`.
    pub group: String,
    /// The subscription.
    pub topics: Vec<String>,
    /// How each partition is read. `start` applies to partitions without a committed offset, like Kafka's `auto.offset.reset`. Its
    /// default is [`Start::Earliest`], so that a new group misses no record. `end` is ignored.
    pub reader: ReaderConfig,
    /// Commit processed records with each heartbeat, before partitions are revoked, and on close. Default: `true`.
    pub auto_commit: bool,
    /// Leave the group if the application asks for no record for this long, and join again when it does. Default: 5 minutes.
    pub max_poll_interval: Duration,
    /// Also return records of open and aborted transactions. Default: `false`.
    pub read_uncommitted: bool,
    /// Read each partition only up to where it ends when it is assigned. Default: `false`.
    pub stop_at_end: bool,
}

impl ConsumerConfig {
    /// Default settings for a member of `group` that subscribes to `topics`.
    pub fn new<T: Into<String>>(group: impl Into<String>, topics: impl IntoIterator<Item = T>) -> Self {
        Self {
            group: group.into(),
            topics: topics.into_iter().map(Into::into).collect(),
            reader: ReaderConfig::new(Start::Earliest),
            auto_commit: true,
            max_poll_interval: Duration::from_secs(300),
            read_uncommitted: false,
            stop_at_end: false,
        }
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        if self.group.is_empty() || self.topics.is_empty() {
            return Err(Error::Config("a consumer needs a group name and at least one topic".to_owned()));
        }
        Ok(())
    }
}
