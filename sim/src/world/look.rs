//! A member's state as the playground displays it.

use quorate_core::types::Index;
use serde::Serialize;

use crate::cluster::Cluster;
use crate::plan::Actor;

/// So many entries at the end of a log are shown.
const SHOWN: u64 = 8;

/// A member as it is.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Look {
    /// `reserve`, `gone`, `down`, `starting`, `paused` or `running`.
    pub state: &'static str,
    /// The role in its term, as `leader`.
    pub role: String,
    /// The term.
    pub term: u64,
    /// Who leads that, as far as it knows.
    pub leader: Option<u64>,
    /// What it knows to be committed.
    pub commit: u64,
    /// What its store has applied.
    pub applied: u64,
    /// What is on its disk.
    pub durable: u64,
    /// The end of its log: index and term of each entry.
    pub log: Vec<(u64, u64)>,
    /// Who votes, by its store.
    pub voters: Vec<u64>,
}

impl Look {
    /// Whether it believes to lead.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.role == "leader"
    }
}

/// A member as it is.
pub fn look(cluster: &Cluster, member: usize) -> Look {
    let host = &cluster.hosts[member];
    let log = cluster.oracle.log(member);
    let last = log.last().0;
    let shown = (last.saturating_sub(SHOWN) + 1..=last).map(Index);
    let shown = shown.filter_map(|index| Some((index.0, log.term_at(index)?.0))).collect();
    let state = match (host.in_reserve, host.retired, host.process.is_some()) {
        (true, ..) => "reserve",
        (_, true, _) => "gone",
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
