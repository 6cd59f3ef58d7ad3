//! The pure function that turns commands into changes. Each command checks everything first and changes after, so that
//! a refused one leaves no trace.

mod broker;
mod bucket;
mod close;
mod cluster;
mod copies;
mod deletion;
mod forget;
mod group;
mod mirror;
mod node;
mod objects;
mod ownership;
mod queues;
mod quota;
mod read_only;
mod recovery_point;
mod restore;
mod rewrite;
mod rights;
mod topic;
mod trash;

use std::sync::Arc;

pub(crate) use close::merged_all;
use esker_types::{Epoch, ErrorCode, PartitionId, Rule, Rules, WallMs};
pub use recovery_point::SetRecoveryPoint;
pub use topic::is_reserved;

use crate::bucket::{ahead_message, is_allowed_while_ahead};
use crate::change::{Change, Delta};
use crate::command::{Command, Setting};
use crate::records::{ClusterRecord, PartitionRecord};
use crate::reply::{CommandResult, Reject, Reply};
use crate::state::State;
use crate::{feature, settings};

/// Partitions that one topic may have.
pub const PARTITIONS_PER_TOPIC_MAX: u32 = 100_000;
/// Kafka's bound on the length of a topic name; node names keep to it too.
pub const TOPIC_NAME_MAX: usize = 249;

/// What one batch did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    pub revision: u64,
    /// One for each command, in order.
    pub results: Vec<CommandResult>,
    pub delta: Delta,
}

impl State {
    /// Applies one raft entry: all commands, in order, each seeing what those before it did. `leader_wall_ms` is the
    /// clock of the leader that took them; a clock that went back counts as standing still.
    pub fn apply<R: Rules>(&mut self, leader_wall_ms: i64, commands: &[Command]) -> Applied {
        let previous = self.wall();
        self.advance(self.revision() + 1, WallMs(leader_wall_ms));
        let mut tx = Tx { state: self, changes: Vec::new() };
        tx.note_gap(previous, commands);
        let results = commands.iter().map(|command| tx.command::<R>(command)).collect();
        let changes = tx.changes;
        let delta = Delta { revision: self.revision(), wall: self.wall(), changes };
        Applied { revision: delta.revision, results, delta }
    }
}

/// One batch under way.
struct Tx<'a> {
    state: &'a mut State,
    changes: Vec<Change>,
}

impl Tx<'_> {
    fn command<R: Rules>(&mut self, command: &Command) -> CommandResult {
        if self.state.cluster().is_none() && !matches!(command, Command::InitCluster(_) | Command::Restore(_)) {
            return Err(Reject::precondition("the cluster was not initialised: run `esker cluster init`"));
        }
        if let Some(backup) = self.state.bucket_ahead()
            && !is_allowed_while_ahead(command)
            && R::holds(Rule::AheadFreezes)
        {
            return Err(Reject::precondition(ahead_message(backup)));
        }
        match command {
            Command::InitCluster(c) => self.init_cluster(c),
            Command::FinalizeVersion(c) => self.finalize_version(c),
            Command::BeginTenure(c) => self.begin_tenure(c),
            Command::StoreClaim(c) => self.store_claim(c),
            Command::NoteBucketAhead(c) => self.note_bucket_ahead(c),
            Command::AllocProducerIds(c) => self.alloc_producer_ids(c),
            Command::CreateTopic(c) => self.create_topic(c),
            Command::AlterTopic(c) => self.alter_topic(c),
            Command::AddPartitions(c) => self.add_partitions(c),
            Command::DeleteTopic(c) => self.delete_topic(c),
            Command::TrashTopic(c) => self.trash_topic(c),
            Command::UndeleteTopic(c) => self.undelete_topic(c),
            Command::PurgeTopic(c) => self.purge_topic::<R>(c),
            Command::FollowSource(c) => self.follow_source(c),
            Command::CreateSubscription(c) => self.create_subscription(c),
            Command::DeleteSubscription(c) => self.delete_subscription(c),
            Command::ResetSubscription(c) => self.reset_subscription(c),
            Command::AlterGroup(c) => self.alter_group(c),
            Command::AlterBroker(c) => self.alter_broker(c),
            Command::SetRecoveryPoint(c) => self.set_recovery_point(c),
            Command::RegisterGateway(c) => self.register_gateway(c),
            Command::RegisterBookie(c) => self.register_bookie(c),
            Command::ReportBookie(c) => self.report_bookie(c),
            Command::OpenSession(c) => self.open_session(c),
            Command::ExpireSession(c) => self.expire_session(c),
            Command::DrainGateway(c) => self.drain_gateway(c),
            Command::DrainBookie(c) => self.drain_bookie(c),
            Command::LoseBookie(c) => self.lose_bookie(c),
            Command::ForgetNode(c) => self.forget_node(c),
            Command::CreateAcl(c) => self.create_acl(c),
            Command::DeleteAcls(c) => self.delete_acls(c),
            Command::AlterUser(c) => self.alter_user(c),
            Command::AlterQuota(c) => self.alter_quota(c),
            Command::Assign(c) => self.assign(c),
            Command::Open(c) => self.open::<R>(c),
            Command::Roll(c) => self.roll::<R>(c),
            Command::Handover(c) => self.handover::<R>(c),
            Command::ForceClose(c) => self.force_close::<R>(c),
            Command::DataLoss(c) => self.data_loss(c),
            Command::Release(c) => self.release(c),
            Command::PutIntent(c) => self.put_intent(c),
            Command::ReplaceMember(c) => self.replace_member(c),
            Command::DropBookieCopies(c) => self.drop_bookie_copies(c),
            Command::DeleteBegin(c) => self.delete_begin(c),
            Command::Trim(c) => self.trim::<R>(c),
            Command::ReleaseRecords(c) => self.release_records::<R>(c),
            Command::UndeleteRecords(c) => self.undelete_records::<R>(c),
            Command::BeginCompaction(c) => self.begin_compaction(c),
            Command::AcknowledgeDeletions(c) => self.acknowledge_deletions(c),
            Command::ForgetPurged(c) => self.forget_purged(c),
            Command::AdvanceClock(_) => Ok(Reply::DONE),
            Command::DeleteDone(c) => self.delete_done(c),
            Command::AddCopy(c) => self.add_copy(c),
            Command::Rewrite(c) => self.rewrite(c),
            Command::NoteCleaned(c) => self.note_cleaned(c),
            Command::ReplaceObject(c) => self.replace_object(c),
            Command::OffloadCommit(c) => self.offload_commit(c),
            Command::SetRoot(c) => self.set_root(c),
            Command::Pin(c) => self.pin(c),
            Command::Unpin(c) => self.unpin(c),
            Command::Restore(c) => self.restore(c),
            Command::CreateMirror(c) => self.create_mirror(c),
            Command::SetMirror(c) => self.set_mirror(c),
            Command::NoteMirrored(c) => self.note_mirrored(c),
            Command::NoteTimers(c) => self.note_timers(c),
        }
    }

    fn put(&mut self, change: impl Into<Change>) {
        let change = change.into();
        self.state.put(&change);
        self.changes.push(change);
    }

    /// Refuses what voters of an older version would judge otherwise, until the cluster is finalized at `version`.
    fn since(&self, version: u32, what: &str) -> Result<(), Reject> {
        if self.cluster().version >= version {
            return Ok(());
        }
        let reason = format!("{what} a newer format: upgrade every node, then run `esker cluster finalize`");
        Err(Reject::new(ErrorCode::NewerVersion, reason))
    }

    /// The same for changes of configs.
    fn require_versions(&self, changes: &[Setting], version_for: fn(&Setting) -> u32) -> Result<(), Reject> {
        changes.iter().try_for_each(|change| self.since(version_for(change), &format!("{} needs", change.name)))
    }

    /// The same for the largest batch.
    fn takes(&self, bytes: Option<u32>) -> Result<(), Reject> {
        match bytes.filter(|bytes| *bytes > settings::MAX_MESSAGE_BYTES_ONCE) {
            Some(_) => self.since(feature::KAFKA_CONFIGS, "batches of more than 8 MiB need"),
            None => Ok(()),
        }
    }

    fn cluster(&self) -> Arc<ClusterRecord> {
        self.state.cluster().expect("checked before every command").clone()
    }

    fn partition(&self, id: PartitionId) -> Result<PartitionRecord, Reject> {
        match self.state.partition(id) {
            Some(record) => Ok(PartitionRecord::clone(record)),
            None if self.state.is_purged(id) => {
                Err(Reject::new(ErrorCode::TopicDeleted, format!("partition {id} was deleted with its topic")))
            }
            None => Err(Reject::new(ErrorCode::UnknownPartition, format!("there is no partition {id}"))),
        }
    }

    /// The partition, if `epoch` is still the one that may act on it.
    fn partition_at(&self, id: PartitionId, epoch: Epoch) -> Result<PartitionRecord, Reject> {
        let record = self.partition(id)?;
        let code = match epoch.cmp(&record.epoch) {
            std::cmp::Ordering::Equal => return Ok(record),
            std::cmp::Ordering::Less => ErrorCode::FencedEpoch,
            std::cmp::Ordering::Greater => ErrorCode::UnknownEpoch,
        };
        Err(Reject::new(code, format!("partition {id} is at epoch {}, the command at {epoch}", record.epoch)))
    }
}
