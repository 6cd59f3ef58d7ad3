//! The second half of a READ: gets the entries from the files and verifies them.

use std::ops::Range;

use bytes::Bytes;
use esker_types::{EntryId, SegmentId, checksum};

use super::Damage;
use crate::journal::block::BlockHead;
use crate::journal::files::{FooterAt, Run};
use crate::journal::storage::{EXTENT_BYTES, EXTENT_OVERLAP, ReadAt};
use crate::journal::{FileId, JournalIds};
use crate::wire::{ReadResponse, ReadStatus};

/// Where the entries of a READ are; [`Fetch::run`] gets them, outside any lock.
#[derive(Clone, Debug)]
pub struct Fetch {
    pub(super) ids: JournalIds,
    pub(super) segment: SegmentId,
    pub(super) from: EntryId,
    pub(super) max_bytes: u64,
    /// Answer for an entry that the plan does not find.
    pub(super) missing: ReadStatus,
    pub(super) durable: u64,
    pub(super) lac: u64,
    pub(super) steps: Vec<Step>,
    /// The file that is being written, and how many of its bytes are durable.
    pub(super) growing: (FileId, u64),
}

/// Entries up to `to` (exclusive), from where the step before ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) file: FileId,
    pub(super) to: EntryId,
    pub(super) place: StepPlace,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum StepPlace {
    Run(Run),
    Footer(FooterAt),
}

/// Entries up to `to` (exclusive) in one block.
struct Part {
    file: FileId,
    run: Run,
    to: EntryId,
}

impl Part {
    fn extent(&self) -> (FileId, u64) {
        (self.file, self.run.offset / EXTENT_BYTES * EXTENT_BYTES)
    }
}

fn is_small(run: &Run) -> bool {
    (run.bytes as usize) < WHOLE_BYTES
}

fn is_sparse(run: &Run) -> bool {
    run.block_len as usize > WHOLE_BYTES && run.bytes < run.block_len / 2
}

/// A READ's answer, and what went wrong on the way.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub response: ReadResponse,
    /// An entry that should be there and does not verify. Pass it to [`on_damage`](super::BookieState::on_damage): a file
    /// that was freed in the meantime is told from real damage there.
    pub damage: Option<Damage>,
    /// The response is full and ends in a long run: what follows is worth [`Fetch::prefetch`].
    pub is_bulk: bool,
}

impl Fetch {
    /// Reads and verifies. Every entry that is returned matches the CRC in its block's head.
    pub fn run<S: ReadAt + ?Sized>(&self, storage: &S) -> Fetched {
        let mut out = Collect { next: self.from, bytes: 0, entries: Vec::new(), damage: None };
        let (parts, unlisted) = self.locate(storage);
        let extents = || parts.chunk_by(|a, b| a.extent() == b.extent()).map(|parts| (self.hint(parts), parts));
        for (file, offset, reads) in extents().filter_map(|(hint, _)| hint) {
            storage.will_read(file, offset, reads);
        }
        let is_whole = extents().all(|(hint, parts)| {
            if let Some((file, offset, _)) = hint {
                storage.before_reading(file, offset);
            }
            parts.iter().all(|part| self.block(storage, part, &mut out))
        });
        if is_whole {
            out.damage = unlisted;
        }
        let is_full = self.max_bytes >= WHOLE_BYTES as u64 && out.bytes >= self.max_bytes;
        let is_bulk = is_full && parts.last().is_some_and(|part| !is_small(&part.run));
        let status = match (out.entries.is_empty(), &out.damage) {
            (false, _) => ReadStatus::Data,
            (true, Some(_)) => ReadStatus::Damaged,
            (true, None) => self.missing,
        };
        let response = ReadResponse {
            instance: self.ids.instance,
            segment: self.segment,
            status,
            next: out.next,
            durable: self.durable,
            lac: self.lac,
            entries: out.entries,
        };
        Fetched { response, damage: out.damage, is_bulk }
    }

    /// Loads the long runs that [`Fetch::run`] would read. Of a block that is mostly other segments', it reads the
    /// head and loads only the entries.
    pub fn prefetch<S: ReadAt + ?Sized>(&self, storage: &S) {
        let mut ranges: Vec<(FileId, Range<u64>)> = Vec::new();
        let mut add = |file, range: Range<u64>| match ranges.last_mut() {
            Some((last_file, last)) if *last_file == file && last.end == range.start => last.end = range.end,
            _ => ranges.push((file, range)),
        };
        for Part { file, run, to } in self.locate(storage).0.into_iter().filter(|part| !is_small(&part.run)) {
            if !is_sparse(&run) {
                add(file, run.offset..run.offset + u64::from(run.block_len));
            } else if let Ok(head) =
                BlockHead::decode(&Block::open(storage, file, run, false).bytes, self.ids, file, run.offset)
            {
                for placed in head.placed(self.segment, self.from..to).values() {
                    add(file, run.offset + placed.range.start as u64..run.offset + placed.range.end as u64);
                }
            }
        }
        for (file, range) in ranges {
            storage.prefetch(file, range.start, range.end - range.start);
        }
    }

    /// The blocks to read, in order. The damage is the entry after them, if its file's footer does not list it.
    fn locate<S: ReadAt + ?Sized>(&self, storage: &S) -> (Vec<Part>, Option<Damage>) {
        let mut parts: Vec<Part> = Vec::new();
        let (mut next, mut bytes, mut spread) = (self.from, 0, 0);
        for step in &self.steps {
            let runs = match step.place {
                StepPlace::Run(run) => vec![run],
                StepPlace::Footer(at) => self.listed(storage, step.file, at, next..step.to),
            };
            let is_ordered = runs.is_sorted_by(|a, b| a.end() <= b.first);
            while next < step.to {
                let run = match is_ordered {
                    true => runs.get(runs.partition_point(|run| run.end() <= next)).filter(|run| run.contains(next)),
                    // The last one wins, as in the scan: it was written later.
                    false => runs.iter().rev().find(|run| run.contains(next)),
                };
                let Some(&run) = run else {
                    return (parts, Some(Damage { segment: self.segment, entry: next, file: step.file }));
                };
                if let Some(last) = parts.last().filter(|last| last.file == step.file && is_small(&run)) {
                    spread += run.offset.abs_diff(last.run.offset).min(EXTENT_BYTES);
                }
                // The index does not say how many bytes of a run precede `next`.
                bytes += if run.first == next { u64::from(run.bytes) } else { 0 };
                next = step.to.min(run.end());
                parts.push(Part { file: step.file, run, to: next });
                if bytes >= self.max_bytes || spread >= SPREAD_MAX {
                    return (parts, None);
                }
            }
        }
        (parts, None)
    }

    /// The runs in a file's footer that hold any of `entries`.
    fn listed<S: ReadAt + ?Sized>(&self, storage: &S, file: FileId, at: FooterAt, entries: Range<EntryId>) -> Vec<Run> {
        let footer = storage.footer(self.ids, file, at);
        let runs = footer.as_ref().and_then(|footer| footer.segments.get(&self.segment));
        runs.into_iter().flatten().filter(|run| run.first < entries.end && run.end() > entries.start).copied().collect()
    }

    /// The extent in which `parts` begin, and how many of them are small. None if there are none, or it is still written.
    fn hint(&self, parts: &[Part]) -> Option<(FileId, u64, usize)> {
        let (file, offset) = parts.first()?.extent();
        let small = parts.iter().filter(|part| is_small(&part.run)).count();
        let is_complete = file != self.growing.0 || offset + EXTENT_BYTES + EXTENT_OVERLAP <= self.growing.1;
        (small > 0 && is_complete).then_some((file, offset, small))
    }

    /// Takes entries [out.next, part.to) from one block. False if it stopped early.
    fn block<S: ReadAt + ?Sized>(&self, storage: &S, part: &Part, out: &mut Collect) -> bool {
        if !out.entries.is_empty() && out.bytes >= self.max_bytes {
            return false;
        }
        let Part { file, run, to } = *part;
        let takes_run = (out.next, to) == (run.first, run.end()) && out.bytes + u64::from(run.bytes) <= self.max_bytes;
        let fills_block = run.block_len.saturating_sub(run.bytes) as usize <= GAP_BYTES.max(run.bytes as usize / 4);
        let is_whole = run.block_len as usize <= WHOLE_BYTES || (takes_run && fills_block);
        let mut block = Block::open(storage, file, run, is_whole);
        let placed = BlockHead::locate(&block.bytes, (self.ids, file, run.offset), self.segment, out.next..to)
            .unwrap_or_default();
        while out.next < part.to {
            if !out.entries.is_empty() && out.bytes >= self.max_bytes {
                return false;
            }
            let left = self.max_bytes.saturating_sub(out.bytes);
            let entry = placed.get(&out.next).and_then(|wanted| {
                let ahead = placed.range(out.next..).map(|(_, placed)| &placed.range);
                let bytes = block.get(&wanted.range, || span(ahead, left))?;
                Some(bytes).filter(|bytes| checksum::crc32c(bytes) == wanted.crc)
            });
            let Some(bytes) = entry else {
                out.damage = Some(Damage { segment: self.segment, entry: out.next, file: part.file });
                return false;
            };
            out.bytes += bytes.len() as u64;
            // A slice would keep the entries of other segments in memory.
            let is_small_part = (part.run.bytes as usize) < block.bytes.len() / 2;
            out.entries.push(if is_small_part { Bytes::copy_from_slice(&bytes) } else { bytes });
            out.next += 1;
        }
        true
    }
}

/// A block, of which a part is in memory.
struct Block<'a, S: ?Sized> {
    storage: &'a S,
    file: FileId,
    offset: u64,
    /// Where in the block `bytes` begins.
    from: usize,
    bytes: Bytes,
}

impl<'a, S: ReadAt + ?Sized> Block<'a, S> {
    /// With all of it in memory, or only its head: one of a thousand partitions
    /// must not cost the disk what all of them cost. What can't be read does not verify.
    fn open(storage: &'a S, file: FileId, run: Run, is_whole: bool) -> Self {
        let len = run.block_len as usize;
        let mut block = Self { storage, file, offset: run.offset, from: 0, bytes: Bytes::new() };
        block.read(0..if is_whole { len } else { HEAD_READ });
        if let Ok((_, head_len)) = BlockHead::peek(&block.bytes)
            && head_len > block.bytes.len()
        {
            block.read(0..head_len);
        }
        block
    }

    fn read(&mut self, range: Range<usize>) {
        self.from = range.start;
        self.bytes = self.storage.read_at(self.file, self.offset + range.start as u64, range.len()).unwrap_or_default();
    }

    /// The bytes of `range`; if they are not in memory all of `span` is read, which begins with them.
    fn get(&mut self, range: &Range<usize>, span: impl FnOnce() -> Range<usize>) -> Option<Bytes> {
        if range.start < self.from || range.end > self.from + self.bytes.len() {
            self.read(span());
        }
        let (from, to) = (range.start.checked_sub(self.from)?, range.end.checked_sub(self.from)?);
        (to <= self.bytes.len()).then(|| self.bytes.slice(from..to))
    }
}

/// What is read together: the next entries up to a gap, and no more of them than are asked for.
fn span<'a>(mut wanted: impl Iterator<Item = &'a Range<usize>>, most: u64) -> Range<usize> {
    let mut span = wanted.next().cloned().unwrap_or(0..0);
    for next in wanted {
        let gap = next.start.checked_sub(span.end);
        if gap.is_none_or(|gap| gap > GAP_BYTES) || span.len() as u64 >= most {
            break;
        }
        span.end = next.end;
    }
    span
}

/// A response ends when its small blocks are spread over this much of the journal, so that it is in time on a slow volume.
const SPREAD_MAX: u64 = 32 << 20;
/// Blocks up to this are read whole: a second call costs more than the bytes.
const WHOLE_BYTES: usize = 128 << 10;
/// First read of a head: a page holds 99 items.
const HEAD_READ: usize = 4096;
/// Bytes of others that are read along rather than in two calls.
const GAP_BYTES: usize = 32 << 10;

struct Collect {
    next: EntryId,
    bytes: u64,
    entries: Vec<Bytes>,
    damage: Option<Damage>,
}
