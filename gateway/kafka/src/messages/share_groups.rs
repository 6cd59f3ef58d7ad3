//! Share groups (KIP-932): membership and start offsets.

/// Joins a share group, stays in it, or leaves it.
pub mod share_group_heartbeat {
    pub use crate::consumer_group_heartbeat::{Assignment, Response, TopicPartitions};
    use crate::message::structs;

    structs! {
        pub struct Request {
            group_id: String = (0..),
            member_id: String = (0..),
            /// 0 = join, -1 = leave.
            member_epoch: i32 = (0..),
            rack_id: Option<String> = (0..) null(0..),
            /// None = unchanged.
            subscribed_topic_names: Option<Vec<String>> = (0..) null(0..),
        }
    }
}

/// Members and assignments.
pub mod share_group_describe {
    pub use crate::consumer_group_describe::{Assignment, Request, TopicPartitions};
    use crate::message::structs;

    structs! {
        pub struct Response {
            throttle_time_ms: i32 = (0..),
            groups: Vec<Group> = (0..),
        }

        pub struct Group {
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
            group_id: String = (0..),
            group_state: String = (0..),
            group_epoch: i32 = (0..),
            assignment_epoch: i32 = (0..),
            assignor_name: String = (0..),
            members: Vec<Member> = (0..),
            authorized_operations: i32 = (0..) default(i32::MIN),
        }

        pub struct Member {
            member_id: String = (0..),
            rack_id: Option<String> = (0..) null(0..),
            member_epoch: i32 = (0..),
            client_id: String = (0..),
            client_host: String = (0..),
            subscribed_topic_names: Vec<String> = (0..),
            assignment: Assignment = (0..),
        }
    }
}

/// Start offsets and lag.
pub mod describe_share_group_offsets {
    use crate::field::Uuid;
    use crate::message::structs;

    structs! {
        pub struct Request {
            groups: Vec<RequestGroup> = (0..),
        }

        pub struct RequestGroup {
            group_id: String = (0..),
            /// None = all topics of the group.
            topics: Option<Vec<RequestTopic>> = (0..) null(0..),
        }

        pub struct RequestTopic {
            topic_name: String = (0..),
            partitions: Vec<i32> = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            groups: Vec<Group> = (0..),
        }

        pub struct Group {
            group_id: String = (0..),
            topics: Vec<Topic> = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
        }

        pub struct Topic {
            topic_name: String = (0..),
            topic_id: Uuid = (0..),
            partitions: Vec<Partition> = (0..),
        }

        pub struct Partition {
            partition_index: i32 = (0..),
            /// -1 = none.
            start_offset: i64 = (0..),
            leader_epoch: i32 = (0..),
            lag: i64 = (1..) default(-1),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
        }
    }
}

/// Resets the start offsets of an empty group.
pub mod alter_share_group_offsets {
    use crate::field::Uuid;
    use crate::message::structs;

    structs! {
        pub struct Request {
            group_id: String = (0..),
            topics: Vec<RequestTopic> = (0..),
        }

        pub struct RequestTopic {
            topic_name: String = (0..),
            partitions: Vec<RequestPartition> = (0..),
        }

        pub struct RequestPartition {
            partition_index: i32 = (0..),
            start_offset: i64 = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
            responses: Vec<Topic> = (0..),
        }

        pub struct Topic {
            topic_name: String = (0..),
            topic_id: Uuid = (0..),
            partitions: Vec<Partition> = (0..),
        }

        pub struct Partition {
            partition_index: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
        }
    }
}

/// Deletes the state that an empty group has in some topics.
pub mod delete_share_group_offsets {
    use crate::field::Uuid;
    use crate::message::structs;

    structs! {
        pub struct Request {
            group_id: String = (0..),
            topics: Vec<RequestTopic> = (0..),
        }

        pub struct RequestTopic {
            topic_name: String = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
            responses: Vec<Topic> = (0..),
        }

        pub struct Topic {
            topic_name: String = (0..),
            topic_id: Uuid = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
        }
    }
}
