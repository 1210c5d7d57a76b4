//! No value that the library returns makes another of its calls panic.
//!
//! Each step collects values from any node, and passes them to a call on any node, in any role.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_raft::*;

use crate::cluster::{Cluster, ids};

fn pick<T: Clone>(random: &mut Random, values: &[T]) -> T {
    values[random.below(values.len() as u64) as usize].clone()
}

fn any_id(random: &mut Random, node: &Node) -> NodeId {
    let mut all = vec![node.id()];
    all.extend(
        [node.leader_id(), node.voted_for(), node.best_successor(|_| true)].iter().flatten(),
    );
    all.extend(node.followers().map(|(id, _)| id).chain(node.votes_received()));
    all.extend(node.membership().nodes());
    pick(random, &all)
}

fn any_entry(random: &mut Random, log: &Log) -> LogId {
    pick(random, &log.ids().chain([log.base(), log.last()]).collect::<Vec<_>>())
}

fn any_index(random: &mut Random, node: &Node) -> Index {
    let log = node.log();
    let mut all = vec![any_entry(random, log).index, node.last_applied(), log.membership_index()];
    all.extend([log.commit_index(), log.durable_index(), log.applying_index(), log.memory_base()]);
    all.extend(node.followers().flat_map(|(_, it)| [it.match_index(), it.next_index()]));
    all.extend(node.noop_index());
    pick(random, &all)
}

/// Makes a call that the cluster must survive.
fn request(random: &mut Random, cluster: &mut Cluster, source: &Node, n: usize) {
    let (id, entry) = (any_id(random, source), any_entry(random, source.log()));
    let [one, other] = [(); 2].map(|()| any_index(random, source));
    let (node, log) = (cluster.node(n), cluster.node(n).log());
    _ = (node.progress(id), node.has_caught_up(id), log.may_be_voter(id), log.term(one.prev()));
    _ = (log.last_possible_match(entry), log.tail(one, log.bytes_between(one, other)));
    assert!(log.slice(one, usize::MAX).is_empty() || one > log.memory_base());

    let some = ids((0..5).filter(|_| random.below(2) == 0));
    let raft = &mut cluster.nodes[n];
    match random.below(24) {
        0 => raft.transfer_leadership(id),
        1 => raft.send_custom(id, ()),
        2 => raft.report_down(id),
        3 => raft.report_alive(id),
        4 => raft.report_unreachable(id),
        5 => raft.retry_snapshot(id),
        6 => raft.allow_recovery_source(id, source.is_leader()),
        7 => raft.set_members(source.membership().nodes().chain([id]).collect()),
        8 => _ = raft.propose_membership(source.membership().clone()),
        9 => _ = raft.change_membership(source.membership().clone()),
        10..13 => _ = raft.change_membership(Membership::new(some).with_learners([id])),
        13 => _ = raft.campaign(),
        14 => raft.tick(pick(random, &[source.election_elapsed(), Ticks(u64::MAX)])),
        15 => raft.pause_appends(random.below(4) == 0),
        16 => {
            let repeated = raft.confirmed_reads().next().map(|(id, _)| id);
            raft.read_index(repeated.unwrap_or(ReadId { session: 0, sequence: one.0 }));
        }
        17 => raft.apply_progressed(),
        18 => cluster.checkpoint(n),
        19 => cluster.restart(n),
        20 => cluster.isolated = vec![pick(random, &[n, 5, 5])],
        _ => _ = raft.propose("x".into()),
    }
}

/// Reports work that is stale, unfinished or another node's. That can lose data, so `raft` is a copy.
fn misreport(random: &mut Random, cluster: &Cluster, raft: &mut Raft, n: usize) {
    let other = random.below(5) as usize;
    let source = cluster.node(pick(random, &[n, other]));
    match random.below(4) {
        0 => raft.applied(any_index(random, source)),
        1 => raft.checkpointed(any_index(random, source)),
        2 => raft.snapshot_installed(any_entry(random, source.log())),
        _ => raft.tick(Ticks(1)),
    }
    let age = pick(random, &[20, usize::MAX]);
    let mut applier = cluster.appliers[n].clone();
    match pick(random, &cluster.outputs[cluster.outputs.len().saturating_sub(age)..]).1 {
        Output::Persist(write) => raft.persisted(write.number),
        Output::Apply(entries) => _ = applier.apply(raft, &pick(random, &entries)),
        Output::Snapshot(task) => _ = applier.perform(raft, task, |_| Ok::<_, ()>(())),
        Output::Send(envelope) => {
            if let Message::InstallSnapshot { id, chunk } = &envelope.message {
                raft.chunk_read(*id, chunk.clone());
            }
            raft.step(envelope);
        }
    }
    _ = raft.flush();
}

/// Returns the number of snapshots that were installed.
fn run(seed: u64) -> usize {
    let random = &mut Random::new(seed);
    let mut cluster = Cluster::new(|config| {
        let variant = seed + config.id.0;
        (config.heartbeat_interval, config.election_timeout) = (Ticks(2), Ticks(8 + variant % 9));
        config.elections.max_timeout = Some(Ticks(config.election_timeout.0 + 5));
        config.elections.pre_vote = variant & 1 == 0;
        config.elections.check_quorum = variant & 2 == 0;
        let limits = &mut config.limits;
        (limits.cached_entries, limits.compaction_batch, limits.trailing_entries) = (0, 0, 2);
        (limits.max_applying_entries, limits.max_chunk_timeouts) = (u64::MAX, u64::MAX);
    });
    for _ in 0..600 {
        let [n, other] = [(); 2].map(|()| random.below(5) as usize);
        let leader = cluster.node(n).leader_id().map_or(n, |id| id.0 as usize);
        let n = pick(random, &[n, leader]);
        let source = cluster.node(pick(random, &[n, other])).clone();
        request(random, &mut cluster, &source, n);
        let mut copy = cluster.nodes[n].clone();
        (0..4).for_each(|_| misreport(random, &cluster, &mut copy, n));
        cluster.run(random.below(2));
    }
    let outputs = cluster.outputs.iter();
    outputs.filter(|(_, it)| matches!(it, Output::Snapshot(SnapshotTask::Install(_)))).count()
}

#[test]
fn returned_values_are_safe_to_pass_back() {
    let run = |seed| catch_unwind(|| run(seed)).unwrap_or_else(|_| panic!("seed {seed} failed"));
    let snapshots: usize = (0..60).map(run).sum();
    assert!(snapshots > 60, "only {snapshots} snapshots were installed");
}

#[test]
fn only_a_strict_node_panics_on_a_mistake() {
    let mistakes: [fn(&mut Raft); _] = [
        |raft| raft.persisted(99),
        |raft| raft.applied(Index(99)),
        |raft| raft.checkpointed(Index(99)),
        |raft| raft.snapshot_installed(LogId::default()),
        |raft| {
            let (from, to, term) = (NodeId(1), NodeId(2), Term(9));
            raft.step(Envelope { from, to, term, message: Message::TimeoutNow });
        },
    ];
    for strict in [true, false] {
        let raft = &mut Cluster::new(|config| config.strict = strict).nodes[0];
        let before = format!("{raft:?}");
        for mistake in mistakes {
            assert_eq!(catch_unwind(AssertUnwindSafe(|| mistake(raft))).is_err(), strict);
            assert_eq!(format!("{raft:?}"), before);
        }
    }
}
