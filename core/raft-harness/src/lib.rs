//! Seeded fault tests for a [`StateMachine`] that `quorate-raft` replicates.
//!
//! Each seed runs five nodes through crashes, partitions, stalls, snapshots and membership changes,
//! and then requires the cluster to recover. See [`FaultTest`], and `docs/state-machines.md` in the
//! repository.
#![forbid(unsafe_code)]

/// Prints an event if a single seed is being replayed.
macro_rules! narrate {
    ($world:expr, $($text:tt)+) => {
        if $world.is_verbose {
            println!("{:>5} {}", $world.now, format_args!($($text)+));
        }
    };
}

mod checker;
mod cluster;
mod failure;
mod faults;
mod machine;
mod recovery;
mod server;
mod world;

use std::fmt::Debug;
use std::ops::Range;

use quorate_raft::{Random, StateMachine};
use quorate_seeds::selected_seeds;

use crate::cluster::Cluster;
pub use crate::failure::{Culprit, Failure};
use crate::machine::Model;
use crate::world::World;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/state-machines.md")]
struct Guide;

/// A state machine whose states and responses can be compared and printed. Equality should cover
/// all replicated state, and ignore anything local, such as a cache.
pub trait Testable: StateMachine<Response: PartialEq + Debug> + PartialEq + Debug {}

impl<S: StateMachine<Response: PartialEq + Debug> + PartialEq + Debug> Testable for S {}

type Generator<'a> = dyn Fn(&mut Random) -> Vec<u8> + 'a;

/// A test of one state machine over a range of seeds.
#[must_use = "call `run`"]
pub struct FaultTest<'a, S> {
    new: Box<dyn Fn() -> S + 'a>,
    command: Box<Generator<'a>>,
    seeds: Range<u64>,
    /// Whether a crash also loses confirmed writes, which the checks of Raft must detect.
    has_lying_disks: bool,
}

/// What the seeds of a passing test exercised.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// Committed commands.
    pub commands: u64,
    /// Confirmed linearizable reads.
    pub reads: u64,
    /// Terms that had a leader.
    pub leaders: u64,
    /// Crashes, each followed by a restart.
    pub crashes: u64,
    /// Unconfirmed writes that those crashes lost entirely or in part.
    pub lost_writes: u64,
    /// Snapshots that a node received and installed.
    pub installed_snapshots: u64,
    /// Completed membership changes.
    pub membership_changes: u64,
    /// Those that resulted in a membership with learners.
    pub changes_with_learners: u64,
    /// Those that a leader completed after its predecessor had started them.
    pub changes_across_terms: u64,
}

impl<'a, S: Testable> FaultTest<'a, S> {
    /// Tests the state machine that `new` creates in its initial state. `command` generates a
    /// command, and must use no other source of randomness than its argument.
    pub fn new(new: impl Fn() -> S + 'a, command: impl Fn(&mut Random) -> Vec<u8> + 'a) -> Self {
        let (new, command) = (Box::new(new), Box::new(command));
        Self { new, command, seeds: 0..100, has_lying_disks: false }
    }

    /// Sets the seeds, by default `0..100`. Any four consecutive seeds cover all combinations of
    /// pre-vote and CheckQuorum.
    ///
    /// # Panics
    /// If the range is empty.
    #[track_caller]
    pub fn seeds(self, seeds: Range<u64>) -> Self {
        assert!(!seeds.is_empty(), "the range of seeds {seeds:?} is empty");
        Self { seeds, ..self }
    }

    /// Runs the seeds. The environment variable `QUORATE_SIM_SEEDS` overrides them with a range
    /// (`0..1000`), or with one seed (`7`), whose events are printed.
    ///
    /// # Panics
    /// If a seed fails, or the variable is invalid.
    #[track_caller]
    pub fn run(&self) -> Report {
        match self.try_run() {
            Ok(report) => report,
            Err(failure) => panic!("{failure}"),
        }
    }

    /// Like [`Self::run`], but returns the first failure.
    pub fn try_run(&self) -> Result<Report, Failure> {
        let selected = selected_seeds();
        let is_verbose = selected.as_ref().is_some_and(|seeds| seeds.end - seeds.start == 1);
        let run = |report, seed| self.run_seed(seed, report, is_verbose);
        selected.unwrap_or_else(|| self.seeds.clone()).try_fold(Report::default(), run)
    }

    fn run_seed(&self, seed: u64, report: Report, is_verbose: bool) -> Result<Report, Failure> {
        Failure::catch(seed, || {
            let model = Model::new(&self.new);
            let mut world = World::new(seed, report);
            (world.is_verbose, world.has_lying_disks) = (is_verbose, self.has_lying_disks);
            let mut cluster = Cluster::new(world, &model, &self.command);
            cluster.run_with_faults();
            recovery::check(&mut cluster);
            cluster.world.checker.count(&mut cluster.world.report);
            cluster.world.report
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(PartialEq, Debug)]
    struct Stateless;

    impl StateMachine for Stateless {
        type Response = ();

        fn apply(&mut self, _: &[u8]) {}

        fn snapshot(&self) -> Vec<u8> {
            Vec::new()
        }

        fn restore(&mut self, _: &[u8]) {}
    }

    #[test]
    fn the_loss_of_confirmed_writes_is_a_failure_of_raft() {
        let test = FaultTest::new(|| Stateless, |_| Vec::new()).seeds(0..8);
        test.run();
        let failure = FaultTest { has_lying_disks: true, ..test }.try_run().unwrap_err();
        assert_eq!(failure.culprit, Culprit::Raft, "{failure}");
    }
}
