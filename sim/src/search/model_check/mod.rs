//! Tries everything that can happen to a small cluster, with the members that are shipped.
//!
//! ```text
//!   every state of the cluster that was not seen before
//!      x everything that can happen next:  a message arrives, a write is durable, a member loses its
//!        |                                 patience or crashes, a client asks for something
//!        v
//!   core::member::Member, run once for each of its own states and events (`table.rs`)
//!        |
//!        +--> new states, each checked (`past.rs`), until there are no more within the bounds
//! ```
//! The search goes breadth first, so what it finds first is the shortest way there. Of a state it keeps
//! 64 bits, and from which state it came. With a hundred million states, two different ones are taken for
//! one with a chance of 1 in 3700.
//!
//! Not `stateright`: it wants each state to hold its members, and would run the core for each of them.
//!
//! Left out: leases, several inputs in one flush, a store that is behind its log, snapshots in several
//! parts.
//!
//! Reading order: `node.rs`, `table.rs`, `print.rs`, `wire.rs`, `cluster.rs`, `past.rs`.

mod cluster;
mod node;
mod past;
mod print;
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
use self::node::Node;
use self::past::Past;
use self::print::hash_of;
use self::table::Table;
use crate::base::bug::Bug;
use crate::base::fast_map::FastMap;
use crate::base::violation::Violation;

pub use self::cluster::Budget;
pub use self::table::Counts;

/// Members at the beginning and added ones, at most.
const MOST_MEMBERS: u8 = 6;
const MOST_TIMEOUTS: u8 = 6;

/// What is wrong with bounds that are not sound.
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

/// What was found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Report {
    /// Different states of the cluster.
    pub states: usize,
    /// What its members did.
    pub counts: Counts,
    /// The most actions that it took to get to one of them.
    pub depth: usize,
    /// Whether there is no other state within the bounds.
    pub is_exhausted: bool,
    /// How long it took.
    pub took: Duration,
    /// An invariant that does not hold, and the shortest way there.
    pub violation: Option<(Violation, Vec<String>)>,
}

/// The search.
struct Search<'a> {
    bounds: &'a Bounds,
    table: Table,
    first: Cluster,
    /// From which state each one came; the first one from itself.
    origins: FastMap<u64, u64>,
}

/// Tries everything within the bounds.
///
/// # Panics
/// If the bounds are not [sound](Bounds::are_sound).
#[must_use]
pub fn search(bounds: &Bounds, planted: Option<Bug>) -> Report {
    assert!(bounds.are_sound(), "{UNSOUND}");
    let begun = Instant::now();
    Bug::activate(planted);
    let mut search = Search::new(bounds);
    let mut queue = VecDeque::from([(0, search.first.clone())]);
    let (mut depth, mut found) = (0, None);
    let is_over = |states| states >= bounds.states || begun.elapsed().as_secs() >= bounds.seconds;
    while found.is_none()
        && !is_over(search.origins.len())
        && let Some((actions, cluster)) = queue.pop_front()
    {
        depth = actions;
        found = search.expand(&cluster, |after| queue.push_back((actions + 1, after)));
    }
    Report {
        states: search.origins.len(),
        counts: search.table.counts(),
        depth,
        is_exhausted: queue.is_empty() && found.is_none(),
        took: begun.elapsed(),
        violation: found.map(|(broken, last, action)| (broken, search.path(last, action))),
    }
}

/// What `make exhaust` tries: all of it in one search would be more states than a machine holds.
fn budgets() -> [Budget; 3] {
    let elections = Budget { timeouts: 2, crashes: 1, ..Budget::default() };
    [
        Budget { removals: 1, ..elections },
        Budget { reads: 1, ..elections },
        Budget { discards: 1, ..elections },
    ]
}

impl Bounds {
    /// The same with each of the usual budgets.
    #[must_use]
    pub fn each_alone(&self) -> Vec<Self> {
        budgets().into_iter().map(|budget| Self { budget, ..*self }).collect()
    }

    /// Whether there are members, some of which stay, and not too many of them or of their terms.
    #[must_use]
    pub fn are_sound(&self) -> bool {
        let Budget { timeouts, removals, additions, .. } = self.budget;
        self.members > removals
            && self.members.saturating_add(additions) <= MOST_MEMBERS
            && timeouts <= MOST_TIMEOUTS
    }
}

impl<'a> Search<'a> {
    fn new(bounds: &'a Bounds) -> Self {
        let Bounds { members, budget, .. } = *bounds;
        let all = members + budget.additions;
        let ids = |to: u8| (1..=u64::from(to)).map(NodeId);
        let founders: Vec<NodeId> = ids(members).collect();
        let mut table = Table::default();
        let nodes =
            ids(all).map(|id| table.number_node(Node::new(id, &founders, bounds.lying_disks)));
        let nodes = nodes.collect::<Result<_, _>>().expect("a cluster begins in order");
        let past = table.number_past(Past::default());
        let first = Cluster::new(nodes, budget, past);
        let print = hash_of(&first);
        Self { bounds, table, first, origins: FastMap::from_iter([(print, print)]) }
    }

    /// Hands out the new states behind a state. Returns a violation, with the state and the action that
    /// lead to it.
    fn expand(
        &mut self,
        cluster: &Cluster,
        mut next: impl FnMut(Cluster),
    ) -> Option<(Violation, u64, Action)> {
        let origin = hash_of(cluster);
        for action in cluster.actions(&self.table, self.bounds) {
            match cluster.after(&action, &mut self.table) {
                Ok(after) => {
                    if let Entry::Vacant(new) = self.origins.entry(hash_of(&after)) {
                        new.insert(origin);
                        next(after);
                    }
                }
                Err(broken) => return Some((broken, origin, action)),
            }
        }
        None
    }

    /// The actions that lead to a state, and one more. Only hashes are kept, so they are done again.
    fn path(&mut self, last: u64, action: Action) -> Vec<String> {
        let mut prints = vec![last];
        while let Some(origin) = self.origins.get(&prints[0]).filter(|origin| **origin != prints[0])
        {
            prints.insert(0, *origin);
        }
        let (mut path, mut cluster) = (Vec::new(), self.first.clone());
        for print in &prints[1..] {
            let step = cluster.actions(&self.table, self.bounds).into_iter().find_map(|action| {
                let after = cluster.after(&action, &mut self.table).ok()?;
                (hash_of(&after) == *print).then_some((action, after))
            });
            let (action, after) = step.expect("it was found this way");
            path.push(self.table.tell(action.node, action.cause, Some(after.nodes[action.node])));
            cluster = after;
        }
        path.push(self.table.tell(action.node, action.cause, None));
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
