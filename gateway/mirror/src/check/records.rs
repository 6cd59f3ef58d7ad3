//! Sizes, the time to catch up, message formats and transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use esker_client::MirrorWriter;
use esker_gateway_core::mirror::decided;
use esker_kafka::{describe_log_dirs, describe_producers};
use esker_types::condition::Spoken;
use esker_types::{AllRules, Offset, format_bytes};
use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use super::{Check, Level};
use crate::error::Result;
use crate::mirror::now_ms;
use crate::retry::Retry;
use crate::source::{Bound, Source, acl};

const FETCHES_IN_FLIGHT: usize = 8;
const GROWTH_WINDOW: Duration = Duration::from_secs(3600);
/// The rate is sampled for this long, or until this much is read from a partition.
const SAMPLE: (Duration, u64) = (Duration::from_secs(2), 64 << 20);
/// Kafka's default `transaction.max.timeout.ms`.
const HANGING_AFTER_MS: i64 = 15 * 60_000;

struct Partition {
    topic: String,
    index: u32,
    start: Offset,
    end: Offset,
    bytes: u64,
}

impl Check<'_> {
    pub(super) async fn records(&mut self) -> Result<()> {
        let source = &self.mirror.source;
        let names = self.layout.partitions(self.topics.iter().copied());
        let starts = Retry::run(source, || source.all_offsets(&names, Bound::LogStart)).await?;
        let ends = Retry::run(source, || source.all_offsets(&names, Bound::HighWatermark)).await?;
        let sizes = self.sizes().await;
        let partitions = names.iter().zip(starts).zip(ends).map(|((name, start), end)| Partition {
            topic: name.0.clone(),
            index: name.1,
            start,
            end,
            bytes: sizes.get(name).copied().unwrap_or(0),
        });
        let partitions: Vec<Partition> = partitions.collect();
        let recent = source.offsets(&names, Bound::Time(now_ms() - GROWTH_WINDOW.as_millis() as i64)).await;
        let growth = partitions.iter().zip(recent).map(|(one, first)| match first {
            Ok(first @ 0..) if one.end > one.start => {
                one.bytes as f64 * (one.end - first).max(0) as f64 / (one.end - one.start) as f64
            }
            _ => 0.0,
        });
        let growth = growth.sum::<f64>() / GROWTH_WINDOW.as_secs_f64();
        if sizes.is_empty() && source.cluster_operations().await.is_ok_and(|may| !acl::permits(may, acl::DESCRIBE)) {
            self.note(Level::Warning, "records", "sizes and the time to catch up require Describe on the cluster");
        }
        let tiered = self.with_config(|at| !at.is_esker() && at.value("remote.storage.enable") == Some("true"));
        self.note_each(Level::Warning, "records", "size and time leave out the tiered storage of", tiered);
        self.first_batches(&partitions).await;
        self.catch_up(&partitions, growth).await;
        self.transactions(&partitions).await;
        Ok(())
    }

    /// The largest replica of each partition. Empty without Describe on the cluster.
    async fn sizes(&self) -> BTreeMap<(String, u32), u64> {
        let mut sizes = BTreeMap::new();
        for address in self.layout.brokers.values() {
            let response = self.mirror.source.call(address, describe_log_dirs::Request { topics: None }).await;
            let topics =
                response.into_iter().flat_map(|response| response.results).flat_map(|directory| directory.topics);
            for topic in topics.filter(|topic| self.configs.contains_key(topic.name.as_str())) {
                for replica in topic.partitions {
                    let size: &mut u64 =
                        sizes.entry((topic.name.clone(), replica.partition_index.cast_unsigned())).or_default();
                    *size = (*size).max(replica.partition_size.max(0) as u64);
                }
            }
        }
        sizes
    }

    async fn first_batches(&mut self, partitions: &[Partition]) {
        let source = &self.mirror.source;
        let steps = partitions.iter().filter(|one| one.end > one.start).map(|one| async move {
            let attempt =
                || async { source.fetch_one(&source.layout().route(&one.topic, one.index)?, one.start, 1).await };
            let problem = match Retry::run(source, attempt).await {
                // Retention has moved the log start meanwhile.
                Err(crate::Error::Source(error)) if error.code() == Some(esker_kafka::code::OFFSET_OUT_OF_RANGE) => {
                    return None;
                }
                Err(error) => error.to_string(),
                Ok(log) => match decided::<AllRules>(0, &log?, 1) {
                    Err(error) => error.to_string(),
                    Ok(copy) if copy.batches.len() > MirrorWriter::BATCH_BYTES_MAX => {
                        "its first batch is above 50 MiB".to_owned()
                    }
                    Ok(_) => return None,
                },
            };
            Some(format!("{}/{} ({problem})", one.topic, one.index))
        });
        let problems: Vec<Option<String>> =
            stream::iter(steps.collect::<Vec<_>>()).buffered(FETCHES_IN_FLIGHT).collect().await;
        self.note_each(Level::Blocker, "records", "cannot copy", problems.into_iter().flatten());
    }

    async fn catch_up(&mut self, partitions: &[Partition], growth: f64) {
        let bytes: f64 = partitions.iter().map(|one| one.bytes as f64).sum();
        let offsets = partitions.iter().fold(0, |sum: i64, one| sum.saturating_add(one.end - one.start));
        if bytes == 0.0 {
            return self.note(Level::Ok, "records", format!("{offsets} offsets"));
        }
        self.note(
            Level::Ok,
            "records",
            format!(
                "{offsets} offsets, {}, growing by {}/s in the last hour",
                format_bytes(bytes),
                format_bytes(growth)
            ),
        );
        let mut largest: Vec<&Partition> = partitions.iter().collect();
        largest.sort_by_key(|one| std::cmp::Reverse(one.bytes));
        let started = Instant::now();
        let samples = largest.into_iter().take(FETCHES_IN_FLIGHT).map(|one| sample(&self.mirror.source, one, started));
        let sampled: u64 = futures_util::future::join_all(samples).await.into_iter().sum();
        let limit = Some(self.mirror.config.bytes_per_second as f64).filter(|limit| *limit > 0.0).unwrap_or(f64::MAX);
        let rate = (sampled as f64 / started.elapsed().as_secs_f64()).min(limit);
        let Some(time) = Duration::try_from_secs_f64(bytes / (rate - growth)).ok().filter(|_| rate > growth) else {
            let message = format!(
                "the mirror would not catch up: it reads {}/s; run more processes, or raise bytes-per-second",
                format_bytes(rate)
            );
            return self.note(Level::Warning, "time", message);
        };
        self.note(
            Level::Ok,
            "time",
            format!("about {} to catch up, if the target accepts the sampled {}/s", Spoken(time), format_bytes(rate)),
        );
        let is_shorter = |ms: &str| ms.parse().is_ok_and(|ms: u64| Duration::from_millis(ms) < time);
        let short = self.with_config(|configs| {
            configs.value("cleanup.policy").is_some_and(|policy| policy.contains("delete"))
                && configs.value("retention.ms").is_some_and(is_shorter)
        });
        self.note_each(Level::Warning, "time", "retention can delete records before they are copied in", short);
        let short = self.with_config(|configs| {
            configs.is_compacted() && configs.value("delete.retention.ms").is_some_and(is_shorter)
        });
        self.note_each(Level::Warning, "time", "the mirror can miss tombstones; raise delete.retention.ms of", short);
    }

    async fn transactions(&mut self, partitions: &[Partition]) {
        let mut by_leader: BTreeMap<String, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for one in partitions {
            if let Ok(route) = self.layout.route(&one.topic, one.index) {
                by_leader.entry(route.address).or_default().entry(&one.topic).or_default().push(route.partition);
            }
        }
        let (mut hanging, mut topics_of) = (BTreeSet::new(), BTreeMap::<i64, BTreeSet<String>>::new());
        for (address, topics) in by_leader {
            let topics = topics.into_iter().map(|(name, partition_indexes)| describe_producers::RequestTopic {
                name: name.to_owned(),
                partition_indexes,
            });
            let response =
                match self.mirror.source.call(&address, describe_producers::Request { topics: topics.collect() }).await
                {
                    Ok(response) => response,
                    Err(error) => return self.note(Level::Warning, "transactions", format!("not checked: {error}")),
                };
            for topic in response.topics.iter().filter(|topic| self.configs.contains_key(topic.name.as_str())) {
                for partition in &topic.partitions {
                    for producer in &partition.active_producers {
                        let is_open = producer.current_txn_start_offset >= 0;
                        if is_open && now_ms().saturating_sub(producer.last_timestamp) > HANGING_AFTER_MS {
                            hanging.insert(format!("{}/{}", topic.name, partition.partition_index));
                        }
                        // Only a marker sets the coordinator epoch.
                        if is_open || producer.coordinator_epoch >= 0 {
                            topics_of.entry(producer.producer_id).or_default().insert(topic.name.clone());
                        }
                    }
                }
            }
        }
        let what = "a transaction is open for over 15 minutes and holds the mirror back; see kafka-transactions.sh find-hanging";
        self.note_each(Level::Warning, "transactions", what, hanging);
        let shared =
            topics_of.into_values().filter(|topics| topics.len() > 1).map(|topics| Vec::from_iter(topics).join(" + "));
        let what = "promote these topics together, because one transactional producer writes to them";
        self.note_each(Level::Warning, "transactions", what, shared.collect::<BTreeSet<_>>());
    }
}

/// Reads a partition from its start, and returns the bytes.
async fn sample(source: &Source, partition: &Partition, started: Instant) -> u64 {
    let Ok(route) = source.layout().route(&partition.topic, partition.index) else { return 0 };
    let (mut bytes, mut end) = (0, 0);
    while started.elapsed() < SAMPLE.0 && bytes < SAMPLE.1 && end.max(partition.start) < partition.end {
        let Ok(Some(log)) = source.fetch_one(&route, end.max(partition.start), 1 << 20).await else { break };
        match decided::<AllRules>(end, &log, usize::MAX) {
            Ok(copy) if copy.end > end => (bytes, end) = (bytes + copy.batches.len() as u64, copy.end),
            _ => break,
        }
    }
    bytes
}
