//! The copy, compared with everything that the source ever had.

use std::collections::BTreeSet;
use std::ops::Range;

use esker_types::{Entry, EntryKind, Member, Offset, PartitionId, Rules, SegmentId};

use super::source::{Outcome, Written};
use crate::client::records_of;
use crate::world::World;

impl<R: Rules> World<R> {
    pub fn check_mirror(&mut self) {
        if let Err((rule, text)) = self.compare() {
            self.oracle.fail(rule, text);
        }
    }

    fn compare(&self) -> Result<(), (&'static str, String)> {
        let Some(record) = self.record(self.partitions[0]) else { return Ok(()) };
        let mirrored_to = record.mirrored_to().ok_or(("M4", "the leader recorded no end".to_owned()))?;
        let entries = self.read_mirror_log(record.id, record.log_start..record.next_offset);
        let entries = entries.ok_or(("I10", "the mirror's log cannot be read".to_owned()))?;
        let (source, mut copied) = (&self.mirror.source, BTreeSet::new());
        for entry in &entries {
            let (origin, base) = (entry.header.origin, entry.header.base_offset);
            if origin.is_foreign() != (base < mirrored_to) {
                return Err(("M4", format!("an entry at {base} is {origin:?}, and the mirror ends at {mirrored_to}")));
            }
            for (offset, value) in records_of(entry) {
                let Some(written) = source.written.get(&value) else { continue };
                let outcome = if origin.is_aborted() { Outcome::Aborted } else { Outcome::Committed };
                if (offset, outcome) != (written.offset, written.outcome) {
                    return Err(("M2", format!("offset {offset} is {outcome:?}; the source has {written:?}")));
                }
                copied.insert(value);
            }
        }
        let any_copied = |is: fn(&Written) -> bool| copied.iter().any(|value| is(&source.written[value]));
        let has_truncated = any_copied(|written| written.truncated);
        if has_truncated && any_copied(|written| written.is_rewritten) {
            return Err(("M6", "the copy has records from before and after a truncation".to_owned()));
        }
        if record.log_start > source.log_start || (self.mirror.keeps_history && record.log_start > 0) {
            return Err((
                "I11",
                format!("the log starts at {}, the source's at {}", record.log_start, source.log_start),
            ));
        }
        let is_missing = |(value, written): &(&_, &Written)| {
            // Readers are told of offsets that an operator declared lost, so those are no silent gap.
            let is_excused = written.removed || written.truncated || self.oracle.is_lost(record.id, written.offset);
            !copied.contains(*value) && !is_excused && !has_truncated
        };
        match source.written.iter().filter(is_missing).map(|(_, written)| written.offset).min() {
            Some(offset) if offset < mirrored_to => return Err(("M1", format!("offset {offset} became a gap"))),
            Some(offset) if self.mirror.is_planned => {
                return Err(("M5", format!("offset {offset} stayed at the source")));
            }
            _ => {}
        }
        let group = self.mirror.group;
        match group.mirrored.filter(|_| !group.is_local) {
            Some(offset) if group.has_moved => Err(("M7", format!("a group that has moved was reset to {offset}"))),
            Some(offset) if offset > mirrored_to => Err(("M7", format!("a group skips {mirrored_to} to {offset}"))),
            _ => Ok(()),
        }
    }

    /// The acked data entries that overlap `offsets`, from bookies. None: one of them cannot be read now.
    pub(super) fn read_mirror_log(&self, id: PartitionId, offsets: Range<Offset>) -> Option<Vec<Entry>> {
        let record = self.record(id)?;
        let closed = self.metadata.state.chain(id).filter(|row| row.end_offset > offsets.start);
        let closed = closed.map(|row| (row.segment, &row.holders, row.base_offset..row.end_offset));
        let open = record.open_id().zip(record.open.as_ref());
        let open = open.map(|(segment, open)| (segment, &open.members, open.base_offset..offsets.end));
        let mut entries = Vec::new();
        for (segment, members, range) in closed.chain(open) {
            let (mut number, mut at) = (0, range.start);
            while at < range.end.min(offsets.end) {
                let entry = self.read_from(members, segment, number)?;
                (number, at) = (number + 1, entry.header.end_offset());
                entries.extend((entry.header.kind == EntryKind::Data && at > offsets.start).then_some(entry));
            }
        }
        Some(entries)
    }

    fn read_from(&self, members: &[Member], segment: SegmentId, number: u64) -> Option<Entry> {
        members.iter().find_map(|member| self.read_own(self.bookie_of(*member)?, segment, number))
    }
}
