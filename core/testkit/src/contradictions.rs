//! A follower receives one message from another history, or a similar one from its own.
//!
//! In a cluster, the first sign of a fork ends the member, so most kinds of evidence never occur.

use std::collections::BTreeSet;

use quorate_core::member::Input;
use quorate_core::raft::{AppendEntries, Entry, Envelope, Message, ReadId};
use quorate_core::random::Random;
use quorate_core::types::{Index, LogId, NodeId, Term};

use crate::faults::one_in;
use crate::prompt_cluster::{Process, PromptCluster, SECOND_BOOT};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reaction {
    Accepts,
    Ignores,
    Exits,
}

struct Case {
    name: &'static str,
    from: u64,
    term: Term,
    message: Message,
    expected: Reaction,
}

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    let mut cluster = PromptCluster::new(3);
    for _ in 0..=random.below(3) {
        cluster.put(1);
    }
    let follower = &mut cluster.members[1];
    let log = follower.consensus.raft_node().log();
    let last = follower.applied.last().unwrap().clone();
    expect_eq!(log.last(), last.id(), "the last entry, which is committed");
    if one_in(&mut random, 4) {
        return check_restart(follower, last.id(), &mut random);
    }
    let mut cases = cases(&last);
    let Case { name, from, term, message, expected } =
        cases.swap_remove(random.below(cases.len() as u64) as usize);
    narrate!("n2 has committed {}, and n{from} sends {name}", last.id());
    let envelope = Envelope { from: NodeId(from), to: NodeId(2), term, message };
    let responses = follower.handle(Input::Receive(envelope));
    let reaction = match follower.consensus.divergence() {
        Some(_) => Reaction::Exits,
        None if responses.is_empty() => Reaction::Ignores,
        None => Reaction::Accepts,
    };
    expect_eq!(reaction, expected, "the reaction of n2");
    if expected != Reaction::Accepts {
        let node = follower.consensus.raft_node();
        expect_eq!((node.current_term(), node.log().last()), (last.term, last.id()), "its state");
    }
}

/// A process never resumes the leadership of an earlier one, and a leader never confirms less than
/// was committed before it was asked.
fn check_restart(follower: &mut Process, last: LogId, random: &mut Random) {
    let has_later_term = one_in(random, 2);
    let term = Term(last.term.0 + u64::from(has_later_term));
    let is_leader_new = one_in(random, 2);
    narrate!(
        "n2 restarts in term {term}, with {last} committed. n1 has restarted: {is_leader_new}"
    );
    follower.restart(term);
    follower
        .consensus
        .set_restarted_peers(&BTreeSet::from_iter(is_leader_new.then_some(NodeId(1))));
    let mut receive = |message| {
        follower.handle(Input::Receive(Envelope { from: NodeId(1), to: NodeId(2), term, message }));
        follower.consensus.divergence().is_some()
    };
    let index = last.index;
    let exits = receive(Message::Heartbeat {
        leader_commit: index,
        read_round: 0,
        replicated_index: index,
    });
    expect_eq!(exits, is_leader_new && !has_later_term, "whether n2 exits after a heartbeat of n1");
    if !exits {
        let session = 1 + random.below(SECOND_BOOT);
        let confirmed = Index(index.0 - random.below(2));
        narrate!("n1 confirms index {confirmed} for a read of process {session}");
        let exits = receive(Message::ReadIndexResponse {
            id: ReadId { session, sequence: 1 },
            index: confirmed,
        });
        expect_eq!(exits, session == SECOND_BOOT && confirmed < index, "whether n2 exits");
    }
}

/// Member 1 leads the term of `last`.
fn cases(last: &Entry) -> Vec<Case> {
    use Reaction::{Accepts, Exits, Ignores};
    let LogId { index, term } = last.id();
    let (next, later) = (index.next(), Term(term.0 + 1));
    let (previous, forked) =
        (LogId { index: Index(index.0 - 1), term }, LogId { index, term: later });
    let entry = |index, term| Entry { index, term, command: bytes::Bytes::new() };
    let append = |prev_log, entries: &[Entry], leader_commit| {
        let entries = entries.to_vec();
        Message::AppendEntries(AppendEntries {
            prev_log,
            entries,
            leader_commit,
            commit_only: false,
        })
    };
    let heartbeat = |leader_commit| Message::Heartbeat {
        leader_commit,
        read_round: 0,
        replicated_index: index,
    };
    let case = |name, from, term, message, expected| Case { name, from, term, message, expected };
    vec![
        case("a heartbeat", 1, term, heartbeat(index), Accepts),
        case("a heartbeat that commits a lost entry", 1, term, heartbeat(next), Exits),
        case("a heartbeat as a second leader of the term", 3, term, heartbeat(index), Ignores),
        case(
            "the last entry again",
            1,
            term,
            append(previous, std::slice::from_ref(last), index),
            Accepts,
        ),
        case(
            "another command for it",
            1,
            term,
            append(previous, &[entry(index, term)], index),
            Exits,
        ),
        case(
            "a new term's entry",
            3,
            later,
            append(last.id(), &[entry(next, later)], index),
            Accepts,
        ),
        case(
            "an entry of an older term",
            1,
            term,
            append(last.id(), &[entry(next, Term(1))], index),
            Exits,
        ),
        case(
            "a committed replacement",
            3,
            later,
            append(previous, &[entry(index, later)], index),
            Exits,
        ),
        case(
            "an uncommitted replacement",
            3,
            later,
            append(previous, &[entry(index, later)], previous.index),
            Ignores,
        ),
        case("an entry after a committed replacement", 3, later, append(forked, &[], index), Exits),
        case(
            "an entry after an older one",
            1,
            term,
            append(LogId { index, term: Term(1) }, &[], Index(1)),
            Exits,
        ),
        case(
            "a pre-vote with a longer log",
            3,
            later,
            Message::PreVote { last_log: LogId { index: next, term } },
            Accepts,
        ),
        case(
            "a pre-vote with a shorter log of a later term",
            3,
            later,
            Message::PreVote { last_log: LogId { term: later, ..previous } },
            Ignores,
        ),
        case(
            "a pre-vote with a longer log of an earlier term",
            3,
            later,
            Message::PreVote { last_log: LogId { index: next, term: Term(1) } },
            Accepts,
        ),
        case(
            "a pre-vote without the entry",
            3,
            later,
            Message::PreVote { last_log: forked },
            Ignores,
        ),
        case(
            "a vote request without the entry",
            3,
            later,
            Message::RequestVote { last_log: forked },
            Ignores,
        ),
    ]
}
