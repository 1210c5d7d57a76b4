//! A member's state as the playground displays it.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::store::{Step, Store};
use quorate_core::types::{Index, NodeId, Term};
use serde::Serialize;

use crate::base::time::{Micros, TICK};
use crate::cluster::Cluster;
use crate::cluster::host::Running;
use crate::cluster::labels::key_name;
use crate::plan::Actor;

/// The maximum length of [`Look::log`].
const SUMMARY_ENTRIES: u64 = 8;
/// The maximum length of [`RaftState::entries`].
const RAFT_STATE_ENTRIES: u64 = 16;
const SHOWN_KEYS: i64 = 4;

/// A summary of a member's state.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Look {
    /// `reserve`, `gone` after its removal, `rejected` for its data, `down`, `starting`, `paused` or `running`.
    pub state: &'static str,
    /// The role, such as `leader`.
    pub role: String,
    /// The term.
    pub term: u64,
    /// The leader of that term, if known.
    pub leader: Option<u64>,
    /// The commit index.
    pub commit: u64,
    /// The last applied index.
    pub applied: u64,
    /// The last persisted index.
    pub durable: u64,
    /// The end of its log: index and term of each entry.
    pub log: Vec<(u64, u64)>,
    /// The voters according to the applied configuration.
    pub voters: Vec<u64>,
}

impl Look {
    /// Whether the member considers itself the leader.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.role == "leader"
    }
}

pub(crate) fn summary(cluster: &Cluster, member: usize) -> Look {
    let host = &cluster.hosts[member];
    let log = cluster.raft_model.log(member);
    let shown = tail(log.last(), SUMMARY_ENTRIES, |index| log.term_at(index));
    let state = match (host.is_spare, host.retired, host.process.is_some()) {
        (true, ..) => "reserve",
        (_, true, _) if host.removed => "gone",
        (_, true, _) => "rejected",
        (.., false) => "down",
        (.., true) if host.is_stalled(Actor::Consensus) => "paused",
        (.., true) if host.view().is_none() => "starting",
        (.., true) => "running",
    };
    let known = Look { state, term: log.hard.term.0, log: shown, ..Look::default() };
    let Some((view, store)) = host.view().zip(host.store()) else { return known };
    Look {
        role: view.role.to_string(),
        term: view.term.0,
        leader: view.leader.map(|leader| leader.0),
        commit: view.commit.0,
        applied: view.applied.0,
        durable: view.durable.0,
        voters: store.configuration().voters.iter().map(|voter| voter.0).collect(),
        ..known
    }
}

/// The state of Figure 2 that [`Look`] lacks. For a member that is down, the vote and the log are
/// those that it last passed to its WAL.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RaftState {
    /// The candidate that received this member's vote in the current term.
    pub voted_for: Option<u64>,
    /// A candidate's votes or a pre-candidate's pre-votes.
    pub votes: Vec<u64>,
    /// The voters according to the log, including both sets of a joint configuration.
    pub voters: Vec<u64>,
    /// The index of the last compacted entry.
    pub compacted: u64,
    /// The index and term of the most recent entries.
    pub entries: Vec<(u64, u64)>,
    /// On a leader, the ID, `nextIndex` and `matchIndex` of each follower.
    pub followers: Vec<(u64, u64, u64)>,
    /// What each of `entries` holds, such as `put k1`, if the run has a reader.
    contents: Vec<String>,
    /// In a joint configuration, the old and the new voters.
    joint: Option<[Vec<u64>; 2]>,
    /// The members that do not vote.
    learners: Vec<u64>,
    /// The state machine: its revision, and the name, value and version of its first keys.
    revision: Option<i64>,
    keys: Vec<(String, String, i64)>,
}

impl RaftState {
    /// Returns the highest version of any key, or 0.
    #[must_use]
    pub fn highest_version(&self) -> i64 {
        self.keys.iter().map(|(.., version)| *version).max().unwrap_or(0)
    }

    /// Returns the store's revision, or 0 if it is unknown.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision.unwrap_or(0)
    }

    /// Whether the expiry of a lease has deleted a key since that earlier state.
    #[must_use]
    pub fn has_lost_key_to_expiry(&self, earlier: &Self) -> bool {
        let has_lost_key = self.revision > earlier.revision && self.keys.len() < earlier.keys.len();
        has_lost_key && self.contents.iter().any(|content| content == "expire")
    }
}

/// An election timer, measured by the member's own clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
pub struct ElectionTimer {
    /// The time since the last reset.
    pub elapsed: Micros,
    /// The randomized election timeout.
    pub timeout: Micros,
}

pub(crate) fn raft_state(cluster: &Cluster, member: usize) -> RaftState {
    let model = cluster.raft_model.log(member);
    let mut state =
        cluster.hosts[member].as_running().map(running_state).unwrap_or_else(|| RaftState {
            voted_for: model.hard.vote.map(|id| id.0),
            compacted: model.base.index.0,
            entries: tail(model.last(), RAFT_STATE_ENTRIES, |index| model.term_at(index)),
            ..RaftState::default()
        });
    let label = |index| model.at(Index(index)).map(|digest| cluster.out.labels.of(digest));
    state.contents = state.entries.iter().map(|it| label(it.0).unwrap_or_default()).collect();
    state
}

fn running_state(running: &Running) -> RaftState {
    let (node, store) = (running.consensus.raft_node(), &running.store);
    let (log, followers, voters) = (node.log(), node.followers(), node.membership());
    let ids = |set: &BTreeSet<NodeId>| set.iter().map(|id| id.0).collect();
    let members = store.members().iter().map(|member| member.id);
    RaftState {
        contents: Vec::new(),
        joint: voters.is_joint().then(|| [ids(&voters.outgoing), ids(&voters.voters)]),
        learners: members.filter(|id| !voters.counts(NodeId(*id))).collect(),
        revision: Some(store.revision()),
        keys: first_keys(store),
        voted_for: node.voted_for().map(|id| id.0),
        votes: node.votes_received().map(|id| id.0).collect(),
        voters: node.membership().all().map(|id| id.0).collect(),
        compacted: log.base().index.0,
        entries: tail(log.last().index, RAFT_STATE_ENTRIES, |index| log.term(index)),
        followers: followers
            .map(|(id, it)| (id.0, it.next_index().0, it.match_index().0))
            .collect(),
    }
}

/// A value is only known if it is in the cache. It begins with the number of its operation.
fn first_keys(store: &Store) -> Vec<(String, String, i64)> {
    let (key, range_end) = (Bytes::from_static(b"k"), Bytes::from_static(b"l"));
    let request = RangeRequest { key, range_end, limit: SHOWN_KEYS, ..RangeRequest::default() };
    let Ok(Step::Done(response)) = store.range(&request, None, 1000) else { return Vec::new() };
    let describe = |kv: &KeyValue| {
        let value = String::from_utf8_lossy(&kv.value);
        let value = value.trim_start_matches('.').split(':').next().unwrap_or_default().to_owned();
        (key_name(&kv.key), value, kv.version)
    };
    response.kvs.iter().map(describe).collect()
}

pub(crate) fn election_timer(cluster: &Cluster, member: usize) -> Option<ElectionTimer> {
    let node = cluster.hosts[member].as_running()?.consensus.raft_node();
    (!node.is_leader()).then(|| ElectionTimer {
        elapsed: node.election_elapsed().0 * TICK,
        timeout: node.randomized_election_timeout().0 * TICK,
    })
}

/// Returns the index and term of up to `count` entries that end at `last`.
fn tail(last: Index, count: u64, term: impl Fn(Index) -> Option<Term>) -> Vec<(u64, u64)> {
    let indexes = last.0.saturating_sub(count) + 1..=last.0;
    indexes.filter_map(|index| Some((index, term(Index(index))?.0))).collect()
}
