//! Maps for keys that the simulator makes up itself. Nobody chooses them to collide, so a cheap hash will do.
//!
//! Not here: hashes that decide something in a run (`fate.rs`).

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};

/// A hash of words: each is multiplied into 128 bits, whose halves are added up without a carry.
#[derive(Clone, Copy, Default)]
pub struct Fold(pub u64);

/// A map with that hash.
pub type FastMap<K, V> = HashMap<K, V, BuildHasherDefault<Fold>>;

impl Hasher for Fold {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        words.iter().for_each(|word| self.write_u64(u64::from_le_bytes(*word)));
        rest.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u8(&mut self, number: u8) {
        self.write_u64(u64::from(number));
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn write_u64(&mut self, number: u64) {
        let seeded = self.0 ^ 0x9e37_79b9_7f4a_7c15;
        let product = u128::from(seeded ^ number) * 0xa076_1d64_78bd_642f;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }
}
