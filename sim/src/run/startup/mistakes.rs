//! Accidents and mistakes that would lose writes or give wrong results, unless a member stops them.
//!
//! Each function causes one in a settled cluster, and checks the members' reaction.

use std::mem;

use quorate_core::random::Random;
use quorate_core::startup::ErrorKind;

use super::cluster::{Check, Cluster};
use super::machine::{Flags, Process, Role};
use super::member::{DIRECTORY_CHECK, Member};
use super::stale::check_stays_rejected;
use crate::base::violation::{Invariant, Violation};
use crate::env::data_directory::DataDirectory;

/// Ticks in which the members must have reacted: ten election timeouts.
const REACTION: u64 = 200;

/// Lets the member at `at` diverge. It must exit if the others have a quorum without it, and
/// otherwise get a CORRUPT alarm.
pub(super) fn diverge(cluster: &mut Cluster, at: usize, others_have_quorum: bool) -> Check {
    let machine = &mut cluster.machines[at];
    machine.role = Role::Outsider;
    machine.member_mut().expect("all members run between two steps").will_diverge = true;
    cluster.pass(REACTION)?;
    if others_have_quorum {
        check_no_alarm(cluster)?;
        return check_diverged(cluster, at, "a member that differs from a quorum");
    }
    let machine = &cluster.machines[at];
    if machine.member().is_some_and(|it| it.store.is_corrupt(it.identity.member)) {
        return Ok(());
    }
    let what = format!(
        "voters differ, and no hash has a quorum: n{} {}; expected it to run with a CORRUPT alarm",
        at + 1,
        machine.process
    );
    Violation::of(Invariant::Durability, what)
}

/// Moves the directory of the running member at `at` away. It must stop acknowledging writes, and
/// exit unless it is the sole voter. The operator then moves it back, and restarts the member.
pub(super) fn move_directory(cluster: &mut Cluster, at: usize, is_sole_voter: bool) -> Check {
    let machine = &mut cluster.machines[at];
    machine.role = Role::Outsider;
    machine.member_mut().expect("all members run between two steps").is_moved = true;
    cluster.pass(2 * DIRECTORY_CHECK)?;
    cluster.machines[at].role = Role::Stale;
    cluster.pass(2 * DIRECTORY_CHECK)?;
    let machine = &mut cluster.machines[at];
    if machine.member().is_some() != is_sole_voter {
        let what = format!(
            "n{} has lost its directory, and {}; expected only a sole voter to keep running, \
             because it has the last copy",
            at + 1,
            machine.process
        );
        return Violation::of(Invariant::Durability, what);
    }
    machine.start(Role::Member);
    Ok(())
}

/// Stops the `members`, and starts two of three initial members with empty directories. They must
/// not serve. The operator then puts their directories back.
pub(super) fn empty_quorum(cluster: &mut Cluster, members: &[usize]) -> Check {
    members.iter().for_each(|at| cluster.machines[*at].kill());
    let mut originals = Vec::new();
    for machine in &mut cluster.machines[..2] {
        let flags = mem::replace(&mut machine.flags, Flags::bootstrap(3));
        originals.push((mem::take(&mut machine.data), flags));
        machine.start(Role::Stale);
    }
    cluster.pass(REACTION / 2)?;
    for (machine, (data, flags)) in cluster.machines.iter_mut().zip(originals) {
        machine.kill();
        machine.data = data;
        machine.flags = flags;
    }
    members.iter().for_each(|at| cluster.machines[*at].start(Role::Member));
    Ok(())
}

/// Starts the member at `at` with `--force-new-cluster`, although it reaches a quorum of the
/// others. The flag must be rejected. The operator then starts the member without it.
pub(super) fn force_beside_quorum(cluster: &mut Cluster, at: usize, downtime: u64) -> Check {
    rearm_force(cluster, at)?;
    cluster.pass(downtime)?;
    cluster.machines[at].flags.force = true;
    cluster.machines[at].start(Role::Stale);
    cluster.pass(3)?;
    let machine = &mut cluster.machines[at];
    if !matches!(&machine.process, Process::Failed(error) if error.kind == ErrorKind::NotForced) {
        let what = format!(
            "split brain: n{} is forced beside a running quorum, and {}; expected an error",
            at + 1,
            machine.process
        );
        return Violation::of(Invariant::ElectionSafety, what);
    }
    machine.flags.force = false;
    machine.start(Role::Member);
    Ok(())
}

/// Stops the `members`, and forces them within a few ticks. Exactly one must serve. The operator then
/// puts the earlier directories back.
pub(super) fn force_all(
    cluster: &mut Cluster,
    members: &[usize],
    voters: &[usize],
    random: &mut Random,
) -> Check {
    for at in members {
        rearm_force(cluster, *at)?;
    }
    let mut originals = Vec::new();
    for at in members {
        let machine = &mut cluster.machines[*at];
        originals.push(machine.data.clone());
        machine.flags.force = true;
        machine.start(Role::Outsider);
        cluster.pass(random.below(2))?;
    }
    cluster.pass(REACTION)?;
    let is_leader = |at: &&usize| cluster.machines[**at].member().is_some_and(Member::has_leader);
    let leaders = Vec::from_iter(members.iter().filter(is_leader).copied());
    let [forced] = leaders[..] else {
        let count = leaders.len();
        let what = format!("{count} of the members that were forced at once serve; expected one");
        return Violation::of(Invariant::ElectionSafety, what);
    };
    // The other voters are in a crash loop, during which the forced member stops.
    for is_forced_down in [false, true] {
        if is_forced_down {
            cluster.machines[forced].kill();
        }
        for at in voters.iter().filter(|at| **at != forced) {
            cluster.machines[*at].start(Role::Stale);
        }
        cluster.pass(REACTION / 2)?;
    }
    for (at, data) in members.iter().zip(originals) {
        let machine = &mut cluster.machines[*at];
        machine.kill();
        machine.data = data;
        machine.flags.force = false;
        machine.start(Role::Member);
    }
    Ok(())
}

/// Forces the member at `at` while it is partitioned from a quorum of the others. Once the
/// partition has ended, they must keep running, and it must exit.
pub(super) fn force_in_partition(cluster: &mut Cluster, at: usize) -> Check {
    rearm_force(cluster, at)?;
    let machine = &mut cluster.machines[at];
    machine.partitioned = true;
    machine.flags.force = true;
    machine.start(Role::Outsider);
    cluster.pass(REACTION)?;
    cluster.machines[at].partitioned = false;
    cluster.pass(2 * REACTION)?;
    check_diverged(cluster, at, "a member that is forced beside a running quorum")
}

/// Bootstraps a cluster on the spare machine `at`, and restarts it with flags that also list the
/// `members`. It must not serve beside them, even if it then restarts without reaching them.
///
/// The member `shrunk` is alone, but has had peers. It keeps running although its flags list `at`.
pub(super) fn list_peers_late(
    cluster: &mut Cluster,
    at: usize,
    members: &[usize],
    shrunk: Option<usize>,
) -> Check {
    let machine = &mut cluster.machines[at];
    machine.data = DataDirectory::default();
    machine.flags = Flags::alone(at);
    machine.start(Role::Outsider);
    cluster.pass(REACTION / 2)?;
    if let Some(shrunk) = shrunk {
        cluster.machines[shrunk].flags.initial.push(at);
        cluster.machines[shrunk].start(Role::Member);
        cluster.pass(REACTION / 2)?;
        cluster.machines[shrunk].flags.initial.pop();
    }
    cluster.machines[at].flags.initial.extend(members);
    for is_partitioned in [false, true] {
        cluster.machines[at].partitioned = is_partitioned;
        cluster.machines[at].start(Role::Stale);
        cluster.pass(REACTION / 2)?;
    }
    cluster.machines[at].partitioned = false;
    cluster.machines[at].kill();
    Ok(())
}

/// Starts the member once without `--force-new-cluster`, so that the flag applies, and stops it.
fn rearm_force(cluster: &mut Cluster, at: usize) -> Check {
    let machine = &mut cluster.machines[at];
    machine.flags.skips_peer_check = false;
    if mem::take(&mut machine.flags.force) {
        machine.start(Role::Member);
        cluster.pass(REACTION / 2)?;
    }
    cluster.machines[at].kill();
    Ok(())
}

fn check_no_alarm(cluster: &Cluster) -> Check {
    let mut members = cluster.machines.iter().filter_map(|machine| machine.member());
    if members.all(|member| member.store.alarms(0).is_empty()) {
        return Ok(());
    }
    let what = "a quorum with equal hashes must keep serving: it has an alarm; expected none";
    Violation::of(Invariant::Liveness, what.to_owned())
}

/// Checks that the member at `at` has recorded a divergence, and exited.
fn check_diverged(cluster: &mut Cluster, at: usize, subject: &str) -> Check {
    let process = &cluster.machines[at].process;
    if !matches!(process, Process::Rejected(rejection) if rejection.has_diverged()) {
        let what = format!(
            "split brain: {subject} must exit, but n{} {process}; expected it to record that it \
             has diverged",
            at + 1
        );
        return Violation::of(Invariant::ElectionSafety, what);
    }
    check_stays_rejected(cluster, at)
}
