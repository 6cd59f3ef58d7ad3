//! Mirror topics, from `cluster.version` 10. An older gateway returns `UnknownOpcode`.

mod writer;

use esker_types::ErrorCode;
use esker_types::error::ErrorInfo;
use esker_types::opcode::client as op;
use esker_wire::native::{
    CreateMirror, CreatedTopic, Done, KeyValue, ListMirrors, ListedMirrors, MirrorChange, MirrorOffset, MirrorOffsets,
    MirrorOpen, MirrorPartition, MirrorSource, MirrorTopic, MirroredOffsets, PartitionName, SetMirror,
};

pub use self::writer::MirrorWriter;
use crate::admin::Admin;
use crate::call::Call;
use crate::error::Error;

/// Bytes of offsets after which a request ends: the gateway accepts 256 KiB.
const OFFSET_BYTES_MAX: usize = 192 << 10;
/// So many fit with the longest topic name.
const SHARE_OFFSETS_MAX: usize = 500;

impl Admin {
    /// Creates a topic that is a mirror of `source` from the start, in state `Following`. Requires Create and Alter.
    pub async fn create_mirror(
        &self,
        name: &str,
        partitions: u32,
        config: &[(&str, &str)],
        source: MirrorSource,
    ) -> Result<CreatedTopic, Error> {
        self.create_copy(name, partitions, config, source, false).await
    }

    /// Like [`Admin::create_mirror`], for a topic that keeps the records that its source deletes: see [`MirrorTopic::archive`].
    pub async fn create_archive(
        &self,
        name: &str,
        partitions: u32,
        config: &[(&str, &str)],
        source: MirrorSource,
    ) -> Result<CreatedTopic, Error> {
        self.create_copy(name, partitions, config, source, true).await
    }

    async fn create_copy(
        &self,
        name: &str,
        partitions: u32,
        config: &[(&str, &str)],
        source: MirrorSource,
        archive: bool,
    ) -> Result<CreatedTopic, Error> {
        let mut request = CreateMirror::default();
        request.archive = archive;
        (request.name, request.partitions, request.source) = (name.to_owned(), partitions, Some(source));
        request.settings = config.iter().map(|(key, value)| KeyValue::new(*key, *value)).collect();
        request.topic_id = self.client.random_id().to_vec();
        let created: CreatedTopic = self.any(Call::new("create mirror", op::CALL_CREATE_MIRROR, &request)).await?;
        self.client.cluster.seen(created.revision);
        Ok(created)
    }

    /// Atomically changes the mirror state of topics. Requires Alter on each. Leaders follow shortly afterwards: see
    /// [`Admin::describe_mirror`].
    ///
    /// # Errors
    /// `Precondition` if a topic is in another state than expected; `NewerVersion` before `cluster.version` 10.
    pub async fn set_mirror(&self, changes: Vec<MirrorChange>) -> Result<Done, Error> {
        self.change(set_mirror(changes, false)).await
    }

    /// Runs the checks of [`Admin::set_mirror`], including authorization, and changes nothing. Without changes it checks only
    /// that the cluster supports mirrors.
    pub async fn validate_set_mirror(&self, changes: Vec<MirrorChange>) -> Result<(), Error> {
        self.any::<Done>(set_mirror(changes, true)).await.map(drop)
    }

    /// The topics that are or were mirrors, in order of names. Lists only those that the client may describe.
    pub async fn list_mirrors(&self) -> Result<Vec<MirrorTopic>, Error> {
        let (mut request, mut topics) = (ListMirrors::default(), Vec::new());
        loop {
            let page: ListedMirrors = self.any(Call::new("list mirrors", op::CALL_LIST_MIRRORS, &request)).await?;
            let last = page.topics.last().filter(|_| page.more).map(|topic| topic.name.clone());
            topics.extend(page.topics);
            match last {
                Some(last) => request.after = last,
                None => return Ok(topics),
            }
        }
    }

    /// The mirror state of one topic. None: it is no mirror, or does not exist.
    pub async fn mirror(&self, topic: &str) -> Result<Option<MirrorTopic>, Error> {
        let mut request = ListMirrors::default();
        request.topic = topic.to_owned();
        let mut page: ListedMirrors = self.any(Call::new("list mirrors", op::CALL_LIST_MIRRORS, &request)).await?;
        Ok(page.topics.pop())
    }

    /// Asks a partition's leader for its state, its offsets and the mirror's last report. Requires Describe.
    pub async fn describe_mirror(&self, topic: &str, partition: u32) -> Result<MirrorPartition, Error> {
        let call = Call::new("describe mirror", op::CALL_DESCRIBE_MIRROR, &open(topic, &[], partition));
        self.client.cluster.call_owner(topic, partition, call).await
    }

    /// Copies offsets that `group` committed at the source. Requires Read on the group and on the topics, which must be mirrors.
    ///
    /// Returns for each offset the one that is stored, which is at most the end of the mirrored records; None if the group has
    /// committed an offset of its own for that partition, which stays.
    ///
    /// # Errors
    /// `GroupNotEmpty` while the group has members in this cluster.
    pub async fn mirror_offsets(&self, group: &str, offsets: Vec<MirrorOffset>) -> Result<Vec<Option<i64>>, Error> {
        Ok(self.send_offsets(group, offsets, None).await?.unwrap_or_default())
    }

    /// Like [`Admin::mirror_offsets`], but never replaces offsets that another copy read later at the source.
    ///
    /// Start with `version` 0, keep it for each group, and read `offsets` at the source after the previous call has returned.
    /// None: another copy may be newer. Read the source again, and repeat the call.
    pub async fn mirror_offsets_in_order(
        &self,
        group: &str,
        offsets: Vec<MirrorOffset>,
        version: &mut u64,
    ) -> Result<Option<Vec<Option<i64>>>, Error> {
        self.send_offsets(group, offsets, Some(version)).await
    }

    /// Creates or resets a share group without members, with its start offsets at the source. Requires Read on the group
    /// and on the topics, which must be mirrors. Returns the stored offsets, each at most the end of the mirrored records.
    pub async fn mirror_share_offsets(&self, group: &str, offsets: &[MirrorOffset]) -> Result<Vec<i64>, Error> {
        let mut stored = Vec::with_capacity(offsets.len());
        for part in offsets.chunks(SHARE_OFFSETS_MAX) {
            let mut request = MirrorOffsets::default();
            (request.group, request.share_offsets) = (group.to_owned(), part.to_vec());
            let call = Call::new("mirror share offsets", op::CALL_MIRROR_OFFSETS, &request);
            let response: MirroredOffsets = self.ask_coordinator_of(group, call).await?;
            if response.stored.is_empty() {
                let reason = "the gateway cannot move share groups: upgrade it";
                return Err(Error::Refused(ErrorInfo::new(ErrorCode::NewerVersion, reason).into()));
            }
            stored.extend(response.stored);
        }
        Ok(stored)
    }

    async fn send_offsets(
        &self,
        group: &str,
        offsets: Vec<MirrorOffset>,
        mut version: Option<&mut u64>,
    ) -> Result<Option<Vec<Option<i64>>>, Error> {
        let mut stored = Vec::with_capacity(offsets.len());
        let mut offsets = offsets.into_iter().peekable();
        while offsets.peek().is_some() {
            let (mut request, mut bytes) = (MirrorOffsets::default(), 0);
            (request.group, request.version) = (group.to_owned(), version.as_deref().copied());
            while let Some(offset) = offsets.next_if(|_| bytes < OFFSET_BYTES_MAX) {
                bytes += prost::Message::encoded_len(&offset) + 4;
                request.offsets.push(offset);
            }
            let call = Call::new("mirror offsets", op::CALL_MIRROR_OFFSETS, &request);
            let response: MirroredOffsets = self.ask_coordinator_of(group, call).await?;
            if let Some(version) = version.as_deref_mut() {
                *version = response.version;
            }
            if response.outdated {
                return Ok(None);
            }
            stored.extend(response.stored.into_iter().map(|offset| (offset >= 0).then_some(offset)));
        }
        Ok(Some(stored))
    }
}

fn set_mirror(changes: Vec<MirrorChange>, validate_only: bool) -> Call {
    let mut request = SetMirror::default();
    (request.changes, request.validate_only) = (changes, validate_only);
    Call::new("set mirror", op::CALL_SET_MIRROR, &request)
}

fn open(topic: &str, topic_id: &[u8], partition: u32) -> MirrorOpen {
    let mut open = MirrorOpen::default();
    open.partition = Some(PartitionName { topic: topic.to_owned(), topic_id: topic_id.to_vec(), partition });
    open
}
