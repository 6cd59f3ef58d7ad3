use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};

use super::coordinator::Coordinator;
use super::group::{Group, Kind};
use super::out::Out;
use super::record::Key;
use crate::machine::PIECE;

impl Coordinator {
    /// Begins a snapshot if it is time, writes the next piece, or ends it.
    pub(super) fn snapshot_step(&mut self) {
        let is_due = self.out.since_snapshot > self.config.snapshot_bytes.max(2 * self.bytes);
        let (groups, bytes, pending) = (&mut self.groups, &mut self.bytes, &self.pending);
        self.snapshot.step(
            &mut self.out,
            is_due,
            || Key::Barrier.alone(),
            |out, done| {
                let last = write_groups(groups, bytes, out, done.as_ref());
                if last.is_none() {
                    pending.store_all(out);
                }
                last
            },
        );
    }
}

/// Writes about one piece of groups, those behind `done`. None: that was the last.
fn write_groups(
    groups: &mut BTreeMap<String, Group>,
    bytes: &mut usize,
    out: &mut Out,
    done: Option<&String>,
) -> Option<String> {
    let from = done.map_or(Unbounded, Excluded);
    let before = out.since_snapshot;
    let mut last = None;
    for (name, group) in groups.range_mut::<String, _>((from, Unbounded)) {
        if out.since_snapshot > before + PIECE {
            return last;
        }
        let size = group.bytes();
        match &mut group.kind {
            // One that was never stored has nothing that must outlive us.
            Kind::Classic(classic) if classic.stored => classic.store_all(out),
            Kind::Classic(_) => {}
            Kind::Consumer(consumer) => consumer.store_all(out),
            Kind::Share(share) => share.store_all(out),
        }
        // What was read may have had another size: a newer build wrote more, or less.
        *bytes = *bytes + group.bytes() - size;
        out.split(PIECE);
        group.offsets.store_all(name, out);
        last = Some(name.clone());
    }
    None
}
