//! The journal directory as the pure journal sees it: files by id, bytes by position.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use esker_bookie_core::journal::files::{Footer, FooterAt, Run};
use esker_bookie_core::journal::scan::read_footer;
use esker_bookie_core::journal::storage::{EXTENT_BYTES, EXTENT_OVERLAP, ReadAt, ReadFault};
use esker_bookie_core::journal::{FileId, JournalIds};
use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit};

use super::buffers::Buffers;
use super::demand::Demand;
use super::newest::Newest;
use super::recent::Recent;
use super::rereads::{LARGE_READ, Rereads};
use super::{AlignedBuf, DiskFile, Fault, OpenMode, PAGE};
use crate::reminder::Reminder;

/// Of the descriptors that the process may have, one part of so many is for journal files that readers use: connections need
/// most of them, and several bookies may share the process.
const DESCRIPTORS_SHARE: u64 = 16;
/// Keeping more open saves nothing: opening a file again costs less than reading from it.
const OPEN_MAX: u64 = 512;
/// Restarts and upkeep go through one file after another.
const OPEN_VERIFYING: usize = 4;
/// A few megabytes are read at a time, so opening a file again costs little.
const OPEN_DIRECT: usize = 4;
/// Smaller reads get a buffer from the allocator.
const SHARED_BUFFER_MIN: usize = 2 * PAGE;
/// Between two tries while the system withholds what a read needs.
const WITHHELD_RETRY: Duration = Duration::from_millis(20);

/// Reads from the journal's files. Clones share the open files, of which there is a bounded number: a journal has as many as
/// the disk has room for.
#[derive(Clone)]
pub struct JournalFiles {
    inner: Arc<Inner>,
}

/// What a data directory has of the journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// With their lengths in bytes, in order.
    pub files: Vec<(FileId, u64)>,
    /// Files that wait for reuse; contents are of no interest.
    pub spares: Vec<PathBuf>,
}

struct Inner {
    dir: PathBuf,
    mode: OpenMode,
    direct: bool,
    open: Mutex<Recent<Arc<DiskFile>>>,
    footers: Mutex<Recent<Arc<Footer>>>,
    withheld: Mutex<Reminder>,
    demand: Mutex<Demand>,
    newest: Mutex<Newest>,
    /// The files that large reads have opened for direct IO while serving.
    open_direct: Mutex<Recent<Arc<DiskFile>>>,
    rereads: Mutex<Rereads>,
    buffers: Buffers,
}

impl JournalFiles {
    /// For answering reads: through the page cache, with up to `index_bytes` of footers in memory.
    pub fn for_serving(dir: &Path, index_bytes: usize) -> Self {
        Self::for_journal(dir, false, index_bytes, 0)
    }

    /// [`JournalFiles::for_serving`] beside a writer. With `direct`, large reads can bypass the page cache as its writes do, and
    /// up to `tail_bytes` of those are kept in memory.
    pub fn for_journal(dir: &Path, direct: bool, index_bytes: usize, tail_bytes: usize) -> Self {
        let files = Self::new(dir, OpenMode::Read, direct, index_bytes, open_max(getrlimit(Resource::Nofile).current));
        *files.inner.newest.lock() = Newest::new(if direct { tail_bytes } else { 0 });
        files
    }

    /// For restarts and upkeep: what the disk holds, not what memory remembers, but for up to `index_bytes` of footers.
    pub fn for_verifying(dir: &Path, direct: bool, index_bytes: usize) -> Self {
        Self::new(dir, OpenMode::ReadDisk, direct, index_bytes, OPEN_VERIFYING)
    }

    fn new(dir: &Path, mode: OpenMode, direct: bool, index_bytes: usize, open_max: usize) -> Self {
        let (open, footers) = (Mutex::new(Recent::new(open_max)), Mutex::new(Recent::new(index_bytes)));
        let (withheld, demand, newest, rereads, buffers) = Default::default();
        let (dir, open_direct) = (dir.to_owned(), Mutex::new(Recent::new(OPEN_DIRECT)));
        let inner = Inner { dir, mode, direct, open, footers, withheld, demand, newest, open_direct, rereads, buffers };
        Self { inner: Arc::new(inner) }
    }

    /// These bytes are durable.
    pub fn on_write(&self, file: FileId, offset: u64, bytes: &[u8]) {
        self.inner.newest.lock().on_write(Instant::now(), file, offset, bytes);
    }

    fn in_memory(&self, file: FileId, offset: u64) -> Option<Bytes> {
        self.inner.newest.lock().find(Instant::now(), file, offset)
    }

    pub fn path(&self, file: FileId) -> PathBuf {
        self.inner.dir.join(file.to_string())
    }

    /// The same files with the names as they were listed: a directory that can't be read later must not look empty.
    pub fn listed(&self, files: Vec<(FileId, u64)>) -> ListedFiles {
        ListedFiles { files, storage: self.clone() }
    }

    /// Closes a file that is about to be freed. A read that holds it already ends well: the bytes are still there
    /// until the space is used again, and then they do not verify.
    pub fn forget(&self, file: FileId) {
        self.inner.open.lock().forget(file);
        self.inner.open_direct.lock().forget(file);
        self.inner.footers.lock().forget(file);
        self.inner.newest.lock().forget(file);
    }

    /// The names in the directory that are journal files, and those that are spares or left over.
    pub fn list(dir: &Path) -> io::Result<Listing> {
        let Listing { mut files, mut spares } = Listing::default();
        for entry in std::fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let Some(name) = name.to_str() else { continue };
            if let Ok(file) = name.parse::<FileId>() {
                match entry.metadata() {
                    Ok(meta) => files.push((file, meta.len())),
                    // Freed since the directory was read.
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
            } else if name.starts_with("spare-") {
                spares.push(entry.path());
            }
        }
        files.sort_unstable();
        Ok(Listing { files, spares })
    }

    fn open(&self, file: FileId) -> io::Result<Arc<DiskFile>> {
        self.open_as(file, self.inner.mode)
    }

    fn open_as(&self, file: FileId, mode: OpenMode) -> io::Result<Arc<DiskFile>> {
        let files = if mode == self.inner.mode { &self.inner.open } else { &self.inner.open_direct };
        if let Some(open) = files.lock().find(file) {
            return Ok(open);
        }
        let opened = Arc::new(DiskFile::open(&self.path(file), mode, self.inner.direct)?);
        files.lock().keep(file, opened.clone(), 1);
        Ok(opened)
    }

    fn mode_for(&self, file: FileId, offset: u64, len: usize) -> OpenMode {
        let Inner { mode, direct, demand, rereads, .. } = &*self.inner;
        let may_bypass = *mode == OpenMode::Read && *direct && len >= LARGE_READ;
        if !may_bypass || demand.lock().is_loaded(file, offset / EXTENT_BYTES * EXTENT_BYTES) {
            return *mode;
        }
        if rereads.lock().on_read(file, offset, len) { OpenMode::Read } else { OpenMode::ReadDisk }
    }

    /// The system withheld what a read needs, which says nothing about the bytes: it is tried again until it works. Our own
    /// idle files are closed first, since they may be what is missing.
    fn wait_out(&self, file: FileId, error: &io::Error, first: bool) {
        let has_closed = [&self.inner.open, &self.inner.open_direct].map(|files| files.lock().clear());
        if has_closed.contains(&true) && first {
            return;
        }
        if self.inner.withheld.lock().due() {
            tracing::warn!(%file, %error, "cannot open the journal for reading; reads are delayed; check `ulimit -a`");
        }
        std::thread::sleep(WITHHELD_RETRY);
    }

    fn read(&self, file: FileId, mode: OpenMode, offset: u64, len: usize) -> io::Result<Bytes> {
        let open = self.open_as(file, mode)?;
        let shares_buffer = self.inner.mode == OpenMode::Read && len >= SHARED_BUFFER_MIN;
        if !open.is_direct() && !shares_buffer {
            return Ok(open.read_vec(offset, len)?.into());
        }
        // Direct reads begin and end on pages; the answer is a view into the pages read.
        let unit = if open.is_direct() { PAGE } else { 1 };
        let skip = (offset % unit as u64) as usize;
        let fill = |pages: &mut AlignedBuf| {
            open.read_at(offset - skip as u64, &mut pages.as_bytes_mut()[..(skip + len).next_multiple_of(unit)])
        };
        let (got, bytes) = if shares_buffer {
            let mut buffer = self.inner.buffers.take(skip + len);
            (fill(&mut buffer.pages)?, Bytes::from_owner(buffer))
        } else {
            let mut pages = AlignedBuf::new(skip + len);
            (fill(&mut pages)?, Bytes::from_owner(pages))
        };
        Ok(bytes.slice(skip.min(got)..(skip + len).min(got)))
    }

    /// Loads the extent if enough small reads are planned, and again after the kernel has evicted it. `is_uncached`
    /// probes the page cache at a position in the file.
    fn load_extent(&self, file: FileId, offset: u64, is_uncached: impl FnOnce(u64) -> bool) {
        let is_loaded = self.inner.demand.lock().is_loaded(file, offset);
        // Its last page: the kernel's read-ahead from the extent before brings back the first ones.
        if is_loaded && is_uncached(offset + EXTENT_BYTES - 1) {
            self.inner.demand.lock().on_evicted(file, offset);
        }
        let Some(load) = self.inner.demand.lock().load(file, offset) else { return };
        // Other readers wait, since their small reads would split the request. A plain read makes the largest requests: advice
        // loads single pages, of which a request holds a few hundred. An error is left to the read that follows.
        let len = (EXTENT_BYTES + EXTENT_OVERLAP) as usize;
        load.call_once(|| drop(self.read(file, self.inner.mode, offset, len)));
    }
}

impl ReadAt for JournalFiles {
    fn files(&self) -> Vec<(FileId, u64)> {
        Self::list(&self.inner.dir).map(|listing| listing.files).unwrap_or_default()
    }

    /// Waits, on a thread that may, while the system withholds descriptors or memory.
    fn read_at(&self, file: FileId, offset: u64, len: usize) -> Result<Bytes, ReadFault> {
        if let Some(bytes) = self.in_memory(file, offset).filter(|bytes| bytes.len() >= len) {
            // A slice would keep the whole write in memory for as long as a slow reader needs.
            return Ok(Bytes::copy_from_slice(&bytes[..len]));
        }
        let (mut first, mode) = (true, self.mode_for(file, offset, len));
        loop {
            match self.read(file, mode, offset, len) {
                Ok(bytes) => return Ok(bytes),
                Err(error) if Fault::of(&error) == Fault::Withheld => self.wait_out(file, &error, first),
                Err(error) => return Err(ReadFault { file, offset, len, reason: error.to_string() }),
            }
            first = false;
        }
    }

    fn footer(&self, ids: JournalIds, file: FileId, at: FooterAt) -> Option<Arc<Footer>> {
        if let Some(footer) = self.inner.footers.lock().find(file) {
            return Some(footer);
        }
        // Read outside the lock: two readers may both do it, and one copy is kept.
        let footer = Arc::new(read_footer(self, ids, file, at)?);
        let bytes = footer.segments.values().map(|runs| runs.len() * size_of::<Run>() + 64).sum();
        self.inner.footers.lock().keep(file, footer.clone(), bytes);
        Some(footer)
    }

    fn will_read(&self, file: FileId, offset: u64, reads: usize) {
        if self.inner.mode == OpenMode::Read {
            self.inner.demand.lock().count(Instant::now(), file, offset, reads);
        }
    }

    fn before_reading(&self, file: FileId, offset: u64) {
        if self.in_memory(file, offset).is_none() {
            self.load_extent(file, offset, |position| self.open(file).is_ok_and(|open| open.is_uncached(position)));
        }
    }

    fn prefetch(&self, file: FileId, offset: u64, len: u64) {
        let bypasses_cache = self.inner.direct && !self.inner.rereads.lock().are_common();
        if bypasses_cache || self.in_memory(file, offset).is_some() {
            return;
        }
        // A failure only makes the read that follows slower, or is reported by it.
        let _ = self.open(file).and_then(|open| open.load(offset, len));
    }
}

/// Journal files that may be open for readers at once. `limit`: of the process's descriptors, none = without bound.
fn open_max(limit: Option<u64>) -> usize {
    (limit.unwrap_or(u64::MAX) / DESCRIPTORS_SHARE).clamp(OPEN_VERIFYING as u64, OPEN_MAX) as usize
}

/// See [`JournalFiles::listed`].
pub struct ListedFiles {
    files: Vec<(FileId, u64)>,
    storage: JournalFiles,
}

impl ReadAt for ListedFiles {
    fn files(&self) -> Vec<(FileId, u64)> {
        self.files.clone()
    }

    fn read_at(&self, file: FileId, offset: u64, len: usize) -> Result<Bytes, ReadFault> {
        self.storage.read_at(file, offset, len)
    }

    fn footer(&self, ids: JournalIds, file: FileId, at: FooterAt) -> Option<Arc<Footer>> {
        self.storage.footer(ids, file, at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn odd_positions_read_alike_in_both_modes() {
        let dir = tempfile::tempdir().unwrap();
        let file = FileId { seq: 3, uuid: [7; 16] };
        let bytes: Vec<u8> = (0..3 * PAGE).map(|i| (i / 7) as u8).collect();
        std::fs::write(dir.path().join(file.to_string()), &bytes).unwrap();
        std::fs::write(dir.path().join("spare-00000001"), b"").unwrap();
        for files in [JournalFiles::for_serving(dir.path(), 0), JournalFiles::for_verifying(dir.path(), true, 0)] {
            assert_eq!(files.files(), [(file, 3 * PAGE as u64)]);
            for (offset, len) in [(0, 10), (4090, 20), (5, 3 * PAGE), (3 * PAGE - 1, 10), (4 * PAGE, 5)] {
                let end = bytes.len().min(offset + len);
                let expected = bytes.get(offset..end).unwrap_or_default();
                assert_eq!(files.read_at(file, offset as u64, len).unwrap(), expected, "{offset} {len}");
            }
        }
        assert_eq!(JournalFiles::list(dir.path()).unwrap().spares.len(), 1);
        let missing = FileId { seq: 4, uuid: [7; 16] };
        assert!(JournalFiles::for_serving(dir.path(), 0).read_at(missing, 0, 1).is_err());
    }

    #[test]
    fn reused_buffers_and_direct_reads_return_only_the_requested_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let (files, file) = (JournalFiles::for_journal(dir.path(), true, 0, 0), FileId { seq: 3, uuid: [7; 16] });
        let bytes: Vec<u8> = (0..700_001).map(|i| (i % 251) as u8).collect();
        std::fs::write(files.path(file), &bytes).unwrap();
        for (offset, len) in
            [(5, 200_000), (200_005, 200_000), (600_000, 200_000), (800_000, 200_000), (77, 9_000)].repeat(2)
        {
            let expected = bytes.get(offset..bytes.len().min(offset + len)).unwrap_or_default();
            assert!(files.read_at(file, offset as u64, len).unwrap() == expected, "{offset} {len}");
        }
        assert!(files.inner.open_direct.lock().find(file).is_some());
        std::fs::remove_file(files.path(file)).unwrap();
        files.forget(file);
        assert!(files.read_at(file, 2 << 20, 200_000).is_err(), "no descriptor keeps the file's space");
    }

    #[test]
    fn a_loaded_extent_is_loaded_again_only_if_its_last_page_was_evicted() {
        let dir = tempfile::tempdir().unwrap();
        let (files, file) = (JournalFiles::for_serving(dir.path(), 0), FileId { seq: 3, uuid: [7; 16] });
        std::fs::write(files.path(file), [1; PAGE]).unwrap();
        // Returns the probed position and whether the extent was loaded. Only a load opens the file.
        let read = |is_evicted: bool| {
            let mut probed = None;
            files.forget(file);
            files.load_extent(file, EXTENT_BYTES, |position| {
                probed = Some(position);
                is_evicted
            });
            (probed, files.inner.open.lock().find(file).is_some())
        };
        let last = Some(2 * EXTENT_BYTES - 1);
        assert_eq!(read(true), (None, false), "no reads are planned");
        files.will_read(file, EXTENT_BYTES, 1_000);
        assert_eq!(read(true), (None, true), "the first load needs no probe");
        assert_eq!([false, true, false].map(read), [(last, false), (last, true), (last, false)]);

        let open = files.open(file).unwrap();
        assert!(!open.is_uncached(0), "the page was just written");
    }
}
