//! Decides whether large reads bypass the page cache.
//!
//! Filling the page cache and copying from it takes more CPU time than the rest of a read. That pays only if several consumers read the
//! same bytes. A file is sampled at multiples of [`LARGE_READ`], so every large read covers a sample that no neighbour covers.

use std::collections::HashSet;

use esker_bookie_core::journal::FileId;

pub(super) const LARGE_READ: usize = 128 << 10;
/// The last 2 to 4 GiB of reads are remembered.
const GENERATION: usize = 16_384;
/// The page cache is used if this many of the last 128 large reads were repeated. Two consumers of the same records give 64.
const REPEATS_MIN: u32 = 32;

#[derive(Default)]
pub(super) struct Rereads {
    /// The current generation, and the previous one.
    samples: [HashSet<(u64, u64)>; 2],
    /// One bit for each recent read.
    repeats: u128,
}

impl Rereads {
    /// Records a large read. Returns whether it should use the page cache.
    pub fn on_read(&mut self, file: FileId, offset: u64, len: usize) -> bool {
        let [current, previous] = &mut self.samples;
        if current.len() >= GENERATION {
            *previous = std::mem::take(current);
        }
        let mut is_repeat = false;
        for sample in offset.div_ceil(LARGE_READ as u64)..(offset + len as u64).div_ceil(LARGE_READ as u64) {
            is_repeat |= !current.insert((file.seq, sample)) || previous.contains(&(file.seq, sample));
        }
        self.repeats = self.repeats << 1 | u128::from(is_repeat);
        is_repeat || self.are_common()
    }

    pub fn are_common(&self) -> bool {
        self.repeats.count_ones() >= REPEATS_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_cache_is_used_while_two_consumers_read_the_same_bytes() {
        let mut rereads = Rereads::default();
        let mut read = |number: u64| rereads.on_read(FileId { seq: 1, uuid: [0; 16] }, number * 150_000, 150_000);
        assert!(!(0..100).any(&mut read), "one consumer");
        let both: Vec<_> = (100..200).map(|number| [read(number), read(number - 50)]).collect();
        assert_eq!((both[0], both[99]), ([false, true], [true, true]));
        assert!((200..50_000).filter(|number| read(*number)).all(|number| number < 328), "one consumer again");
        assert!(rereads.samples.iter().all(|samples| samples.len() <= GENERATION + 1));
    }
}
