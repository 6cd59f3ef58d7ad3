//! The temporary topic: one partition for each gateway.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use esker_client::native::{GatewayStatus, PartitionInfo, SegmentState};
use esker_client::{Admin, Client, ErrorClass, ErrorCode, Offset, ProducerConfig, Record, Start};
use tokio::time::{Instant, sleep, timeout};

use super::report::Outcome;

const PREFIX: &str = "esker-verify-";
/// Segments close after a second, and bookies drop them as soon as they are in the bucket.
const CONFIGS: [(&str, &str); 4] =
    [("segment.ms", "1000"), ("local.retention.ms", "1"), ("retention.ms", "86400000"), ("cleanup.policy", "delete")];
/// A test topic of this age was left behind by a run that was killed.
const ABANDONED_AFTER: Duration = Duration::from_secs(86_400);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(250);

pub struct Scratch {
    client: Client,
    admin: Admin,
    pub topic: String,
    /// Since the Unix epoch.
    started: Duration,
}

#[derive(Clone)]
pub struct Written {
    pub partition: u32,
    pub offset: Offset,
    pub value: String,
}

impl Scratch {
    pub fn new(client: &Client) -> Result<Self> {
        let started = SystemTime::now().duration_since(UNIX_EPOCH)?;
        let topic = format!("{PREFIX}{}-{}", started.as_secs(), started.subsec_nanos());
        Ok(Self { client: client.clone(), admin: client.admin(), topic, started })
    }

    pub async fn create(&self, partitions: u32) -> Result<()> {
        self.admin.create_topic(&self.topic, partitions, &CONFIGS).await?;
        Ok(())
    }

    /// Deletes this run's topic, and those that killed runs left behind.
    pub async fn remove(&self) -> Result<()> {
        let hint = format!("run `esker topic delete {} --purge`", self.topic);
        self.delete(&self.topic).await.context(hint)?;
        for topic in self.admin.list_topics(false).await? {
            if created(&topic.name).is_some_and(|created| self.started.saturating_sub(created) > ABANDONED_AFTER) {
                self.delete(&topic.name).await?;
            }
        }
        Ok(())
    }

    /// Also purges it, so that it does not wait for an undelete.
    async fn delete(&self, topic: &str) -> Result<()> {
        let deleted = match self.admin.delete_topic(topic).await {
            Ok(_) => match self.admin.purge_topic(topic, None).await {
                // The deletion had no grace period.
                Err(error) if error.code() == Some(ErrorCode::InvalidRequest) => return Ok(()),
                purged => purged,
            },
            failed => failed,
        };
        match deleted {
            // It was never created, or the cluster has no undelete.
            Err(error) if matches!(error.code(), Some(ErrorCode::UnknownTopic | ErrorCode::UnknownOpcode)) => Ok(()),
            deleted => Ok(deleted.map(drop)?),
        }
    }

    /// A partition that the gateway leads. Moves one there if necessary. None: try again.
    pub async fn led_by(&self, gateway: &GatewayStatus) -> Result<Option<PartitionInfo>> {
        let find =
            |partitions: &[PartitionInfo]| partitions.iter().find(|partition| partition.owner == gateway.id).cloned();
        let partitions = self.admin.describe_topic(&self.topic).await?.partitions;
        if let Some(led) = find(&partitions) {
            return Ok(Some(led));
        }
        // Prefers a partition whose leader has another one.
        let shares =
            |partition: &&PartitionInfo| partitions.iter().filter(|other| other.owner == partition.owner).count();
        let index = partitions.iter().max_by_key(shares).map_or(0, |partition| partition.index);
        match self.admin.move_partition(&self.topic, index, &gateway.name).await {
            Err(error) if error.class() == ErrorClass::Fatal => {
                return Err(error).context("cannot move a test partition to it");
            }
            _ => sleep(POLL).await,
        }
        Ok(find(&self.admin.describe_topic(&self.topic).await?.partitions))
    }

    pub async fn leader_is_unchanged(&self, before: &PartitionInfo) -> Result<bool> {
        let partitions = self.admin.describe_topic(&self.topic).await?.partitions;
        Ok(partitions.iter().any(|now| (now.index, now.epoch, now.owner) == (before.index, before.epoch, before.owner)))
    }

    /// Produces a record and consumes it.
    pub async fn round_trip(&self, partition: u32) -> Result<Written> {
        let value = format!("{} partition {partition}", self.topic);
        let producer =
            self.client.producer(ProducerConfig { delivery_timeout: REQUEST_TIMEOUT, ..ProducerConfig::default() })?;
        let delivery = producer.send(&self.topic, Some(partition), Record::value(value.clone())).await;
        let offset = delivery.context("cannot produce")?.await.context("cannot produce")?.offset;
        producer.close().await;
        let written = Written { partition, offset, value };
        self.consume(&written).await?;
        Ok(written)
    }

    async fn consume(&self, written: &Written) -> Result<()> {
        let mut reader = self.client.reader(&self.topic, written.partition, Start::Offset(written.offset));
        let fetched = timeout(REQUEST_TIMEOUT, reader.next()).await.context("cannot consume")?;
        let record = fetched.context("cannot consume")?.context("cannot consume")?.records()?.next().transpose()?;
        let value = record.and_then(|record| record.value);
        ensure!(
            value.as_deref() == Some(written.value.as_bytes()),
            "the consumed record differs from the produced one"
        );
        Ok(())
    }

    /// Waits until only the bucket has the record, then has the leader read its object.
    pub async fn read_from_bucket(&self, written: &Written, deadline: Instant) -> Result<Outcome> {
        let settings = self.admin.describe_topic(&self.topic).await?.settings;
        if settings.iter().any(|setting| setting.key == "esker.offload" && setting.value == "false") {
            return Ok(Outcome::Skipped("esker.offload is false for new topics".to_owned()));
        }
        let mut has_successor = false;
        let object = loop {
            let segments = self.admin.list_segments(&self.topic, Some(written.partition)).await?;
            let holds = segments
                .into_iter()
                .find(|segment| (segment.base_offset..segment.end_offset).contains(&written.offset));
            // Bookies keep a partition's newest closed segment, so another one must follow.
            if !has_successor && holds.as_ref().is_some_and(|segment| segment.state() == SegmentState::Closed) {
                self.round_trip(written.partition).await?;
                has_successor = true;
            }
            match holds.filter(|segment| segment.in_objects) {
                Some(segment) if segment.bookies.is_empty() => break segment.object,
                _ if Instant::now() < deadline => sleep(POLL).await,
                Some(_) => {
                    bail!("the test segment is in the bucket, but bookies did not drop it within --offload-timeout")
                }
                None => bail!(
                    "the test segment did not reach the bucket within --offload-timeout: see the gateway's log, and run \
                     `esker bucket check URL` with its credentials"
                ),
            }
        };
        // A consumer can be served from the leader's memory. This request always reads the bucket.
        let offsets = written.offset..written.offset + 1;
        if let Some(range) = self.admin.find_unreadable(&self.topic, written.partition, offsets).await?.first() {
            bail!("object {} is {}", range.object, if range.missing { "missing" } else { "corrupt" });
        }
        self.consume(written).await?;
        Ok(Outcome::Passed(format!("offloaded and read back {object}")))
    }
}

/// When a test topic was created, since the Unix epoch. None: the name is not that of a test topic.
fn created(topic: &str) -> Option<Duration> {
    let (seconds, nanos) = topic.strip_prefix(PREFIX)?.split_once('-')?;
    let is_timestamp = seconds.len() == 10 && nanos.parse::<u32>().is_ok();
    seconds.parse().ok().filter(|_| is_timestamp).map(Duration::from_secs)
}
