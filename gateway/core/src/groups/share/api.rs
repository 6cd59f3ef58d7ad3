use std::time::Duration;

use crate::groups::Partitions;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareHeartbeat {
    pub group: String,
    /// Chosen by the client.
    pub member: String,
    pub epoch: i32,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// None: unchanged.
    pub topics: Option<Vec<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareHeartbeated {
    pub epoch: i32,
    pub heartbeat_interval: Duration,
    /// None: unchanged.
    pub assignment: Option<Partitions>,
    /// Topics of this member that are not assigned until the gateway has subscribed the group to them.
    pub unstarted: Vec<String>,
}
