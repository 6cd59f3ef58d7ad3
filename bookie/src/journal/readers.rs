//! Runs reads on a bounded number of threads.
//!
//! These are not tokio's blocking threads. Its pool grows whenever no thread is idle yet, so a burst of short reads on a busy machine
//! starts hundreds, each with its own stack and free memory.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

type Job = Box<dyn FnOnce() + Send>;

/// Callers time out, but their reads stay queued while the disk hangs.
const QUEUED_MAX: usize = 4_096;
/// A thread ends after this time without a read.
const IDLE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) struct Readers(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    queued: Condvar,
    threads_max: usize,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Job>,
    threads: usize,
}

impl Readers {
    pub fn new(threads_max: usize) -> Self {
        Self(Arc::new(Shared { queue: Mutex::default(), queued: Condvar::new(), threads_max }))
    }

    /// False: too many reads wait, or the system allows no thread.
    pub fn run(&self, job: impl FnOnce() + Send + 'static) -> bool {
        let mut queue = self.0.queue.lock();
        if queue.jobs.len() >= QUEUED_MAX {
            return false;
        }
        if !self.0.queued.notify_one() && queue.threads < self.0.threads_max {
            let readers = self.clone();
            let started = std::thread::Builder::new().name("esker-read".to_owned()).spawn(move || {
                while let Some(job) = readers.next() {
                    // The caller sees a panic as a missing reply.
                    _ = catch_unwind(AssertUnwindSafe(job));
                }
            });
            queue.threads += usize::from(started.is_ok());
        }
        if queue.threads > 0 {
            queue.jobs.push_back(Box::new(job));
        }
        queue.threads > 0
    }

    fn next(&self) -> Option<Job> {
        let mut queue = self.0.queue.lock();
        self.0.queued.wait_while_for(&mut queue, |queue| queue.jobs.is_empty(), IDLE_MAX);
        queue.threads -= usize::from(queue.jobs.is_empty());
        queue.jobs.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    #[test]
    fn reads_run_concurrently_up_to_the_limit_and_survive_a_panic() {
        let (readers, all, (done, results)) = (Readers::new(3), Arc::new(Barrier::new(3)), mpsc::channel());
        assert!(readers.run(|| panic!("planted")));
        for _ in 0..300 {
            let (all, done) = (all.clone(), done.clone());
            assert!(readers.run(move || done.send((all.wait().is_leader(), std::thread::current().id())).unwrap()));
        }
        let threads: std::collections::HashSet<_> = results.iter().take(300).map(|(_, thread)| thread).collect();
        assert_eq!(threads.len(), 3);
    }
}
