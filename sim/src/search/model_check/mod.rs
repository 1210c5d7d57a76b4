//! A bounded model checker that explores all states of a small cluster of real core members.
//!
//! ```text
//!   every unvisited state of the cluster
//!      x every enabled action:  a message arrives, a write becomes durable, a member times out
//!        |                      or crashes, a client sends a request
//!        v
//!   core::member::Member, run once for each of its own states and events
//!        |
//!        +--> new states, each checked, until none is left within the bounds
//! ```
//! The search is breadth-first, so the first violation has a shortest path. Each state is stored as
//! a 64-bit hash, with that of its predecessor. With 100 million states, the chance of a collision
//! is 1 in 3700.
//!
//! `stateright` is not used because it stores the members in every state, and would run the core
//! for each.
//!
//! Not modeled: leases, several inputs in one flush, a store that lags behind its log, and
//! snapshots with several chunks.
//!
//! Reading order: `node.rs`, `table.rs`, `fingerprint.rs`, `wire.rs`, `cluster.rs`, `history.rs`.

mod cluster;
mod fingerprint;
mod history;
mod node;
mod table;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::fmt;
use std::time::{Duration, Instant};

use quorate_core::types::NodeId;

use self::cluster::{Action, Cluster};
use self::fingerprint::hash_of;
use self::history::History;
use self::node::Node;
use self::table::StepCache;
use crate::base::bug::Bug;
use crate::base::fast_map::FastMap;
use crate::base::violation::Violation;

pub use self::cluster::Budget;
pub use self::table::Counts;

/// The maximum number of members, including added ones.
const MAX_MEMBERS: u8 = 6;
const MAX_TIMEOUTS: u8 = 6;

/// The error message for invalid bounds.
pub const UNSOUND: &str =
    "at least one member must remain; the maximum is 6 members and 6 timeouts";

/// What the search is limited to.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Bounds {
    /// Number of initial members.
    #[arg(long, default_value_t = 3)]
    pub members: u8,
    /// What may happen to them.
    #[command(flatten)]
    pub budget: Budget,
    /// Lose fsynced writes in a crash. Raft cannot tolerate that, so this demonstrates that the
    /// search finds violations.
    #[arg(long)]
    pub lying_disks: bool,
    /// Stop after visiting this many states.
    #[arg(long, default_value_t = 100_000_000)]
    pub states: usize,
    /// Time limit for the search, in seconds.
    #[arg(long, default_value_t = 600)]
    pub seconds: u64,
}

/// The result of a search.
#[derive(Debug)]
pub struct Report {
    /// The number of distinct cluster states.
    pub states: usize,
    /// Statistics about the members' states and steps.
    pub counts: Counts,
    /// The greatest depth reached, in actions.
    pub depth: usize,
    /// Whether all states within the bounds were visited.
    pub is_exhausted: bool,
    /// How long it took.
    pub took: Duration,
    /// The violation, if any, and the shortest path to it.
    pub violation: Option<(Violation, Vec<String>)>,
}

struct Search<'a> {
    bounds: &'a Bounds,
    table: StepCache,
    first: Cluster,
    /// The hash of each visited state's predecessor. The initial state maps to itself.
    parents: FastMap<u64, u64>,
}

/// Explores all states within the bounds.
///
/// # Panics
/// If the bounds are not [sound](Bounds::are_sound).
#[must_use]
pub fn search(bounds: &Bounds, planted: Option<Bug>) -> Report {
    assert!(bounds.are_sound(), "{UNSOUND}");
    let start = Instant::now();
    Bug::activate(planted);
    let mut search = Search::new(bounds);
    let mut queue = VecDeque::from([(0, search.first.clone())]);
    let (mut depth, mut found) = (0, None);
    let is_over = |states| states >= bounds.states || start.elapsed().as_secs() >= bounds.seconds;
    while found.is_none()
        && !is_over(search.parents.len())
        && let Some((actions, cluster)) = queue.pop_front()
    {
        depth = actions;
        found = search.expand(&cluster, |after| queue.push_back((actions + 1, after)));
    }
    Report {
        states: search.parents.len(),
        counts: search.table.counts(),
        depth,
        is_exhausted: queue.is_empty() && found.is_none(),
        took: start.elapsed(),
        violation: found.map(|(violation, last, action)| (violation, search.path(last, action))),
    }
}

/// The budgets of `make exhaust`. They run separately, because one combined search would not fit in
/// memory.
fn budgets() -> [Budget; 3] {
    let elections = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    [
        Budget { removals: 1, ..elections },
        Budget { reads: 1, ..elections },
        Budget { discards: 1, ..elections },
    ]
}

impl Bounds {
    /// Returns these bounds with each of the standard budgets.
    #[must_use]
    pub fn each_alone(&self) -> Vec<Self> {
        budgets().into_iter().map(|budget| Self { budget, ..*self }).collect()
    }

    /// Whether at least one member remains, and the numbers of members and timeouts are within the
    /// limits.
    #[must_use]
    pub fn are_sound(&self) -> bool {
        let Budget { timeouts, removals, additions, .. } = self.budget;
        self.members > removals
            && self.members.saturating_add(additions) <= MAX_MEMBERS
            && timeouts <= MAX_TIMEOUTS
    }
}

impl<'a> Search<'a> {
    fn new(bounds: &'a Bounds) -> Self {
        let Bounds { members, budget, .. } = *bounds;
        let all = members + budget.additions;
        let ids = |to: u8| (1..=u64::from(to)).map(NodeId);
        let initial: Vec<NodeId> = ids(members).collect();
        let mut table = StepCache::default();
        let nodes =
            ids(all).map(|id| table.intern_node(Node::new(id, &initial, bounds.lying_disks)));
        let nodes = nodes.collect::<Result<_, _>>().expect("the initial state is valid");
        let past = table.intern_history(History::default());
        let first = Cluster::new(nodes, budget, past);
        let hash = hash_of(&first);
        Self { bounds, table, first, parents: FastMap::from_iter([(hash, hash)]) }
    }

    /// Passes each unvisited successor of a state to `next`. On a violation, returns it with the
    /// state's hash and the action.
    fn expand(
        &mut self,
        cluster: &Cluster,
        mut next: impl FnMut(Cluster),
    ) -> Option<(Violation, u64, Action)> {
        let origin = hash_of(cluster);
        for action in cluster.actions(&self.table, self.bounds) {
            match cluster.after(&action, &mut self.table) {
                Ok(after) => {
                    if let Entry::Vacant(new) = self.parents.entry(hash_of(&after)) {
                        new.insert(origin);
                        next(after);
                    }
                }
                Err(violation) => return Some((violation, origin, action)),
            }
        }
        None
    }

    /// Describes the path to state `last`, followed by `action`. Only hashes are stored, so the
    /// path is replayed.
    fn path(&mut self, last: u64, action: Action) -> Vec<String> {
        let mut hashes = vec![last];
        while let Some(origin) = self.parents.get(&hashes[0]).filter(|origin| **origin != hashes[0])
        {
            hashes.insert(0, *origin);
        }
        let (mut path, mut cluster) = (Vec::new(), self.first.clone());
        for hash in &hashes[1..] {
            let step = cluster.actions(&self.table, self.bounds).into_iter().find_map(|action| {
                let after = cluster.after(&action, &mut self.table).ok()?;
                (hash_of(&after) == *hash).then_some((action, after))
            });
            let (action, after) = step.expect("the search has taken this step");
            path.push(self.table.describe(
                action.node,
                action.cause,
                Some(after.nodes[action.node]),
            ));
            cluster = after;
        }
        path.push(self.table.describe(action.node, action.cause, None));
        path
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Budget { timeouts, heartbeats, reads, discards, puts, .. } = self.budget;
        let Budget { removals, additions, crashes, lost, early, repeated, .. } = self.budget;
        write!(f, "members={} timeouts={timeouts} heartbeats={heartbeats} ", self.members)?;
        write!(f, "reads={reads} discards={discards} puts={puts} ")?;
        write!(f, "removals={removals} additions={additions} crashes={crashes} ")?;
        write!(f, "lost={lost} early={early} repeated={repeated}")
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((violation, path)) = &self.violation {
            path.iter().try_for_each(|line| writeln!(f, "{line}"))?;
            writeln!(f, "VIOLATION of {violation}")?;
        }
        let Counts { nodes, steps, reads, snapshots } = self.counts;
        writeln!(f, "{} states of the cluster, up to {} actions deep", self.states, self.depth)?;
        write!(f, "{nodes} states of a member, {steps} steps of the core")?;
        writeln!(f, ", {reads} of them reads, {snapshots} snapshots")?;
        let verdict = match (&self.violation, self.is_exhausted) {
            (Some(_), _) => "a violation ended the search",
            (None, true) => "no violation; every state within these bounds was checked",
            (None, false) => "no violation so far, but the search is INCOMPLETE",
        };
        write!(f, "{verdict}; {:.1} s", self.took.as_secs_f64())
    }
}
