//! Mutates a corpus plan: gives it a new seed, and changes a few faults and requests.
//!
//! ```text
//!   fault 9 at 4322ms for 743ms crash 2   is moved, duplicated, removed or resized, or gets a
//!                                         trigger: when anyone installs nth 1 after 4322ms
//! ```
//! A failing plan often fails again with different lost messages and torn writes. So a plan with
//! rare coverage is worth more than one run.
//!
//! A mutated plan is valid, and round-trips through its text.

use quorate_core::random::Random;

use crate::base::time::{MILLI, Micros};
use crate::plan::{Fault, Moment, Plan, Request, Trigger, Who};

/// The maximum number of changes in one mutation.
const MAX_CHANGES: u64 = 4;
/// The maximum distance when a fault is moved next to another.
const NEAR: Micros = 20 * MILLI;

/// Mutates a plan, and gives it this seed.
#[must_use]
pub fn vary(mut plan: Plan, seed: u64, random: &mut Random) -> Plan {
    plan.settings.seed = seed;
    // These hold only for a single fault.
    plan.settings.isolation_check = false;
    plan.settings.diagnosis_check = false;
    for _ in 0..random.below(MAX_CHANGES + 1) {
        match random.below(4) {
            0 => change_request(&mut plan, random),
            _ => change_fault(&mut plan, random),
        }
    }
    plan.prune();
    plan
}

fn change_fault(plan: &mut Plan, random: &mut Random) {
    let Some(index) = random_index(plan.faults.len(), random) else { return };
    let near =
        random_index(plan.faults.len(), random).map_or(0, |other| begin(&plan.faults[other]));
    let time = match random.below(2) {
        0 => random.below(plan.settings.duration / MILLI + 1) * MILLI,
        _ => near + random.below(NEAR / MILLI) * MILLI,
    };
    let fault = &mut plan.faults[index];
    match random.below(5) {
        0 => drop(plan.faults.remove(index)),
        1 => fault.lasts = random.below(2 * fault.lasts / MILLI + 2) * MILLI,
        2 => *begin_mut(&mut fault.when) = time,
        3 => fault.when = moment(begin(fault), random),
        _ => {
            let Fault { mut when, lasts, what, .. } = fault.clone();
            *begin_mut(&mut when) = time;
            plan.add_fault(when, lasts, what);
        }
    }
}

/// Returns a trigger for an early occurrence of a random moment after this time.
fn moment(after: Micros, random: &mut Random) -> Trigger {
    let who = if random.below(2) == 0 { Who::Anyone } else { Who::Leader };
    let moment = Moment::ALL[random.below(Moment::ALL.len() as u64) as usize];
    let max_nth = 1 << random.below(4);
    Trigger::Nth { who, moment, nth: 1 + random.below(max_nth) as u32, after }
}

/// Changes an operation's think time, or replaces its request with another from the plan.
fn change_request(plan: &mut Plan, random: &mut Random) {
    let (one, other) = (random_index(plan.ops.len(), random), random_index(plan.ops.len(), random));
    let Some((one, other)) = one.zip(other) else { return };
    let is_users = |index: usize| matches!(plan.ops[index].request, Request::Users(_));
    // Only the administrator may change users, and the order of those changes matters.
    if random.below(2) == 0 || is_users(one) || is_users(other) {
        plan.ops[one].think = random.below(500) * MILLI;
    } else {
        plan.ops[one].request = plan.ops[other].request.clone();
    }
}

fn random_index(count: usize, random: &mut Random) -> Option<usize> {
    (count > 0).then(|| random.below(count as u64) as usize)
}

fn begin(fault: &Fault) -> Micros {
    match fault.when {
        Trigger::At(at) | Trigger::Nth { after: at, .. } => at,
    }
}

fn begin_mut(when: &mut Trigger) -> &mut Micros {
    match when {
        Trigger::At(at) | Trigger::Nth { after: at, .. } => at,
    }
}
