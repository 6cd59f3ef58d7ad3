//! What runs on top of a gateway's partitions: coordinators, queues, offload, compaction and monitoring.

pub mod coordinators;
pub mod monitoring;
pub mod queues;
pub mod tiering;
