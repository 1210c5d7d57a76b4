//! Chooses, among several candidate plans, the one that is least like those already run.
//!
//! ```text
//!   seeds --> membership change + lost snapshot + ..    each pair has run 0, 3, 40, .. times;
//!             users + automatic compaction + ..         the highest mean of 1 / (1 + times) wins
//! ```
//! A seed omits most features, so two rare ones seldom coincide, and bugs that need both are found
//! late. A sum instead of the mean would favor the plans with the most faults, whose clusters get
//! little done. Generating a plan costs a thousandth of running it. Only whole generated plans are
//! used, because plans spliced from parts of others find fewer bugs.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::mem::discriminant;

use crate::base::keyed_rng::fold;
use crate::plan::{FaultKind, Plan, Settings, Trigger};

/// Counts how often each pair of parts has occurred in a plan that was run.
#[derive(Default)]
pub struct Choice {
    indexes: BTreeMap<u64, usize>,
    /// Indexed by both parts. The diagonal counts each part alone.
    times: Vec<Vec<u32>>,
    runs: u32,
}

impl Choice {
    /// Returns the plan with the rarest pairs, and counts it as run. Returns `None` if there are no
    /// plans.
    pub fn pick(&mut self, plans: impl Iterator<Item = Plan>) -> Option<Plan> {
        let plans = plans.map(|plan| {
            let parts = self.part_indexes(&plan);
            (self.rarity(&parts), parts, plan)
        });
        let (_, parts, plan) =
            plans.reduce(|best, next| if next.0 > best.0 { next } else { best })?;
        for one in &parts {
            parts.iter().for_each(|other| self.times[*one][*other] += 1);
        }
        self.runs += 1;
        Some(plan)
    }

    fn part_indexes(&mut self, plan: &Plan) -> Vec<usize> {
        let mut indexes = Vec::new();
        for part in parts(plan) {
            let next = self.indexes.len();
            let index = *self.indexes.entry(part).or_insert(next);
            if index == next {
                self.times.iter_mut().for_each(|row| row.push(0));
                self.times.push(vec![0; next + 1]);
            }
            indexes.push(index);
        }
        indexes
    }

    fn rarity(&self, parts: &[usize]) -> f64 {
        // Parts that occur in every plan are ignored.
        let is_informative = |part: &usize| self.runs == 0 || self.times[*part][*part] < self.runs;
        let parts: Vec<usize> = parts.iter().copied().filter(is_informative).collect();
        let pairs = parts
            .iter()
            .enumerate()
            .flat_map(|(index, one)| parts[index..].iter().map(|other| self.times[*one][*other]));
        let (sum, count) = pairs
            .fold((0.0, 0), |(sum, count), times| (sum + 1.0 / f64::from(1 + times), count + 1));
        sum / f64::from(count.max(1))
    }
}

/// Returns hashes of a plan's parts: changed settings, and kinds of faults, triggers and requests.
fn parts(plan: &Plan) -> Vec<u64> {
    let settings = &plan.settings;
    let changed = settings.differences(&Settings::DEFAULT);
    let mut parts: Vec<u64> = changed.iter().map(|it| fold(it.keyword().as_bytes())).collect();
    // The size of the cluster and the length of its logs change how members catch up.
    for (name, value) in [("size", settings.members), ("log length", settings.compaction_batch)] {
        parts.push(fold(name.as_bytes()) ^ u64::from(value.max(1).ilog2()));
    }
    for fault in &plan.faults {
        parts.push(kind("fault", &fault.what));
        if let FaultKind::Members(_, change) = &fault.what {
            parts.push(kind("change", change));
        }
        if let Trigger::Nth { moment, .. } = &fault.when {
            parts.push(kind("moment", moment));
        }
    }
    parts.extend(plan.ops.iter().map(|op| kind("request", &op.request)));
    parts.sort_unstable();
    parts.dedup();
    parts
}

/// Hashes the variant of an enum value.
fn kind<T>(name: &str, value: &T) -> u64 {
    let mut hasher = DefaultHasher::new();
    discriminant(value).hash(&mut hasher);
    fold(name.as_bytes()) ^ hasher.finish()
}
