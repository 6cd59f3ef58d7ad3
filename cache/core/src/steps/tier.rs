use std::marker::PhantomData;
use std::sync::Arc;

use esker_metadata_core::index::Retention;
use esker_metadata_core::{
    ClosedSegment, Command, DropBookieCopies, ObjectPlace, OffloadCommit, PartitionInfo, RootPlace, SetRoot,
};
use esker_types::{Clocks, Epoch, Offset, Rule, Rules, WallMs};

use crate::manifest::{Edit, Grave, LeafEntry, worth_trimming};
use crate::object::SegmentFacts;

/// Graves that one [`Step::Empty`] takes at most.
pub const EMPTY_MAX: usize = 256;
/// See [`Policy::quiet_fold_age_ms`].
const QUIET_SEGMENTS: usize = 8;

/// What the topic and the cluster ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Closed segments go to the bucket.
    pub offload: bool,
    /// Segments that end above this wait: a transaction may still take their records back.
    pub decided_upto: Offset,
    /// Segments that make a fold worth its pages.
    pub fold_segments: usize,
    /// Age of the oldest segment at which fewer are folded too, ms.
    pub fold_age_ms: i64,
    /// The same for fewer than `QUIET_SEGMENTS`, whose rows cost less than the requests of a fold.
    pub quiet_fold_age_ms: i64,
    /// How long bookies keep a segment that is safe in the bucket, ms after it was closed. None: for ever.
    pub local_retention_ms: Option<i64>,
    /// Copies of segments with n below this go whatever local retention says, because disks fill up; 0: none.
    pub evict_below: u64,
    /// Age at which records go, ms. None: never.
    pub retention_ms: Option<i64>,
    /// Bytes of a partition that are kept. None: all.
    pub retention_bytes: Option<u64>,
    /// Least time between two looks of retention into the manifest, ms.
    pub retain_every_ms: i64,
    /// How long a replaced page or retired object is kept for those who read it, ms. Longer than the longest read.
    pub grave_ms: i64,
    /// No grave is emptied before this time (R74).
    pub graves_wait_until: WallMs,
    /// How long a written object or page may wait to be committed, ms. Well below the age at which the sweep takes it.
    pub give_up_ms: i64,
    /// Least time between two looks into the graveyard, ms.
    pub empty_every_ms: i64,
    /// The topic is compacted.
    pub compacted: bool,
    /// Of the metadata that the partition's record is from.
    pub revision: u64,
    /// Of the newest copy of the metadata in the bucket. None: no copies are made.
    pub copied_revision: Option<u64>,
}

/// What the driver is to do. It does one at a time for a partition.
#[derive(Clone, Debug)]
pub enum Step {
    /// Read the segment from bookies and put it under a name that was never used.
    Write(SegmentFacts),
    /// Read the object back, all of it, and compare it with the segment.
    Verify { facts: SegmentFacts, place: ObjectPlace },
    /// Propose it.
    Propose(Command),
    /// Make the manifest's next version of this and put its pages, the root last.
    Fold { old: Option<RootPlace>, edit: Edit },
    /// Read an object once more before its copies go.
    VerifyAgain { facts: SegmentFacts, place: ObjectPlace },
    /// Raise the log start to [`retained_from`](esker_metadata_core::index::SegmentIndex::retained_from).
    Retain(Retention),
    /// Delete what graves of this root hold that versions up to `upto_ver` let go, of the first [`EMPTY_MAX`] of them.
    Empty { root: RootPlace, upto_ver: u64 },
    /// Go on with compaction, if there is something to do: see [`crate::clean`]. `edit` is what else a new version of the manifest
    /// would bring.
    Clean { root: RootPlace, edit: Edit },
}

/// How a step went. What is not told failed, or nobody knows: it is tried again.
#[derive(Clone, Debug)]
pub enum Event {
    Written {
        n: u64,
        place: ObjectPlace,
    },
    Verified {
        n: u64,
    },
    /// The object is not there, or not what it should be: it is given up, and written anew under another name.
    Bad {
        n: u64,
    },
    /// A command was refused for good.
    Rejected,
    PagesWritten(SetRoot),
    VerifiedAgain {
        n: u64,
    },
    Emptied(Vec<Grave>),
    /// With version `ver` of the manifest compaction has nothing to do until then. None: for good.
    Clean {
        ver: u64,
        until: Option<WallMs>,
    },
}

/// Where one partition stands, as far as metadata does not say it.
#[derive(Clone, Debug)]
pub struct Tier<R> {
    epoch: Epoch,
    /// An object that is on its way to be committed.
    written: Option<Written>,
    /// A version of the manifest whose pages are written.
    root: Option<SetRoot>,
    /// When `written` or `root` was begun.
    begun: WallMs,
    /// Versions of the manifest that were seen to be current, oldest first; some are left out.
    seen: Vec<Seen>,
    /// Segments below this were read a second time.
    checked_below: u64,
    /// The segment whose second read was asked for last, and when.
    checking: Option<(u64, WallMs)>,
    /// Log start of the last edit.
    retired_to: Offset,
    /// Log start of an edit whose pages are being written.
    retiring_to: Offset,
    /// Graves that are empty now; the next version leaves them out.
    emptied: Vec<Grave>,
    /// Graves of versions up to this are empty.
    emptied_upto: u64,
    /// What is being emptied.
    emptying_upto: u64,
    emptied_at: Option<WallMs>,
    retained_at: Option<WallMs>,
    /// The version of the manifest with which compaction has nothing to do, and until when.
    clean: Option<(u64, Option<WallMs>)>,
    rules: PhantomData<R>,
}

/// When a version of the manifest was first seen.
#[derive(Clone, Copy, Debug)]
struct Seen {
    ver: u64,
    at: WallMs,
    revision: u64,
}

#[derive(Clone, Debug)]
struct Written {
    n: u64,
    place: ObjectPlace,
    /// The segment's digest at the latest [`Step::Verify`].
    digest: Option<u64>,
    verified: bool,
}

impl<R: Rules> Tier<R> {
    /// For an owner at `epoch`; another epoch needs another one.
    pub fn new(epoch: Epoch) -> Self {
        Self {
            epoch,
            written: None,
            root: None,
            begun: WallMs(0),
            seen: Vec::new(),
            checked_below: 0,
            checking: None,
            retired_to: 0,
            retiring_to: 0,
            emptied: Vec::new(),
            emptied_upto: 0,
            emptying_upto: 0,
            emptied_at: None,
            retained_at: None,
            clean: None,
            rules: PhantomData,
        }
    }

    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Ends compaction's wait: something other than the manifest has changed that decides when a pass is due.
    pub fn recheck_compaction(&mut self) {
        self.clean = None;
    }

    pub fn on(&mut self, event: Event) {
        match event {
            Event::Written { n, place } => self.written = Some(Written { n, place, digest: None, verified: false }),
            Event::Verified { n } => {
                if let Some(written) = self.written.as_mut().filter(|written| written.n == n) {
                    written.verified = true;
                }
            }
            Event::Bad { .. } => self.written = None,
            Event::Rejected => (self.written, self.root) = (None, None),
            Event::PagesWritten(root) => {
                self.root = Some(root);
                self.retired_to = self.retiring_to;
            }
            Event::VerifiedAgain { n } => self.checked_below = self.checked_below.max(n + 1),
            Event::Emptied(graves) => {
                if graves.len() < EMPTY_MAX {
                    self.emptied_upto = self.emptied_upto.max(self.emptying_upto);
                }
                // All that are due are listed again until a version leaves them out.
                self.emptied = graves;
            }
            Event::Clean { ver, until } => self.clean = Some((ver, until)),
        }
    }

    /// The next step, or none for now. `info` may be old: then a command is refused, and the record decides.
    pub fn next(&mut self, clocks: impl Into<Clocks>, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        if info.record.epoch != self.epoch {
            return None;
        }
        let Clocks { metadata: wall, records } = clocks.into();
        self.look(wall, info, policy);
        self.unfinished(wall, info, policy)
            .or_else(|| self.fold(wall, info, policy))
            .or_else(|| self.drop_copies(wall, info, policy))
            .or_else(|| self.retain(wall, records, info, policy))
            .or_else(|| self.empty(wall, info, policy))
            // A small segment waits for others to share an object with, and nothing may wait with it.
            .or_else(|| self.write(wall, info, policy))
            // What is on bookies alone goes before what could be smaller.
            .or_else(|| self.clean(wall, info, policy))
    }

    /// [`Tier::next`] in a read-only cluster: only retention, which changes nothing but its own metadata.
    pub fn next_read_only(&mut self, clocks: impl Into<Clocks>, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        let Clocks { metadata: wall, records } = clocks.into();
        self.retain(wall, records, info, policy)
    }

    /// Remembers since when versions are current; a handful of them, a part of the grace apart.
    fn look(&mut self, wall: WallMs, info: &PartitionInfo, policy: &Policy) {
        let ver = info.record.root_ver();
        let apart = policy.grave_ms / 8;
        match self.seen.last() {
            Some(newest) if newest.ver >= ver => {}
            Some(newest) if wall.0.saturating_sub(newest.at.0) < apart => {}
            _ => self.seen.push(Seen { ver, at: wall, revision: policy.revision }),
        }
        let is_old = |seen: &&Seen| wall.0.saturating_sub(seen.at.0) >= policy.grave_ms && is_copied(seen, policy);
        let old = self.seen.iter().filter(is_old).count();
        self.seen.drain(..old.saturating_sub(1));
    }

    /// Commands that may or may not have been applied: the record says it, else they are proposed again.
    fn unfinished(&mut self, wall: WallMs, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        if wall.0.saturating_sub(self.begun.0) > policy.give_up_ms {
            // The sweep may come for it before the command is applied.
            (self.written, self.root) = (None, None);
        }
        if let Some(root) = &self.root {
            if info.record.root_ver() < root.root.ver {
                if !R::holds(Rule::DeleteAfterMetadata) && self.emptied_at != Some(wall) {
                    // The mutant empties the graves of a version that is none yet.
                    self.emptied_at = Some(wall);
                    return Some(Step::Empty { root: root.root.clone(), upto_ver: root.root.ver });
                }
                return Some(Step::Propose(root.clone().into()));
            }
            self.root = None;
            self.emptied.clear();
        }
        let written = self.written.as_mut()?;
        let row = info.chain.iter().find(|row| row.segment.n == written.n);
        let Some(row) = row.filter(|row| row.object.is_none()) else {
            // Ours, or another attempt's: committed either way, and ours is swept if it lost.
            self.written = None;
            return None;
        };
        let facts = SegmentFacts::from(&**row);
        // Compaction on bookies can rewrite the segment at any time before the commit.
        written.verified &= written.digest.replace(row.digest) == Some(row.digest);
        if !written.verified && R::holds(Rule::OffloadVerified) {
            return Some(Step::Verify { facts, place: written.place.clone() });
        }
        let commit = OffloadCommit {
            partition: info.record.id,
            epoch: self.epoch,
            n: written.n,
            digest: row.digest,
            end_offset: row.end_offset,
            place: written.place.clone(),
        };
        Some(Step::Propose(commit.into()))
    }

    fn fold(&mut self, wall: WallMs, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        let record = &info.record;
        let settled = |row: &&Arc<ClosedSegment>| row.object.is_some() || row.end_offset <= record.kept_from();
        let rows: Vec<&Arc<ClosedSegment>> =
            info.chain.iter().filter(|row| row.segment.n > record.folded_to()).take_while(settled).collect();
        let age_ms = if rows.len() < QUIET_SEGMENTS { policy.quiet_fold_age_ms } else { policy.fold_age_ms };
        let old_enough = rows.first().is_some_and(|row| wall.0.saturating_sub(row.closed.0) >= age_ms);
        // Those without an object are forgotten by the deletion of records.
        let any = rows.iter().any(|row| row.object.is_some());
        let fold_due = any && (rows.len() >= policy.fold_segments || old_enough);
        if !fold_due && !self.retire_due(info) && !self.tidy_due(wall, policy) {
            return None;
        }
        let mut edit = self.edit(wall, info);
        for row in rows.iter().take(if fold_due { usize::MAX } else { 0 }) {
            edit.folded_to = row.segment.n;
            match &row.object {
                Some(place) if row.end_offset > record.kept_from() => {
                    edit.append.push(LeafEntry::new(&SegmentFacts::from(&***row), place.clone()))
                }
                Some(place) => edit.retired.push(place.key),
                None => {}
            }
        }
        self.retiring_to = record.kept_from();
        self.begun = wall;
        Some(Step::Fold { old: record.root.clone(), edit })
    }

    /// What any new version of the manifest brings.
    fn edit(&self, wall: WallMs, info: &PartitionInfo) -> Edit {
        let record = &info.record;
        let (folded_to, log_start, emptied) = (record.folded_to(), record.kept_from(), self.emptied.clone());
        Edit { folded_to, log_start, emptied, now: wall, ..Edit::default() }
    }

    /// Enough of the manifest lies below the log start to write its first pages anew, and some came since the last edit.
    /// How many segments that is, offsets tell to the nearest: one of three may hold less than a third of the records.
    fn retire_due(&self, info: &PartitionInfo) -> bool {
        let (record, Some(root)) = (&info.record, &info.record.root) else { return false };
        if record.kept_from() <= self.retired_to.max(root.base_offset) || root.segments == 0 {
            return false;
        }
        let (segments, all) = (i128::from(root.segments), i128::from((root.end_offset - root.base_offset).max(1)));
        let below_since = |from: Offset| {
            let segments = (i128::from(record.kept_from() - from) * segments + all / 2) / all;
            usize::try_from(segments).unwrap_or(usize::MAX)
        };
        let segments = usize::try_from(segments).unwrap_or(usize::MAX);
        let is_news = below_since(self.retired_to.max(root.base_offset)) > 0;
        record.kept_from() >= root.end_offset || (is_news && worth_trimming(below_since(root.base_offset), segments))
    }

    /// Empty graves take the room of others, and no fold came to leave them out. Not for one alone: the version without
    /// it would bury the one before.
    fn tidy_due(&self, wall: WallMs, policy: &Policy) -> bool {
        let since = self.emptied_at.map_or(0, |at| wall.0.saturating_sub(at.0));
        // After a full step more graves are waiting.
        let age_ms = if self.emptied.len() < EMPTY_MAX { policy.quiet_fold_age_ms } else { policy.fold_age_ms };
        self.emptied.len() > 1 && since >= age_ms
    }

    /// The newest closed segment stays: recovery falls back to it while the open one is empty.
    fn drop_copies(&mut self, wall: WallMs, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        let record = &info.record;
        let last = record.last.as_ref()?.n;
        let is_old = |row: &ClosedSegment| {
            // Deleted records spend their grace period in the bucket.
            row.end_offset <= record.log_start
                || policy.local_retention_ms.is_some_and(|keep_ms| wall.0.saturating_sub(row.closed.0) >= keep_ms)
        };
        let mut upto_n = record.copies_from;
        for row in info.chain.iter().filter(|row| row.segment.n >= record.copies_from && row.segment.n < last) {
            // An object that was declared lost cannot pass the second read.
            let is_lost = row.object.is_some() && record.has_lost(row.base_offset..row.end_offset);
            let dead = row.end_offset <= record.kept_from() || is_lost;
            let Some(place) = row.object.as_ref().filter(|_| !dead) else {
                if dead {
                    continue;
                }
                break;
            };
            if row.segment.n >= policy.evict_below && !is_old(row) {
                break;
            }
            // A disk that is short gets its room copy by copy, not after the last one was read.
            if row.segment.n < policy.evict_below && upto_n > record.copies_from {
                break;
            }
            if row.segment.n >= self.checked_below && R::holds(Rule::DropAfterSecondRead) {
                // A damaged object keeps its copies on bookies. It must not keep later segments from the bucket.
                let asked = self.checking.filter(|(n, _)| *n == row.segment.n);
                if asked.is_some_and(|(_, at)| wall.0.saturating_sub(at.0) < policy.retain_every_ms) {
                    break;
                }
                self.checking = Some((row.segment.n, wall));
                return Some(Step::VerifyAgain { facts: SegmentFacts::from(&**row), place: place.clone() });
            }
            upto_n = row.segment.n + 1;
        }
        let command = DropBookieCopies { partition: record.id, epoch: self.epoch, upto_n };
        (upto_n > record.copies_from).then(|| Step::Propose(command.into()))
    }

    /// Retention that can depend on the manifest. The partition's core has no access to the bucket, and applies the rest.
    fn retain(&mut self, wall: WallMs, records: WallMs, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        info.record.root.as_ref().filter(|root| root.segments > 0)?;
        let bounded = policy.retention_ms.is_some() || policy.retention_bytes.is_some();
        let waits = self.retained_at.is_some_and(|at| wall.0.saturating_sub(at.0) < policy.retain_every_ms);
        if !bounded || waits {
            return None;
        }
        self.retained_at = Some(wall);
        Some(Step::Retain(Retention::at(records, policy.retention_ms, policy.retention_bytes)))
    }

    fn write(&mut self, wall: WallMs, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        let kept_from = info.record.kept_from();
        let wanted = |row: &&Arc<ClosedSegment>| row.object.is_none() && row.end_offset > kept_from;
        let decided = |row: &&Arc<ClosedSegment>| row.end_offset <= policy.decided_upto;
        let row = info.chain.iter().find(wanted).filter(|_| policy.offload).filter(decided)?;
        self.begun = wall;
        Some(Step::Write(SegmentFacts::from(&**row)))
    }

    fn clean(&mut self, wall: WallMs, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        let root = info.record.root.as_ref().filter(|root| policy.compacted && root.segments > 0)?;
        let rests = |(ver, until): (u64, Option<WallMs>)| ver == root.ver && until.is_none_or(|until| wall < until);
        if self.clean.is_some_and(rests) {
            return None;
        }
        self.retiring_to = info.record.kept_from();
        self.begun = wall;
        Some(Step::Clean { root: root.clone(), edit: self.edit(wall, info) })
    }

    fn empty(&mut self, wall: WallMs, info: &PartitionInfo, policy: &Policy) -> Option<Step> {
        let root = info.record.root.as_ref()?;
        let held = wall < policy.graves_wait_until || info.record.pins.iter().any(|pin| pin.expires > wall);
        let waits = self.emptied_at.is_some_and(|at| wall.0.saturating_sub(at.0) < policy.empty_every_ms);
        if held || waits || self.emptied.len() > 1 {
            return None;
        }
        let grace = if R::holds(Rule::DeleteAfterGrace) { policy.grave_ms } else { 0 };
        let copied = |seen: &&Seen| is_copied(seen, policy) || !R::holds(Rule::GravesWaitForCopy);
        let due = self.seen.iter().filter(|seen| wall.0.saturating_sub(seen.at.0) >= grace).filter(copied);
        let upto_ver = due.map(|seen| seen.ver).max()?;
        if upto_ver <= self.emptied_upto {
            return None;
        }
        (self.emptied_at, self.emptying_upto) = (Some(wall), upto_ver);
        Some(Step::Empty { root: root.clone(), upto_ver })
    }
}

/// Whoever rebuilds the cluster from its bucket begins at this version or a later one, which need nothing of what it let go.
fn is_copied(seen: &Seen, policy: &Policy) -> bool {
    policy.copied_revision.is_none_or(|copied| copied >= seen.revision)
}
