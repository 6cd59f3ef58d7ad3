//! Puts blocks on the disk: one aligned copy, one write, durable when it returns.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use esker_bookie_core::journal::FileId;
use esker_bookie_core::journal::block::BlockWrite;

use crate::disk::{AlignedBuf, DiskFile, DiskHooks, Fault, JournalFiles, NoSpace, Space};
use crate::metrics::Metrics;
use crate::reminder::Reminder;

/// Pause between two tries of a write that the system refused for a reason that passes.
const RETRY: Duration = Duration::from_millis(100);

/// The files that the journal writes to. Owned by the journal's thread.
pub struct Output {
    space: Arc<Space>,
    hooks: Arc<dyn DiskHooks>,
    metrics: Metrics,
    served: JournalFiles,
    /// Files that are ready, oldest first: the one being written and the next.
    files: VecDeque<(FileId, DiskFile)>,
    buffer: AlignedBuf,
    reminder: Reminder,
}

impl Output {
    /// `group_bytes`: what one write holds as a rule; a larger block gets a larger buffer.
    pub fn new(
        space: Arc<Space>,
        hooks: Arc<dyn DiskHooks>,
        metrics: Metrics,
        served: JournalFiles,
        group_bytes: usize,
    ) -> Self {
        Self {
            space,
            hooks,
            metrics,
            served,
            files: VecDeque::new(),
            buffer: AlignedBuf::new(group_bytes),
            reminder: Reminder::default(),
        }
    }

    pub fn add_file(&mut self, id: FileId, file: DiskFile) {
        self.files.push_back((id, file));
    }

    /// Writes blocks that follow each other in one file. All of them are durable when it returns `Ok`. A full disk is waited
    /// out: what was decided can't be taken back, and somebody may free space. Admission keeps it from coming to that.
    ///
    /// # Errors
    /// `Full`: the journal was closed while it waited; the blocks are not written. `Disk`: nothing may be acknowledged any
    /// more, and nothing may be tried again (R9b).
    pub fn write(&mut self, blocks: &[BlockWrite]) -> Result<(), NoSpace> {
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else { return Ok(()) };
        let (id, offset, end) = (first.file(), first.offset(), last.head.end());
        let len = (end - offset) as usize;
        assert!(blocks.windows(2).all(|pair| pair[0].head.end() == pair[1].offset()), "blocks of one write adjoin");
        assert!(last.file() == id, "blocks of one write are in one file");
        while self.files.front().is_some_and(|(file, _)| file.seq < id.seq) {
            self.files.pop_front();
        }
        self.space.ensure(id, end, len as u64)?;
        if len > self.buffer.capacity() {
            self.buffer = AlignedBuf::new(len);
        }
        let out = &mut self.buffer.as_bytes_mut()[..len];
        let mut at = 0;
        for block in blocks {
            block.copy_to(&mut out[at..at + block.len()]);
            at += block.len();
        }
        let Some((_, file)) = self.files.front().filter(|(file, _)| *file == id) else {
            return Err(io::Error::other(format!("journal file {id} is not open")).into());
        };
        let out = &self.buffer.as_bytes()[..len];
        let began = Instant::now();
        // Each write is synced by itself, so an error speaks of these bytes alone. If it is one that passes, all of them are
        // written again, the same ones at the same place, and with that their outcome is known.
        while let Err(error) = put(&*self.hooks, file, offset, out) {
            if !Fault::of(&error).passes() {
                return Err(error.into());
            }
            if self.space.is_let_go() {
                return Err(NoSpace::Full);
            }
            if self.reminder.due() {
                tracing::warn!(file = %id, %error, "cannot write to the journal; retrying");
            }
            std::thread::sleep(RETRY);
        }
        self.reminder.over();
        self.metrics.group_written(len as u64, began.elapsed());
        self.served.on_write(id, offset, out);
        Ok(())
    }
}

/// Durable when it returns `Ok`.
fn put(hooks: &dyn DiskHooks, file: &DiskFile, offset: u64, bytes: &[u8]) -> io::Result<()> {
    hooks.before_write(file.path(), offset, bytes.len())?;
    file.write_at(offset, bytes)?;
    hooks.before_sync(file.path())
}
