//! Samples mutants. It picks the kind first, so that common syntax does not crowd out the rest.
//!
//! Invariants:
//! - The same source and seed give the same mutants.
//! - Sampled mutants never overlap, so one binary can contain them all.

use std::path::PathBuf;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use crate::mutations::{Kind, Mutation};

/// A mutation and the file that it applies to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Mutant {
    /// Relative to the workspace root.
    pub file: PathBuf,
    pub mutation: Mutation,
}

impl Mutant {
    fn overlaps(&self, other: &Self) -> bool {
        let (a, b) = (&self.mutation.range, &other.mutation.range);
        self.file == other.file && a.start < b.end && b.start < a.end
    }
}

/// Samples up to `count` mutants.
pub(crate) fn draw(possible: Vec<Mutant>, seed: u64, count: usize) -> Vec<Mutant> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut kinds: Vec<Vec<Mutant>> = vec![Vec::new(); Kind::ALL.len()];
    for mutant in possible {
        let at = Kind::ALL.iter().position(|kind| *kind == mutant.mutation.kind);
        kinds[at.expect("each kind is listed")].push(mutant);
    }
    let mut drawn: Vec<Mutant> = Vec::new();
    while drawn.len() < count {
        kinds.retain(|kind| !kind.is_empty());
        if kinds.is_empty() {
            break;
        }
        let kind = random.random_range(0..kinds.len());
        let one = random.random_range(0..kinds[kind].len());
        let mutant = kinds[kind].swap_remove(one);
        if !drawn.iter().any(|other| mutant.overlaps(other)) {
            drawn.push(mutant);
        }
    }
    drawn
}
