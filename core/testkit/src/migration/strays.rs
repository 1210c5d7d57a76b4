//! Statuses that no healthy peer sends, and states that few migrations reach.

use quorate_core::api::etcdserverpb::Member;
use quorate_core::link::TimeoutScale;
use quorate_core::migration::{Action, Ballot, Log, Participant, Stage, Status, Voters};
use quorate_core::random::Random;
use quorate_core::types::{Index, LogId, NodeId, Term, Ticks};

use super::machine::CLUSTER;
use super::paxos::describe;
use super::process::Process;
use crate::faults::one_in;
use crate::narration::{NEW_RUN, brief};
use crate::store::harness::{Node, configuration, pick, publish};

const MEMBERS: u64 = 4;
const MAX_PEERS: usize = 100;

pub(crate) fn run(random: &mut Random) {
    (0..3).for_each(|_| one_process(random));
    completion(random);
    if one_in(random, 16) {
        flood();
    }
}

/// Feeds one process late ballots, and statuses from other clusters, from clones, and from members
/// at each other's URLs.
fn one_process(random: &mut Random) {
    let logs: Vec<Log> = (1..=MEMBERS).map(|owner| draw_log(owner, random)).collect();
    let committed = LogId { index: Index(1 + random.below(3)), term: Term(1 + random.below(2)) };
    narrate!("{NEW_RUN}member 1 starts with {committed} committed in {}", brief(&logs[0]));
    let own = Status::fenced(CLUSTER, logs[0].clone());
    let mut process = Process::start(own.clone(), committed);
    let mut promised = Ballot { round: *pick(random, &[1, 1, 9, 20]), proposer: 2 };
    for _ in 0..40 {
        let theirs = draw_status(&logs, promised, random);
        match random.below(6) {
            0 => {
                let ticks = *pick(random, &[1, 49, 50, 100, 900, 1000]);
                narrate!("{ticks} ticks pass");
                process.tick(Ticks(ticks));
            }
            1 => {
                narrate!("a request: {}", brief(&theirs));
                process.on_request(&theirs);
            }
            _ => {
                let peer = theirs.log.owner + u64::from(one_in(random, 10));
                narrate!("a response at the URL of member {peer}: {}", brief(&theirs));
                process.on_response(peer, Some(theirs));
            }
        }
        process.contacts();
        let action = process.step();
        narrate_state!(0, "member 1 decides to {}", describe(&action));
        match action {
            Action::Convert if one_in(random, 5) => process.blocked(),
            Action::Convert => process.converted(own.clone()),
            Action::Fetch(log, _) => process.fetched(&log),
            Action::Persist(status) => {
                promised = promised.max(status.promised);
                process.persisted(*status);
            }
            Action::Wait => {}
            Action::Install(_) | Action::GiveUp | Action::Diverged(_) => return,
        }
    }
}

fn draw_log(owner: u64, random: &mut Random) -> Log {
    let sizes = *pick::<&[u64]>(random, &[&[3], &[3], &[4], &[2, 3], &[4, 3]]);
    let configurations = sizes.iter().map(|size| Voters { ids: (1..=*size).collect() }).collect();
    let member = |id| {
        let url = format!("{}{id}", if one_in(random, 5) { "staging" } else { "url" });
        Member { id, peer_ur_ls: vec![url], ..Member::default() }
    };
    let members = (1..=*sizes.iter().max().unwrap()).map(member).collect();
    let (term, index) = (*pick(random, &[1, 2, 2, 2, 2, 3, 3, 3]), 2 + random.below(4));
    Log { owner, term, index, configurations, members, ..Log::default() }
}

/// Each earlier ballot has one proposal, and two ballots may share it.
fn draw_status(logs: &[Log], promised: Ballot, random: &mut Random) -> Status {
    let mut status = Status::fenced(CLUSTER, pick(random, logs).clone());
    // A status with its own ID comes from a copy, which has run for longer.
    status.log.index += u64::from(status.log.owner == 1);
    status.cluster += u64::from(one_in(random, 10));
    if one_in(random, 5) {
        return status;
    }
    let accepted = Ballot { round: promised.round.saturating_sub(random.below(4)), proposer: 2 };
    status.set_stage(if one_in(random, 40) { Stage::Complete } else { Stage::Offered });
    if status.stage() == Stage::Complete
        || (accepted <= promised && accepted.round > 0 && one_in(random, 2))
    {
        let proposal = &logs[1 + accepted.round as usize % 2];
        (status.accepted, status.choice) = (accepted, Some(proposal.clone()));
    }
    status.promised = if one_in(random, 4) { status.accepted } else { promised };
    status
}

/// A member stops offering the decision only when no remaining etcd member can need it.
fn completion(random: &mut Random) {
    let log = draw_log(1, random);
    narrate!("{NEW_RUN}the cluster continues from {}", brief(&log));
    let base = LogId { index: Index(log.index + 1), term: Term(log.term) };
    expect_eq!(log.base(), base, "the position of the converted data");
    let mut members: Vec<u64> = (1..=MEMBERS).filter(|_| !one_in(random, 4)).collect();
    members.push(MEMBERS + 1);
    let (mut node, mut is_complete) = (Node::new(), members.contains(&1));
    node.run(configuration(&members));
    for id in members {
        if one_in(random, 2) {
            node.run(publish(id, "name"));
        } else if (2..=log.members.len() as u64).contains(&id) {
            is_complete = false;
        }
    }
    expect_eq!(log.has_migrated(NodeId(1), &node.store), is_complete, "the end of the migration");
}

/// Invented members take bounded memory, form no quorum, and do not displace known peers.
fn flood() {
    narrate!("{NEW_RUN}member 1 hears {} members whose logs have no voters", 2 * MAX_PEERS);
    let status = |owner| {
        let members =
            Vec::from_iter((owner > 1).then(|| Member { id: owner, ..Member::default() }));
        Status::fenced(CLUSTER, Log { owner, term: 2, index: owner, members, ..Log::default() })
    };
    let mut member = Participant::resume(status(1), LogId::default(), TimeoutScale::default());
    let peers = 2..2 + 2 * MAX_PEERS as u64;
    peers.clone().for_each(|peer| _ = member.on_request(&status(peer)));
    expect_eq!(member.contacts().count(), MAX_PEERS, "the peers after many requests");
    for _ in 0..2 {
        peers.clone().for_each(|peer| member.on_response(NodeId(peer), Some(status(peer))));
        member.tick(Ticks(150));
    }
    expect_eq!(member.agreement().peers().len(), MAX_PEERS, "the peers after many responses");
    expect_eq!(describe(&member.step()), "wait", "the step without any voter");
}
