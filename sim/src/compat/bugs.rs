//! The search for the planted bugs of the core's `Bug` enum.

use std::fmt;
use std::str::FromStr;

use quorate_core::planted::Bug;

use super::mirror::{Mirror, current, released};
use super::shrink::{self, Budget, Shrunk, Size};
use super::sweep::{Failure, Sweep};
use super::{Invariant, Plan};
use crate::base::bug;
use crate::plan::text::PlanError;
use crate::search::bugs;
pub use crate::search::bugs::{NOT_PLANTED, TABLE_HEADER as HEAD, has_planted_bugs as is_planted};

impl Mirror for Bug {
    type Current = bug::Bug;

    fn up(self) -> bug::Bug {
        bug::Bug::at(self as usize)
    }

    fn down(current: bug::Bug) -> Result<Self, PlanError> {
        let found = Self::ALL.iter().copied().find(|bug| bug.up() == current);
        found.ok_or_else(|| PlanError::not_in_format2(current))
    }
}

conversions!(Bug = bug::Bug);

/// For each bug, the released invariants that it breaks, and their number.
static EXPECTED: [([Invariant; Invariant::ALL.len()], usize); Bug::ALL.len()] = {
    let mut table = [([Invariant::Assertion; _], 0); _];
    let mut index = 0;
    while index < table.len() {
        let (mut remaining, (list, count)) = (bug::Bug::at(index).breaks(), &mut table[index]);
        while let [invariant, rest @ ..] = remaining {
            // A newer one stays `Assertion`, as in `Violation`.
            if invariant.is_in_format2() {
                list[*count] = Invariant::ALL[*invariant as usize];
            }
            (remaining, *count) = (rest, *count + 1);
        }
        index += 1;
    }
    table
};

pub const fn expected(bug: Bug) -> &'static [Invariant] {
    let (list, count) = &EXPECTED[bug as usize];
    list.split_at(*count).0
}

mirror! {
    #[derive(Clone, Debug)]
    struct Hunt = bugs::Hunt {
        bug: Bug,
        recorded: Option<u64>,
        caught: Option<Failure>,
        seeds: u64,
        shrunk: Option<Shrunk>,
    }
}

display!(Hunt);

pub fn hunt(bug: Bug, recorded: Option<u64>, all: &Sweep, each: &(impl Fn() + Sync)) -> Hunt {
    released(bugs::hunt(bug.up(), recorded, &current(all), each))
}

pub fn medians(hunts: &[Hunt]) -> Option<(usize, usize, f64)> {
    bugs::medians(&hunts.to_vec().up())
}

impl Hunt {
    pub fn is_good(&self) -> bool {
        current(self).found_by_expected_invariant()
    }

    pub fn is_repeated(&self) -> bool {
        current(self).found_by_recorded_seed()
    }

    pub fn shrink(&mut self, budget: Budget, each: &mut dyn FnMut(u64, Size)) {
        let Some(Failure { seed, planted, .. }) = self.caught else { return };
        self.shrunk = shrink::shrink(Plan::of(seed, planted), Some(self.bug), budget, each);
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Seeds(bugs::Seeds);

impl Seeds {
    pub fn get(&self, bug: Bug) -> Option<u64> {
        self.0.get(bug.up())
    }

    pub fn note(&mut self, hunt: &Hunt) {
        self.0.note(&current(hunt));
    }
}

impl fmt::Display for Seeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Seeds {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        text.parse().map(Self)
    }
}
