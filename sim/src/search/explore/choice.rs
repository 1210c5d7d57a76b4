//! Which seed comes next: of several, the one whose plan is most unlike those that were run.
//!
//! ```text
//!   seeds --draw--> members change + a snapshot is lost + ..     each pair has been run 0, 3, 40 times ..
//!                   users + history goes by itself + ..          mean of 1 / (1 + times): the highest is run
//!                   ..
//! ```
//! A seed leaves most kinds of things out, so two rare ones seldom meet, and bugs that need both are found late.
//! By the sum instead of the mean, plans with the most faults would win, whose clusters get hardly anything done.
//! To draw a plan costs a thousandth of running it. Nothing is joined here that seeds would not join: plans that
//! are put together from parts of others find less.
//!
//! Not here: what a run reached (`features.rs`).

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::mem::discriminant;

use crate::base::fate::fold;
use crate::plan::text::numbers::Numbers;
use crate::plan::types::{FaultKind, Plan, Trigger};

/// How often each two parts were in a plan that was run.
#[derive(Default)]
pub struct Choice {
    places: BTreeMap<u64, usize>,
    /// By the places of both parts; a part with itself is the part alone.
    times: Vec<Vec<u32>>,
    runs: u32,
}

impl Choice {
    /// Takes the plan with the rarest pairs, and counts it as run. None if there is no plan.
    pub fn pick(&mut self, plans: impl Iterator<Item = Plan>) -> Option<Plan> {
        let plans = plans.map(|plan| {
            let parts = self.places(&plan);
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

    fn places(&mut self, plan: &Plan) -> Vec<usize> {
        let mut places = Vec::new();
        for part in parts(plan) {
            let next = self.places.len();
            let place = *self.places.entry(part).or_insert(next);
            if place == next {
                self.times.iter_mut().for_each(|row| row.push(0));
                self.times.push(vec![0; next + 1]);
            }
            places.push(place);
        }
        places
    }

    fn rarity(&self, parts: &[usize]) -> f64 {
        // What every plan has says nothing.
        let tells = |part: &usize| self.runs == 0 || self.times[*part][*part] < self.runs;
        let parts: Vec<usize> = parts.iter().copied().filter(tells).collect();
        let pairs = parts
            .iter()
            .enumerate()
            .flat_map(|(place, one)| parts[place..].iter().map(|other| self.times[*one][*other]));
        let (sum, count) = pairs
            .fold((0.0, 0), |(sum, count), times| (sum + 1.0 / f64::from(1 + times), count + 1));
        sum / f64::from(count.max(1))
    }
}

/// What a plan has: settings that are not 0, kinds of faults, moments that they wait for, kinds of requests.
fn parts(plan: &Plan) -> Vec<u64> {
    let settings = &plan.settings;
    let changed = settings.differences(&Numbers::default().decode());
    let mut parts: Vec<u64> = changed.iter().map(|it| fold(it.keyword().as_bytes())).collect();
    // The size of the cluster and the length of its logs change how members catch up.
    for (name, value) in [("size", settings.members), ("log length", settings.snapshot_count)] {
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

/// Stands for a variant of an enum.
fn kind<T>(name: &str, value: &T) -> u64 {
    let mut hasher = DefaultHasher::new();
    discriminant(value).hash(&mut hasher);
    fold(name.as_bytes()) ^ hasher.finish()
}
