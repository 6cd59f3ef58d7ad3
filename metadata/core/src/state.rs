//! The tables. Every mutation goes through [`State::put`], so a copy that is fed the same changes is the same state.

mod indexes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use esker_types::{
    AllRules, BookieId, GatewayId, InstanceId, Member, PartitionId, SegmentId, SessionId, TopicId, WallMs,
};

use crate::change::{Change, CredentialKey, Delta};
use crate::records::{
    BookieRecord, BookieState, BrokerRecord, CLUSTER_WIDE, ClosedSegment, ClusterRecord, CredentialRecord,
    DeletedPartition, GatewayRecord, GroupRecord, IntentRecord, Mechanism, PartitionRecord, QuotaFor, QuotaRecord,
    SessionRecord, TopicDefaults, TopicRecord, UserRecord,
};
use crate::rights::{Acl, Rules};
use crate::settings::EffectiveSettings;
use crate::wire::{Canon, Wire};

/// Has a credential and is no user: see [`State::decoy`].
pub(crate) const NOBODY: &str = "";

/// The state machine. A clone shares all rows.
#[derive(Clone, Debug, Default)]
pub struct State {
    revision: u64,
    wall: WallMs,
    /// Sum of the hashes of all rows; order does not matter, so it is kept in O(changed).
    sum: u64,
    /// Sum of the canonical lengths of all rows.
    weight: u64,
    cluster: Option<Arc<ClusterRecord>>,
    topics: BTreeMap<TopicId, Arc<TopicRecord>>,
    /// Derived from `topics`.
    names: BTreeMap<String, TopicId>,
    /// Derived from `topics`: deleted topics in their grace period. They are not in `names`.
    trashed: BTreeSet<TopicId>,
    /// Derived from `topics`: the state topic of each data topic that has one.
    followers: BTreeMap<TopicId, TopicId>,
    partitions: BTreeMap<PartitionId, Arc<PartitionRecord>>,
    segments: BTreeMap<SegmentId, Arc<ClosedSegment>>,
    /// Derived from `segments`: the rows of those that bookies have under another name, by that.
    rewritten: BTreeMap<SegmentId, SegmentId>,
    gateways: BTreeMap<GatewayId, Arc<GatewayRecord>>,
    bookies: BTreeMap<BookieId, Arc<BookieRecord>>,
    sessions: BTreeMap<SessionId, Arc<SessionRecord>>,
    intents: BTreeMap<(SegmentId, InstanceId), Arc<IntentRecord>>,
    deleted: BTreeMap<PartitionId, Arc<DeletedPartition>>,
    /// Those with settings of their own.
    groups: BTreeMap<String, Arc<GroupRecord>>,
    /// Of those gateways, and of all together, that have settings outside configuration files.
    brokers: BTreeMap<GatewayId, Arc<BrokerRecord>>,
    users: BTreeMap<String, Arc<UserRecord>>,
    credentials: BTreeMap<(String, Mechanism), Arc<CredentialRecord>>,
    acls: BTreeMap<Arc<Acl>, Arc<Acl>>,
    quotas: BTreeMap<QuotaFor, Arc<QuotaRecord>>,
    /// Derived from `acls`. Copied when it changes while a clone of the state lives.
    rules: Arc<Rules>,
    /// Sum of the hashes of users and rules: another one means that somebody's rights may be others.
    rights_sum: u64,
    /// Derived from `deleted`.
    deleted_topics: BTreeSet<(TopicId, PartitionId)>,
    indexes: indexes::Indexes,
}

/// A delta does not follow this state: fetch a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("delta {found} does not follow revision {have}: take a snapshot and go on from there")]
pub struct GapInDeltas {
    pub have: u64,
    pub found: u64,
}

impl State {
    /// Applied batches so far. 0 = nothing was ever applied.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The state machine's clock: the largest leader time applied so far.
    pub fn wall(&self) -> WallMs {
        self.wall
    }

    /// Of all rows, whatever their order and however many batches made them.
    pub fn rows_hash(&self) -> u64 {
        self.sum
    }

    /// Bytes that the rows come to in their canonical form: what memory and snapshot grow with.
    pub fn accounted_bytes(&self) -> u64 {
        self.weight
    }

    /// None before `InitCluster`.
    pub fn cluster(&self) -> Option<&Arc<ClusterRecord>> {
        self.cluster.as_ref()
    }

    /// Whether `cluster.version` enables a [feature](crate::feature).
    pub fn supports(&self, feature: u32) -> bool {
        self.cluster().is_some_and(|cluster| cluster.version >= feature)
    }

    /// Also a deleted topic in its grace period. For requests of clients use [`State::live_topic`].
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicRecord>> {
        self.topics.get(&id)
    }

    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<TopicRecord>> {
        self.names.get(name).and_then(|id| self.topics.get(id))
    }

    /// Deleted topics in their grace period, in order of ids.
    pub fn trashed_topics(&self) -> impl Iterator<Item = &Arc<TopicRecord>> {
        self.trashed.iter().filter_map(|id| self.topics.get(id))
    }

    /// In order of names, without deleted topics.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicRecord>> {
        self.names.values().filter_map(|id| self.topics.get(id))
    }

    /// See [`crate::queues`].
    pub fn state_topic(&self, data: TopicId) -> Option<&Arc<TopicRecord>> {
        self.topics.get(self.followers.get(&data)?)
    }

    pub fn state_topics(&self) -> impl Iterator<Item = &Arc<TopicRecord>> {
        self.followers.values().filter_map(|id| self.topics.get(id))
    }

    /// None: the group has no settings of its own.
    pub fn group(&self, name: &str) -> Option<&Arc<GroupRecord>> {
        self.groups.get(name)
    }

    /// Those with settings of their own, in order of names.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = &Arc<GroupRecord>> {
        self.groups.values()
    }

    /// None: there are no settings of this gateway, or of [`CLUSTER_WIDE`].
    pub fn broker(&self, gateway: GatewayId) -> Option<&Arc<BrokerRecord>> {
        self.brokers.get(&gateway)
    }

    /// Settings of gateways, and of all: those that there are.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &Arc<BrokerRecord>> {
        self.brokers.values()
    }

    pub fn user(&self, name: &str) -> Option<&Arc<UserRecord>> {
        self.users.get(name)
    }

    /// In order of names, without deleted users.
    pub fn users(&self) -> impl Iterator<Item = &Arc<UserRecord>> {
        self.user_rows().filter(|user| !user.deleted)
    }

    /// Including the tombstones of deleted users, which [`State::user`] returns too.
    pub fn user_rows(&self) -> impl ExactSizeIterator<Item = &Arc<UserRecord>> {
        self.users.values()
    }

    /// What proves the user's password.
    pub fn credentials(&self, user: &str) -> impl Iterator<Item = &Arc<CredentialRecord>> {
        let (first, last) = (Mechanism::ScramSha256, Mechanism::ScramSha512);
        self.credentials.range((user.to_owned(), first)..=(user.to_owned(), last)).map(|(_, row)| row)
    }

    /// Of which gateways make what unknown users seem to have. None: there was no user yet.
    pub fn decoy(&self) -> Option<&[u8]> {
        self.credentials(NOBODY).next().map(|row| row.salt.0.as_slice())
    }

    pub fn acls(&self) -> impl ExactSizeIterator<Item = &Arc<Acl>> {
        self.acls.values()
    }

    /// Of all users and rules. While it stays, so do all decisions.
    pub fn rights_hash(&self) -> u64 {
        self.rights_sum
    }

    pub fn quotas(&self) -> impl ExactSizeIterator<Item = &Arc<QuotaRecord>> {
        self.quotas.values()
    }

    pub(crate) fn quota_rows(&self) -> &BTreeMap<QuotaFor, Arc<QuotaRecord>> {
        &self.quotas
    }

    pub(crate) fn has_acl(&self, acl: &Acl) -> bool {
        self.acls.contains_key(acl)
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.rules
    }

    /// What a topic has where it chose nothing: what the cluster has, unless it is the cluster's own.
    pub fn topic_defaults(&self, topic: &TopicRecord) -> &TopicDefaults {
        let row = self.brokers.get(&CLUSTER_WIDE).filter(|_| !topic.internal);
        row.map_or(&TopicDefaults::NONE, |row| &row.defaults)
    }

    /// What a topic has, with all defaults.
    pub fn effective(&self, topic: &TopicRecord) -> EffectiveSettings {
        self.effective_under::<AllRules>(topic)
    }

    pub fn partition(&self, id: PartitionId) -> Option<&Arc<PartitionRecord>> {
        self.partitions.get(&id)
    }

    pub fn partition_of(&self, topic: &str, index: u32) -> Option<&Arc<PartitionRecord>> {
        let id = self.topic_by_name(topic)?.partitions.get(usize::try_from(index).ok()?)?;
        self.partitions.get(id)
    }

    pub fn partitions(&self) -> impl ExactSizeIterator<Item = &Arc<PartitionRecord>> {
        self.partitions.values()
    }

    /// Those from `id` on, for whoever looks at all of them in pieces.
    pub fn partitions_from(&self, id: PartitionId) -> impl Iterator<Item = &Arc<PartitionRecord>> {
        self.partitions.range(id..).map(|(_, partition)| partition)
    }

    /// The rows of a partition, oldest first: only the newest of its closed segments, since the manifest has the others. For
    /// lookups by offset, time or size use [`State::index`] and [`State::stored`].
    pub fn chain(&self, partition: PartitionId) -> impl DoubleEndedIterator<Item = &Arc<ClosedSegment>> {
        self.segments.range(span(partition)).map(|(_, segment)| segment)
    }

    /// The bookies of the open segment, or else of the newest row. The next segment usually has the same.
    pub fn newest_bookies(&self, partition: PartitionId) -> impl Iterator<Item = &BookieRecord> {
        let open = self.partition(partition).and_then(|record| Some(&record.open.as_ref()?.members));
        let members = open.or_else(|| Some(&self.chain(partition).next_back()?.members));
        members.into_iter().flatten().filter_map(|member| Some(&**self.bookie(member.bookie)?))
    }

    /// A closed segment.
    pub fn segment(&self, id: SegmentId) -> Option<&Arc<ClosedSegment>> {
        self.segments.get(&id)
    }

    /// The closed segment that bookies have under this name.
    pub fn stored_as(&self, stored: SegmentId) -> Option<&Arc<ClosedSegment>> {
        let row = self.rewritten.get(&stored).copied().unwrap_or(stored);
        self.segment(row).filter(|segment| segment.stored() == stored)
    }

    pub fn segments(&self) -> impl ExactSizeIterator<Item = &Arc<ClosedSegment>> {
        self.segments.values()
    }

    /// Those from `id` on, likewise.
    pub fn segments_from(&self, id: SegmentId) -> impl Iterator<Item = &Arc<ClosedSegment>> {
        self.segments.range(id..).map(|(_, segment)| segment)
    }

    pub fn gateway(&self, id: GatewayId) -> Option<&Arc<GatewayRecord>> {
        self.gateways.get(&id)
    }

    pub fn gateway_by_name(&self, name: &str) -> Option<&Arc<GatewayRecord>> {
        self.gateways.values().find(|gateway| gateway.name == name)
    }

    pub fn gateways(&self) -> impl ExactSizeIterator<Item = &Arc<GatewayRecord>> {
        self.gateways.values()
    }

    pub fn bookie(&self, id: BookieId) -> Option<&Arc<BookieRecord>> {
        self.bookies.get(&id).filter(|bookie| !bookie.is_forgotten())
    }

    pub fn bookie_by_name(&self, name: &str) -> Option<&Arc<BookieRecord>> {
        self.bookies().find(|bookie| bookie.name == name)
    }

    pub fn bookies(&self) -> impl Iterator<Item = &Arc<BookieRecord>> {
        self.bookies.values().filter(|bookie| !bookie.is_forgotten())
    }

    /// Those that were forgotten too: their data may not come back under any name (R11).
    pub fn all_bookies_ever(&self) -> impl Iterator<Item = &Arc<BookieRecord>> {
        self.bookies.values()
    }

    pub fn session(&self, id: SessionId) -> Option<&Arc<SessionRecord>> {
        self.sessions.get(&id)
    }

    pub fn sessions(&self) -> impl ExactSizeIterator<Item = &Arc<SessionRecord>> {
        self.sessions.values()
    }

    pub fn intents(&self) -> impl ExactSizeIterator<Item = &Arc<IntentRecord>> {
        self.intents.values()
    }

    /// The intent for this copy, if it has not run out.
    pub fn live_intent(&self, segment: SegmentId, instance: InstanceId) -> Option<&Arc<IntentRecord>> {
        self.intents.get(&(segment, instance)).filter(|intent| intent.expires > self.wall)
    }

    pub(crate) fn intents_of(&self, partition: PartitionId) -> impl Iterator<Item = &Arc<IntentRecord>> {
        let (first, last) = span(partition).into_inner();
        let range = (first, InstanceId::NIL)..=(last, InstanceId([0xff; 16]));
        self.intents.range(range).map(|(_, intent)| intent)
    }

    pub fn deleted(&self, partition: PartitionId) -> Option<&Arc<DeletedPartition>> {
        self.deleted.get(&partition)
    }

    pub fn deleted_partitions(&self) -> impl ExactSizeIterator<Item = &Arc<DeletedPartition>> {
        self.deleted.values()
    }

    /// True for at least a week after a purge, so that a delayed command cannot create the topic again.
    pub fn topic_was_deleted(&self, id: TopicId) -> bool {
        self.deleted_topics.range((id, PartitionId(0))..).next().is_some_and(|(topic, _)| *topic == id)
    }

    /// True while the partition's owner has a session. Without: it waits for an `Assign`.
    pub fn has_live_owner(&self, partition: &PartitionRecord) -> bool {
        partition.owner.as_ref().is_some_and(|owner| self.sessions.contains_key(&owner.session))
    }

    /// Bookies whose data can be counted on: every state but LOST.
    pub fn registered_bookies(&self) -> usize {
        self.bookies.values().filter(|bookie| bookie.state != BookieState::Lost).count()
    }

    /// The bookie that a member names, if the name still stands for the same data.
    pub fn member(&self, member: Member) -> Option<&Arc<BookieRecord>> {
        let bookie = self.bookies.get(&member.bookie)?;
        (bookie.instance == member.instance && bookie.state != BookieState::Lost).then_some(bookie)
    }

    /// Equal on all voters that applied the same commands.
    pub fn state_hash(&self) -> u64 {
        let mut canon = Canon::default();
        for word in [self.sum, self.revision, self.wall.0 as u64] {
            canon.word(word);
        }
        canon.finish()
    }

    /// A copy made of all rows of another state.
    pub fn from_rows(revision: u64, wall: WallMs, rows: impl IntoIterator<Item = Change>) -> Self {
        let mut state = Self::default();
        rows.into_iter().for_each(|row| state.put(&row));
        state.advance(revision, wall);
        state
    }

    /// For whoever may not know what proves passwords: bookies' disks and buckets are read by many.
    pub fn without_credentials(mut self) -> Self {
        let keys: Vec<(String, Mechanism)> = self.credentials.keys().cloned().collect();
        let gone = keys.into_iter().map(|(user, mechanism)| CredentialKey { user, mechanism });
        gone.for_each(|key| self.put(&Change::CredentialGone(key)));
        self
    }

    /// Brings a copy one step on.
    pub fn replay(&mut self, delta: &Delta) -> Result<(), GapInDeltas> {
        if delta.revision != self.revision + 1 {
            return Err(GapInDeltas { have: self.revision, found: delta.revision });
        }
        delta.changes.iter().for_each(|change| self.put(change));
        self.advance(delta.revision, delta.wall);
        Ok(())
    }

    /// Every row as a change. Cluster first, otherwise in the order of keys.
    pub fn rows(&self) -> impl Iterator<Item = Change> {
        let cluster = self.cluster.iter().cloned().map(Change::Cluster);
        let topics = self.topics.values().cloned().map(Change::Topic);
        let partitions = self.partitions.values().cloned().map(Change::Partition);
        let segments = self.segments.values().cloned().map(Change::Segment);
        let gateways = self.gateways.values().cloned().map(Change::Gateway);
        let bookies = self.bookies.values().cloned().map(Change::Bookie);
        let sessions = self.sessions.values().cloned().map(Change::Session);
        let intents = self.intents.values().cloned().map(Change::Intent);
        let deleted = self.deleted.values().cloned().map(Change::Deleted);
        let groups = self.groups.values().cloned().map(Change::Group);
        let brokers = self.brokers.values().cloned().map(Change::Broker);
        let users = self.users.values().cloned().map(Change::User);
        let credentials = self.credentials.values().cloned().map(Change::Credential);
        let acls = self.acls.values().cloned().map(Change::Acl);
        let quotas = self.quotas.values().cloned().map(Change::Quota);
        cluster
            .chain(topics)
            .chain(partitions)
            .chain(segments)
            .chain(gateways)
            .chain(bookies)
            .chain(sessions)
            .chain(intents)
            .chain(deleted)
            .chain(groups)
            .chain(brokers)
            .chain(users)
            .chain(credentials)
            .chain(acls)
            .chain(quotas)
    }

    /// Moves revision and clock. The clock never falls.
    pub(crate) fn advance(&mut self, revision: u64, wall: WallMs) {
        self.revision = revision;
        self.wall = self.wall.max(wall);
    }

    pub(crate) fn put(&mut self, change: &Change) {
        let before = self.sum;
        let (topic, partition) =
            (|id| self.topics.get(id).map(Arc::as_ref), |id| self.partitions.get(id).map(Arc::as_ref));
        match change {
            Change::Topic(row) => self.indexes.topic(topic(&row.id), Some(row)),
            Change::TopicGone(key) => self.indexes.topic(topic(&key.id), None),
            Change::Partition(row) => self.indexes.partition(partition(&row.id), Some(row)),
            Change::PartitionGone(key) => self.indexes.partition(partition(&key.id), None),
            Change::Segment(row) => self.indexes.segment(row.segment, Some(row)),
            Change::SegmentGone(key) => self.indexes.segment(key.id, None),
            _ => {}
        }
        self.put_row(change);
        if matches!(change, Change::User(_) | Change::UserGone(_) | Change::Acl(_) | Change::AclGone(_)) {
            self.rights_sum = self.rights_sum.wrapping_add(self.sum.wrapping_sub(before));
        }
    }

    /// The name of a deleted topic can belong to another topic.
    fn unindex_topic(&mut self, old: &TopicRecord) {
        if let Some(follows) = &old.follows {
            self.followers.remove(&follows.topic);
        }
        if !self.trashed.remove(&old.id) {
            self.names.remove(&old.name);
        }
    }

    fn put_row(&mut self, change: &Change) {
        let sum = &mut (&mut self.sum, &mut self.weight);
        match change {
            Change::Cluster(row) => {
                let old = self.cluster.replace(row.clone());
                swap(sum, 1, old.as_ref(), Some(row));
            }
            Change::Topic(row) => {
                if let Some(old) = put_row(sum, 2, &mut self.topics, row.id, row) {
                    self.unindex_topic(&old);
                }
                self.followers.extend(row.follows.iter().map(|follows| (follows.topic, row.id)));
                match row.trashed {
                    None => _ = self.names.insert(row.name.clone(), row.id),
                    Some(_) => _ = self.trashed.insert(row.id),
                }
            }
            Change::TopicGone(key) => {
                if let Some(old) = drop_row(sum, 2, &mut self.topics, &key.id) {
                    self.unindex_topic(&old);
                }
            }
            Change::Partition(row) => drop(put_row(sum, 3, &mut self.partitions, row.id, row)),
            Change::PartitionGone(key) => drop(drop_row(sum, 3, &mut self.partitions, &key.id)),
            Change::Segment(row) => {
                if let Some(old) = put_row(sum, 4, &mut self.segments, row.segment, row) {
                    self.rewritten.remove(&old.stored());
                }
                if row.rewritten.is_some() {
                    self.rewritten.insert(row.stored(), row.segment);
                }
            }
            Change::SegmentGone(key) => {
                if let Some(old) = drop_row(sum, 4, &mut self.segments, &key.id) {
                    self.rewritten.remove(&old.stored());
                }
            }
            Change::Gateway(row) => drop(put_row(sum, 5, &mut self.gateways, row.id, row)),
            Change::GatewayGone(key) => drop(drop_row(sum, 5, &mut self.gateways, &key.id)),
            Change::Bookie(row) => drop(put_row(sum, 6, &mut self.bookies, row.id, row)),
            Change::BookieGone(key) => drop(drop_row(sum, 6, &mut self.bookies, &key.id)),
            Change::Session(row) => drop(put_row(sum, 7, &mut self.sessions, row.id, row)),
            Change::SessionGone(key) => drop(drop_row(sum, 7, &mut self.sessions, &key.id)),
            Change::Intent(row) => {
                drop(put_row(sum, 8, &mut self.intents, (row.segment, row.member.instance), row));
            }
            Change::IntentGone(key) => drop(drop_row(sum, 8, &mut self.intents, &(key.segment, key.instance))),
            Change::Deleted(row) => {
                drop(put_row(sum, 9, &mut self.deleted, row.id, row));
                self.deleted_topics.insert((row.topic, row.id));
            }
            Change::DeletedGone(key) => {
                if let Some(old) = drop_row(sum, 9, &mut self.deleted, &key.id) {
                    self.deleted_topics.remove(&(old.topic, old.id));
                }
            }
            Change::Group(row) => drop(put_row(sum, 10, &mut self.groups, row.name.clone(), row)),
            Change::GroupGone(key) => drop(drop_row(sum, 10, &mut self.groups, &key.name)),
            Change::Broker(row) => drop(put_row(sum, 11, &mut self.brokers, row.gateway, row)),
            Change::BrokerGone(key) => drop(drop_row(sum, 11, &mut self.brokers, &key.gateway)),
            Change::User(row) => drop(put_row(sum, 12, &mut self.users, row.name.clone(), row)),
            Change::UserGone(key) => drop(drop_row(sum, 12, &mut self.users, &key.name)),
            Change::Credential(row) => {
                drop(put_row(sum, 13, &mut self.credentials, (row.user.clone(), row.mechanism), row));
            }
            Change::CredentialGone(key) => {
                drop(drop_row(sum, 13, &mut self.credentials, &(key.user.clone(), key.mechanism)));
            }
            Change::Acl(row) => {
                if put_row(sum, 14, &mut self.acls, row.clone(), row).is_none() {
                    Arc::make_mut(&mut self.rules).insert(row.clone());
                }
            }
            Change::Quota(row) => drop(put_row(sum, 15, &mut self.quotas, row.whom.clone(), row)),
            Change::QuotaGone(key) => drop(drop_row(sum, 15, &mut self.quotas, &key.whom)),
            Change::AclGone(key) => {
                if drop_row(sum, 14, &mut self.acls, &key.acl).is_some() {
                    Arc::make_mut(&mut self.rules).remove(&key.acl);
                }
            }
        }
    }
}

fn span(partition: PartitionId) -> RangeInclusive<SegmentId> {
    SegmentId { partition, n: 0 }..=SegmentId { partition, n: u64::MAX }
}

fn put_row<K: Ord, T: Wire>(
    sum: &mut Sums<'_>,
    table: u64,
    rows: &mut BTreeMap<K, Arc<T>>,
    key: K,
    row: &Arc<T>,
) -> Option<Arc<T>> {
    let old = rows.insert(key, row.clone());
    swap(sum, table, old.as_ref(), Some(row));
    old
}

fn drop_row<K: Ord, T: Wire>(
    sum: &mut Sums<'_>,
    table: u64,
    rows: &mut BTreeMap<K, Arc<T>>,
    key: &K,
) -> Option<Arc<T>> {
    let old = rows.remove(key);
    swap(sum, table, old.as_ref(), None);
    old
}

/// Hashes and lengths of all rows.
type Sums<'a> = (&'a mut u64, &'a mut u64);

/// Takes the old row out of the sums and puts the new one in.
fn swap<T: Wire>(sums: &mut Sums<'_>, table: u64, old: Option<&Arc<T>>, new: Option<&Arc<T>>) {
    let measure = |row: Option<&Arc<T>>| {
        let Some(row) = row else { return (0, 0) };
        let mut canon = Canon::default();
        canon.word(table);
        row.digest(&mut canon);
        (canon.finish(), canon.len() as u64)
    };
    let ((old_hash, old_len), (new_hash, new_len)) = (measure(old), measure(new));
    *sums.0 = sums.0.wrapping_sub(old_hash).wrapping_add(new_hash);
    *sums.1 = sums.1.wrapping_sub(old_len).wrapping_add(new_len);
}
