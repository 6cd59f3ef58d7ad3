//! Requests and responses, one module per API, fields under Kafka's names.

mod acls;
mod basics;
mod cluster;
mod configs;
mod consumer_groups;

mod data;
mod groups;
mod logins;
mod offsets;
mod quorum;
mod quotas;
mod share_data;
mod share_groups;
mod topics;
mod transactions;

pub use acls::{create_acls, delete_acls, describe_acls};
pub use basics::{api_versions, init_producer_id, list_offsets, metadata, offset_for_leader_epoch};
pub use cluster::{
    alter_partition_reassignments, alter_replica_log_dirs, describe_cluster, describe_log_dirs,
    describe_topic_partitions, elect_leaders, list_partition_reassignments,
};
pub use configs::{alter_configs, describe_configs, incremental_alter_configs, list_config_resources};
pub use consumer_groups::{consumer_group_describe, consumer_group_heartbeat};
pub use data::{fetch, produce};
pub use groups::{
    delete_groups, describe_groups, find_coordinator, heartbeat, join_group, leave_group, list_groups, sync_group,
};
pub use logins::{alter_user_scram_credentials, describe_user_scram_credentials, sasl_authenticate, sasl_handshake};
pub use offsets::{offset_commit, offset_delete, offset_fetch};
pub use quorum::describe_quorum;
pub use quotas::{alter_client_quotas, describe_client_quotas};
pub use share_data::{share_acknowledge, share_fetch};
pub use share_groups::{
    alter_share_group_offsets, delete_share_group_offsets, describe_share_group_offsets, share_group_describe,
    share_group_heartbeat,
};
pub use topics::{create_partitions, create_topics, delete_records, delete_topics};
pub use transactions::{
    add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn, list_transactions,
    txn_offset_commit, write_txn_markers,
};
