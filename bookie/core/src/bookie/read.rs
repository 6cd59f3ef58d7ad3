use esker_types::{EntryId, Rule, Rules};

use super::BookieState;
use super::fetch::{Fetch, Step, StepPlace};
use super::index::Place;
use crate::journal::FileId;
use crate::wire::{READ_BYTES_MAX, Read, ReadResponse, ReadStatus};

/// A READ is answered from memory, or needs the files.
#[derive(Clone, Debug)]
pub enum ReadPlan {
    Answer(ReadResponse),
    Fetch(Fetch),
}

/// Blocks that one plan may name: bounds its memory whatever `max_bytes` says.
const STEPS_MAX: usize = 1024;

impl<R: Rules> BookieState<R> {
    /// R10: "no such entry" is said only of a copy that is known whole; reads end at what is durable.
    pub fn plan_read(&self, read: &Read) -> ReadPlan {
        let state = self.segments.get(&read.segment);
        let (durable, lac, limbo) = state.map_or((0, 0, false), |state| (state.durable, state.lac, state.limbo));
        let answer = |status| {
            let (instance, segment) = (self.ids.instance, read.segment);
            let response =
                ReadResponse { instance, segment, status, next: read.from, durable, lac, entries: Vec::new() };
            ReadPlan::Answer(response)
        };
        if R::holds(Rule::InstanceIdentity) && read.instance != self.ids.instance {
            return answer(ReadStatus::WrongInstance);
        }
        let missing = if limbo && R::holds(Rule::LimboIsUnknown) { ReadStatus::Limbo } else { ReadStatus::NoSuchEntry };
        let Some(state) = state else { return answer(ReadStatus::NoSuchEntry) };
        // In limbo single entries behind a hole may be held: each that verifies is true.
        let end = if limbo { state.index.end() } else { durable };
        let to = read.to.min(end);
        if read.from >= to {
            let damaged = state.damaged.contains(&read.from);
            return answer(if damaged { ReadStatus::Damaged } else { missing });
        }
        let max_bytes = u64::from(read.max_bytes.min(READ_BYTES_MAX));
        let mut steps = Vec::new();
        let (mut at, mut bytes) = (read.from, 0u64);
        while at < to && steps.len() < STEPS_MAX && (steps.is_empty() || bytes < max_bytes) {
            let Some(step) = state.index.find(at).and_then(|(place, end)| self.step(place, to.min(end))) else { break };
            bytes += match step.place {
                StepPlace::Run(run) => u64::from(run.bytes),
                StepPlace::Footer(_) => 0, // how much it holds is seen when it is read
            };
            at = step.to;
            steps.push(step);
        }
        if steps.is_empty() {
            let damaged = state.damaged.contains(&read.from);
            // Below `durable` and not found: a bug or damage; never "it is not there" (I7).
            let unknown = if read.from < durable { ReadStatus::Limbo } else { missing };
            return answer(if damaged { ReadStatus::Damaged } else { unknown });
        }
        let (ids, segment, from) = (self.ids, read.segment, read.from);
        let growing = (self.writer.file(), self.writer.durable().0.saturating_sub(self.writer.base().0));
        ReadPlan::Fetch(Fetch { ids, segment, from, max_bytes, missing, durable, lac, steps, growing })
    }

    fn step(&self, place: Place, to: EntryId) -> Option<Step> {
        match place {
            Place::Run(run) => {
                let file = self.file_id(run.file)?;
                Some(Step { file, to, place: StepPlace::Run(run) })
            }
            Place::Footer(file) => {
                let file = self.files.get(&file)?;
                Some(Step { file: file.id, to, place: StepPlace::Footer(file.footer?) })
            }
        }
    }

    pub(super) fn file_id(&self, seq: u64) -> Option<FileId> {
        if self.writer.file().seq == seq {
            return Some(self.writer.file());
        }
        self.files.get(&seq).map(|file| file.id)
    }
}
