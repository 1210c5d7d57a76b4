//! Stateless randomness: each decision is a hash of the seed and of a key that identifies the
//! decision.
//!
//! ```text
//!   seed + "link" + from + to + kind + term + index + copy --hash--> lost? how late? twice?
//!   seed + "disk" + member + boot + file + sector          --hash--> kept or lost at a power loss?
//! ```
//! With a shared generator, each decision would depend on how many came before it. Removing one
//! fault from a plan would then affect every later message, which would break shrinking and stored
//! plans. So each caller builds a key for its decision: `KeyedRng::new(seed,
//! "link").of(from).of(to).happens(rate)`.
//!
//! The result depends only on the seed and the key, and is the same on every platform.

/// A keyed, stateless random number generator: a hash of a seed and a key. [`Self::of`] appends a
/// number to the key, and [`Self::named`] a string, so rewording one changes the run of every seed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KeyedRng(u64);

/// A probability of 1, in millionths.
pub const ALWAYS: u32 = 1_000_000;

impl KeyedRng {
    /// Starts a key with the seed and the decision's area, such as `"link"`.
    #[must_use]
    pub fn new(seed: u64, area: &str) -> Self {
        Self(mix(seed)).named(area)
    }

    /// Appends a number to the key.
    #[must_use]
    pub const fn of(self, part: u64) -> Self {
        Self(mix(self.0 ^ mix(part.wrapping_add(GOLDEN))))
    }

    /// Appends a name to the key.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        self.of(fold(name.as_bytes()))
    }

    /// Returns a number in `0..bound`. `bound` must not be 0.
    #[must_use]
    pub fn below(self, bound: u64) -> u64 {
        assert!(bound > 0, "an empty range has no element");
        let wide = u128::from(mix(self.0)) * u128::from(bound);
        (wide >> 64) as u64
    }

    /// Returns true with the given probability.
    #[must_use]
    pub fn happens(self, millionths: u32) -> bool {
        self.below(u64::from(ALWAYS)) < u64::from(millionths)
    }

    /// Returns the raw hash, for seeding a generator.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0
    }
}

const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// Mixes 64 bits bijectively, so that every input bit affects every output bit (splitmix64).
#[must_use]
pub const fn mix(x: u64) -> u64 {
    let x = x.wrapping_add(GOLDEN);
    let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// Hashes bytes with FNV-1a over eight-byte words, and mixes the result.
#[must_use]
pub fn fold(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let mut hash = 0xcbf2_9ce4_8422_2325 ^ (bytes.len() as u64);
    for word in words {
        hash = (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0x0000_0100_0000_01b3);
        hash ^= hash >> 29;
    }
    for byte in rest {
        hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
    }
    mix(hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_and_key_determine_the_value() {
        let rng = KeyedRng::new(1, "link").of(2).of(3);
        assert_eq!(rng, KeyedRng::new(1, "link").of(2).of(3));
        assert_ne!(rng, KeyedRng::new(1, "link").of(3).of(2));
        assert_ne!(rng, KeyedRng::new(1, "disk").of(2).of(3));
        assert_ne!(rng, KeyedRng::new(2, "link").of(2).of(3));
        assert_eq!(mix(0), 0xe220_a839_7b1d_cdaf, "splitmix64 of 0 is a published value");
    }

    #[test]
    fn events_happen_at_the_given_rate() {
        let hits = (0..10_000).filter(|n| KeyedRng::new(7, "t").of(*n).happens(300_000)).count();
        assert!((2_850..3_150).contains(&hits), "{hits} of 10,000 at 30 %");
        assert!(!KeyedRng::new(7, "t").happens(0));
        assert!(KeyedRng::new(7, "t").happens(ALWAYS));
    }
}
