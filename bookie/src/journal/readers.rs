//! Runs reads on a bounded number of blocking threads.
//!
//! A thread takes the next read itself. With one blocking task per read, a busy machine starts hundreds of threads, each with
//! its own free memory.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::Mutex;

type Job = Box<dyn FnOnce() + Send>;

/// Callers time out, but their reads stay queued while the disk hangs.
const QUEUED_MAX: usize = 4_096;

#[derive(Clone)]
pub(super) struct Readers(Arc<Mutex<Queue>>);

struct Queue {
    jobs: VecDeque<Job>,
    threads_left: usize,
}

impl Readers {
    pub fn new(threads: usize) -> Self {
        Self(Arc::new(Mutex::new(Queue { jobs: VecDeque::new(), threads_left: threads })))
    }

    /// False: too many reads wait.
    pub fn run(&self, job: impl FnOnce() + Send + 'static) -> bool {
        let mut queue = self.0.lock();
        if queue.jobs.len() >= QUEUED_MAX {
            return false;
        }
        queue.jobs.push_back(Box::new(job));
        if queue.threads_left > 0 {
            queue.threads_left -= 1;
            drop(queue);
            let readers = self.clone();
            tokio::task::spawn_blocking(move || {
                while let Some(job) = readers.next() {
                    // The caller sees a panic as a missing reply.
                    _ = catch_unwind(AssertUnwindSafe(job));
                }
            });
        }
        true
    }

    fn next(&self) -> Option<Job> {
        let mut queue = self.0.lock();
        queue.threads_left += usize::from(queue.jobs.is_empty());
        queue.jobs.pop_front()
    }
}
