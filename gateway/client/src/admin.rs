use esker_types::load::Plan;
use esker_types::{ErrorCode, Offset, opcode::client as op};
use esker_wire::native::{
    AlterTopic, Check, Checked, ClusterStatus, CreateTopic, CreatedTopic, DeleteRecords, DeleteTopic, DeletedRecords,
    Done, DrainNode, DrainPlan, Drained, ForceClose, ForceClosePlan, ForceClosed, ForgetNode, GetClusterStatus,
    GetMetadata, GetPlan, GetTopicOverrides, KeyValue, ListOffsets, ListSegments, ListedOffsets, ListedSegments,
    LogOffsets, Metadata, MovePartition, MovedPartition, PartitionName, PlanForceClose, SegmentInfo, SweepBucket,
    SweptBucket, TopicInfo, TopicOverrides,
};

use crate::call::{self, Call};
use crate::client::Client;
use crate::error::Error;
use crate::reader::Start;

/// Administrative requests. Each is retried on other gateways as long as that is safe.
#[derive(Clone, Debug)]
pub struct Admin {
    pub(crate) client: Client,
}

impl Client {
    pub fn admin(&self) -> Admin {
        Admin { client: self.clone() }
    }
}

fn settings(of: &[(&str, &str)]) -> Vec<KeyValue> {
    of.iter().map(|(key, value)| KeyValue::new(*key, *value)).collect()
}

fn alteration(name: &str, partitions: u32, set: &[(&str, &str)], reset: &[&str]) -> AlterTopic {
    let reset = reset.iter().map(|key| (*key).to_owned()).collect();
    AlterTopic { name: name.to_owned(), partitions, set: settings(set), reset }
}

pub(crate) fn name(topic: &str, partition: u32) -> Option<PartitionName> {
    Some(PartitionName { topic: topic.to_owned(), topic_id: Vec::new(), partition })
}

impl Admin {
    pub(crate) async fn any<M: prost::Message + Default>(&self, call: Call) -> Result<M, Error> {
        call::any(&self.client.cluster, call, None).await
    }

    /// The names of the configs that are set on the topic itself. The others have the cluster's defaults.
    pub async fn topic_overrides(&self, topic: &str) -> Result<Vec<String>, Error> {
        let request = esker_wire::message!(GetTopicOverrides { topic: topic.to_owned() });
        let call = Call::new("topic overrides", op::CALL_TOPIC_OVERRIDES, &request);
        Ok(self.any::<TopicOverrides>(call).await?.names)
    }

    /// Any gateway; what is asked later sees the change.
    pub(crate) async fn change(&self, call: Call) -> Result<Done, Error> {
        let done: Done = self.any(call).await?;
        self.client.cluster.seen(done.revision);
        Ok(done)
    }

    async fn owner<M: prost::Message + Default>(&self, topic: &str, partition: u32, call: Call) -> Result<M, Error> {
        self.client.cluster.call_owner(topic, partition, call).await
    }

    /// Creates a topic. `partitions` 0 uses the cluster's default. The request is idempotent, so a retry after a lost
    /// response succeeds. The config `esker.write.quorum` sets the replication factor.
    pub async fn create_topic(
        &self,
        name: &str,
        partitions: u32,
        config: &[(&str, &str)],
    ) -> Result<CreatedTopic, Error> {
        let topic_id = self.client.random_id().to_vec();
        let request = CreateTopic { name: name.to_owned(), partitions, settings: settings(config), topic_id };
        let answer: CreatedTopic = self.any(Call::new("create topic", op::CALL_CREATE_TOPIC, &request)).await?;
        self.client.cluster.seen(answer.revision);
        Ok(answer)
    }

    /// Runs the checks of [`Admin::create_topic`], including authorization, and creates nothing. Returns the number of partitions
    /// that the topic would have. An older gateway responds with `UnknownOpcode`.
    pub async fn validate_create_topic(
        &self,
        name: &str,
        partitions: u32,
        config: &[(&str, &str)],
    ) -> Result<u32, Error> {
        let request =
            CreateTopic { name: name.to_owned(), partitions, settings: settings(config), topic_id: Vec::new() };
        let answer: CreatedTopic =
            self.any(Call::new("validate topic", op::CALL_VALIDATE_CREATE_TOPIC, &request)).await?;
        Ok(answer.partitions)
    }

    /// Lists topics by name, without their configs. `internal` includes internal topics.
    pub async fn list_topics(&self, internal: bool) -> Result<Vec<TopicInfo>, Error> {
        Ok(self.metadata(&[], internal).await?.topics)
    }

    /// Returns a topic with its configs, partitions and leaders.
    pub async fn describe_topic(&self, name: &str) -> Result<TopicInfo, Error> {
        self.client.cluster.topic(name, None).await
    }

    /// Returns gateways and topics; all topics if `topics` is empty. An unknown topic is returned with
    /// [`TopicInfo::error`] set.
    pub async fn metadata(&self, topics: &[&str], internal: bool) -> Result<Metadata, Error> {
        let topics = topics.iter().map(|name| (*name).to_owned()).collect();
        self.client.cluster.metadata(GetMetadata { topics, internal, ..GetMetadata::default() }, None).await
    }

    /// Atomically changes configs, and the number of partitions unless it is 0.
    pub async fn alter_topic(
        &self,
        name: &str,
        partitions: u32,
        set: &[(&str, &str)],
        reset: &[&str],
    ) -> Result<Done, Error> {
        self.change(Call::new("alter topic", op::CALL_ALTER_TOPIC, &alteration(name, partitions, set, reset))).await
    }

    /// Runs the checks of [`Admin::alter_topic`], including authorization, and changes nothing. An older gateway responds with
    /// `UnknownOpcode`.
    pub async fn validate_alter_topic(
        &self,
        name: &str,
        partitions: u32,
        set: &[(&str, &str)],
        reset: &[&str],
    ) -> Result<(), Error> {
        let request = alteration(name, partitions, set, reset);
        self.any::<Done>(Call::new("validate topic", op::CALL_VALIDATE_ALTER_TOPIC, &request)).await.map(drop)
    }

    /// Deletes a topic. If the cluster has a grace period, [`Admin::undelete_topic`] restores it until then.
    pub async fn delete_topic(&self, name: &str) -> Result<Done, Error> {
        let call = |topic_id| {
            Call::new("delete topic", op::CALL_DELETE_TOPIC, &DeleteTopic { name: name.to_owned(), topic_id })
        };
        match self.describe_topic(name).await {
            // By id, so that a retry cannot delete a new topic of the same name.
            Ok(topic) => self.change(call(topic.id)).await,
            // Delete on the cluster does not include Describe on the topic. Without the id a retry is not safe.
            Err(error) if error.code() == Some(ErrorCode::NotAuthorized) => {
                self.change(call(Vec::new()).telling()).await
            }
            Err(error) => Err(error),
        }
    }

    /// Raises the log start to `before`, or to the high watermark with `None`. Returns the new log start.
    pub async fn delete_records(&self, topic: &str, partition: u32, before: Option<Offset>) -> Result<Offset, Error> {
        let request = DeleteRecords { partition: name(topic, partition), before_offset: before.unwrap_or(-1) };
        let call = Call::new("delete records", op::CALL_DELETE_RECORDS, &request);
        let answer: DeletedRecords = self.owner(topic, partition, call).await?;
        Ok(answer.log_start)
    }

    /// Resolves a [`Start`] to an offset, and returns the log start and the high watermark.
    pub async fn list_offsets(&self, topic: &str, partition: u32, at: Start) -> Result<ListedOffsets, Error> {
        let request = ListOffsets { partition: name(topic, partition), at: Some(at.position()) };
        self.owner(topic, partition, Call::new("list offsets", op::CALL_LIST_OFFSETS, &request)).await
    }

    /// Like [`Admin::list_offsets`], and also returns the lost ranges, which [`LogOffsets::lag`] leaves out.
    pub async fn log_offsets(&self, topic: &str, partition: u32, at: Start) -> Result<LogOffsets, Error> {
        let request = ListOffsets { partition: name(topic, partition), at: Some(at.position()) };
        self.owner(topic, partition, Call::new("list offsets", op::CALL_LIST_OFFSETS, &request)).await
    }

    /// The segments of one partition or of all, in the order of partitions and offsets.
    pub async fn list_segments(&self, topic: &str, partition: Option<u32>) -> Result<Vec<SegmentInfo>, Error> {
        let mut request = ListSegments { topic: topic.to_owned(), partition, from: None };
        let mut segments = Vec::new();
        loop {
            let answer: ListedSegments = self.any(Call::new("list segments", op::CALL_LIST_SEGMENTS, &request)).await?;
            segments.extend(answer.segments);
            match answer.next {
                Some(next) => request.from = Some(next),
                None => return Ok(segments),
            }
        }
    }

    /// Moves a partition to the named gateway. Returns when that gateway serves it.
    pub async fn move_partition(&self, topic: &str, partition: u32, to: &str) -> Result<MovedPartition, Error> {
        let request = MovePartition { partition: name(topic, partition), to: to.to_owned() };
        self.any(Call::new("move partition", op::CALL_MOVE_PARTITION, &request).once()).await
    }

    /// Returns the conditions that need operator action. An older gateway responds with `UnknownOpcode`.
    pub async fn check(&self) -> Result<Checked, Error> {
        self.any(Call::new("check", op::CALL_CHECK, &Check {})).await
    }

    /// Returns the planned partition moves and their reasons. An older gateway responds with `UnknownOpcode`.
    pub async fn plan(&self) -> Result<Plan, Error> {
        self.any(Call::new("plan", op::CALL_PLAN, &GetPlan {})).await
    }

    pub async fn cluster_status(&self) -> Result<ClusterStatus, Error> {
        self.any(Call::new("cluster status", op::CALL_CLUSTER_STATUS, &GetClusterStatus {})).await
    }

    /// Drains a gateway: moves its partitions away and assigns it no new ones. `cancel` ends the drain.
    pub async fn drain_gateway(&self, name: &str, cancel: bool) -> Result<Drained, Error> {
        let request = DrainNode { name: name.to_owned(), cancel };
        self.any(Call::new("drain gateway", op::CALL_DRAIN_GATEWAY, &request)).await
    }

    pub async fn drain_bookie(&self, name: &str, cancel: bool) -> Result<Drained, Error> {
        let request = DrainNode { name: name.to_owned(), cancel };
        self.any(Call::new("drain bookie", op::CALL_DRAIN_BOOKIE, &request)).await
    }

    /// Returns what [`Admin::drain_bookie`] would do, and changes nothing.
    pub async fn plan_drain(&self, name: &str) -> Result<DrainPlan, Error> {
        let request = DrainNode { name: name.to_owned(), cancel: false };
        self.any(Call::new("plan a drain", op::CALL_PLAN_DRAIN, &request)).await
    }

    /// Removes a permanently lost gateway or bookie from the cluster.
    pub async fn forget_node(&self, name: &str) -> Result<Done, Error> {
        let request = ForgetNode { name: name.to_owned() };
        self.change(Call::new("forget node", op::CALL_FORGET_NODE, &request)).await
    }

    /// Declares the unreadable records of a partition lost, after its bookies were permanently lost. This cannot be
    /// undone: get the operator's confirmation first.
    pub async fn force_close(&self, topic: &str, partition: u32) -> Result<ForceClosed, Error> {
        let request = ForceClose { partition: name(topic, partition), accept_data_loss: true };
        self.owner(topic, partition, Call::new("force close", op::CALL_FORCE_CLOSE, &request).once()).await
    }

    /// Returns the offsets that [`Admin::force_close`] would declare lost.
    pub async fn plan_force_close(&self, topic: &str, partition: u32) -> Result<ForceClosePlan, Error> {
        let request = PlanForceClose { partition: name(topic, partition) };
        self.owner(topic, partition, Call::new("plan a force-close", op::CALL_PLAN_FORCE_CLOSE, &request)).await
    }

    /// Finds the unreferenced objects in one page of the bucket's listing, and deletes them unless `dry_run` is set.
    /// Repeat with `after` set to the response's `next` until that is empty.
    pub async fn sweep_bucket(&self, after: &str, dry_run: bool) -> Result<SweptBucket, Error> {
        let request = SweepBucket { after: after.to_owned(), dry_run };
        self.any(Call::new("sweep the bucket", op::CALL_SWEEP_BUCKET, &request)).await
    }
}
