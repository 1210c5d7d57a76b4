//! Tracks the facts about a run that lesson goals depend on.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sim::base::counters::{Counter, Counters};
use quorate_sim::plan::types::Plan;
use quorate_sim::run::Outcome;
use quorate_sim::run::world::Look;

/// What has happened so far.
#[derive(Debug, Default)]
pub struct Past {
    members: usize,
    unfenced: bool,
    /// The leader of each term.
    leaders: BTreeMap<u64, usize>,
    candidates: BTreeMap<u64, BTreeSet<usize>>,
    /// For each member that restarted with a lagging log, the cluster's commit index at that time.
    missed: BTreeMap<usize, u64>,
    was_away: BTreeSet<usize>,
    has_caught_up: bool,
    had_two_leaders: bool,
    old_entry_on_majority: bool,
    most_voters: usize,
    counters: Counters,
    /// The number of watch events delivered when the first watch was resumed.
    told_when_resumed: Option<u64>,
    /// Whether the run has finished without a violation.
    has_held: bool,
}

impl Past {
    pub fn new(plan: &Plan) -> Self {
        Self {
            members: plan.settings.members as usize,
            unfenced: plan.settings.unfenced_writes,
            ..Self::default()
        }
    }

    /// Records the current state of the members.
    pub fn note(&mut self, looks: &[Look], counters: &Counters) {
        let committed = looks.iter().map(|look| look.commit).max().unwrap_or(0);
        for (member, look) in looks.iter().enumerate() {
            match look.role.as_str() {
                "leader" => {
                    self.leaders.insert(look.term, member);
                }
                "candidate" => {
                    self.candidates.entry(look.term).or_default().insert(member);
                }
                _ => {}
            }
            self.most_voters = self.most_voters.max(look.voters.len());
            if look.state == "down" {
                self.was_away.insert(member);
            } else if look.state == "running" && self.was_away.remove(&member) {
                let last = look.log.last().map_or(0, |(index, _)| *index);
                if last < committed {
                    self.missed.insert(member, committed);
                }
            }
            let missed = self.missed.get(&member).copied();
            self.has_caught_up |= missed.is_some_and(|missed| look.applied >= missed);
        }
        self.had_two_leaders |= looks.iter().filter(|look| look.leads()).count() > 1;
        self.old_entry_on_majority |= has_old_entry_on_majority(looks);
        if counters.get(Counter::WatchesResumed) > 0 {
            self.told_when_resumed.get_or_insert(counters.get(Counter::WatchEvents));
        }
        self.counters = counters.clone();
    }

    /// Records the outcome of the run.
    pub fn end(&mut self, outcome: &Outcome) {
        self.has_held = outcome.verdict.is_ok();
        self.counters = outcome.counters.clone();
    }

    /// Returns whether more than one member has been leader.
    pub fn has_changed_leader(&self) -> bool {
        self.leaders.values().collect::<BTreeSet<_>>().len() > 1
    }

    /// Returns whether a term had several candidates and ended without a leader.
    pub fn had_split_vote(&self) -> bool {
        let newest = self.candidates.keys().chain(self.leaders.keys()).max();
        self.candidates.iter().any(|(term, candidates)| {
            candidates.len() > 1 && !self.leaders.contains_key(term) && newest > Some(term)
        })
    }

    /// Returns whether a member has applied the entries that were committed while it was down.
    pub fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    /// Returns whether two members considered themselves leader at the same time.
    pub fn had_two_leaders(&self) -> bool {
        self.had_two_leaders
    }

    /// Returns whether an entry of an older term was stored on a majority without being committed.
    pub fn had_old_entry_on_majority(&self) -> bool {
        self.old_entry_on_majority
    }

    /// Returns whether the number of voters has exceeded the initial cluster size.
    pub fn has_grown(&self) -> bool {
        self.most_voters > self.members
    }

    /// Returns the value of a counter.
    pub fn count(&self, what: Counter) -> u64 {
        self.counters.get(what)
    }

    /// Returns whether watch events were delivered after a watch was resumed.
    pub fn has_resumed_watch(&self) -> bool {
        self.told_when_resumed.is_some_and(|told| self.count(Counter::WatchEvents) > told)
    }

    /// Returns whether the run finished without a violation, and included fenced writes.
    pub fn was_fenced(&self) -> bool {
        !self.unfenced && self.has_held && self.count(Counter::FencedWrites) > 0
    }
}

fn has_old_entry_on_majority(looks: &[Look]) -> bool {
    let Some(leader) = looks.iter().filter(|look| look.leads()).max_by_key(|look| look.term) else {
        return false;
    };
    // Term 1 has only the bootstrap entry, and never had a leader.
    let is_old =
        |(index, term): &&(u64, u64)| (2..leader.term).contains(term) && *index > leader.commit;
    leader.log.iter().filter(is_old).any(|entry| {
        let holds = |look: &&Look| look.durable >= entry.0 && look.log.contains(entry);
        looks.iter().filter(holds).count() > leader.voters.len() / 2
    })
}
