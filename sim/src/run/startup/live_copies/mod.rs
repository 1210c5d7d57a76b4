//! Puts back copies of data directories that were taken while their members ran.
//!
//! Their peers accept them, and they fork the history. No member may abort, and one that keeps
//! running must follow the leader. Startup plans cannot express this, because in general nothing
//! predicts which members survive. So a seed selects one of several scenarios, and its timing.

mod fork;

use quorate_core::api::etcdserverpb::PutRequest;
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::random::Random;
use quorate_testkit::narrate;
use quorate_testkit::worlds::World;

use self::fork::{Fork, MEMBERS};
use super::settling::contains;

pub(crate) const WORLD: World = World {
    name: "live copies",
    run,
    guarantee: "a member whose history was forked by a restored copy exits, and the others serve",
};

/// With a short tail, a leader sends snapshots, which cannot be compared with a log.
const SHORT_TAIL: u64 = 4;
const LONG_TAIL: u64 = 1000;

struct Scenario {
    name: &'static str,
    trailing_entries: u64,
    run: fn(&mut Fork),
}

/// A *later copy* was taken after those of the other members, which have already formed a quorum.
const SCENARIOS: &[Scenario] = &[
    Scenario { name: "a later copy", trailing_entries: LONG_TAIL, run: later_copy },
    Scenario {
        name: "a later copy with a longer log",
        trailing_entries: SHORT_TAIL,
        run: longer_log,
    },
    Scenario {
        name: "a later copy of a later term",
        trailing_entries: SHORT_TAIL,
        run: later_term,
    },
    Scenario {
        name: "a later copy that has seen the others restart",
        trailing_entries: LONG_TAIL,
        run: seen_restarts,
    },
    Scenario {
        name: "a later copy that has removed a member",
        trailing_entries: LONG_TAIL,
        run: removed_member,
    },
    Scenario {
        name: "a later copy whose term has a second leader",
        trailing_entries: LONG_TAIL,
        run: second_leader,
    },
    Scenario {
        name: "a restart beside a later copy",
        trailing_entries: LONG_TAIL,
        run: restart_beside,
    },
    Scenario {
        name: "a later copy that can win an election",
        trailing_entries: LONG_TAIL,
        run: won_election,
    },
    Scenario {
        name: "a follower that forgets a start",
        trailing_entries: LONG_TAIL,
        run: forgotten_start,
    },
    Scenario {
        name: "a follower that loses acknowledged entries",
        trailing_entries: SHORT_TAIL,
        run: lost_entries,
    },
    Scenario { name: "any copies in any order", trailing_entries: SHORT_TAIL, run: any_copies },
];

fn run(seed: u64) {
    let mut random = Random::new(seed);
    let scenario = &SCENARIOS[random.below(SCENARIOS.len() as u64) as usize];
    narrate!("scenario: {}", scenario.name);
    (scenario.run)(&mut Fork::bootstrap(&mut random, scenario.trailing_entries));
}

fn later_copy(fork: &mut Fork) {
    let late = fork.restore_quorum(|_, _| {});
    // The others' log may be shorter or longer than the late member's by then.
    fork.pass_between(5, 65);
    fork.start(late);
    fork.expect_only_exit(late);
}

/// The leader has compacted its shorter log, so it sends the late member only a snapshot.
fn longer_log(fork: &mut Fork) {
    let late = fork.restore_quorum(|fork, _| fork.pass(800));
    fork.pass_between(300, 500);
    fork.start(late);
    fork.pass(60);
    assert!(fork.exited().contains(&late), "n{} has not rejected the snapshot", late + 1);
    fork.expect_only_exit(late);
}

fn later_term(fork: &mut Fork) {
    let late = fork.restore_quorum(|fork, _| fork.elect(5));
    fork.pass_between(5, 400);
    fork.start(late);
    fork.expect_only_exit(late);
}

fn seen_restarts(fork: &mut Fork) {
    let late = fork.restore_quorum(|fork, late| {
        for offset in 1..=1 + fork.random.below(2) as usize {
            fork.start((late + offset) % MEMBERS);
            fork.pass(100);
        }
    });
    fork.pass_between(20, 420);
    fork.start(late);
    fork.expect_only_exit(late);
}

fn removed_member(fork: &mut Fork) {
    let late = fork.restore_quorum(|fork, late| {
        let removed = fork.member((late + 1) % MEMBERS).identity.member;
        let change = Some(Change::Remove(removed.0));
        let action = Action::MemberChange(MemberChange { change, ..Default::default() });
        fork.member(late).propose(action);
        fork.pass(100);
        assert!(fork.member(late).store.has_removed(removed), "the removal has not been applied");
    });
    fork.pass_between(20, 420);
    fork.start(late);
    fork.expect_only_exit(late);
}

fn second_leader(fork: &mut Fork) {
    let late = fork.restore_quorum(|fork, _| fork.elect(1));
    // The others' entries of that term now have all the IDs of the late member's.
    fork.pass(400);
    fork.start(late);
    fork.expect_only_exit(late);
}

/// The members have overruled the later copy, which has not exited yet.
fn restart_beside(fork: &mut Fork) {
    let late = fork.restore_quorum(|fork, late| {
        for offset in 1..MEMBERS {
            fork.start((late + offset) % MEMBERS);
            fork.pass(100);
        }
    });
    fork.pass(100);
    fork.start(late);
    fork.pass(30);
    assert!(fork.cluster.machines[late].member().is_some(), "n{} has exited already", late + 1);
    let peer = fork.any_peer(late);
    fork.start(peer);
    fork.expect_only_exit(late);
}

fn won_election(fork: &mut Fork) {
    let late = fork.restore_quorum(|fork, _| fork.elect(5));
    // The others now apply entries of their own history, and then lose their leader.
    fork.pass(20);
    let former = fork.wait_for_leader();
    fork.partition(former);
    fork.pass(60);
    fork.start(late);
    fork.is_on_target = fork.wait_for_leader() == late;
    fork.heal();
    fork.expect_only_exit(late);
}

/// A witness that can follow the leader must accept the restored member, as the leader has.
fn forgotten_start(fork: &mut Fork) {
    let leader = fork.wait_for_leader();
    let [restored, witness] = [1, 2].map(|offset| (leader + offset) % MEMBERS);
    // Only the witness sees a start that the restored member then forgets.
    fork.kill(restored);
    let copy = fork.copy(restored);
    fork.cluster.stalled = Some([restored, leader]);
    fork.start(restored);
    fork.pass(60);
    fork.kill(witness);
    fork.restore(restored, copy);
    fork.cluster.stalled = None;
    fork.start(restored);
    fork.pass(150);
    if fork.leader() != Some(leader) {
        return;
    }
    fork.is_on_target = true;
    fork.start(witness);
    fork.pass(300);
    for (from, to) in [(witness, restored), (restored, witness)] {
        assert!(fork.cluster.has_dialed(from, to), "n{} cannot dial n{}", from + 1, to + 1);
    }
}

fn lost_entries(fork: &mut Fork) {
    let leader = fork.wait_for_leader();
    let follower = fork.any_peer(leader);
    let copy = fork.copy(follower);
    fork.pass(40);
    fork.restore(follower, copy);
    fork.start(follower);
    fork.pass(100);
    assert_eq!(fork.exited(), [follower], "the members that have exited");
    fork.expect_only_exit(follower);
}

fn any_copies(fork: &mut Fork) {
    let mut copies = Vec::new();
    for at in 0..MEMBERS {
        copies.push((at, fork.copy(at)));
        // A partition of the leader puts the next copy into a later term.
        if let Some(leader) = fork.leader()
            && fork.random.below(3) == 0
        {
            fork.partition(leader);
        }
        fork.pass_between(0, 100);
        fork.heal();
    }
    let mut stopped = Vec::new();
    for (at, copy) in copies {
        if fork.random.below(4) > 0 {
            fork.restore(at, copy);
            stopped.push(at);
        }
    }
    while !stopped.is_empty() {
        let at = stopped.swap_remove(fork.random.below(stopped.len() as u64) as usize);
        fork.start(at);
        fork.pass_between(0, 80);
    }
    fork.pass(200);
    assert!(fork.exited().len() < MEMBERS, "every member has exited");
    fork.is_on_target = !fork.exited().is_empty();
    let Some(leader) = fork.leader() else { return };
    let put = PutRequest { key: "last".into(), ..Default::default() };
    fork.member(leader).propose(Action::Put(put));
    fork.pass(20);
    for (at, machine) in fork.cluster.machines.iter().enumerate() {
        let follows = machine.member().is_none_or(|it| contains(&it.store, &"last".into()));
        assert!(follows, "n{} runs, but has not applied the leader's write", at + 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs_on_target(scenario: fn(&mut Fork), trailing_entries: u64, seeds: u64) -> usize {
        let is_on_target = |seed: &u64| {
            let mut fork = Fork::bootstrap(&mut Random::new(*seed), trailing_entries);
            scenario(&mut fork);
            fork.is_on_target
        };
        (0..seeds).filter(is_on_target).count()
    }

    #[test]
    fn scenarios_often_meet_their_targets() {
        assert!(runs_on_target(won_election, LONG_TAIL, 20) > 10);
        assert!(runs_on_target(forgotten_start, LONG_TAIL, 20) > 10);
        assert!(runs_on_target(any_copies, SHORT_TAIL, 150) > 20);
    }
}
