//! A cluster of three members whose history can be forked, and the checks of what becomes of it.

use quorate_core::raft::RoleKind;
use quorate_core::random::Random;
use quorate_testkit::{narrate, narration};

use crate::base::violation::Violation;
use crate::env::data_directory::DataDirectory;
use crate::run::Narrator;
use crate::run::startup::cluster::Cluster;
use crate::run::startup::machine::{Flags, Process, Role};
use crate::run::startup::member::{BACKEND_LAG, Member};
use crate::run::startup::plan::StartupPlan;
use crate::run::startup::stale::check_stays_rejected;

pub(super) const MEMBERS: usize = 3;
/// The ticks in which an election or an exit must happen: 20 election timeouts.
const TIMEOUT: u64 = 400;

/// Nothing is promised about the writes of its members.
pub(super) struct Fork {
    pub cluster: Cluster,
    pub random: Random,
    /// Whether the run has met the situation that its scenario can only make likely.
    pub is_on_target: bool,
}

impl Fork {
    pub(crate) fn bootstrap(random: &mut Random, trailing_entries: u64) -> Self {
        let seed = random.below(u64::MAX);
        let plan = StartupPlan { seed, members: MEMBERS, steps: vec![] };
        let reader: Narrator = Box::new(|line| narrate!("{line}"));
        let cluster = Cluster::new(&plan, narration::is_enabled().then_some(reader));
        let mut fork = Self { cluster, random: Random::new(seed), is_on_target: false };
        for at in 0..MEMBERS {
            let machine = &mut fork.cluster.machines[at];
            machine.flags = Flags::bootstrap(MEMBERS);
            machine.trailing_entries = trailing_entries;
            fork.start(at);
        }
        fork.pass(150);
        assert!(fork.leader().is_some(), "the new cluster has no leader");
        fork
    }

    pub(crate) fn pass(&mut self, ticks: u64) {
        require(self.cluster.pass(ticks));
    }

    /// Lets at least `least` ticks pass, and fewer than `most`.
    pub(crate) fn pass_between(&mut self, least: u64, most: u64) {
        let ticks = least + self.random.below(most - least);
        self.pass(ticks);
    }

    /// Returns a member other than `at`.
    pub(crate) fn any_peer(&mut self, at: usize) -> usize {
        (at + 1 + self.random.below(MEMBERS as u64 - 1) as usize) % MEMBERS
    }

    pub(crate) fn member(&mut self, at: usize) -> &mut Member {
        self.cluster.machines[at].member_mut().unwrap_or_else(|| panic!("n{} is down", at + 1))
    }

    /// Starts or restarts a member.
    pub(crate) fn start(&mut self, at: usize) {
        self.cluster.log(format_args!("n{} is started", at + 1));
        self.cluster.machines[at].start(Role::Outsider);
    }

    pub(crate) fn kill(&mut self, at: usize) {
        self.cluster.log(format_args!("n{} is killed", at + 1));
        self.cluster.machines[at].kill();
    }

    pub(crate) fn copy(&mut self, at: usize) -> DataDirectory {
        self.cluster.log(format_args!("the data directory of n{} is copied", at + 1));
        self.cluster.machines[at].data.clone()
    }

    /// Kills a member, and replaces its data directory.
    pub(crate) fn restore(&mut self, at: usize, copy: DataDirectory) {
        self.kill(at);
        self.cluster.log(format_args!("n{} gets the copy of its data directory", at + 1));
        self.cluster.machines[at].data = copy;
    }

    pub(crate) fn partition(&mut self, at: usize) {
        self.cluster.log(format_args!("n{} is partitioned", at + 1));
        self.cluster.machines[at].partitioned = true;
    }

    pub(crate) fn heal(&mut self) {
        self.cluster.log(format_args!("the network heals"));
        self.cluster.machines.iter_mut().for_each(|machine| machine.partitioned = false);
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let view = |at: usize| self.cluster.machines[at].member().map(|it| it.consensus.view());
        (0..MEMBERS).find(|at| view(*at).is_some_and(|view| view.role == RoleKind::Leader))
    }

    pub(crate) fn wait_for_leader(&mut self) -> usize {
        for _ in 0..TIMEOUT {
            if let Some(leader) = self.leader() {
                self.cluster.log(format_args!("n{} leads", leader + 1));
                return leader;
            }
            self.pass(1);
        }
        panic!("there is no leader after {TIMEOUT} ticks");
    }

    /// Makes the members elect another leader, `count` times.
    pub(crate) fn elect(&mut self, count: usize) {
        for _ in 0..count {
            self.pass(80);
            let leader = self.wait_for_leader();
            self.partition(leader);
            self.pass(80);
            self.heal();
        }
    }

    /// Restores all members, of which one was copied only after the events `between`. Starts the
    /// others, and returns that member once they have a leader.
    pub(crate) fn restore_quorum(&mut self, between: impl FnOnce(&mut Self, usize)) -> usize {
        let late = self.random.below(MEMBERS as u64) as usize;
        let mut copies = Vec::from_iter((0..MEMBERS).map(|at| self.copy(at)));
        between(self, late);
        self.pass_between(BACKEND_LAG + 30, BACKEND_LAG + 60);
        copies[late] = self.copy(late);
        for (at, copy) in copies.into_iter().enumerate() {
            self.restore(at, copy);
            if at != late {
                self.start(at);
            }
        }
        self.wait_for_leader();
        late
    }

    /// Returns the members that have found that their history differs.
    pub(crate) fn exited(&self) -> Vec<usize> {
        let has_diverged = |at: &usize| match &self.cluster.machines[*at].process {
            Process::Rejected(rejection) => rejection.has_diverged(),
            _ => false,
        };
        (0..MEMBERS).filter(has_diverged).collect()
    }

    /// Checks that member `at` exits and stays rejected, and that the others continue.
    pub(crate) fn expect_only_exit(&mut self, at: usize) {
        self.pass(TIMEOUT);
        for (other, machine) in self.cluster.machines[..MEMBERS].iter().enumerate() {
            let (n, process) = (other + 1, &machine.process);
            if other == at {
                assert!(self.exited().contains(&at), "n{n} {process}; expected it to exit");
            } else {
                assert!(machine.member().is_some(), "n{n} {process}; expected it to serve");
            }
        }
        self.wait_for_leader();
        require(check_stays_rejected(&mut self.cluster, at));
    }
}

fn require(check: Result<(), Violation>) {
    if let Err(violation) = check {
        panic!("{}", violation.what);
    }
}
