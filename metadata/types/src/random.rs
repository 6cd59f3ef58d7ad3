//! The seeded random generator of the simulator, tests, benchmarks and jitter. It is not suitable for secrets.
//!
//! Regression tests store seeds, so a method must keep returning the same values. That is why ranges are mapped here:
//! `rand` may change its distributions between releases.

use rand_xoshiro::Xoshiro256StarStar;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};

/// Equal seeds give equal streams on every machine.
#[derive(Clone, Debug)]
pub struct Rng(Xoshiro256StarStar);

impl Default for Rng {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Rng {
    pub fn new(seed: u64) -> Self {
        Self(Xoshiro256StarStar::seed_from_u64(seed))
    }

    /// One of the independent streams of a seed.
    pub fn stream(seed: u64, number: u64) -> Self {
        Self::new(Self::new(seed).u64() ^ number)
    }

    /// A separate generator for one component, so that its draws do not shift those of the others.
    pub fn fork(&mut self) -> Self {
        Self::new(self.u64())
    }

    #[inline]
    pub fn u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Uniform in `0..n`; 0 when `n` is 0. The bias of a 64-bit multiply is far below what a run could notice.
    #[inline]
    pub fn below(&mut self, n: u64) -> u64 {
        ((u128::from(self.u64()) * u128::from(n)) >> 64) as u64
    }

    /// Uniform in `low..=high`.
    pub fn range(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    pub fn index(&mut self, len: usize) -> usize {
        self.below(len as u64) as usize
    }

    /// True in `per_mille` of 1,000 calls.
    pub fn chance(&mut self, per_mille: u64) -> bool {
        per_mille > 0 && self.below(1000) < per_mille
    }

    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    pub fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.index(from.len())]
    }

    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for i in (1..items.len()).rev() {
            items.swap(i, self.index(i + 1));
        }
    }

    /// A waiting time in nanoseconds around `mean_us`: mostly near it, now and then up to twenty times as long.
    pub fn latency_ns(&mut self, mean_us: u64) -> u64 {
        let base = mean_us * 1_000;
        match self.below(64) {
            0 => self.range(base, base * 20),
            1..=8 => self.range(base, base * 4),
            _ => self.range(base / 2, base + base / 2),
        }
    }

    pub fn uuid(&mut self) -> [u8; 16] {
        let mut out = [0; 16];
        out[..8].copy_from_slice(&self.u64().to_le_bytes());
        out[8..].copy_from_slice(&self.u64().to_le_bytes());
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stream_of_a_seed_is_stable() {
        let mut rng = Rng::new(0);
        assert_eq!([rng.u64(), rng.u64()], [0x99ec_5f36_cb75_f2b4, 0xbf6e_1f78_4956_452a]);
    }

    #[test]
    fn equal_seeds_give_equal_streams() {
        let (mut a, mut b, mut c) = (Rng::new(1), Rng::new(1), Rng::new(2));
        let take = |r: &mut Rng| (0..32).map(|_| r.u64()).collect::<Vec<_>>();
        let first = take(&mut a);
        assert_eq!(first, take(&mut b));
        assert_ne!(first, take(&mut c));
        assert!((0..1000).all(|_| a.range(3, 9) >= 3 && b.below(7) < 7 && !c.chance(0)));
    }
}
