//! The component models and the startup plan of a seed.

use quorate_core::planted::Bug;
use quorate_testkit::worlds::World;

use super::{Plan, Violation};
use crate::base::trace::Reader;
use crate::compat::mirror::{Mirror, current, released};
use crate::run::small_worlds;

mirror! {
    #[derive(Clone, Copy, Debug)]
    #[non_exhaustive]
    enum SmallWorld = small_worlds::SmallWorld {
        Model(world: World),
        Startup,
    }
}

mirror! {
    #[derive(Clone, Debug)]
    #[non_exhaustive]
    struct WorldFailure = small_worlds::WorldFailure {
        world: SmallWorld,
        violation: Violation,
        steps: Vec<String>,
        actual: String,
    }
}

unchanged!(&'static str, fn(u64));

pub fn try_small_worlds(seed: u64) -> Result<(), Violation> {
    released(small_worlds::try_small_worlds(seed))
}

impl SmallWorld {
    pub fn name(self) -> &'static str {
        self.up().name()
    }

    pub fn all() -> impl Iterator<Item = Self> {
        small_worlds::SmallWorld::all().map(released)
    }

    pub fn run(self, seed: u64, reader: Option<Reader>) -> Result<(), Violation> {
        released(self.up().run(seed, reader))
    }
}

impl WorldFailure {
    pub fn of_plan(plan: &Plan, planted: Option<Bug>) -> Option<Self> {
        released(small_worlds::WorldFailure::of_plan(&current(plan), planted.up()))
    }

    pub fn find(worlds: impl IntoIterator<Item = SmallWorld>, seed: u64) -> Option<Self> {
        released(small_worlds::WorldFailure::find(worlds.into_iter().map(SmallWorld::up), seed))
    }

    pub fn page(&self, command: &str) -> String {
        current(self).page(command)
    }
}
