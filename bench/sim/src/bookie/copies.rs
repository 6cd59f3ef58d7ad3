//! A bookie copies closed segments that have too few copies to itself, as metadata tells it (R13).

use esker_metadata_core::{AddCopy, Command, CopiesQuery, CopyJob, PutIntent, ReplaceMember};
use esker_types::entry::CHAIN_START;
use esker_types::{Entry, Epoch, Rules, SegmentId};

use crate::sometimes::Case;
use crate::world::World;

const INTENT_MS: u32 = 600_000;

impl<R: Rules> World<R> {
    /// One segment a round. What was fetched is durable a round later, and read back before metadata hears of it.
    pub(super) fn take_copies(&mut self, b: usize) {
        let query = CopiesQuery { instance: self.bookies[b].instance, from: SegmentId::default() };
        let answer = self.metadata.state.copies_for::<R>(&query);
        let Some(job) = answer.jobs.into_iter().min_by_key(|job| (job.live, job.segment.segment)) else { return };
        let (segment, ver, member) = (job.segment.segment, job.segment.ver, self.bookies[b].member());
        let intent = PutIntent { segment, ver, epoch: Epoch(0), member, ttl_ms: INTENT_MS };
        if self.apply_now(&[intent.into()]).first().is_none_or(Result::is_err) {
            return;
        }
        if !self.holds_whole(b, &job) {
            return self.fetch_missing(b, &job);
        }
        let named: Command = match job.replaces {
            Some(old) => ReplaceMember { segment, ver, old, new: member }.into(),
            None => AddCopy { segment, ver, member }.into(),
        };
        if self.apply_now(&[named]).first().is_some_and(Result::is_ok) {
            self.cases.hit(Case::CopyMade);
        }
    }

    fn holds_whole(&self, b: usize, job: &CopyJob) -> bool {
        let record = &job.segment;
        let follows = |chain: u64, entry: Entry| entry.header.follows(chain).then_some(entry.header.chain);
        let chain = (0..=record.last)
            .try_fold(CHAIN_START, |chain, number| follows(chain, self.read_own(b, record.stored(), number)?));
        chain == Some(record.stored_digest())
    }

    fn fetch_missing(&mut self, b: usize, job: &CopyJob) {
        let segment = job.segment.stored();
        let held = self.bookies[b].state.as_ref().and_then(|state| state.segment(segment));
        let (accepted, _, limbo) = held.unwrap_or_default();
        if limbo {
            return; // it leaves limbo first
        }
        for number in accepted..=job.segment.last {
            let Some(found) = self.fetch_from_holders(b, segment, number) else { return };
            let Some(state) = &mut self.bookies[b].state else { return };
            if state.copy_in(segment, number, found.crc(), found.bytes.clone()).is_err() {
                return;
            }
        }
    }
}
