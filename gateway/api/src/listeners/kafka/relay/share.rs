//! A share session stays at the gateway where it was opened. Clients have one session for each connection.

use std::collections::BTreeSet;

use esker_gateway_data::cluster::{Cluster, Leader};
use esker_kafka::{Uuid, share_fetch};
use esker_types::{PartitionId, TopicId};

/// A client needs a response or two to learn of a move.
const FUTILE_MAX: u8 = 3;

#[derive(Default)]
pub(super) struct ShareRoute {
    pub gateway: Option<Leader>,
    partitions: BTreeSet<PartitionId>,
    /// Fetches in a row for which that gateway led none of the partitions.
    futile: u8,
}

impl ShareRoute {
    /// False: the session is not at the broker that the client means, because a partition moved as it opened. It must start again.
    pub fn on_fetch(&mut self, cluster: &Cluster, request: &share_fetch::Request) -> bool {
        if request.share_session_epoch == 0 {
            *self = Self::default();
        }
        cluster.view.read(|state| {
            let id = |topic: Uuid, index: i32| {
                state.topic(TopicId(topic.0))?.partitions.get(usize::try_from(index).ok()?).copied()
            };
            for topic in &request.topics {
                self.partitions
                    .extend(topic.partitions.iter().filter_map(|each| id(topic.topic_id, each.partition_index)));
            }
            for topic in &request.forgotten_topics_data {
                topic
                    .partitions
                    .iter()
                    .filter_map(|index| id(topic.topic_id, *index))
                    .for_each(|id| _ = self.partitions.remove(&id));
            }
        });
        let mut leaders = self.partitions.iter().filter_map(|id| cluster.leader(*id).ok()).peekable();
        let gateway = *self.gateway.get_or_insert(leaders.peek().copied().unwrap_or(Leader::Local));
        let is_futile = leaders.peek().is_some() && leaders.all(|leader| leader != gateway);
        self.futile = if is_futile { self.futile.saturating_add(1) } else { 0 };
        self.futile <= FUTILE_MAX
    }
}
