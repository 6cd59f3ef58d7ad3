//! Deleted topics, and the claim on the bucket. A gateway of an older version returns `UnknownOpcode`.

use esker_types::opcode::client as op;
use esker_wire::native::{
    DeletedTopic, DeletedTopics, Done, ListDeletedTopics, PurgeTopic, ReclaimBucket, ReclaimedBucket, UndeleteTopic,
};

use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;

/// Options of [`Admin::undelete_topic`]. The default restores the most recently deleted topic under its old name.
#[derive(Clone, Debug, Default)]
pub struct UndeleteOptions {
    id: Vec<u8>,
    new_name: String,
}

impl UndeleteOptions {
    /// Selects one of several deleted topics of the same name, by [`DeletedTopic::id`].
    #[must_use]
    pub fn id(self, id: &[u8]) -> Self {
        Self { id: id.to_vec(), ..self }
    }

    /// Restores the topic under another name. Committed offsets of consumer groups do not follow it.
    #[must_use]
    pub fn rename(self, new_name: &str) -> Self {
        Self { new_name: new_name.to_owned(), ..self }
    }
}

impl Admin {
    /// The deleted topics that are in their grace period, in order of deletion.
    pub async fn deleted_topics(&self) -> Result<Vec<DeletedTopic>, Error> {
        let mut topics: Vec<DeletedTopic> = Vec::new();
        loop {
            let request = ListDeletedTopics::new(topics.last().map(|topic| topic.id.clone()).unwrap_or_default());
            let page: DeletedTopics =
                self.any(Call::new("list deleted topics", op::CALL_LIST_DELETED_TOPICS, &request)).await?;
            let is_last = !page.more || page.topics.is_empty();
            topics.extend(page.topics);
            if is_last {
                topics.sort_by_key(|topic| topic.deleted_ms);
                return Ok(topics);
            }
        }
    }

    /// Restores a deleted topic with its records, configs and committed offsets. Without an id the request is not retried after
    /// an unknown outcome.
    pub async fn undelete_topic(&self, name: &str, options: UndeleteOptions) -> Result<Done, Error> {
        let request = UndeleteTopic::new(name.to_owned(), options.id, options.new_name);
        let call = Call::new("undelete topic", op::CALL_UNDELETE_TOPIC, &request);
        self.change(if request.topic_id.is_empty() { call.telling() } else { call }).await
    }

    /// Permanently removes a deleted topic. `id` is required if several deleted topics have this name.
    pub async fn purge_topic(&self, name: &str, id: Option<&[u8]>) -> Result<Done, Error> {
        let request = PurgeTopic::new(name.to_owned(), id.unwrap_or_default().to_vec());
        let call = Call::new("purge topic", op::CALL_PURGE_TOPIC, &request);
        self.change(if id.is_none() { call.telling() } else { call }).await
    }

    /// Takes the bucket back from a cluster that was restored from it, which is then superseded in turn.
    pub async fn reclaim_bucket(&self) -> Result<ReclaimedBucket, Error> {
        self.any(Call::new("reclaim bucket", op::CALL_RECLAIM_BUCKET, &ReclaimBucket::default())).await
    }
}
