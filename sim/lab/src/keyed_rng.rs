//! Random numbers that depend only on the seed and on what they are for.
//!
//! A shared sequence would shift whenever shrinking removes a fault. These draws stay the same.

use std::ops::RangeInclusive;

#[derive(Clone, Copy, Debug)]
pub(crate) struct KeyedRng(u64);

impl KeyedRng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(0).of(seed)
    }

    /// Derives an independent value, with the mixing function of SplitMix64.
    pub(crate) fn of(self, key: impl Into<u64>) -> Self {
        let mut bits = (self.0.rotate_left(17) ^ key.into()).wrapping_add(0x9e37_79b9_7f4a_7c15);
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        Self(bits ^ (bits >> 31))
    }

    pub(crate) fn named(self, name: &str) -> Self {
        name.bytes().fold(self, Self::of)
    }

    pub(crate) fn below(self, bound: u64) -> u64 {
        self.0 % bound
    }

    pub(crate) fn within(self, range: RangeInclusive<u64>) -> u64 {
        range.start() + self.below(range.end() - range.start() + 1)
    }

    pub(crate) fn happens(self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub(crate) fn pick<T: Copy>(self, all: &[T]) -> Option<T> {
        (!all.is_empty()).then(|| all[self.below(all.len() as u64) as usize])
    }

    /// Returns up to `count` different elements.
    pub(crate) fn sample(self, mut all: Vec<u8>, count: usize) -> Vec<u8> {
        all.sort_by_key(|element| self.of(*element).0);
        all.truncate(count);
        all
    }
}
