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
use crate::plan::Plan;

/// The features reached so far, each with a retained plan.
#[derive(Default)]
pub struct Corpus {
    /// In the order in which they were first reached.
    features: Vec<FeatureEntry>,
    indexes: BTreeMap<Feature, usize>,
}

struct FeatureEntry {
    runs: u32,
    kept: Rc<RetainedPlan>,
}

struct RetainedPlan {
    plan: Plan,
    reached: Vec<usize>,
}

impl Corpus {
    /// Records a plan's features, and retains the plan for those where it is the rarest. Returns
    /// the number of new features.
    pub fn add(&mut self, plan: Plan, reached: &BTreeSet<Feature>) -> usize {
        let before = self.features.len();
        let next = |at: &mut usize| std::mem::replace(at, *at + 1);
        let mut free = before;
        let indexes = reached
            .iter()
            .map(|feature| *self.indexes.entry(*feature).or_insert_with(|| next(&mut free)));
        let kept = Rc::new(RetainedPlan { plan, reached: indexes.collect() });
        for index in &kept.reached {
            match self.features.get_mut(*index) {
                Some(known) => known.runs += 1,
                None => self.features.push(FeatureEntry { runs: 1, kept: Rc::clone(&kept) }),
            }
        }
        let rarity = self.rarity(&kept);
        for index in &kept.reached {
            if self.rarity(&self.features[*index].kept) < rarity {
                self.features[*index].kept = Rc::clone(&kept);
            }
        }
        self.features.len() - before
    }

    /// Returns the plan of a random feature, or `None` if the corpus is empty.
    pub fn pick(&self, random: &mut Random) -> Option<&Plan> {
        let known = self.features.len() as u64;
        (known > 0).then(|| &self.features[random.below(known) as usize].kept.plan)
    }

    /// Returns the number of features reached.
    #[must_use]
    pub fn reached(&self) -> usize {
        self.features.len()
    }

    fn rarity(&self, kept: &RetainedPlan) -> f64 {
        kept.reached.iter().map(|index| 1.0 / f64::from(self.features[*index].runs)).sum()
    }
}
