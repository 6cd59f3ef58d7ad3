//! Whole batches out of entries: entries hold several, and fetches begin and end between any two.

use std::hint::black_box;
use std::ops::Range;

use bytes::Bytes;
use esker_types::ErrorCode;
use esker_types::Offset;
use esker_types::error::ErrorInfo;
use esker_wire::batch::{BATCH_HEADER_LEN, Batch, BatchHeader};

use crate::storage::tail::CachedEntry;

/// Entries whose first header is loaded ahead.
const PREFETCH: usize = 256;

/// Batches that are sent as they lie.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Cut {
    pub parts: Vec<Bytes>,
    pub len: usize,
    /// Records in them.
    pub records: u64,
    /// Offset behind the last batch; where the cut began if there is none.
    pub next: Offset,
}

/// Batches in `span`, from the one that holds its first offset on, at most `bytes_max` of them, but the first one even if it is
/// larger when `at_least_one`. Nothing is copied.
pub fn cut(
    entries: &[CachedEntry],
    span: Range<Offset>,
    bytes_max: usize,
    at_least_one: bool,
) -> Result<Cut, ErrorInfo> {
    let offset = span.start;
    let mut out = Cut { next: offset, ..Cut::default() };
    // Loads the first headers into the CPU's cache. The misses overlap here; with small batches they would add up below.
    let headers = entries.iter().take(PREFETCH).filter_map(|entry| entry.batches.first_chunk::<BATCH_HEADER_LEN>());
    black_box(headers.fold(0, |all, header| all ^ header[0] ^ header[BATCH_HEADER_LEN - 1]));
    for entry in entries {
        let (mut at, mut begin) = (0, None);
        let mut full = false;
        while at < entry.batches.len() {
            let header = BatchHeader::parse(&entry.batches[at..]).map_err(|error| {
                ErrorInfo::new(ErrorCode::Internal, format!("a stored batch does not parse: {error}"))
            })?;
            let end = (at + header.total_len).min(entry.batches.len());
            if header.end_offset() > offset {
                let may_pass = at_least_one && out.len == 0;
                let fits = out.len + (end - at) <= bytes_max || may_pass;
                if !fits || header.base_offset >= span.end {
                    full = true;
                    break;
                }
                begin.get_or_insert(at);
                out.len += end - at;
                out.records += u64::from(header.count.max(0).cast_unsigned());
                out.next = header.end_offset();
            }
            at = end;
        }
        out.parts.extend(begin.map(|begin| entry.batches.slice(begin..at)));
        if full {
            break;
        }
    }
    Ok(out)
}

/// An empty batch that moves a consumer to `end` when no record lies before it. Consumers continue after a batch's last offset,
/// wherever it begins, so one offset is enough for a gap of any width.
pub fn gap_before(end: Offset) -> CachedEntry {
    let batches = Batch::hole(end - 1, end).into_bytes();
    CachedEntry {
        base_offset: end - 1,
        end_offset: end,
        max_ts: -1,
        batches,
        aborted: None,
        compacted: true,
        is_aborted: false,
    }
}

/// Records of entries that are sent whole, from `offset` on. Offsets tell it, but where compaction has been.
pub fn records(entries: &[CachedEntry], offset: Offset) -> u64 {
    let count = |entry: &CachedEntry| match entry.compacted {
        false => u64::try_from(entry.end_offset - entry.base_offset.max(offset)).unwrap_or(0),
        // It was parsed before; of what does not parse nobody is sent anything.
        true => cut(std::slice::from_ref(entry), offset..Offset::MAX, usize::MAX, true).map_or(0, |cut| cut.records),
    };
    entries.iter().map(count).sum()
}

#[cfg(test)]
mod tests {
    use esker_wire::batch::{BatchBuilder, Compression};

    use super::*;

    /// Entries of two batches of two records each.
    fn entries(count: i64) -> Vec<CachedEntry> {
        let entry = |number: i64| {
            let mut bytes = Vec::new();
            for half in 0..2 {
                let mut builder = BatchBuilder::new(Compression::None, 100);
                builder.push(1, None, Some(b"a"), &[]);
                builder.push(2, None, Some(b"b"), &[]);
                let mut batch = builder.build(None);
                batch.assign(number * 4 + half * 2, 1);
                bytes.extend_from_slice(batch.bytes());
            }
            let (base_offset, end_offset) = (number * 4, number * 4 + 4);
            CachedEntry {
                base_offset,
                end_offset,
                max_ts: 2,
                batches: bytes.into(),
                aborted: None,
                compacted: false,
                is_aborted: false,
            }
        };
        (0..count).map(entry).collect()
    }

    #[test]
    fn a_cut_begins_with_the_batch_that_holds_the_offset() {
        let entries = entries(3);
        let size = entries[0].batches.len() / 2;
        for (offset, batches) in [(0, 6), (1, 6), (2, 5), (3, 5), (4, 4), (11, 1)] {
            let cut = cut(&entries, offset..12, usize::MAX, true).expect("parses");
            assert_eq!((cut.len, cut.next), (batches * size, 12), "from {offset}");
            assert_eq!(cut.parts.iter().map(Bytes::len).sum::<usize>(), cut.len);
            assert_eq!(cut.records, 2 * batches as u64);
        }
        assert_eq!(cut(&entries, 12..12, usize::MAX, true).expect("parses"), Cut { next: 12, ..Cut::default() });
    }

    #[test]
    fn a_cut_ends_with_the_last_batch_that_fits_but_gives_one() {
        let entries = entries(3);
        let size = entries[0].batches.len() / 2;
        let lens = |max, one| cut(&entries, 0..12, max, one).map(|cut| (cut.len / size, cut.next)).expect("parses");
        assert_eq!(lens(size * 3, true), (3, 6));
        assert_eq!(lens(size * 3 - 1, true), (2, 4));
        assert_eq!(lens(1, true), (1, 2));
        assert_eq!(lens(1, false), (0, 0));
        let decided = cut(&entries, 0..6, usize::MAX, true).expect("parses");
        assert_eq!((decided.len / size, decided.next), (3, 6), "it may end inside of an entry");
    }

    #[test]
    fn records_are_counted_with_and_without_gaps() {
        let mut entries = entries(3);
        assert_eq!((records(&entries, 0), records(&entries, 3), records(&[], 3)), (12, 9, 0));
        // Records of what was compacted are fewer than its offsets.
        (entries[2].end_offset, entries[2].compacted) = (1_000, true);
        assert_eq!(records(&entries, 0), 12);
    }

    #[test]
    fn broken_bytes_are_an_error() {
        let batches = Bytes::from_static(b"not a batch");
        let broken = CachedEntry {
            base_offset: 0,
            end_offset: 1,
            max_ts: 0,
            batches,
            aborted: None,
            compacted: false,
            is_aborted: false,
        };
        assert!(cut(&[broken], 0..1, 100, true).is_err());
    }
}
