//! Counts the dead letters of one subscription. Subscriptions share a dead-letter topic, so it has to be read.

use std::collections::BTreeMap;
use std::time::Duration;

use esker_wire::native::{DEAD_LETTER_CAUSES, SubscriptionInfo};

use crate::redrive::{cause_of, cursor_name};
use crate::{Admin, DecodeLimits, ErrorCode, ReadError, ReaderConfig, Start};

const BYTES_MAX: usize = 16 << 20;
const TIME_MAX: Duration = Duration::from_secs(3);
const DECODE: DecodeLimits = DecodeLimits { bytes_max: 32 << 20 };

/// The dead letters of a subscription that have not been redriven.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetters {
    pub records: u64,
    /// False: the count stopped after 16 MiB or 3 s, and there can be more.
    pub is_complete: bool,
}

impl Admin {
    /// Requires Read on the dead-letter topic. Without Describe on the groups `NAME.redrive.*`, the count includes dead
    /// letters that were redriven.
    pub async fn count_dead_letters(&self, subscription: &SubscriptionInfo) -> Result<DeadLetters, ReadError> {
        let mut records = 0;
        let counted = tokio::time::timeout(TIME_MAX, count(self, subscription, &mut records)).await;
        Ok(DeadLetters { records, is_complete: counted.unwrap_or(Ok(false))? })
    }
}

/// Returns whether it has read to the end.
async fn count(admin: &Admin, info: &SubscriptionInfo, records: &mut u64) -> Result<bool, ReadError> {
    let topic = info.dead_letter_topic.as_str();
    if topic.is_empty() {
        return Ok(true);
    }
    let existing = match admin.list_subscriptions(Some(topic)).await {
        // It is created with the first dead letter.
        Err(error) if error.code() == Some(ErrorCode::UnknownTopic) => return Ok(true),
        listed => listed?,
    };
    let mut read_to = BTreeMap::new();
    for cause in DEAD_LETTER_CAUSES {
        let cursor = cursor_name(&info.topic, &info.name, topic, cause);
        if existing.iter().any(|other| other.name == cursor) {
            for status in admin.available_status(topic, &cursor).await? {
                // A redrive has read these, and left them for a later run.
                *records += status.waiting + status.in_flight;
                read_to.insert((status.partition, cause), status.next_offset);
            }
        }
    }
    let (group, mut bytes) = (if info.kind == "timers" { "" } else { info.name.as_str() }, 0);
    for partition in 0..admin.describe_topic(topic).await?.partition_count {
        let unread = |cause: &str| read_to.get(&(partition, cause)).copied().unwrap_or(0);
        let log = admin.log_offsets(topic, partition, Start::Latest).await?;
        let from = DEAD_LETTER_CAUSES.into_iter().map(unread).min().unwrap_or(0).max(log.log_start);
        if from >= log.high_watermark {
            continue;
        }
        let config = ReaderConfig {
            end: Some(log.high_watermark),
            skip_lost: true,
            decode: DECODE,
            ..ReaderConfig::new(Start::Offset(from))
        };
        let mut reader = admin.client.reader_with(topic, partition, config);
        while let Some(fetched) = reader.next().await {
            if bytes > BYTES_MAX {
                return Ok(false);
            }
            let fetched = fetched?;
            if fetched.first_offset() >= fetched.end_offset() {
                continue;
            }
            bytes += fetched.batch().bytes().len();
            for record in fetched.records()? {
                let record = record?;
                *records += u64::from(
                    cause_of(&record, &info.topic, group).is_some_and(|cause| record.offset >= unread(cause)),
                );
            }
            tokio::task::yield_now().await;
        }
    }
    Ok(true)
}
