//! The rest of a `READ_BATCHES` frame that the consumer has not accepted yet.
//!
//! If the consumer stalls, the records are dropped, and read again when it continues. A checksum ensures that the frame is
//! completed only with the same bytes.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Buf, Bytes};
use esker_gateway_data::storage::tail::CachedEntry;
use esker_types::{Offset, checksum};

pub struct Unsent {
    head: Bytes,
    /// Those in memory. Empty after [`Unsent::release`].
    entries: VecDeque<CachedEntry>,
    /// The offsets and bytes of all entries that are not completely sent.
    pub offsets: Range<Offset>,
    pub bytes: usize,
    /// The bytes of the first of them that are sent.
    skip: usize,
    /// Since the first release: the checksum of the entries that were completed, and its value at the end of the frame.
    checksums: Option<(u64, u64)>,
}

impl Unsent {
    pub fn new(head: Bytes, entries: Vec<CachedEntry>, offsets: Range<Offset>) -> Self {
        let bytes = entries.iter().map(|entry| entry.batches.len()).sum();
        Self { head, entries: entries.into(), offsets, bytes, skip: 0, checksums: None }
    }

    pub fn is_done(&self) -> bool {
        self.head.is_empty() && self.bytes == 0
    }

    pub fn needs_records(&self) -> bool {
        self.entries.is_empty() && self.bytes > 0
    }

    /// What can be sent now.
    pub fn parts(&self) -> impl Iterator<Item = Bytes> {
        let entries = self.entries.iter().enumerate();
        let entries = entries.map(|(at, entry)| entry.batches.slice(if at == 0 { self.skip } else { 0 }..));
        std::iter::once(self.head.clone()).chain(entries).filter(|part| !part.is_empty())
    }

    pub fn advance(&mut self, sent: usize) {
        let of_head = sent.min(self.head.len());
        self.head.advance(of_head);
        self.skip += sent - of_head;
        while let Some(entry) = self.entries.pop_front_if(|entry| entry.batches.len() <= self.skip) {
            self.skip -= entry.batches.len();
            self.bytes -= entry.batches.len();
            self.offsets.start = entry.end_offset;
            if let Some((sum, _)) = &mut self.checksums {
                *sum = add(*sum, &entry);
            }
        }
    }

    pub fn release(&mut self) {
        let entries = std::mem::take(&mut self.entries);
        self.checksums.get_or_insert_with(|| (0, entries.iter().fold(0, add)));
    }

    /// Takes the first entries of `offsets`. False: they have changed, for example by compaction.
    #[must_use]
    pub fn refill(&mut self, entries: Vec<CachedEntry>) -> bool {
        let bytes: usize = entries.iter().map(|entry| entry.batches.len()).sum();
        let is_valid = match (entries.first(), entries.last(), self.checksums) {
            (Some(first), ..) if first.batches.len() <= self.skip => false,
            (_, Some(last), _) if bytes < self.bytes => last.end_offset < self.offsets.end,
            (.., Some((sum, expected))) => bytes == self.bytes && entries.iter().fold(sum, add) == expected,
            _ => false,
        };
        if is_valid {
            self.entries = entries.into();
        }
        is_valid
    }
}

fn add(sum: u64, entry: &CachedEntry) -> u64 {
    checksum::chain(sum, &entry.batches)
}

#[cfg(test)]
mod tests {
    use esker_gateway_data::read::gap_before;

    use super::*;

    fn log(values: [&'static str; 3]) -> Vec<CachedEntry> {
        (1..).zip(values).map(|(end, value)| CachedEntry { batches: value.into(), ..gap_before(end) }).collect()
    }

    /// Releases the records after every `step` bytes, and reads one entry of `later` each time.
    fn sent(step: usize, later: &[CachedEntry]) -> Option<Vec<u8>> {
        let (mut unsent, mut sent) = (Unsent::new("H:".into(), log(["abc", "de", "fghi"]), 0..3), Vec::new());
        while !unsent.is_done() {
            let at = unsent.offsets.start as usize;
            if unsent.needs_records() && !unsent.refill(later.iter().skip(at).take(1).cloned().collect()) {
                return None;
            }
            let before = sent.len();
            sent.extend(unsent.parts().flatten().take(step));
            unsent.advance(sent.len() - before);
            unsent.release();
        }
        Some(sent)
    }

    #[test]
    fn a_frame_is_completed_only_with_the_same_records() {
        for step in 1..12 {
            assert_eq!(sent(step, &log(["abc", "de", "fghi"])).as_deref(), Some(&b"H:abcdefghi"[..]), "{step}");
        }
        for later in [["abX", "de", "fghi"], ["abc", "de", "fghX"], ["a", "de", "fghi"], ["abc", "dee", "fghi"]] {
            assert_eq!((1..5).find_map(|step| sent(step, &log(later))), None, "{later:?}");
        }
        assert_eq!(sent(3, &[]), None);
    }
}
