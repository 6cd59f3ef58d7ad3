//! The metadata quorum.

/// Leader, voters and observers of the metadata log, which Kafka names as partition 0 of `__cluster_metadata`.
pub mod describe_quorum {
    use crate::field::Uuid;
    use crate::message::structs;

    structs! {
        pub struct Request {
            topics: Vec<RequestTopic> = (0..),
        }

        pub struct RequestTopic {
            topic_name: String = (0..),
            partitions: Vec<RequestPartition> = (0..),
        }

        pub struct RequestPartition {
            partition_index: i32 = (0..),
        }

        pub struct Response {
            error_code: i16 = (0..),
            error_message: Option<String> = (2..) null(2..) default(Some(String::new())),
            topics: Vec<Topic> = (0..),
            nodes: Vec<Node> = (2..),
        }

        pub struct Topic {
            topic_name: String = (0..),
            partitions: Vec<Partition> = (0..),
        }

        pub struct Partition {
            partition_index: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (2..) null(2..) default(Some(String::new())),
            leader_id: i32 = (0..),
            leader_epoch: i32 = (0..),
            high_watermark: i64 = (0..),
            current_voters: Vec<Replica> = (0..),
            observers: Vec<Replica> = (0..),
        }

        pub struct Replica {
            replica_id: i32 = (0..),
            replica_directory_id: Uuid = (2..),
            /// -1 = unknown.
            log_end_offset: i64 = (0..),
            last_fetch_timestamp: i64 = (1..) default(-1),
            last_caught_up_timestamp: i64 = (1..) default(-1),
        }

        pub struct Node {
            node_id: i32 = (2..),
            listeners: Vec<Listener> = (2..),
        }

        pub struct Listener {
            name: String = (2..),
            host: String = (2..),
            /// The bits of an unsigned number.
            port: i16 = (2..),
        }
    }
}
