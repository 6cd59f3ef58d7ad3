//! Share groups (KIP-932): records and their acknowledgements.

/// Acknowledges records and acquires more.
pub mod share_fetch {
    use crate::field::{Records, Uuid};
    use crate::message::structs;
    pub use crate::produce::NodeEndpoint;

    structs! {
        pub struct Request {
            group_id: Option<String> = (0..) null(0..),
            member_id: Option<String> = (0..) null(0..),
            /// 0 = open the session, -1 = close it.
            share_session_epoch: i32 = (0..),
            max_wait_ms: i32 = (0..),
            min_bytes: i32 = (0..),
            max_bytes: i32 = (0..) default(i32::MAX),
            max_records: i32 = (1..),
            batch_size: i32 = (1..),
            /// 0 = `max_records` is rounded up to whole batches, 1 = it is strict.
            share_acquire_mode: i8 = (2..),
            is_renew_ack: bool = (2..),
            topics: Vec<RequestTopic> = (0..),
            forgotten_topics_data: Vec<ForgottenTopic> = (0..),
        }

        pub struct RequestTopic {
            topic_id: Uuid = (0..),
            partitions: Vec<RequestPartition> = (0..),
        }

        pub struct RequestPartition {
            partition_index: i32 = (0..),
            acknowledgement_batches: Vec<AcknowledgementBatch> = (0..),
        }

        pub struct AcknowledgementBatch {
            first_offset: i64 = (0..),
            /// Inclusive.
            last_offset: i64 = (0..),
            /// One for all offsets, or one for each: 0 = gap, 1 = accept, 2 = release, 3 = reject, 4 = renew.
            acknowledge_types: Vec<i8> = (0..),
        }

        pub struct ForgottenTopic {
            topic_id: Uuid = (0..),
            partitions: Vec<i32> = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
            acquisition_lock_timeout_ms: i32 = (1..),
            responses: Vec<Topic> = (0..),
            node_endpoints: Vec<NodeEndpoint> = (0..),
        }

        pub struct Topic {
            topic_id: Uuid = (0..),
            partitions: Vec<Partition> = (0..),
        }

        pub struct Partition {
            partition_index: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
            acknowledge_error_code: i16 = (0..),
            acknowledge_error_message: Option<String> = (0..) null(0..),
            current_leader: Leader = (0..),
            records: Records = (0..),
            acquired_records: Vec<AcquiredRecords> = (0..),
        }

        /// Set only with an error that says that the leader has changed.
        pub struct Leader {
            leader_id: i32 = (0..),
            leader_epoch: i32 = (0..),
        }

        pub struct AcquiredRecords {
            first_offset: i64 = (0..),
            /// Inclusive.
            last_offset: i64 = (0..),
            delivery_count: i16 = (0..),
        }
    }
}

/// Acknowledges records.
pub mod share_acknowledge {
    use crate::field::Uuid;
    use crate::message::structs;
    pub use crate::share_fetch::{AcknowledgementBatch, Leader, NodeEndpoint, RequestPartition, RequestTopic};

    structs! {
        pub struct Request {
            group_id: Option<String> = (0..) null(0..),
            member_id: Option<String> = (0..) null(0..),
            /// -1 = close the session.
            share_session_epoch: i32 = (0..),
            is_renew_ack: bool = (2..),
            topics: Vec<RequestTopic> = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
            acquisition_lock_timeout_ms: i32 = (2..),
            responses: Vec<Topic> = (0..),
            node_endpoints: Vec<NodeEndpoint> = (0..),
        }

        pub struct Topic {
            topic_id: Uuid = (0..),
            partitions: Vec<Partition> = (0..),
        }

        pub struct Partition {
            partition_index: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
            current_leader: Leader = (0..),
        }
    }
}
