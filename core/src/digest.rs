//! The one hash function of the store: 64 bits, fixed for ever, equal on every platform.
//!
//! It finds differences between states that should be equal, and damaged rows. It protects against
//! accidents, not against an adversary: every step is a bijection of the state, so inputs that
//! differ in a single word never collide, and two random inputs do once in 2^64.
//!
//! ```text
//!   state --(xor word)--(times an odd constant)--(xor of its upper half)--> state
//! ```
//!
//! Not here: HashKV, which clients compare and which is CRC-32C.

/// An odd constant with well-spread bits: 2^64 divided by the golden ratio.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
const INVERSE: u64 = 0xf1de_83e1_9937_733d;
const _: () = assert!(SPREAD.wrapping_mul(INVERSE) == 1);

/// A hash under construction.
#[derive(Clone, Copy, Debug)]
pub struct Digest(u64);

impl Digest {
    /// Starts from a number: an earlier hash that this one goes on from, or 0.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Takes in a number.
    pub fn word(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_mul(SPREAD);
        self.0 = mixed ^ (mixed >> 32);
    }

    /// Takes in a string of bytes. Its length goes first, so that moving bytes between neighbouring
    /// strings changes the hash.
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

    /// The hash of everything taken in so far.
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
