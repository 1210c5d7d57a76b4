//! Locates a single bad byte in a journal batch, which would otherwise cost all of its rows.
//!
//! The next position has the sum of the row hashes. If one row is wrong, that gives the hash that
//! it should have. Each step of the hash is invertible, so hashing from both ends yields the word
//! that each offset would need. The driver confirms a candidate with the batch's checksum.

use alloc::vec::Vec;

use super::{Files, Inventory};
use crate::digest::Digest;
use crate::store::rows::{Position, hash_of};
use crate::store::{Damage, position_key};

/// A byte that may be corrupt.
#[derive(Clone, Copy, Debug)]
pub struct Correction {
    /// The number of its file.
    pub file: u32,
    /// Its offset there.
    pub offset: u64,
    /// The bits to flip.
    pub mask: u8,
}

impl Inventory {
    /// Returns candidates for the oldest unverified batch. Each key directly precedes its value.
    pub fn corrections(mut self, files: &dyn Files) -> Result<Vec<Correction>, Damage> {
        let batch = self.unverified.iter().map(|row| row.sequence).min();
        let mut suspects = core::mem::take(&mut self.unverified);
        suspects.retain(|row| Some(row.sequence) == batch);
        let position = position_key();
        self.rows.extend(suspects.iter().filter(|row| *row.key != *position).cloned());
        let next = self.checkpoints(files)?.into_iter().rfind(|it| it.sequence >= batch);
        let deficit = next.map_or(0, |checkpoint| checkpoint.deficit);
        let mut found = Vec::new();
        for (key, location) in suspects.iter().filter_map(|row| Some((&*row.key, row.value?))) {
            let value = location.read(key, files)?;
            let edits = if *key == *position {
                Vec::from_iter(edit_of_position(&value).map(|(at, mask)| (key.len() + at, mask)))
            } else {
                edits_to_hash(key, &value, location.hash.wrapping_add(deficit))
            };
            let (file, start) = (location.file, location.offset - key.len() as u64);
            let correction = |(at, mask)| Correction { file, offset: start + at as u64, mask };
            found.extend(edits.into_iter().map(correction));
        }
        Ok(found)
    }
}

/// A position is not part of the sum, but it is short and has its own checksum.
fn edit_of_position(value: &[u8]) -> Option<(usize, u8)> {
    const MAX_LEN: usize = 128;
    let offsets = 0..if value.len() <= MAX_LEN { value.len() } else { 0 };
    offsets.flat_map(|at| (1..=u8::MAX).map(move |mask| (at, mask))).find(|(at, mask)| {
        let mut edited = value.to_vec();
        edited[*at] ^= mask;
        Position::parse(&edited).is_ok()
    })
}

/// Returns the changes of one byte, counted from the start of the key, that give a row this hash.
fn edits_to_hash(key: &[u8], value: &[u8], hash: u64) -> Vec<(usize, u8)> {
    let actual = hash_of(key, value);
    let mut states = [actual, hash].map(Digest::before_finish);
    let mut edits = Vec::new();
    for (start, bytes) in [(key.len(), value), (0, key)] {
        for at in (0..=bytes.len() / 8).rev().map(|word| word * 8) {
            let chunk = &bytes[at..bytes.len().min(at + 8)];
            let word = chunk.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte));
            let [actual, wanted] = states.each_mut().map(|state| state.undo_word(word));
            let byte = (actual ^ wanted).trailing_zeros() as usize / 8;
            if byte < chunk.len()
                && let Ok(mask) = u8::try_from((actual ^ wanted) >> (8 * byte))
            {
                edits.push((start + at + byte, mask));
            }
        }
        for state in &mut states {
            state.undo_word(bytes.len() as u64);
        }
    }
    edits
}
