//! Puts back copies of data directories that were taken while their members ran.
//!
//! Their peers accept them, and they fork the history. No member may abort, and one that keeps
//! running must follow the leader. Startup plans cannot express this, because nothing
//! predicts which members survive.

use quorate_core::api::etcdserverpb::PutRequest;
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::raft::RoleKind;
use quorate_core::random::Random;

use super::cluster::Cluster;
use super::machine::{Flags, Process, Role};
use super::member::BACKEND_LAG;
use super::plan::StartupPlan;
use super::settling::contains;
use super::stale::check_stays_rejected;

const MEMBERS: usize = 3;
/// With a short tail, a leader sends snapshots, which cannot be compared with a log.
const SHORT_TAIL: u64 = 4;
const LONG_TAIL: u64 = 1000;

/// Returns a cluster whose members serve. Nothing is promised about their writes.
fn bootstrapped(seed: u64, trailing_entries: u64) -> Cluster {
    let plan = StartupPlan { seed, members: MEMBERS, steps: vec![] };
    let mut cluster = Cluster::new(&plan, None);
    for machine in &mut cluster.machines[..MEMBERS] {
        (machine.flags, machine.trailing_entries) = (Flags::bootstrap(MEMBERS), trailing_entries);
        machine.start(Role::Outsider);
    }
    cluster.pass(150).unwrap();
    assert!(leader(&cluster).is_some(), "seed {seed}");
    cluster
}

fn leader(cluster: &Cluster) -> Option<usize> {
    let view = |at: usize| cluster.machines[at].member().map(|it| it.consensus.view());
    (0..MEMBERS).find(|at| view(*at).is_some_and(|view| view.role == RoleKind::Leader))
}

fn exited(cluster: &Cluster) -> Vec<usize> {
    let has_diverged = |at: &usize| match &cluster.machines[*at].process {
        Process::Rejected(rejection) => rejection.has_diverged(),
        _ => false,
    };
    (0..MEMBERS).filter(has_diverged).collect()
}

/// Makes the members elect another leader.
fn elect(cluster: &mut Cluster, elections: usize) {
    for _ in 0..elections {
        cluster.pass(80).unwrap();
        let isolated = leader(cluster).unwrap();
        cluster.machines[isolated].partitioned = true;
        cluster.pass(80).unwrap();
        cluster.machines[isolated].partitioned = false;
    }
}

/// Restores all members, of which `late` was copied only after the events `between`. Starts the
/// others, and returns once they have a leader.
fn restored_quorum(
    seed: u64,
    trailing_entries: u64,
    between: impl FnOnce(&mut Cluster, usize),
) -> (Cluster, usize) {
    let (mut cluster, mut random) = (bootstrapped(seed, trailing_entries), Random::new(seed));
    let late = random.below(MEMBERS as u64) as usize;
    let mut copies: Vec<_> = cluster.machines.iter().map(|it| it.data.clone()).collect();
    between(&mut cluster, late);
    cluster.pass(BACKEND_LAG + 30 + random.below(30)).unwrap();
    copies[late] = cluster.machines[late].data.clone();
    for (at, copy) in copies.into_iter().enumerate().take(MEMBERS) {
        let machine = &mut cluster.machines[at];
        machine.kill();
        machine.data = copy;
        if at != late {
            machine.start(Role::Outsider);
        }
    }
    while leader(&cluster).is_none() {
        cluster.pass(1).unwrap();
    }
    (cluster, late)
}

fn assert_only_exit(cluster: &mut Cluster, late: usize, seed: u64) {
    cluster.pass(400).unwrap();
    assert_eq!(exited(cluster), [late], "seed {seed}");
    assert!(leader(cluster).is_some(), "seed {seed}");
    let running = cluster.machines.iter().filter_map(|machine| machine.member());
    assert_eq!(running.count(), MEMBERS - 1, "seed {seed}");
    check_stays_rejected(cluster, late).unwrap();
}

#[test]
fn a_later_copy_exits_and_the_serving_members_do_not() {
    for seed in 0..60 {
        let (elections, trailing_entries) =
            if seed % 3 == 0 { (5, SHORT_TAIL) } else { (0, LONG_TAIL) };
        let (mut cluster, late) =
            restored_quorum(seed, trailing_entries, |it, _| elect(it, elections));
        // The others' log may be shorter or longer than the late member's by then.
        cluster.pass(5 + seed * 7 % 60).unwrap();
        cluster.machines[late].start(Role::Outsider);
        assert_only_exit(&mut cluster, late, seed);
    }
}

#[test]
fn a_later_copy_exits_even_if_it_has_seen_the_others_restart() {
    for seed in 0..40 {
        let (mut cluster, late) = restored_quorum(seed, LONG_TAIL, |cluster, late| {
            for offset in 1..=1 + seed as usize % 2 {
                cluster.machines[(late + offset) % MEMBERS].start(Role::Outsider);
                cluster.pass(100).unwrap();
            }
        });
        cluster.pass(20 + seed * 17 % 400).unwrap();
        cluster.machines[late].start(Role::Outsider);
        assert_only_exit(&mut cluster, late, seed);
    }
}

#[test]
fn a_later_copy_exits_even_if_it_has_removed_another_member() {
    for seed in 0..30 {
        let (mut cluster, late) = restored_quorum(seed, LONG_TAIL, |cluster, late| {
            let removed = cluster.machines[(late + 1) % MEMBERS].member().unwrap().identity.member;
            let change = Some(Change::Remove(removed.0));
            let action = Action::MemberChange(MemberChange { change, ..Default::default() });
            cluster.machines[late].member_mut().unwrap().propose(action);
            cluster.pass(100).unwrap();
            assert!(cluster.machines[late].member().unwrap().store.has_removed(removed));
        });
        cluster.pass(20 + seed * 17 % 400).unwrap();
        cluster.machines[late].start(Role::Outsider);
        assert_only_exit(&mut cluster, late, seed);
    }
}

#[test]
fn a_later_copy_exits_if_its_term_has_a_second_leader() {
    for seed in 0..20 {
        let (mut cluster, late) = restored_quorum(seed, LONG_TAIL, |it, _| elect(it, 1));
        // The others' entries of that term now have all the IDs of the late member's.
        cluster.pass(400).unwrap();
        cluster.machines[late].start(Role::Outsider);
        assert_only_exit(&mut cluster, late, seed);
    }
}

#[test]
fn members_that_have_overruled_a_later_copy_can_restart_beside_it() {
    for seed in 0..20 {
        let (mut cluster, late) = restored_quorum(seed, LONG_TAIL, |cluster, late| {
            for offset in 1..MEMBERS {
                cluster.machines[(late + offset) % MEMBERS].start(Role::Outsider);
                cluster.pass(100).unwrap();
            }
        });
        cluster.pass(100).unwrap();
        cluster.machines[late].start(Role::Outsider);
        cluster.pass(30).unwrap();
        assert!(cluster.machines[late].member().is_some(), "seed {seed}");
        cluster.machines[(late + 1 + seed as usize % 2) % MEMBERS].start(Role::Outsider);
        assert_only_exit(&mut cluster, late, seed);
    }
}

#[test]
fn a_later_copy_that_can_follow_the_leader_accepts_a_restored_follower() {
    let mut checked = 0;
    for seed in 0..20 {
        let mut cluster = bootstrapped(seed, LONG_TAIL);
        let leader = leader(&cluster).unwrap();
        let [restored, witness] = [1, 2].map(|offset| (leader + offset) % MEMBERS);
        // Only the witness sees a start that the restored member then forgets.
        cluster.machines[restored].kill();
        let copy = cluster.machines[restored].data.clone();
        cluster.stalled = Some([restored, leader]);
        cluster.machines[restored].start(Role::Outsider);
        cluster.pass(60).unwrap();
        cluster.machines[witness].kill();
        cluster.machines[restored].kill();
        (cluster.machines[restored].data, cluster.stalled) = (copy, None);
        cluster.machines[restored].start(Role::Outsider);
        cluster.pass(150).unwrap();
        if self::leader(&cluster) != Some(leader) {
            continue;
        }
        cluster.machines[witness].start(Role::Outsider);
        cluster.pass(300).unwrap();
        assert!(cluster.has_dialed(witness, restored), "seed {seed}");
        assert!(cluster.has_dialed(restored, witness), "seed {seed}");
        checked += 1;
    }
    assert!(checked > 10, "{checked}");
}

#[test]
fn a_later_copy_exits_even_if_it_wins_an_election() {
    let mut wins = 0;
    for seed in 0..20 {
        let (mut cluster, late) = restored_quorum(seed, LONG_TAIL, |it, _| elect(it, 5));
        // The others now apply entries of their own history, and then lose their leader.
        cluster.pass(20).unwrap();
        let former = leader(&cluster).unwrap();
        cluster.machines[former].partitioned = true;
        cluster.pass(60).unwrap();
        cluster.machines[late].start(Role::Outsider);
        while leader(&cluster).is_none() {
            cluster.pass(1).unwrap();
        }
        wins += usize::from(leader(&cluster) == Some(late));
        cluster.machines[former].partitioned = false;
        assert_only_exit(&mut cluster, late, seed);
    }
    assert!(wins > 10, "{wins}");
}

#[test]
fn a_follower_that_has_lost_acknowledged_entries_exits() {
    for seed in 0..20 {
        let mut cluster = bootstrapped(seed, SHORT_TAIL);
        let follower = (leader(&cluster).unwrap() + 1) % MEMBERS;
        let copy = cluster.machines[follower].data.clone();
        cluster.pass(40).unwrap();
        let machine = &mut cluster.machines[follower];
        machine.kill();
        machine.data = copy;
        machine.start(Role::Outsider);
        cluster.pass(100).unwrap();
        assert_eq!(exited(&cluster), [follower], "seed {seed}");
        check_stays_rejected(&mut cluster, follower).unwrap();
    }
}

#[test]
fn no_member_aborts_whichever_copies_are_restored_in_whichever_order() {
    let mut exits = 0;
    for seed in 0..150 {
        let (mut cluster, mut random) = (bootstrapped(seed, SHORT_TAIL), Random::new(seed));
        let mut copies = Vec::new();
        for at in 0..MEMBERS {
            copies.push((at, cluster.machines[at].data.clone()));
            // A partition of the leader puts the next copy into a later term.
            let isolated = leader(&cluster).filter(|_| random.below(3) == 0);
            isolated.inspect(|at| cluster.machines[*at].partitioned = true);
            cluster.pass(random.below(100)).unwrap();
            cluster.machines.iter_mut().for_each(|machine| machine.partitioned = false);
        }
        copies.retain(|_| random.below(4) > 0);
        for (at, copy) in &copies {
            cluster.machines[*at].kill();
            cluster.machines[*at].data = copy.clone();
        }
        while !copies.is_empty() {
            let (at, _) = copies.swap_remove(random.below(copies.len() as u64) as usize);
            cluster.machines[at].start(Role::Outsider);
            cluster.pass(random.below(80)).unwrap();
        }
        cluster.pass(200).unwrap();
        exits += exited(&cluster).len();
        assert!(exited(&cluster).len() < MEMBERS, "seed {seed}: no member is left");
        let Some(leader) = leader(&cluster) else { continue };
        let put = PutRequest { key: "last".into(), ..Default::default() };
        cluster.machines[leader].member_mut().unwrap().propose(Action::Put(put));
        cluster.pass(20).unwrap();
        for member in cluster.machines.iter().filter_map(|machine| machine.member()) {
            assert!(contains(&member.store, &"last".into()), "seed {seed}");
        }
    }
    assert!(exits > 20, "{exits} members have exited");
}
