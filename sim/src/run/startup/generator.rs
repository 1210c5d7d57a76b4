//! Draws the startup plan of a seed. In one of five, the steps overlap.

use quorate_core::random::Random;

use super::plan::{Action, Interruption, MACHINES, StartupPlan, Step};
use super::validation::Outline;
use crate::base::keyed_rng::KeyedRng;

const STEPS: usize = 20;

impl StartupPlan {
    /// The plan of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut random = Random::new(KeyedRng::new(seed, "startup plan").number());
        let members = if random.below(3) == 0 { 3 } else { 1 };
        // Each seed omits half of the actions, so that the others meet more often.
        let mut actions =
            vec![Action::Add, Action::Add, Action::Add, Action::Copy, Action::OldDisk];
        actions.extend(Action::ALL.iter().filter(|it| !it.is_extension() && random.below(2) == 0));
        let steps = if KeyedRng::new(seed, "overlapping steps").below(5) == 0 {
            overlapping_steps(&mut random, members, actions)
        } else {
            (0..STEPS).map(|_| Step::draw(&mut random, &actions)).collect()
        };
        Self { seed, members, steps }
    }
}

impl Step {
    fn draw(random: &mut Random, actions: &[Action]) -> Self {
        let action = actions[random.below(actions.len() as u64) as usize];
        // The first machine has the flags that name no peer.
        let is_first = action != Action::Add && random.below(2) == 0;
        let machine = if is_first { 0 } else { random.below(MACHINES as u64) as usize };
        let interruption = match random.below(5) {
            0 => Some((Interruption::Crash, random.below(40))),
            1 => Some((Interruption::PowerLoss, random.below(40))),
            2 => Some((Interruption::DiskFull, (1 << random.below(15)) - 1)),
            _ => None,
        };
        Self { action, machine, partitioned: random.below(3) == 0, interruption, overlap: None }
    }
}

/// Draws only steps that take effect.
fn overlapping_steps(random: &mut Random, members: usize, mut actions: Vec<Action>) -> Vec<Step> {
    actions.extend(Action::ALL.iter().filter(|it| it.can_overlap() || it.is_extension()));
    let (mut outline, mut steps) = (Outline::new(members), Vec::new());
    while steps.len() < STEPS {
        let mut step = Step::draw(random, &actions);
        step.partitioned &= step.action.can_be_partitioned();
        let overlaps = steps.len() + 1 < STEPS && random.below(3) > 0;
        step.overlap = overlaps.then(|| random.below(10).pow(2));
        if outline.check(step) == Ok(None) {
            outline.apply(step);
            steps.push(step);
        }
    }
    steps
}
