//! The validation of settings and stored state, and the effect of each election setting.

use std::collections::BTreeSet;

use quorate_raft::StartError::*;
use quorate_raft::*;

use crate::cluster::{Cluster, voters};

type Case<T> = (fn(&mut T), StartError);

fn try_new(seed: u64, change: impl Fn(&mut Config)) -> Result<Raft, StartError> {
    let mut config = Config::new(NodeId(0), seed);
    change(&mut config);
    Raft::new(config, InitialState::new(voters(0..3)))
}

#[test]
fn unworkable_settings_are_rejected() {
    let cases: [Case<Config>; _] = [
        (|it| it.election_timeout = Ticks(0), HeartbeatInterval),
        (|it| it.election_timeout = Ticks(4), HeartbeatInterval),
        (|it| it.heartbeat_interval = it.election_timeout, HeartbeatInterval),
        (|it| it.heartbeat_interval = Ticks(0), HeartbeatInterval),
        (|it| it.election_timeout = Ticks(u64::MAX), ElectionTimeoutRange),
        (|it| it.elections.max_timeout = Some(Ticks(99)), ElectionTimeoutRange),
        (|it| it.limits.max_inflight_appends = 0, ZeroLimit("max_inflight_appends")),
        (|it| it.limits.max_inflight_bytes = 0, ZeroLimit("max_inflight_bytes")),
        (|it| it.limits.max_inflight_chunks = 0, ZeroLimit("max_inflight_chunks")),
        (|it| it.limits.max_chunk_timeouts = 0, ZeroLimit("max_chunk_timeouts")),
        (|it| it.limits.max_applying_entries = 0, ZeroLimit("max_applying_entries")),
    ];
    for (change, error) in cases {
        assert_eq!(try_new(0, change).err(), Some(error));
    }
}

#[test]
fn inconsistent_storage_is_rejected() {
    fn id(index: u64, term: u64) -> LogId {
        LogId { index: Index(index), term: Term(term) }
    }
    let cases: [Case<InitialState>; _] = [
        (|it| drop(it.entries.remove(0)), EntryOutOfOrder(id(7, 2))),
        (|it| it.entries[0].id.term = Term(3), EntryOutOfOrder(id(7, 2))),
        (|it| it.hard_state.term = Term(1), LogAheadOfTerm(id(7, 2))),
        (|it| it.applied = id(4, 1), AppliedNotInLog(id(4, 1))),
        (|it| it.applied = id(7, 1), AppliedNotInLog(id(7, 1))),
        (|it| it.recover_from = Some(Vec::new()), AppliedNotInLog(id(6, 1))),
    ];
    let start = |state| <Raft>::new(Config::new(NodeId(0), 0), state).err();
    for (change, error) in cases {
        let mut state = InitialState::new(voters(0..3));
        (state.hard_state.term, state.base, state.applied) = (Term(2), id(5, 1), id(6, 1));
        state.entries = vec![Entry::noop(id(6, 1)), Entry::noop(id(7, 2))];
        assert_eq!(start(state.clone()), None);
        change(&mut state);
        assert_eq!(start(state), Some(error));
    }
}

#[test]
fn election_timeouts_cover_their_range() {
    for (maximum, range) in [(None, 15..=29), (Some(15), 15..=15), (Some(18), 15..=18)] {
        let mut elections = Elections::DEFAULT;
        elections.max_timeout = maximum.map(Ticks);
        let change = |config: &mut Config| {
            config.election_timeout = Ticks(15);
            config.elections = elections;
        };
        let timeout = |seed| try_new(seed, change).unwrap().node().randomized_election_timeout().0;
        assert_eq!((0..200).map(timeout).collect::<BTreeSet<_>>(), range.collect());
    }
}

#[test]
fn only_pre_vote_protects_a_leader_from_a_campaign() {
    for pre_vote in [true, false] {
        let mut cluster = Cluster::new(|config| config.elections.pre_vote = pre_vote);
        assert!(!cluster.nodes[0].campaign() && cluster.nodes[1].campaign());
        cluster.run(20);
        assert_eq!(cluster.leader(), usize::from(!pre_vote));
        cluster.isolated = vec![2];
        cluster.run(1000);
        assert_eq!(cluster.node(2).current_term() == cluster.node(0).current_term(), pre_vote);
    }
}

#[test]
fn only_check_quorum_deposes_an_isolated_leader() {
    for check_quorum in [true, false] {
        let mut cluster = Cluster::new(|config| config.elections.check_quorum = check_quorum);
        cluster.isolated = vec![0];
        cluster.run(1000);
        assert_eq!(cluster.node(0).is_leader(), !check_quorum);
    }
}

#[test]
fn without_pre_vote_a_candidate_that_cannot_win_postpones_no_election() {
    let mut cluster = Cluster::new(|config| config.elections.pre_vote = false);
    cluster.isolated = vec![2];
    cluster.nodes[0].propose("x".into()).unwrap();
    cluster.run(10);
    cluster.isolated = vec![0];
    let has_won = (0..20).any(|_| {
        assert!(cluster.nodes[2].campaign());
        cluster.run(50);
        cluster.node(1).is_leader()
    });
    assert!(has_won);
}
