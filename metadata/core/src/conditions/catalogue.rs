use std::time::Duration;

use esker_types::Severity::{self, Page, Warn};

/// What there is to be told, the heaviest first. Names are in alerts and runbooks: never change one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Code {
    WritesBlocked,
    QuorumLost,
    NoOwner,
    PartitionOffline,
    RecordsLost,
    MetadataRolledBack,
    SegmentUnreadable,
    LastCopy,
    ObjectUnreadable,
    BucketAhead,
    BucketUnclaimed,
    Superseded,
    DiskFull,
    Throttling,
    PromotionStuck,
    Certificate,
    NoSpare,
    NodeGone,
    UnderReplicated,
    RepairStalled,
    OffloadStalled,
    CompactionStalled,
    DiskFilling,
    BucketBehind,
    UnexplainedObjects,
    BackupOld,
    CredentialsStale,
    SpoolBypassed,
    CacheStalled,
    RecoveryPointLate,
    NoPasswords,
    Damage,
    DiskSlow,
    AppendsSlow,
    MirrorStopped,
    MirrorSilent,
    GroupLate,
    SubscriptionStuck,
    ForwardingStalled,
    RetentionHeld,
    Versions,
}

/// All that is the same whenever a condition of this code holds.
#[derive(Debug)]
pub struct Entry {
    pub code: Code,
    pub name: &'static str,
    pub severity: Severity,
    /// How the line for a person begins.
    pub title: &'static str,
    /// What it costs while it lasts.
    pub harm: &'static str,
    /// What to do first, unless the finding says something nearer at hand.
    pub next: &'static str,
    /// It must be so without a break for this long before it is told.
    pub begins_after: Duration,
    /// And must not be so for this long before it is over.
    pub ends_after: Duration,
}

const fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

const MINUTE: u64 = 60;

/// In the order of [`Code`].
const CATALOGUE: &[Entry] = &[
    Entry {
        code: Code::WritesBlocked,
        name: "writes-blocked",
        severity: Page,
        title: "NOT WRITABLE",
        harm: "producers block, then fail; acknowledged records are safe",
        next: "Start the bookies that are down",
        // With the 2 s in which a silent bookie is found, and a look each second, it is told well within 10 s.
        begins_after: secs(3),
        ends_after: secs(3),
    },
    Entry {
        code: Code::QuorumLost,
        name: "quorum-lost",
        severity: Page,
        title: "NO METADATA QUORUM",
        harm: "topics, leaders and segments cannot change, so partitions stall one by one",
        next: "Start the metadata nodes that are down",
        begins_after: secs(2),
        ends_after: secs(1),
    },
    Entry {
        code: Code::NoOwner,
        name: "no-owner",
        severity: Page,
        title: "PARTITIONS WITHOUT A LEADER",
        harm: "clients cannot produce to or consume from them",
        next: "Start gateways",
        begins_after: secs(10),
        ends_after: secs(2),
    },
    Entry {
        code: Code::PartitionOffline,
        name: "partition-offline",
        severity: Page,
        title: "PARTITIONS OFFLINE",
        harm: "their producers or consumers wait, then fail",
        next: "Start the nodes that are down",
        // With 2 s to find a dead leader and 3 s to find a stall at the next one, it pages within 15 s.
        begins_after: secs(5),
        ends_after: secs(2),
    },
    Entry {
        code: Code::RecordsLost,
        name: "records-lost",
        severity: Page,
        title: "RECORDS LOST",
        harm: "consumers skip the lost offsets",
        next: "Run `esker topic deletions TOPIC`, inform the topic's users, then add --acknowledge",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::MetadataRolledBack,
        name: "metadata-rolled-back",
        severity: Page,
        title: "METADATA ROLLED BACK",
        harm: "the quorum has lost committed changes, so topics and acknowledged records can be missing",
        next: "Stop the gateways, keep this node's data, and rebuild the quorum with `esker recover --survivor`",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::SegmentUnreadable,
        name: "segment-unreadable",
        severity: Page,
        title: "NO INTACT REPLICA",
        harm: "consumers fail at the damaged records, and the segment cannot be offloaded",
        next: "Start the bookies that are down; if no replica is intact, run `esker bookie force-close`",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::LastCopy,
        name: "last-copy",
        severity: Page,
        title: "REPLICAS MISSING",
        harm: "one more disk failure loses acknowledged records; segments without a live replica are unreadable",
        next: "Keep the bookie with the last replica running, and start the bookies that are down",
        // A bookie may be restarted.
        begins_after: secs(MINUTE),
        ends_after: secs(5),
    },
    Entry {
        code: Code::ObjectUnreadable,
        name: "object-unreadable",
        severity: Page,
        title: "OBJECT MISSING OR CORRUPT",
        harm: "consumers fail at its offsets, unless bookies still have the records",
        next: "Restore the object in the bucket, or run `esker bucket declare-lost`",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::BucketAhead,
        name: "bucket-ahead",
        severity: Page,
        title: "BUCKET AHEAD OF THE METADATA",
        harm: "producers fail, partitions get no new leader, and nothing is deleted",
        next: "Stop the cluster and run `esker recover`",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::BucketUnclaimed,
        name: "bucket-unclaimed",
        severity: Page,
        title: "BUCKET WITHOUT THE CLUSTER'S CLAIM",
        harm: "the gateway offloads nothing, and may be unable to read offloaded records",
        next: "Correct gateway.objects.url; if it is right, run `esker cluster reclaim-bucket`",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::Superseded,
        name: "superseded",
        severity: Page,
        title: "BUCKET CLAIMED BY A RESTORED CLUSTER",
        harm: "this cluster writes no backups, and the restored one can delete its objects",
        next: "Stop the cluster that should not run; to keep this one, run `esker cluster reclaim-bucket`",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::DiskFull,
        name: "disk-full",
        severity: Page,
        title: "DISK FULL",
        harm: "the bookie rejects writes; if too few others have space, producers fail",
        next: "Add a bookie, or shorten retention.ms of large topics",
        begins_after: secs(2),
        ends_after: secs(10),
    },
    Entry {
        code: Code::Throttling,
        name: "throttling",
        severity: Page,
        title: "PRODUCERS THROTTLED",
        harm: "batches are delayed because disks are filling up and offload is behind",
        next: "Run `esker bucket check` with the bucket's URL",
        begins_after: secs(10),
        ends_after: secs(MINUTE),
    },
    Entry {
        code: Code::PromotionStuck,
        name: "promotion-stuck",
        severity: Page,
        title: "PROMOTION NOT FINISHED",
        harm: "producers may be unable to write to either cluster",
        next: "Run `esker mirror promote` again, or with --cancel",
        begins_after: secs(MINUTE),
        ends_after: secs(0),
    },
    Entry {
        code: Code::Certificate,
        name: "certificate",
        severity: Warn,
        title: "Certificate expires",
        harm: "TLS handshakes that use it fail after it expires",
        next: "Replace the file; `esker tls issue` creates a node certificate",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::NoSpare,
        name: "no-spare",
        severity: Warn,
        title: "No spare metadata node",
        harm: "one more failure loses the metadata quorum",
        next: "Start or replace the metadata node that is down",
        begins_after: secs(10),
        ends_after: secs(5),
    },
    Entry {
        code: Code::NodeGone,
        name: "node-gone",
        severity: Warn,
        title: "Node gone",
        harm: "other nodes carry its load, and the cluster tolerates one failure fewer",
        next: "Start it again",
        begins_after: secs(MINUTE),
        ends_after: secs(2),
    },
    Entry {
        code: Code::UnderReplicated,
        name: "under-replicated",
        severity: Warn,
        title: "Under-replicated partitions",
        harm: "they survive fewer failures than their replication factor allows",
        next: "Start the bookies that are down, or add bookies to the zones that have none",
        // The replicas of a silent bookie are recreated after 10 min.
        begins_after: secs(15 * MINUTE),
        ends_after: secs(5),
    },
    Entry {
        code: Code::RepairStalled,
        name: "repair-stalled",
        severity: Warn,
        title: "Re-replication stalled",
        harm: "segments stay under-replicated, and a drain does not finish",
        next: "Check the bookies that hold the segment, and the disk of the bookie that copies it",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::OffloadStalled,
        name: "offload-stalled",
        severity: Warn,
        title: "Offload stalled",
        harm: "disks fill up, and a restore would lose the records that are not in the bucket",
        next: "Run `esker bucket check` with the bucket's URL",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::CompactionStalled,
        name: "compaction-stalled",
        severity: Warn,
        title: "Compaction stalled",
        harm: "superseded and deleted records stay, and the topic grows",
        next: "Check the bookies and the bucket, then read the gateway's log",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::DiskFilling,
        name: "disk-filling",
        severity: Warn,
        title: "Disk filling up",
        harm: "the bookie rejects writes when its disk is full",
        next: "Add a bookie, or shorten retention.ms of large topics",
        begins_after: secs(5 * MINUTE),
        ends_after: secs(15 * MINUTE),
    },
    Entry {
        code: Code::BucketBehind,
        name: "bucket-behind",
        severity: Warn,
        title: "Offload behind",
        harm: "disks fill up, and a restore would lose the records that are not in the bucket",
        next: "Run `esker bucket check` with the bucket's URL",
        begins_after: secs(10),
        ends_after: secs(MINUTE),
    },
    Entry {
        code: Code::UnexplainedObjects,
        name: "unexplained-objects",
        severity: Warn,
        title: "Unexplained objects",
        harm: "the bucket may hold acknowledged records that consumers cannot read",
        next: "Run `esker bucket unexplained`",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::BackupOld,
        name: "backup-old",
        severity: Warn,
        title: "Metadata backup out of date",
        harm: "a restore would miss the metadata changes since the last backup",
        next: "Run `esker bucket check` with the bucket's URL",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::CredentialsStale,
        name: "credentials-stale",
        severity: Warn,
        title: "Bucket credentials not refreshed",
        harm: "offload, backups and reads from the bucket fail when the current credentials expire",
        next: "Check the node's role and its credential service",
        // The refresh starts only 5 min before they expire.
        begins_after: secs(3),
        ends_after: secs(2),
    },
    Entry {
        code: Code::SpoolBypassed,
        name: "spool-bypassed",
        severity: Warn,
        title: "Replication bypasses the bucket",
        harm: "records cross zones over the network, which is billed",
        next: "Check the bucket's latency and errors",
        begins_after: secs(3),
        ends_after: secs(2),
    },
    Entry {
        code: Code::CacheStalled,
        name: "cache-stalled",
        severity: Warn,
        title: "SSD cache not writable",
        harm: "repeated reads go to the bucket, which is slower and is billed by request",
        next: "Free space on the cache's disk, or repair it",
        begins_after: secs(3),
        ends_after: secs(2),
    },
    Entry {
        code: Code::RecoveryPointLate,
        name: "recovery-point-late",
        severity: Warn,
        title: "Recovery point late",
        harm: "a restore from the bucket would lose more than the configured limit",
        next: "Run `esker cluster recovery-point` to see what it waits for",
        // The first point after a restart is always late.
        begins_after: secs(5),
        ends_after: secs(0),
    },
    Entry {
        code: Code::NoPasswords,
        name: "no-passwords",
        severity: Warn,
        title: "Passwords not restored",
        harm: "no client can authenticate with SCRAM or PLAIN",
        next: "Set the passwords again with `esker user set`",
        begins_after: secs(0),
        ends_after: secs(0),
    },
    Entry {
        code: Code::Damage,
        name: "damage",
        severity: Warn,
        title: "Damaged entries",
        harm: "segments are under-replicated until this bookie has repaired them",
        next: "Check the disk for errors, and replace it if there are any",
        begins_after: secs(10 * MINUTE),
        ends_after: secs(5),
    },
    Entry {
        code: Code::DiskSlow,
        name: "disk-slow",
        severity: Warn,
        title: "Slow disk",
        harm: "produce latency rises whenever the ack quorum depends on this bookie",
        next: "Check the limits and the health of the bookie's volume",
        begins_after: secs(5 * MINUTE),
        ends_after: secs(5 * MINUTE),
    },
    Entry {
        code: Code::AppendsSlow,
        name: "appends-slow",
        severity: Warn,
        title: "Slow appends",
        harm: "produce latency is high, and producers' buffers can fill up",
        next: "Check for slow disks, and check the CPU load of gateways and bookies",
        begins_after: secs(5 * MINUTE),
        ends_after: secs(5 * MINUTE),
    },
    Entry {
        code: Code::MirrorStopped,
        name: "mirror-stopped",
        severity: Warn,
        title: "Mirror stopped",
        harm: "the copy is out of date, and the source's retention may delete records before they are copied",
        next: "Run `esker mirror status` to see the reason for each partition",
        begins_after: secs(0),
        ends_after: secs(2),
    },
    Entry {
        code: Code::MirrorSilent,
        name: "mirror-silent",
        severity: Warn,
        title: "Mirror not running",
        harm: "the copy is out of date, and the source's retention may delete records before they are copied",
        next: "Start `esker mirror run`, or check its log",
        // A mirror counts as silent 30 s after its last request.
        begins_after: secs(30),
        ends_after: secs(2),
    },
    Entry {
        code: Code::GroupLate,
        name: "group-late",
        severity: Warn,
        title: "Consumer group lagging",
        harm: "its output is out of date, and retention may delete records before it reads them",
        next: "Run `esker group describe` to see its members and its stalled partitions",
        // Its limit is a time already.
        begins_after: secs(0),
        ends_after: secs(30),
    },
    Entry {
        code: Code::SubscriptionStuck,
        name: "subscription-stuck",
        severity: Warn,
        title: "Subscription stuck",
        harm: "its records are not processed, and it can keep retention from deleting the topic's data",
        next: "Run `esker subscription why-stuck`",
        // Its limit is a time already.
        begins_after: secs(0),
        ends_after: secs(30),
    },
    Entry {
        code: Code::ForwardingStalled,
        name: "forwarding-stalled",
        severity: Warn,
        title: "Forwarding stalled",
        harm: "delayed records or dead letters do not reach their topic; they wait in the backlog",
        next: "Run `esker subscription why-stuck`",
        begins_after: secs(0),
        ends_after: secs(3),
    },
    Entry {
        code: Code::RetentionHeld,
        name: "retention-held",
        severity: Warn,
        title: "Retention held back",
        harm: "a bookie's disk keeps filling, and a full disk blocks producers",
        next: "Consume or delete the subscription, or resume its timers",
        begins_after: secs(0),
        ends_after: secs(30),
    },
    Entry {
        code: Code::Versions,
        name: "versions",
        severity: Warn,
        title: "Upgrade not finished",
        harm: "new formats and features stay disabled",
        next: "Upgrade the nodes that are behind, then run `esker cluster finalize`",
        begins_after: secs(86_400),
        ends_after: secs(0),
    },
];

impl Code {
    pub fn all() -> impl ExactSizeIterator<Item = Self> {
        CATALOGUE.iter().map(|entry| entry.code)
    }

    pub fn entry(self) -> &'static Entry {
        &CATALOGUE[self as usize]
    }

    /// In alerts, JSON and headings of the runbook.
    pub fn name(self) -> &'static str {
        self.entry().name
    }

    /// None: a newer program's.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::all().find(|code| code.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_catalogue_is_in_the_order_of_codes_and_says_everything() {
        for (place, entry) in CATALOGUE.iter().enumerate() {
            assert_eq!(entry.code as usize, place, "{}", entry.name);
            assert_eq!(Code::from_name(entry.name), Some(entry.code));
            for text in [entry.title, entry.harm, entry.next] {
                assert!(!text.is_empty() && !text.ends_with('.'), "{}: {text:?}", entry.name);
            }
        }
        assert!(CATALOGUE.is_sorted_by_key(|entry| std::cmp::Reverse(entry.severity)), "pages come first");
    }
}
