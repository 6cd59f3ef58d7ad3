//! Mirror topics: read-only copies of a topic in another cluster, with the same offsets.
//!
//! ```text
//!   ordinary ──► Following ◄──► Promoting ──► Promoted ◄──► ReadOnly
//!                    └──────── failover ─────────▲
//! ```
//! From every state a topic can also return to `Following`, or become an ordinary topic. Each partition has a copy of the state, so
//! that its leader learns epoch and state together.

use std::sync::Arc;

use esker_types::{Epoch, Offset, PartitionId, TopicId, WallMs};

use crate::command::CreateTopic;
use crate::records::{PartitionRecord, TopicRecord};

/// Bytes of a source's cluster id.
pub const SOURCE_CLUSTER_MAX: usize = 255;

crate::codes! {
    pub enum MirrorState {
        /// Accepts the mirror and rejects producers.
        #[default]
        Following = 0,
        /// Accepts the mirror; producers retry.
        Promoting = 1,
        /// Accepts producers, in each partition that has `mirrored_to`.
        Promoted = 2,
        /// Was promoted, and accepts no writer.
        ReadOnly = 3,
    }
}

crate::messages! {
    /// The topic that a mirror copies.
    pub struct MirrorSource {
        1 cluster: String = [string],
        2 topic: Option<TopicId> = [bytes = "vec", optional],
    }

    pub struct TopicMirror {
        1 state: MirrorState = [uint32],
        2 source: MirrorSource = [message, required],
        /// When the topic entered the state.
        3 since: WallMs = [int64],
        /// The topic keeps the records that its source deletes: no mirror may raise its log start.
        105 archive: bool = [bool],
    }

    pub struct PartitionMirror {
        1 state: MirrorState = [uint32],
        /// Metadata revision at which the partition last stopped accepting the mirror; 0 while it accepts it.
        2 promotion: u64 = [uint64],
        /// Where the mirrored records end, exclusive. The leader records it after a promotion, before it accepts a producer (M4).
        3 mirrored_to: Option<Offset> = [int64, optional],
        /// A copy of [`TopicMirror::archive`].
        105 archive: bool = [bool],
        106 timers: Option<Arc<TimersDone>> = [message, optional],
    }

    /// Records of a timer topic's partition that need no forwarding any more. Others may need none either.
    pub struct TimersDone {
        1 index: u32 = [uint32],
        /// All records below this offset.
        2 start: Offset = [int64],
        /// Below this offset, the records that are not prepared and have a fixed time before `due_before`.
        3 next: Offset = [int64],
        4 due_before: i64 = [int64],
    }

    /// From a mirror that has copied these timers, and the records that its source forwarded for them (R91).
    pub struct NoteTimers {
        1 topic: TopicId = [bytes = "vec"],
        2 partitions: Vec<TimersDone> = [message, repeated],
    }

    /// Creates a topic that never accepts a producer before it follows its source.
    pub struct CreateMirror {
        1 topic: CreateTopic = [message, required],
        2 source: MirrorSource = [message, required],
        105 archive: bool = [bool],
    }

    /// Changes the state of all these topics, or of none.
    pub struct SetMirror {
        1 changes: Vec<MirrorChange> = [message, repeated],
        2 validate_only: bool = [bool],
    }

    /// None as a state: an ordinary topic. A change that was applied already is accepted and changes nothing.
    pub struct MirrorChange {
        1 topic: TopicId = [bytes = "vec"],
        2 from: Option<MirrorState> = [uint32, optional],
        3 to: Option<MirrorState> = [uint32, optional],
        /// None: the source stays.
        4 source: Option<MirrorSource> = [message, optional],
        /// None: [`TopicMirror::archive`] stays.
        105 archive: Option<bool> = [bool, optional],
    }

    /// From the leader of a promoted partition that has no mirrored batch in flight.
    pub struct NoteMirrored {
        1 partition: PartitionId = [uint64],
        2 epoch: Epoch = [uint32],
        /// [`PartitionMirror::promotion`]: a delayed command must not apply to a later promotion.
        3 promotion: u64 = [uint64],
        4 end: Offset = [int64],
    }
}

impl MirrorState {
    pub fn accepts_mirror(self) -> bool {
        matches!(self, Self::Following | Self::Promoting)
    }

    /// The name in messages.
    pub fn name(state: Option<Self>) -> &'static str {
        match state {
            None => "not a mirror",
            Some(Self::Following) => "following",
            Some(Self::Promoting) => "promoting",
            Some(Self::Promoted) => "promoted",
            Some(Self::ReadOnly) => "read-only",
        }
    }
}

impl TopicRecord {
    /// Whether the source of this mirror decides which records are deleted.
    pub fn follows_log_start(&self) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| mirror.state.accepts_mirror() && !mirror.archive)
    }
}

impl PartitionRecord {
    pub fn mirror_state(&self) -> Option<MirrorState> {
        self.mirror.as_ref().map(|mirror| mirror.state)
    }

    pub fn is_archive(&self) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| mirror.archive)
    }

    pub fn mirrored_to(&self) -> Option<Offset> {
        self.mirror.as_ref()?.mirrored_to
    }

    pub fn accepts_producers(&self) -> bool {
        self.mirror.as_ref().is_none_or(|mirror| mirror.state == MirrorState::Promoted && mirror.mirrored_to.is_some())
    }
}
