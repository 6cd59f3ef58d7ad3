//! What the mirror's user may do at the source. These requests change nothing.

use esker_kafka::{code, describe_cluster, metadata, write_txn_markers};

use super::Source;
use super::error::{SourceError, accepted};
use super::layout::Layout;

impl Source {
    /// The authorized operations on the cluster.
    pub async fn cluster_operations(&self) -> Result<i32, SourceError> {
        let request = describe_cluster::Request { include_cluster_authorized_operations: true, ..Default::default() };
        let response = match self.call_any(request).await {
            // Redpanda 24.3 has no DescribeCluster. Metadata has the same field up to version 10.
            Err(SourceError::Protocol { .. }) => {
                let request = metadata::Request {
                    topics: Some(Vec::new()),
                    allow_auto_topic_creation: false,
                    include_cluster_authorized_operations: true,
                    ..Default::default()
                };
                return Ok(self.call_any(request).await?.cluster_authorized_operations);
            }
            response => response?,
        };
        accepted(response.error_code, response.error_message.as_deref(), || "DescribeCluster".to_owned())?;
        Ok(response.cluster_authorized_operations)
    }

    /// The metadata of `broker` or any broker, with the authorized operations on each topic.
    pub async fn topic_operations(&self, broker: Option<&str>) -> Result<Layout, SourceError> {
        let request = metadata::Request {
            topics: None,
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        Ok(Layout::new(match broker {
            Some(address) => self.call(address, request).await?,
            None => self.call_any(request).await?,
        }))
    }

    /// The authorized operations on a group, which need not exist.
    pub async fn group_operations(&self, group: &str) -> Result<i32, SourceError> {
        match self.describe_group(group).await {
            Err(error) if error.is_denied() => Ok(0),
            described => Ok(described?.authorized_operations),
        }
    }

    /// Whether the user may write transaction markers: with ClusterAction, and from Kafka 3.8 also with Alter. None: the
    /// broker lacks the request.
    pub async fn may_write_markers(&self, topic: &str) -> Result<Option<bool>, SourceError> {
        // The broker authorizes the request before it finds that there is no such partition.
        let topics =
            vec![write_txn_markers::RequestTopic { name: topic.to_owned(), partition_indexes: vec![i32::MAX] }];
        let markers = vec![write_txn_markers::RequestMarker { topics, ..Default::default() }];
        let response = match self.call_any(write_txn_markers::Request { markers }).await {
            Err(SourceError::Protocol { .. }) => return Ok(None),
            response => response?,
        };
        let mut results = response.markers.iter().flat_map(|marker| &marker.topics).flat_map(|topic| &topic.partitions);
        Ok(Some(results.all(|result| result.error_code != code::CLUSTER_AUTHORIZATION_FAILED)))
    }
}
