//! The plans that are kept: for each thing that runs have reached, the one that reached most besides.
//!
//! ```text
//!   rarity of a plan = sum over all that it reached: 1 / runs that reached it
//!
//!   a snapshot is installed        plan 17
//!   .. and its member is killed    plan 80     rarer than 17: takes its place, too
//! ```
//! Whoever varies a plan picks something that was reached, and gets the plan that is kept for it. So what is
//! rare is tried as often as what is common, and plans pile up what is rare.
//!
//! Invariants:
//! - C1. The same runs in the same order keep the same plans.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_core::random::Random;

use super::features::Feature;
use crate::plan::types::Plan;

/// What was reached, and who is kept for it.
pub struct Corpus<P = Plan> {
    /// In the order in which they were first reached.
    known: Vec<Known<P>>,
    places: BTreeMap<Feature, usize>,
}

struct Known<P> {
    runs: u32,
    kept: Rc<Kept<P>>,
}

struct Kept<P> {
    plan: P,
    reached: Vec<usize>,
}

impl<P> Default for Corpus<P> {
    fn default() -> Self {
        Self { known: Vec::new(), places: BTreeMap::new() }
    }
}

impl<P> Corpus<P> {
    /// Notes what a plan has reached, and keeps it if it is the best one for any of that. Returns how much of
    /// it is new.
    pub fn add(&mut self, plan: P, reached: &BTreeSet<Feature>) -> usize {
        let before = self.known.len();
        let next = |at: &mut usize| std::mem::replace(at, *at + 1);
        let mut free = before;
        let places = reached
            .iter()
            .map(|feature| *self.places.entry(*feature).or_insert_with(|| next(&mut free)));
        let kept = Rc::new(Kept { plan, reached: places.collect() });
        for place in &kept.reached {
            match self.known.get_mut(*place) {
                Some(known) => known.runs += 1,
                None => self.known.push(Known { runs: 1, kept: Rc::clone(&kept) }),
            }
        }
        let rarity = self.rarity(&kept);
        for place in &kept.reached {
            if self.rarity(&self.known[*place].kept) < rarity {
                self.known[*place].kept = Rc::clone(&kept);
            }
        }
        self.known.len() - before
    }

    /// A plan that is kept; none if there is none.
    pub fn pick(&self, random: &mut Random) -> Option<&P> {
        let known = self.known.len() as u64;
        (known > 0).then(|| &self.known[random.below(known) as usize].kept.plan)
    }

    /// How much was reached.
    #[must_use]
    pub fn reached(&self) -> usize {
        self.known.len()
    }

    fn rarity(&self, kept: &Kept<P>) -> f64 {
        kept.reached.iter().map(|place| 1.0 / f64::from(self.known[*place].runs)).sum()
    }
}
