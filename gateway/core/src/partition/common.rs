//! What every stage of a partition's life shares: who we are, what metadata says, and the way out for effects.

use std::collections::VecDeque;
use std::sync::Arc;

use esker_bookie_core::owner::SegmentSpec;
use esker_bookie_core::recovery::ReadRequest;
use esker_metadata_core::{ClosedSegment, Command, LastClosed, OpenSegment, PartitionInfo, PartitionRecord};
use esker_types::{
    BookieId, Epoch, ErrorCode, GatewayId, Offset, PartitionId, Quorum, Rule, Rules, SegmentId, SessionId, Zones,
};

use super::config::Config;
use super::event::{Completed, Effect, Event, Refusal, Settings, Tag, Ticket};

pub(super) struct Common {
    pub id: PartitionId,
    pub gateway: GatewayId,
    pub session: SessionId,
    pub config: Config,
    pub settings: Settings,
    pub zones: Arc<Zones>,
    /// Retention deletes only below it.
    pub retention_floor: Offset,
    started_upto: u64,
    revision: u64,
    info: Option<PartitionInfo>,
    out: VecDeque<Effect>,
    next_tag: Tag,
}

impl Common {
    pub fn new(
        id: PartitionId,
        (gateway, session): (GatewayId, SessionId),
        config: Config,
        settings: Settings,
        started_upto: u64,
    ) -> Self {
        let (out, zones) = (VecDeque::new(), Arc::default());
        Self {
            id,
            gateway,
            session,
            config,
            settings,
            zones,
            retention_floor: Offset::MAX,
            started_upto,
            revision: 0,
            info: None,
            out,
            next_tag: 1,
        }
    }

    /// Takes news of the partition. False: it is older than what is known, or of another one.
    pub fn learn(&mut self, revision: u64, info: PartitionInfo) -> bool {
        let is_news = revision >= self.revision && info.record.id == self.id;
        if is_news {
            (self.revision, self.info) = (revision, Some(info));
        }
        is_news
    }

    pub fn info(&self) -> Option<&PartitionInfo> {
        self.info.as_ref()
    }

    pub fn record(&self) -> Option<&Arc<PartitionRecord>> {
        self.info.as_ref().map(|info| &info.record)
    }

    pub fn last(&self) -> Option<LastClosed> {
        self.record()?.last.clone()
    }

    /// The newest closed segment, which still has its row: tails are never trimmed.
    pub fn closed_tail(&self) -> Option<&Arc<ClosedSegment>> {
        let info = self.info.as_ref()?;
        let last = info.record.last.as_ref()?;
        info.chain.last().filter(|closed| closed.segment.n == last.n)
    }

    pub fn spec(&self, open: &OpenSegment) -> SegmentSpec {
        SegmentSpec {
            segment: SegmentId { partition: self.id, n: open.n },
            seg_epoch: open.seg_epoch,
            quorum: open.quorum,
            members: open.members.clone(),
            base_offset: open.base_offset,
        }
    }

    /// The members of a segment that is not degraded.
    pub fn full_width(&self) -> u8 {
        self.zones.width(self.settings.quorum)
    }

    /// Highest segment that this process ever began to write.
    pub fn started_upto(&self) -> u64 {
        self.started_upto
    }

    /// R6: the record names our session and epoch, and this process never began to write the segment before.
    pub fn may_start<R: Rules>(&self, open: &OpenSegment, epoch: Epoch) -> bool {
        let own = open.session == self.session && open.n > self.started_upto;
        open.seg_epoch == epoch && (own || !R::holds(Rule::OwnStartOnly))
    }

    /// From now on nobody in this process may start it.
    pub fn note_start(&mut self, n: u64) {
        self.started_upto = self.started_upto.max(n);
    }

    /// 0 to 99, another number for each partition and segment: for what should not happen everywhere at once.
    pub fn spread(&self, n: u64) -> u64 {
        (self.id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ n) % 100
    }
}

/// Questions and answers to the shell.
impl Common {
    pub fn poll(&mut self) -> Option<Effect> {
        self.out.pop_front()
    }

    pub fn emit(&mut self, effect: Effect) {
        self.out.push_back(effect);
    }

    pub fn propose(&mut self, command: Command) -> Tag {
        self.ask(|tag| Effect::Propose { tag, command })
    }

    pub fn read_record(&mut self) -> Tag {
        self.ask(|tag| Effect::ReadRecord { tag })
    }

    pub fn pick_members(&mut self, wanted: Quorum, exclude: Vec<BookieId>) -> Tag {
        self.ask(|tag| Effect::PickMembers { tag, wanted, exclude })
    }

    pub fn read_entries(&mut self, segment: SegmentId, request: ReadRequest) -> Tag {
        let ReadRequest { member, from, to } = request;
        let bytes_max = self.config.read_bytes;
        self.ask(|tag| Effect::ReadEntries { tag, member, segment, from, to, bytes_max })
    }

    pub fn ask(&mut self, effect: impl FnOnce(Tag) -> Effect) -> Tag {
        let tag = self.next_tag;
        self.next_tag += 1;
        self.emit(effect(tag));
        tag
    }

    pub fn complete(&mut self, ticket: Ticket, base_offset: i64, duplicate: bool) {
        self.emit(Effect::Complete { ticket, result: Ok(Completed { base_offset, duplicate }) });
    }

    pub fn refuse(&mut self, ticket: Ticket, code: ErrorCode, reason: String) {
        self.emit(Effect::Complete { ticket, result: Err(Refusal { code, reason }) });
    }

    /// For a stage that does not serve clients: their requests get an answer all the same, the rest is of no interest.
    pub fn turn_away(&mut self, event: Event, code: ErrorCode, why: &str) {
        match event {
            Event::Append { ticket, .. }
            | Event::MirrorAppend { ticket, .. }
            | Event::EndTransaction { ticket, .. }
            | Event::DeleteRecords { ticket, .. }
            | Event::ForceClose { ticket, .. } => {
                self.refuse(ticket, code, format!("partition {} {why}", self.id));
            }
            Event::Drain => self.emit(Effect::Drained),
            _ => {}
        }
    }
}
