//! Runs copies of members beside their originals, as when a cluster is cloned for staging.
//!
//! The originals stay reachable, because peers cannot protect a stopped or partitioned member.

use quorate_core::link::ConnectionId;
use quorate_core::random::Random;

use super::cluster::{Check, Cluster};
use super::connections::close_selected;
use super::machine::{Flags, Role};
use super::plan::MACHINES;
use crate::env::data_directory::DataDirectory;

/// Ticks in which every process dials its peers at least twice.
const ROUND: u64 = 35;
/// Ticks after which a silent process would have timed out.
const LONG_ROUND: u64 = 350;

/// Second processes for some members.
pub(super) struct RunningCopies {
    /// The machine of each original, and the directory of its copy.
    pub directories: Vec<(usize, DataDirectory)>,
    /// The members without a copy.
    pub others: Vec<usize>,
    pub force: bool,
    /// The member whose peer URL leads to its copy, so that only its own connections work.
    pub redirected: Option<usize>,
}

impl RunningCopies {
    /// Starts the copies, disturbs the cluster, and stops them again.
    pub(crate) fn run(&self, cluster: &mut Cluster, random: &mut Random) -> Check {
        for (at, data) in &self.directories {
            start_copy(cluster, *at, data.clone(), self.force);
        }
        cluster.redirected = self.redirected;
        if let Some(original) = self.redirected.and_then(|at| cluster.machines[at].member_mut()) {
            close_selected(original, |id| matches!(id, ConnectionId::Accepted(_)));
        }
        cluster.pass(ROUND)?;
        for _ in 0..random.below(3) {
            self.disturb(cluster, random);
            cluster.pass(if random.below(8) == 0 { LONG_ROUND } else { ROUND })?;
        }
        cluster.redirected = None;
        self.directories.iter().for_each(|(at, _)| cluster.machines[at + MACHINES].kill());
        Ok(())
    }

    fn disturb(&self, cluster: &mut Cluster, random: &mut Random) {
        let (at, _) = self.directories[random.below(self.directories.len() as u64) as usize];
        let other = self.others.get(random.below(self.others.len().max(1) as u64) as usize);
        match (random.below(4), other, self.redirected) {
            (0, Some(other), None) => cluster.machines[*other].start(Role::Member),
            (1, Some(other), None) => cluster.power_cut(*other),
            (2, _, None) => {
                close_selected(
                    cluster.machines[at].member_mut().expect("the original runs"),
                    |_| true,
                );
            }
            _ => cluster.machines[at + MACHINES].start(Role::Outsider),
        }
    }
}

/// Starts a joiner whose requests to `original` hang, so that it first meets a copy of that member.
pub(super) fn join_beside_copy(cluster: &mut Cluster, joiner: usize, original: usize) -> Check {
    start_copy(cluster, original, cluster.machines[original].data.clone(), false);
    cluster.machines[joiner].start(Role::Member);
    cluster.stalled = Some([joiner, original]);
    cluster.pass(2 * ROUND)?;
    cluster.stalled = None;
    cluster.pass(ROUND)?;
    cluster.machines[original + MACHINES].kill();
    Ok(())
}

fn start_copy(cluster: &mut Cluster, original: usize, data: DataDirectory, force: bool) {
    cluster.log(format_args!("n{} is a copy of n{}", original + MACHINES + 1, original + 1));
    let flags =
        Flags { force, skips_peer_check: force, ..cluster.machines[original].flags.clone() };
    let copy = &mut cluster.machines[original + MACHINES];
    (copy.index, copy.data, copy.flags) = (original, data, flags);
    copy.start(Role::Outsider);
}
