//! The store's 64-bit hash function. It is the same on every platform and must never change.
//!
//! It detects diverged state and corrupt rows, but is not cryptographic. Every step is a bijection
//! of the state, so inputs that differ in a single word never collide. Two random inputs collide
//! with probability 2^-64.
//!
//! ```text
//!   state --(xor word)--(times an odd constant)--(xor of its upper half)--> state
//! ```

/// An odd constant with well-spread bits: 2^64 divided by the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
const INVERSE: u64 = 0xf1de_83e1_9937_733d;
const _: () = assert!(SPREAD.wrapping_mul(INVERSE) == 1);

/// An incremental hasher.
#[derive(Clone, Copy, Debug)]
pub struct Digest(u64);

impl Digest {
    /// Creates a hasher. `seed` is 0, or an earlier hash to chain from.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Hashes a word.
    pub fn word(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_mul(SPREAD);
        self.0 = mixed ^ (mixed >> 32);
    }

    /// Hashes a byte string. The length goes first, so that moving bytes between adjacent strings
    /// changes the hash.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        let (words, tail) = bytes.as_chunks::<8>();
        for word in words {
            self.word(u64::from_le_bytes(*word));
        }
        let mut last = [0; 8];
        last[..tail.len()].copy_from_slice(tail);
        self.word(u64::from_le_bytes(last));
    }

    /// Returns the hash of the input so far.
    pub fn finish(self) -> u64 {
        let mut end = self;
        end.word(SPREAD);
        end.0
    }

    /// The inverse of [`Self::finish`].
    pub(crate) fn before_finish(hash: u64) -> Self {
        let mut digest = Self(hash);
        digest.undo_word(SPREAD);
        digest
    }

    /// The inverse of [`Self::word`]. Returns the earlier state.
    pub(crate) fn undo_word(&mut self, word: u64) -> u64 {
        self.0 = (self.0 ^ (self.0 >> 32)).wrapping_mul(INVERSE) ^ word;
        self.0
    }
}
