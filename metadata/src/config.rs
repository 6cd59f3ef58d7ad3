//! Settings of a metadata node. Each default carries its reason; `validate` names the key that is wrong.

use std::path::PathBuf;

use esker_net::Address;
use esker_store::StoreConfig;
use esker_types::units::Interval;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// From the changes of one full batch to about a gigabyte.
const WATCH_ROWS: std::ops::RangeInclusive<usize> = 1_024..=1 << 20;

/// A member of the metadata quorum: where it keeps its log, where it listens, and how patient it is.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Config {
    /// Name of this node. Its identity in the quorum comes from its data directory, not from the name.
    #[schemars(extend("rank" = "operator"))]
    pub node_name: String,
    /// Listen address for all other nodes (TCP). Port 0 selects a free port.
    #[schemars(extend("rank" = "operator"))]
    pub listen: String,
    /// Address that other nodes connect to. It is stored in the quorum's membership, so it must be stable across
    /// restarts. Empty: the listen address.
    #[schemars(extend("rank" = "operator"))]
    pub advertised: String,
    /// New addresses of voters, as `NAME=HOST:PORT`, for a quorum whose nodes have moved with their data directories. Set
    /// it on every voter, and remove it when `esker metadata list` shows the new addresses. Empty (default): use the
    /// addresses in the membership.
    #[schemars(extend("rank" = "operator"))]
    pub voter_addresses: Vec<String>,
    /// Directory of the Raft log and snapshots. A node that loses it gets a new identity.
    #[schemars(extend("rank" = "operator"))]
    pub data_dir: PathBuf,
    /// Heartbeat interval of the leader. Four fit in the default `leader-lease`, so one lost heartbeat causes no
    /// election.
    pub heartbeat: Interval,
    /// Time without a heartbeat after which a new leader can be elected. It should exceed normal process pauses, and
    /// dominates failover time.
    pub leader_lease: Interval,
    /// Delay between the election attempts of successive voters. It should exceed the duration of an election, to avoid
    /// split votes.
    pub election_slot: Interval,
    /// Session timeout of gateways and bookies. A crashed process is normally detected at once by its closed
    /// connection; this timeout covers unreachable hosts.
    #[schemars(extend("rank" = "operator"))]
    pub session_ttl: Interval,
    /// Log entries between snapshots. Limits restart time: about 100,000 entries are applied per second.
    pub snapshot_entries: u64,
    /// Log entries kept after a snapshot, so that a node can catch up from a short outage without a snapshot.
    pub entries_kept: u64,
    /// Number of recent changes, of up to 1 KB each, that are kept in memory for gateways and bookies that fall behind.
    /// A node that is further behind loads a snapshot.
    pub watch_rows: usize,
    /// Maximum concurrent partition moves during balancing.
    pub moves_at_once: usize,
    /// Metadata backups in the bucket, for `esker recover`.
    pub objects: ObjectsConfig,
}

/// Where copies of the metadata go, and how often.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ObjectsConfig {
    /// Bucket URL; the same as `gateway.objects.url`. Empty: no backups, so the cluster cannot be restored from the
    /// bucket.
    #[schemars(extend("rank" = "operator"))]
    pub url: String,
    /// Interval between metadata backups. A restore also finds newer objects in the bucket where it can.
    #[schemars(extend("rank" = "operator"))]
    pub snapshot_interval: Interval,
    /// Delay of the backup that follows a topic change, so that several changes share one backup.
    pub snapshot_settle: Interval,
    /// Number of backups to keep. Half are the newest ones; the others are up to 1, 2, 4 and more hours old. A backup
    /// is deleted only after a newer one is verified. Backups from before a restore are never deleted.
    pub snapshots_kept: u32,
    /// Requests to object storage.
    pub store: StoreConfig,
}

impl Default for ObjectsConfig {
    fn default() -> Self {
        Self {
            url: String::new(),
            snapshot_interval: Interval::secs(300),
            snapshot_settle: Interval::secs(1),
            snapshots_kept: 12,
            store: StoreConfig::default(),
        }
    }
}

impl ObjectsConfig {
    fn validate(&self) -> Result<(), String> {
        if self.snapshot_settle.0.is_zero() || self.snapshot_settle > self.snapshot_interval {
            let (settle, interval) = (self.snapshot_settle, self.snapshot_interval);
            return Err(format!("objects.snapshot-settle is {settle}: must be above 0 and at most {interval}"));
        }
        if !(1..=1_000).contains(&self.snapshots_kept) {
            return Err(format!("objects.snapshots-kept is {}: must be 1 to 1000", self.snapshots_kept));
        }
        self.store.validate().map_err(|reason| format!("objects.{reason}"))
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            node_name: "metadata-1".to_owned(),
            listen: "127.0.0.1:4441".to_owned(),
            advertised: String::new(),
            voter_addresses: Vec::new(),
            data_dir: PathBuf::from("esker-data/metadata"),
            heartbeat: Interval::millis(250),
            leader_lease: Interval::millis(1_000),
            election_slot: Interval::millis(300),
            session_ttl: Interval::secs(2),
            snapshot_entries: 10_000,
            entries_kept: 1_000,
            watch_rows: 32_768,
            moves_at_once: 8,
            objects: ObjectsConfig::default(),
        }
    }
}

impl Config {
    /// One line that names the key, or nothing to complain of.
    pub fn validate(&self) -> Result<(), String> {
        if self.node_name.is_empty() || self.node_name.len() > 128 {
            return Err("node-name must have 1 to 128 characters".to_owned());
        }
        self.listen.parse::<Address>().map_err(|error| format!("listen: {error}"))?;
        if !self.advertised.is_empty() {
            esker_net::check_advertised("advertised", &self.advertised)?;
            self.advertised.parse::<Address>().map_err(|error| format!("advertised: {error}"))?;
        }
        crate::addresses::VoterAddresses::parse(&self.voter_addresses)?;
        if self.data_dir.as_os_str().is_empty() {
            return Err("data-dir must not be empty".to_owned());
        }
        let (heartbeat, lease) = (self.heartbeat.0, self.leader_lease.0);
        if heartbeat.as_millis() < 10 {
            return Err("heartbeat must be at least 10ms".to_owned());
        }
        if lease < heartbeat * 3 {
            return Err(format!("leader-lease must be at least three times heartbeat ({})", self.heartbeat));
        }
        if self.election_slot.0 < heartbeat {
            return Err(format!("election-slot must be at least heartbeat ({})", self.heartbeat));
        }
        if self.session_ttl.0 < heartbeat * 4 {
            return Err(format!("session-ttl must be at least four times heartbeat ({})", self.heartbeat));
        }
        if self.snapshot_entries == 0 {
            return Err("snapshot-entries must be above 0".to_owned());
        }
        if !WATCH_ROWS.contains(&self.watch_rows) {
            let (least, most) = (WATCH_ROWS.start(), WATCH_ROWS.end());
            return Err(format!("watch-rows is {}: must be {least} to {most}", self.watch_rows));
        }
        if self.moves_at_once == 0 {
            return Err("moves-at-once must be above 0".to_owned());
        }
        self.objects.validate()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_valid_and_faults_name_their_key() {
        assert_eq!(Config::default().validate(), Ok(()));
        type Fault = (&'static str, fn(&mut Config));
        let faults: [Fault; 10] = [
            ("node-name", |c| c.node_name.clear()),
            ("listen", |c| c.listen = "nowhere".to_owned()),
            ("leader-lease", |c| c.leader_lease = Interval::millis(300)),
            ("election-slot", |c| c.election_slot = Interval::millis(1)),
            ("session-ttl", |c| c.session_ttl = Interval::millis(500)),
            ("snapshot-entries", |c| c.snapshot_entries = 0),
            ("watch-rows", |c| c.watch_rows = 1_023),
            ("watch-rows", |c| c.watch_rows = (1 << 20) + 1),
            ("objects.snapshot-settle", |c| c.objects.snapshot_settle = Interval::secs(301)),
            ("objects.snapshots-kept", |c| c.objects.snapshots_kept = 0),
        ];
        for (key, break_it) in faults {
            let mut config = Config::default();
            break_it(&mut config);
            let fault = config.validate().expect_err(key);
            assert!(fault.starts_with(key), "{fault}");
        }
    }
}
