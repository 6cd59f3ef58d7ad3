//! Transactions: what producers ask their coordinator, and what tools ask about it.

/// Partitions that the open transaction writes to. The first ones begin it.
pub mod add_partitions_to_txn {
    use crate::message::structs;

    structs! {
        pub struct Request {
            v3_and_below_transactional_id: String = (0..=3),
            v3_and_below_producer_id: i64 = (0..=3),
            v3_and_below_producer_epoch: i16 = (0..=3),
            v3_and_below_topics: Vec<RequestTopic> = (0..=3),
        }

        pub struct RequestTopic {
            name: String = (0..),
            partitions: Vec<i32> = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            results_by_topic_v3_and_below: Vec<Topic> = (0..=3),
        }

        pub struct Topic {
            name: String = (0..),
            results_by_partition: Vec<Partition> = (0..),
        }

        pub struct Partition {
            partition_index: i32 = (0..),
            partition_error_code: i16 = (0..),
        }
    }
}

/// A group whose offsets the open transaction will commit.
pub mod add_offsets_to_txn {
    use crate::message::structs;

    structs! {
        pub struct Request {
            transactional_id: String = (0..),
            producer_id: i64 = (0..),
            producer_epoch: i16 = (0..),
            group_id: String = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            error_code: i16 = (0..),
        }
    }
}

/// Commits or aborts.
pub mod end_txn {
    use crate::message::structs;

    structs! {
        pub struct Request {
            transactional_id: String = (0..),
            producer_id: i64 = (0..),
            producer_epoch: i16 = (0..),
            committed: bool = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            error_code: i16 = (0..),
            /// Who the producer is from now on.
            producer_id: i64 = (5..) default(-1),
            producer_epoch: i16 = (5..) default(-1),
        }
    }
}

/// Offsets that count when the transaction does.
pub mod txn_offset_commit {
    use crate::message::structs;

    structs! {
        pub struct Request {
            transactional_id: String = (0..),
            group_id: String = (0..),
            producer_id: i64 = (0..),
            producer_epoch: i16 = (0..),
            generation_id: i32 = (3..) default(-1),
            member_id: String = (3..),
            group_instance_id: Option<String> = (3..) null(3..),
            topics: Vec<RequestTopic> = (0..),
        }

        pub struct RequestTopic {
            name: String = (0..),
            partitions: Vec<RequestPartition> = (0..),
        }

        pub struct RequestPartition {
            partition_index: i32 = (0..),
            committed_offset: i64 = (0..),
            committed_leader_epoch: i32 = (2..) default(-1),
            committed_metadata: Option<String> = (0..) null(0..) default(Some(String::new())),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            topics: Vec<Topic> = (0..),
        }

        pub struct Topic {
            name: String = (0..),
            partitions: Vec<Partition> = (0..),
        }

        pub struct Partition {
            partition_index: i32 = (0..),
            error_code: i16 = (0..),
        }
    }
}

/// Who has written to a partition of late.
pub mod describe_producers {
    use crate::message::structs;

    structs! {
        pub struct Request {
            topics: Vec<RequestTopic> = (0..),
        }

        pub struct RequestTopic {
            name: String = (0..),
            partition_indexes: Vec<i32> = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            topics: Vec<Topic> = (0..),
        }

        pub struct Topic {
            name: String = (0..),
            partitions: Vec<Partition> = (0..),
        }

        pub struct Partition {
            partition_index: i32 = (0..),
            error_code: i16 = (0..),
            error_message: Option<String> = (0..) null(0..),
            active_producers: Vec<Producer> = (0..),
        }

        pub struct Producer {
            producer_id: i64 = (0..),
            producer_epoch: i32 = (0..),
            last_sequence: i32 = (0..) default(-1),
            last_timestamp: i64 = (0..) default(-1),
            coordinator_epoch: i32 = (0..),
            current_txn_start_offset: i64 = (0..) default(-1),
        }
    }
}

/// Transactional ids in full.
pub mod describe_transactions {
    use crate::message::structs;

    structs! {
        pub struct Request {
            transactional_ids: Vec<String> = (0..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            transaction_states: Vec<Transaction> = (0..),
        }

        pub struct Transaction {
            error_code: i16 = (0..),
            transactional_id: String = (0..),
            transaction_state: String = (0..),
            transaction_timeout_ms: i32 = (0..),
            transaction_start_time_ms: i64 = (0..),
            producer_id: i64 = (0..),
            producer_epoch: i16 = (0..),
            topics: Vec<Topic> = (0..),
        }

        pub struct Topic {
            topic: String = (0..),
            partitions: Vec<i32> = (0..),
        }
    }
}

/// Transactional ids by state, producer and age.
pub mod list_transactions {
    use crate::message::structs;

    structs! {
        pub struct Request {
            state_filters: Vec<String> = (0..),
            producer_id_filters: Vec<i64> = (0..),
            duration_filter: i64 = (1..) default(-1),
            /// A regular expression that must match the whole id. None or empty: all ids.
            transactional_id_pattern: Option<String> = (2..) null(2..),
        }

        pub struct Response {
            throttle_time_ms: i32 = (0..),
            error_code: i16 = (0..),
            unknown_state_filters: Vec<String> = (0..),
            transaction_states: Vec<Transaction> = (0..),
        }

        pub struct Transaction {
            transactional_id: String = (0..),
            producer_id: i64 = (0..),
            transaction_state: String = (0..),
        }
    }
}

/// By which an operator ends a transaction that hangs, and Kafka's brokers any.
pub mod write_txn_markers {
    use crate::message::structs;

    structs! {
        pub struct Request {
            markers: Vec<RequestMarker> = (1..),
        }

        pub struct RequestMarker {
            producer_id: i64 = (1..),
            producer_epoch: i16 = (1..),
            /// Commit, else abort.
            transaction_result: bool = (1..),
            topics: Vec<RequestTopic> = (1..),
            coordinator_epoch: i32 = (1..),
        }

        pub struct RequestTopic {
            name: String = (1..),
            partition_indexes: Vec<i32> = (1..),
        }

        pub struct Response {
            markers: Vec<Marker> = (1..),
        }

        pub struct Marker {
            producer_id: i64 = (1..),
            topics: Vec<Topic> = (1..),
        }

        pub struct Topic {
            name: String = (1..),
            partitions: Vec<Partition> = (1..),
        }

        pub struct Partition {
            partition_index: i32 = (1..),
            error_code: i16 = (1..),
        }
    }
}
