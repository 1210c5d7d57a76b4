//! The released modules that only moved, or need few conversions.

use super::mirror::{Mirror, current, released};
use super::{Invariant, Outcome, Plan, Violation};
use crate::base::time::Micros;
use crate::base::trace::Reader;

pub mod clock {
    pub use crate::base::time::{FROZEN, MILLI, Micros, SECOND, TICK};
    pub use crate::env::clock::{SkewClock, Ticker};
}

pub mod disk {
    pub use crate::env::disk::{Disk, OpenFile, Outage};
}

pub mod durable_store {
    pub use crate::env::backend::DurableStore;
}

pub mod fate {
    pub use crate::base::fate::{ALWAYS, Fate, fold, mix};
}

pub mod history {
    pub use crate::env::archive::History;
}

pub mod in_order {
    pub use crate::search::parallel::in_order;
}

pub mod log_model {
    pub use crate::cluster::log_model::{EntryDigest, LogModel, LogWrite};
}

pub mod processor {
    pub use crate::base::cpu_time::cpu_time as processor_time;
}

pub mod record {
    pub use crate::cluster::record::{
        OpenCall, Shown, endpoint, outcome, pair, request, watch_message, watch_request,
        without_sorted,
    };
}

pub mod trace {
    pub use crate::base::trace::{Reader, Trace};
}

pub mod engine {
    use super::*;
    use crate::compat::world::World;
    use crate::run::engine;
    pub use crate::run::engine::NO_MADSIM;

    pub mod mad {
        use super::*;

        pub fn run(world: World, seed: u64) -> Outcome {
            released(engine::mad::run(world.0, seed))
        }
    }

    pub mod raw {
        use ref_cast::RefCast as _;

        use super::*;

        pub fn run(world: World) -> Outcome {
            released(engine::raw::run(world.0))
        }

        pub struct Steps(engine::raw::Steps);

        impl Steps {
            pub fn new(world: World) -> Self {
                Self(engine::raw::Steps::new(world.0))
            }

            pub fn step(&mut self) -> bool {
                self.0.step()
            }

            pub fn due(&mut self) -> Option<Micros> {
                self.0.due()
            }

            pub fn world(&self) -> &World {
                World::ref_cast(self.0.world())
            }

            pub fn close(self) -> Outcome {
                released(self.0.close())
            }

            pub fn close_early(self) -> Outcome {
                released(self.0.close_early())
            }
        }
    }
}

#[cfg(not(target_family = "wasm"))]
pub mod exhaust {
    use std::time::Duration;

    use quorate_core::planted::Bug;

    use super::*;
    use crate::search::model_check;
    pub use crate::search::model_check::{Bounds, Budget, Counts, UNSOUND};

    mirror! {
        #[derive(Debug)]
        struct Report = model_check::Report {
            states: usize,
            counts: Counts,
            depth: usize,
            is_exhausted: bool,
            took: Duration,
            violation: Option<(Violation, Vec<String>)>,
        }
    }

    unchanged!(Counts);

    impl std::fmt::Display for Report {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            Self { violation: self.violation.clone(), ..*self }.up().fmt(f)
        }
    }

    pub fn search(bounds: &Bounds, planted: Option<Bug>) -> Report {
        released(model_check::search(bounds, planted.up()))
    }
}

pub mod judge {
    use quorate_checks::explain::{AnyFinding, Explanation};
    use quorate_checks::history::{History, Operation, Record};

    use super::*;
    use crate::compat::counters::Counters;
    use crate::invariants::history as checker;

    pub fn history(records: Vec<Record>) -> Result<History, Violation> {
        released(checker::history(records))
    }

    pub fn judge(
        history: &History,
        plan: &Plan,
        counters: &mut Counters,
        reveal: impl FnOnce(&[Operation]) -> Vec<Operation>,
    ) -> Result<(), Violation> {
        released(checker::check(history, &current(plan), &mut counters.0, reveal))
    }

    pub fn explain(
        history: &History,
        plan: &Plan,
        broken: Invariant,
    ) -> Option<Explanation<AnyFinding>> {
        checker::explain(history, &current(plan), broken.up())
    }
}

pub mod page {
    use serde_json::Value;

    use super::*;
    use crate::report::page;

    #[derive(Clone, Debug, Default)]
    pub struct Recorder(page::Recorder);

    impl Recorder {
        pub fn reader(&self, other: Option<Reader>) -> Reader {
            self.0.reader(other)
        }

        pub fn take(&self) -> Vec<String> {
            self.0.take()
        }

        pub fn page(&self, plan: &Plan, origin: &str, outcome: &Outcome) -> String {
            self.0.page_with_text(&current(plan), &plan.to_string(), origin, &current(outcome))
        }
    }

    pub fn judgement(plan: &Plan, outcome: &Outcome) -> Value {
        let mut judgement = page::judgement(&current(plan), &current(outcome));
        if let Err(violation) = &outcome.verdict {
            judgement["verdict"]["invariant"] = violation.invariant.name().into();
        }
        judgement
    }

    #[derive(Debug)]
    pub struct Story(page::Story);

    impl Story {
        pub fn new(plan: &Plan) -> Self {
            Self(page::Story::new(&current(plan)))
        }

        pub fn add(&mut self, line: &str) {
            self.0.add(line);
        }

        pub fn news(&mut self, now: Micros) -> Value {
            self.0.news(now)
        }
    }
}

pub mod startup {
    use std::fmt;
    use std::str::FromStr;

    use super::*;
    use crate::run::startup;
    pub use crate::run::startup::ParseError;

    #[derive(Clone, PartialEq, Eq, Debug)]
    pub struct StartupPlan(startup::StartupPlan);

    impl StartupPlan {
        pub fn draw(seed: u64) -> Self {
            Self(startup::StartupPlan::draw(seed))
        }

        pub fn run(&self, reader: Option<Reader>) -> Result<(), Violation> {
            released(self.0.run(reader))
        }

        pub fn shrink(&self, invariant: Invariant) -> Self {
            Self(self.0.shrink(invariant.up()))
        }
    }

    impl fmt::Display for StartupPlan {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            self.0.fmt(f)
        }
    }

    impl FromStr for StartupPlan {
        type Err = ParseError;

        fn from_str(text: &str) -> Result<Self, ParseError> {
            text.parse().map(Self)
        }
    }
}
