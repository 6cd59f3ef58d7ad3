//! Users delete records: the log start is raised at once, the rest is retention's.

use esker_metadata_core::{Command, DeleteBegin};
use esker_types::{Epoch, ErrorCode, Offset, Rules};

use super::Active;
use crate::partition::common::Common;
use crate::partition::event::{ProposeOutcome, Tag, Ticket};

#[derive(Default)]
pub(super) struct Deletes {
    under_way: Vec<Deleting>,
    /// Raised by a command of ours; the record follows.
    log_start: Offset,
}

/// A `DeleteRecords` on its way.
struct Deleting {
    ticket: Ticket,
    tag: Tag,
    before: Offset,
}

impl Deletes {
    /// Whether they worked is for the next owner to know.
    pub fn fail(&mut self, common: &mut Common) {
        for Deleting { ticket, .. } in std::mem::take(&mut self.under_way) {
            let reason = format!("partition {} changed its leader while records were being deleted", common.id);
            common.refuse(ticket, ErrorCode::TimedOutUnknown, reason);
        }
    }
}

impl<R: Rules> Active<R> {
    pub fn log_start(&self, common: &Common) -> Offset {
        self.deletes.log_start.max(common.record().map_or(0, |record| record.log_start))
    }

    pub(super) fn delete_records(&mut self, common: &mut Common, ticket: Ticket, before: Offset) {
        let high_watermark = self.pipeline.high_watermark();
        if !(0..=high_watermark).contains(&before) {
            let reason = format!("offset {before} is not in [0, {high_watermark}]");
            return common.refuse(ticket, ErrorCode::OffsetOutOfRange, reason);
        }
        let log_start = self.log_start(common);
        if before <= log_start {
            return common.complete(ticket, log_start, true);
        }
        let tag = propose_log_start(common, self.epoch, before);
        self.deletes.under_way.push(Deleting { ticket, tag, before });
    }

    pub(super) fn on_delete_proposed(&mut self, common: &mut Common, tag: Tag, outcome: &ProposeOutcome) {
        let Some(index) = self.deletes.under_way.iter().position(|deleting| deleting.tag == tag) else { return };
        let Deleting { ticket, before, .. } = self.deletes.under_way.swap_remove(index);
        match outcome {
            ProposeOutcome::Applied { .. } => {
                self.deletes.log_start = self.deletes.log_start.max(before);
                common.complete(ticket, self.log_start(common), false);
            }
            ProposeOutcome::Rejected { code, reason } => common.refuse(ticket, *code, reason.clone()),
            ProposeOutcome::NotApplied => {
                common.refuse(
                    ticket,
                    ErrorCode::MetadataUnavailable,
                    "no leader of the metadata quorum responds".to_owned(),
                );
            }
            ProposeOutcome::Unknown => {
                common.refuse(
                    ticket,
                    ErrorCode::TimedOutUnknown,
                    "the metadata quorum did not respond in time".to_owned(),
                );
            }
        }
    }
}

/// Records below `log_start` are given up: readers are refused, and retention frees them a grace later (R16).
pub(super) fn propose_log_start(common: &mut Common, epoch: Epoch, log_start: Offset) -> Tag {
    common.propose(Command::from(DeleteBegin { partition: common.id, epoch, log_start }))
}
