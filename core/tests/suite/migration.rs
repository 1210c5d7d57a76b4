//! The Paxos protocol that chooses which member's etcd log to migrate: simulated, and model-checked
//! for three members.
//!
//! - A *fenced* member has marked its directory so that etcd cannot start on it. It can roll back.
//! - Once a quorum is fenced, a member *offers* its log as a candidate, which rules out a rollback.
//! - A *blocked* member has failed to convert its etcd data.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::api::etcdserverpb::Member;
use quorate_core::link::TimeoutScale;
use quorate_core::migration::{
    Action, Agreement, Ballot, Log, Participant, Stage, Status, Step, Voters,
};
use quorate_core::types::{ClusterId, LogId, NodeId, Ticks};
use quorate_testkit::migration::{Mistake, world, world_with};

const LONG: Ticks = Ticks::from_millis(60_000);

/// A fenced member whose log ends at `index`, with these configurations.
fn fenced(owner: u64, index: u64, configurations: &[&[u64]]) -> Status {
    let configurations = configurations.iter().map(|ids| Voters { ids: ids.to_vec() }).collect();
    Status::fenced(ClusterId(7), Log { owner, term: 2, index, configurations, ..Log::default() })
}

fn offers(own: &Status, peers: &[&Status]) -> bool {
    let mut agreement = Agreement::new(own.clone(), TimeoutScale::default());
    peers.iter().for_each(|peer| agreement.receive((*peer).clone()));
    matches!(agreement.step(), Step::Persist(status) if status.stage() == Stage::Offered)
}

#[test]
fn no_committed_entry_is_lost_under_crashes_and_partitions() {
    migrate_under_faults(300);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn no_committed_entry_is_lost_under_crashes_and_partitions_at_length() {
    migrate_under_faults(2000);
}

/// The only voter moves, and two learners know only its old URL.
#[test]
fn a_run_may_end_without_members_that_have_only_outdated_peer_urls() {
    assert_eq!(world(5_448_675_476), 1, "the highest round");
}

fn migrate_under_faults(seeds: u64) {
    let contested = (0..seeds).map(world).filter(|round| *round > 1).count();
    assert!(contested as u64 > seeds / 10, "only {contested} runs needed a second ballot");
}

#[test]
fn simulation_detects_injected_bugs() {
    for (mistake, verdict) in [
        (Mistake::CountsRequests, "a committed entry is lost"),
        (Mistake::AssumesDialed, "a copy joins the cluster"),
        (Mistake::IgnoresCommitted, "a committed entry is lost"),
        (Mistake::IgnoresCommitted, "a member discards its committed entries"),
    ] {
        let finds = |seed: &u64| {
            let failure = std::panic::catch_unwind(|| world_with(*seed, Some(mistake))).err();
            failure.is_some_and(|failure| {
                failure.downcast_ref::<String>().is_some_and(|it| it.starts_with(verdict))
            })
        };
        let seed = (0..2000).find(finds).unwrap_or_else(|| panic!("{mistake:?}: no {verdict:?}"));
        println!("{mistake:?}: seed {seed}: {verdict}");
    }
}

#[test]
fn rollback_stays_possible_until_a_quorum_of_each_configuration_is_fenced() {
    let [first, second, third] = [1, 2, 3].map(|id| fenced(id, 10, &[&[1, 2, 3]]));
    assert!(!offers(&first, &[]));
    assert!(offers(&first, &[&second]));
    assert!(!offers(&first, &[&fenced(4, 10, &[&[1, 2, 3]])]), "a learner");
    assert!(!offers(&first, &[&Status { cluster: 8, ..second }]), "another cluster");
    let growing = fenced(2, 11, &[&[1, 2, 3], &[1, 2, 3, 4]]);
    assert!(!offers(&first, &[&growing]), "the most up-to-date log has a fourth voter");
    assert!(offers(&first, &[&growing, &third]));
    let shrinking = fenced(2, 11, &[&[1, 2, 3, 4], &[1, 2, 3]]);
    assert!(!offers(&first, &[&shrinking]), "the removal may be uncommitted");
}

/// Like Figure 8 of the Raft paper: a later ballot can still overwrite such a log.
#[test]
fn a_log_that_a_quorum_accepted_in_different_ballots_is_not_chosen() {
    let [first, second] = [1, 2].map(|id| fenced(id, 10, &[&[1, 2, 3]]));
    let accepted = |status: &Status, round| {
        let (ballot, choice) = (Ballot { round, proposer: 1 }, Some(first.log.clone()));
        let stage = Stage::Offered.into();
        Status { stage, promised: ballot, accepted: ballot, choice, ..status.clone() }
    };
    let mut agreement = Agreement::new(accepted(&first, 3), TimeoutScale::default());
    agreement.receive(accepted(&second, 1));
    assert_eq!(agreement.step(), Step::Wait);
    agreement.receive(accepted(&second, 3));
    assert!(matches!(agreement.step(), Step::Persist(status) if status.decision().is_some()));
}

#[test]
fn a_peer_that_may_have_returned_to_etcd_is_forgotten() {
    let [first, second, third] = [1, 2, 3].map(|id| fenced(id, 10, &[&[1, 2, 3, 4, 5]]));
    let mut agreement = Agreement::new(first, TimeoutScale::default());
    agreement.receive(second);
    agreement.tick(LONG);
    agreement.receive(third);
    assert_eq!(agreement.step(), Step::Wait);
}

#[test]
fn a_blocked_member_gives_up_when_its_peers_come_to_need_it() {
    let [first, second, third] = [1, 2, 3].map(|id| fenced(id, 10, &[&[1, 2, 3]]));
    let learner = fenced(4, 11, &[&[1, 2, 3], &[1, 2]]);
    let mut participant = Participant::new(second, LogId::default(), TimeoutScale::default());
    participant.blocked();
    let mut after = |seconds, peers: &[&Status]| {
        for _ in 0..seconds {
            for peer in peers {
                participant.on_response(NodeId(peer.log.owner), Some((*peer).clone()));
            }
            participant.tick(Ticks::from_millis(1000));
        }
        participant.step()
    };
    assert_eq!(after(60, &[&first, &third]), Action::Wait);
    assert_eq!(after(9, &[&first]), Action::Wait, "a peer may be restarting");
    assert_eq!(after(1, &[&first, &third]), Action::Wait);
    assert_eq!(after(9, &[&first, &third, &learner]), Action::Wait);
    assert_eq!(after(1, &[&first, &third, &learner]), Action::GiveUp);
    // A regression seed of the randomized test.
    world(923_245_666);
}

/// A log in term 1 was restored from a backup: no leader has appended to it.
#[test]
fn restored_and_old_logs_do_not_form_a_quorum() {
    let step = |terms: [u64; 2]| {
        let [mut own, mut peer] = [1, 2].map(|id| fenced(id, 10, &[&[1, 2, 3]]));
        [own.log.term, peer.log.term] = terms;
        let mut participant = Participant::resume(own, LogId::default(), TimeoutScale::default());
        participant.on_request(&peer);
        participant.on_response(NodeId(2), Some(peer));
        participant.step()
    };
    assert_eq!([step([1, 2]), step([2, 1])], [Action::Wait, Action::Wait]);
    assert!(matches!([step([1, 1]), step([2, 3])], [Action::Persist(_), Action::Persist(_)]));
}

#[test]
fn an_unknown_peer_with_a_newer_log_is_dialed() {
    let status = |owner, index, members: &[(u64, &str)]| {
        let mut status = fenced(owner, index, &[&[1, 2, 4]]);
        let member = |&(id, url): &(u64, &str)| Member {
            id,
            peer_ur_ls: vec![url.into()],
            ..Member::default()
        };
        status.log.members = members.iter().map(member).collect();
        status
    };
    let dials = |theirs: Status| {
        let mut own = Participant::resume(
            status(1, 10, &[(1, "a")]),
            LogId::default(),
            TimeoutScale::default(),
        );
        own.on_request(&theirs);
        assert_eq!(own.step(), Action::Wait, "inbound requests do not count toward the quorum");
        own.contacts().any(|member| member.peer_ur_ls == ["d"])
    };
    assert!(dials(status(4, 11, &[(1, "a"), (4, "d")])));
    assert!(!dials(status(4, 9, &[(1, "a"), (4, "d")])), "a removed member");
    assert!(!dials(status(4, 11, &[(1, "staging"), (4, "d")])), "a cloned cluster");
}

/// Explores every run of three members with up to `BALLOTS` ballots.
///
/// A state is the sequence of statuses that each member has persisted. In one transition, a member
/// hears any past status of each peer, or none, and takes one step, with or without a timeout. That
/// covers crashes, partitions, and lost, duplicated and reordered messages.
#[derive(Default)]
struct Model {
    statuses: Vec<Status>,
    steps: BTreeMap<(usize, [Option<usize>; 2]), Vec<usize>>,
}

const BALLOTS: usize = 3;

type State = [Vec<usize>; 3];

impl Model {
    /// Returns the owners of the logs that are chosen in any run.
    fn check(members: [Status; 3]) -> BTreeSet<u64> {
        let mut model = Self::default();
        let initial: State = members.map(|status| vec![model.number(status)]);
        let (mut seen, mut open) = (BTreeSet::from([initial.clone()]), vec![initial]);
        let mut ever_chosen = BTreeSet::new();
        while let Some(state) = open.pop() {
            let mut chosen = BTreeSet::new();
            for (member, next) in model.transitions(&state) {
                let status = &model.statuses[next];
                if let Some(log) = status.decision() {
                    // Deciding only stops a member, so no successor needs it.
                    chosen.insert(log.owner);
                    assert!(model.acceptors(&state, log) >= 2, "no quorum holds the data");
                    continue;
                }
                let mut successor = state.clone();
                successor[member].push(next);
                if model.ballots(&successor) <= BALLOTS && seen.insert(successor.clone()) {
                    open.push(successor);
                }
            }
            // Statuses are never withdrawn, so a decision that was possible earlier still is.
            assert!(chosen.len() <= 1, "two logs can be chosen");
            ever_chosen.extend(chosen);
        }
        println!("{} states", seen.len());
        ever_chosen
    }

    fn transitions(&mut self, state: &State) -> BTreeSet<(usize, usize)> {
        let mut found = BTreeSet::new();
        for member in 0..3 {
            let own = *state[member].last().unwrap();
            let heard = |peer: usize| state[peer % 3].iter().copied().map(Some).chain([None]);
            for peers in heard(member + 1).flat_map(|a| heard(member + 2).map(move |b| [a, b])) {
                if !self.steps.contains_key(&(own, peers)) {
                    let next = [Ticks(0), LONG].map(|stalled| self.step(own, peers, stalled));
                    self.steps.insert((own, peers), next.into_iter().flatten().collect());
                }
                found.extend(self.steps[&(own, peers)].iter().map(|next| (member, *next)));
            }
        }
        found
    }

    fn step(&mut self, own: usize, peers: [Option<usize>; 2], stalled: Ticks) -> Option<usize> {
        let mut agreement = Agreement::new(self.statuses[own].clone(), TimeoutScale::default());
        agreement.tick(stalled);
        peers.into_iter().flatten().for_each(|peer| agreement.receive(self.statuses[peer].clone()));
        if let Step::Fetch(log, _) = agreement.step() {
            agreement.fetched(&log);
        }
        let Step::Persist(status) = agreement.step() else { return None };
        Some(self.number(*status))
    }

    fn acceptors(&self, state: &State, log: &Log) -> usize {
        let holds = |number: &usize| self.statuses[*number].choice.as_ref() == Some(log);
        state.iter().filter(|past| past.iter().any(holds)).count()
    }

    fn ballots(&self, state: &State) -> usize {
        let promised = state.iter().flatten().map(|number| self.statuses[*number].promised);
        promised.filter(|ballot| ballot.round > 0).collect::<BTreeSet<_>>().len()
    }

    fn number(&mut self, status: Status) -> usize {
        self.statuses.iter().position(|known| *known == status).unwrap_or_else(|| {
            self.statuses.push(status);
            self.statuses.len() - 1
        })
    }
}

#[test]
fn three_members_choose_one_log_that_has_all_committed_entries() {
    // Entry 11 is on a quorum and may be committed, so the log of member 1 must never be chosen.
    let members = [(1, 10), (2, 11), (3, 12)].map(|(id, index)| fenced(id, index, &[&[1, 2, 3]]));
    assert_eq!(Model::check(members), BTreeSet::from([2, 3]));
}

#[test]
fn three_members_choose_one_log_during_a_membership_change() {
    // The removal of member 1 is in the log of member 3 only.
    let (old, new): (&[u64], &[u64]) = (&[1, 2, 3], &[2, 3]);
    let members = [fenced(1, 10, &[old]), fenced(2, 11, &[old]), fenced(3, 12, &[old, new])];
    assert_eq!(Model::check(members), BTreeSet::from([2, 3]));
}
