//! The newest durable writes of the journal. They bypass the page cache, so a reader just behind the writer would read the disk.
//!
//! Writes are copied only while such a reader exists. Most consumers are served by the gateway's tail cache.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_bookie_core::journal::FileId;

/// How long writes are kept after the last read near the end of the journal.
const DEMAND: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Newest {
    bytes_max: usize,
    bytes: usize,
    /// By file and offset.
    writes: VecDeque<(FileId, u64, Bytes)>,
    /// The end of the last write.
    end: Option<(FileId, u64)>,
    wanted_until: Option<Instant>,
}

impl Newest {
    pub fn new(bytes_max: usize) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    pub fn on_write(&mut self, now: Instant, file: FileId, offset: u64, bytes: &[u8]) {
        self.expire(now);
        self.end = Some((file, offset + bytes.len() as u64));
        if self.wanted_until.is_none() || bytes.len() > self.bytes_max {
            return;
        }
        self.bytes += bytes.len();
        while let Some((.., oldest)) = self.writes.pop_front_if(|_| self.bytes > self.bytes_max) {
            self.bytes -= oldest.len();
        }
        self.writes.push_back((file, offset, Bytes::copy_from_slice(bytes)));
    }

    /// The write that holds `offset`, from there on. A block never spans two writes.
    pub fn find(&mut self, now: Instant, file: FileId, offset: u64) -> Option<Bytes> {
        self.expire(now);
        if self.end.is_some_and(|(last, end)| last == file && end.saturating_sub(offset) <= self.bytes_max as u64) {
            self.wanted_until = Some(now + DEMAND);
        }
        let after = self.writes.partition_point(|(id, start, _)| (id.seq, *start) <= (file.seq, offset));
        let (_, start, bytes) = self.writes.get(after.checked_sub(1)?).filter(|(id, ..)| *id == file)?;
        (offset - start < bytes.len() as u64).then(|| bytes.slice((offset - start) as usize..))
    }

    pub fn forget(&mut self, file: FileId) {
        self.writes.retain(|(id, ..)| *id != file);
        self.bytes = self.writes.iter().map(|(.., bytes)| bytes.len()).sum();
    }

    fn expire(&mut self, now: Instant) {
        if self.wanted_until.take_if(|until| *until <= now).is_some() {
            (self.writes, self.bytes) = (VecDeque::new(), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: FileId = FileId { seq: 1, uuid: [9; 16] };
    const SECOND: FileId = FileId { seq: 2, uuid: [1; 16] };

    #[test]
    fn writes_are_kept_only_while_a_reader_is_near_the_end() {
        let (mut newest, now) = (Newest::new(8), Instant::now());
        newest.on_write(now, FIRST, 0, &[0; 100]);
        assert_eq!(newest.find(now, FIRST, 0), None);
        newest.on_write(now, FIRST, 100, b"abcd");
        assert_eq!(newest.find(now, FIRST, 100), None, "the earlier reader was far behind");
        newest.on_write(now, FIRST, 104, b"efgh");
        assert_eq!(newest.find(now, FIRST, 105).as_deref(), Some(&b"fgh"[..]));
        newest.on_write(now + DEMAND, FIRST, 108, b"ijkl");
        assert_eq!((newest.bytes, newest.writes.len()), (0, 0));
    }

    #[test]
    fn the_oldest_write_is_evicted_and_files_are_kept_apart() {
        let (mut newest, now) = (Newest::new(8), Instant::now());
        newest.on_write(now, FIRST, 0, b"0");
        newest.find(now, FIRST, 0);
        for (file, offset, bytes) in
            [(FIRST, 1, "abcd"), (FIRST, 5, "efgh"), (SECOND, 2, "ijkl"), (SECOND, 6, "too large")]
        {
            newest.on_write(now, file, offset, bytes.as_bytes());
        }
        let sorted = FileId { uuid: [3; 16], ..FIRST };
        let reads = [(FIRST, 1), (FIRST, 8), (FIRST, 9), (sorted, 5), (SECOND, 0), (SECOND, 2), (SECOND, 6)];
        assert_eq!(
            reads.map(|(file, at)| newest.find(now, file, at).unwrap_or_default()),
            ["", "h", "", "", "", "ijkl", ""]
        );
        newest.forget(FIRST);
        assert_eq!((newest.find(now, FIRST, 8), newest.bytes), (None, 4));
    }
}
