//! The retained plans: for each coverage feature, the rarest plan that has reached it.
//!
//! ```text
//!   rarity of a plan = sum over its features of 1 / (runs that reached the feature)
//!
//!   a snapshot is installed        plan 17
//!   .. and its member is killed    plan 80     rarer than 17, so it replaces that too
//! ```
//! A mutation starts from the plan of a randomly chosen feature. So rare features are tried as
//! often as common ones, and accumulate in the plans.
//!
//! The same runs in the same order produce the same corpus.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_core::random::Random;

use super::features::Feature;
use crate::plan::types::Plan;

/// The features reached so far, each with a retained plan.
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
    /// Records a plan's features, and retains the plan for those where it is the rarest. Returns
    /// the number of new features.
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

    /// Returns the plan of a random feature, or `None` if the corpus is empty.
    pub fn pick(&self, random: &mut Random) -> Option<&P> {
        let known = self.known.len() as u64;
        (known > 0).then(|| &self.known[random.below(known) as usize].kept.plan)
    }

    /// Returns the number of features reached.
    #[must_use]
    pub fn reached(&self) -> usize {
        self.known.len()
    }

    fn rarity(&self, kept: &Kept<P>) -> f64 {
        kept.reached.iter().map(|place| 1.0 / f64::from(self.known[*place].runs)).sum()
    }
}
