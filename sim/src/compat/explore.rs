//! Guided search.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use quorate_core::planted::Bug;
use quorate_core::random::Random;

use super::{Outcome, Plan, Violation};
use crate::compat::mirror::{Mirror, current, released};
use crate::plan::generator::Generator;
use crate::plan::text::Format;
use crate::search::explore;
pub use crate::search::explore::FOLDER;
use crate::search::shrink::Budget;

mirror! {
    #[derive(Clone, Debug)]
    struct Finding = explore::Finding {
        plan: Plan,
        violation: Violation,
    }
}

impl Finding {
    pub fn save(&self, folder: &Path, planted: Option<Bug>) -> io::Result<String> {
        current(self).save(folder, planted.up(), Format::V2)
    }
}

pub struct Search(explore::Search<Plan>);

impl Search {
    pub fn new(seed: u64, planted: Option<Bug>) -> Self {
        Self(explore::Search::with(seed, planted.up(), Generator::Format2, released))
    }

    pub fn run(
        &mut self,
        budget: Budget,
        threads: usize,
        each: &(impl Fn() + Sync),
    ) -> Option<Finding> {
        released(self.0.run(budget, threads, each))
    }

    pub fn next_plan(&mut self) -> Plan {
        released(self.0.next_plan())
    }

    pub const fn runs(&self) -> u64 {
        self.0.runs()
    }

    pub const fn corpus(&self) -> &corpus::Corpus {
        corpus::Corpus::wrap(self.0.corpus())
    }
}

pub mod choice {
    use super::*;

    #[derive(Default)]
    pub struct Choice(explore::choice::Choice);

    impl Choice {
        pub fn pick(&mut self, plans: impl Iterator<Item = Plan>) -> Option<Plan> {
            released(self.0.pick(plans.map(Plan::up)))
        }
    }
}

pub mod compare {
    use super::*;
    pub use crate::search::explore::compare::{Cost, Way};

    mirror! {
        #[derive(Clone, Copy, Debug)]
        struct Comparison = explore::compare::Comparison {
            seed: u64,
            times: u64,
            most: u64,
            threads: usize,
        }
    }

    impl Comparison {
        pub fn slowest(&self, among: &[Bug], count: usize, each: &(impl Fn() + Sync)) -> Vec<Bug> {
            released(self.up().slowest(&among.to_vec().up(), count, each))
        }

        pub fn hunt(&self, bug: Bug, way: Way, each: &(impl Fn() + Sync)) -> Cost {
            self.up().hunt(bug.up(), way, each)
        }
    }
}

pub mod corpus {
    use ref_cast::{RefCastCustom, ref_cast_custom};

    use super::*;

    #[derive(Default, RefCastCustom)]
    #[repr(transparent)]
    pub struct Corpus(explore::corpus::Corpus<Plan>);

    impl Corpus {
        #[ref_cast_custom]
        pub(super) const fn wrap(corpus: &explore::corpus::Corpus<Plan>) -> &Self;

        pub fn add(&mut self, plan: Plan, reached: &BTreeSet<features::Feature>) -> usize {
            self.0.add(plan, reached)
        }

        pub fn pick(&self, random: &mut Random) -> Option<&Plan> {
            self.0.pick(random)
        }

        pub fn reached(&self) -> usize {
            self.0.reached()
        }
    }
}

pub mod features {
    use super::*;
    pub use crate::search::explore::features::Feature;

    pub fn reach(plan: Plan, planted: Option<Bug>) -> (Outcome, BTreeSet<Feature>) {
        let (outcome, reached) = explore::features::reach(plan.up(), planted.up());
        (released(outcome), reached)
    }
}

pub mod vary {
    use super::*;

    pub fn vary(plan: Plan, seed: u64, random: &mut Random) -> Plan {
        released(explore::vary::vary(plan.up(), Generator::Format2, seed, random))
    }
}
