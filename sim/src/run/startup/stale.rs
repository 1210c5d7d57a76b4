//! Starts a member with a stale data directory, and checks what becomes of it.

use std::mem;

use quorate_core::startup::AdmissionState;
use quorate_core::wal::Identity;

use super::cluster::{Check, Cluster};
use super::machine::{Flags, Process, Role};
use crate::base::violation::{Invariant, Violation};
use crate::env::data_directory::DataDirectory;

/// Ticks in which a stale member either is rejected or begins to serve.
const OBSERVATION_TICKS: u64 = 70;

/// A directory that takes the place of a member's own for a while.
pub(super) struct StaleStart {
    pub data: DataDirectory,
    pub flags: Flags,
    pub partitioned: bool,
    /// Whether its peers have evidence against it. If not, it must merely leave them running.
    pub is_detectable: bool,
}

impl StaleStart {
    /// Runs it on machine `at`, whose member is `current`, and then puts the real directory back.
    pub(crate) fn run(
        self,
        cluster: &mut Cluster,
        at: usize,
        current: Identity,
        downtime: u64,
    ) -> Check {
        let machine = &mut cluster.machines[at];
        machine.kill();
        let own = (
            mem::replace(&mut machine.data, self.data),
            mem::replace(&mut machine.flags, self.flags),
        );
        cluster.pass(downtime)?;
        let must_not_serve = self.is_detectable && !self.partitioned;
        cluster.machines[at].start(if must_not_serve { Role::Stale } else { Role::Outsider });
        if self.partitioned {
            pass_partitioned(cluster, at)?;
        }
        cluster.pass(OBSERVATION_TICKS)?;
        // Under a former ID it may reach no peer, and wait harmlessly for a quorum.
        let running = cluster.machines[at].member().filter(|_| self.is_detectable);
        if running.is_some_and(|member| member.identity == current || member.has_leader()) {
            let what = format!(
                "split brain: a stale member must exit, but n{} still runs after {OBSERVATION_TICKS} ticks \
                 beside its peers; expected them to reject it",
                at + 1
            );
            return Violation::of(Invariant::ElectionSafety, what);
        }
        check_stays_rejected(cluster, at)?;
        let machine = &mut cluster.machines[at];
        (machine.data, machine.flags) = own;
        machine.start(Role::Member);
        Ok(())
    }
}

/// Restarts a rejected member where no peer can reject it again.
pub(super) fn check_stays_rejected(cluster: &mut Cluster, at: usize) -> Check {
    let machine = &mut cluster.machines[at];
    if !matches!(machine.process, Process::Rejected(_)) {
        return Ok(());
    }
    machine.lose_power();
    machine.start(Role::Stale);
    pass_partitioned(cluster, at)?;
    if cluster.machines[at]
        .member()
        .is_some_and(|it| it.admission.state() != AdmissionState::Joining)
    {
        let what = format!(
            "a rejected member must stay rejected: after a power loss, n{} {}; expected it to exit",
            at + 1,
            cluster.machines[at].process
        );
        return Violation::of(Invariant::Durability, what);
    }
    Ok(())
}

fn pass_partitioned(cluster: &mut Cluster, at: usize) -> Check {
    cluster.machines[at].partitioned = true;
    cluster.pass(OBSERVATION_TICKS)?;
    cluster.machines[at].partitioned = false;
    Ok(())
}
