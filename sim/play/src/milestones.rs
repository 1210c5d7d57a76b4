//! Tracks the facts about a run that lesson goals depend on.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sim::base::counters::{Counter, Counters};
use quorate_sim::plan::types::Plan;
use quorate_sim::run::Outcome;
use quorate_sim::run::world::Look;

/// What has happened so far.
#[derive(Debug, Default)]
pub struct Milestones {
    members: usize,
    unfenced: bool,
    /// The leader of each term.
    leaders: BTreeMap<u64, usize>,
    candidates: BTreeMap<u64, BTreeSet<usize>>,
    /// For each member that restarted with a lagging log, the cluster's commit index at that time.
    missed: BTreeMap<usize, u64>,
    was_down: BTreeSet<usize>,
    has_caught_up: bool,
    had_two_leaders: bool,
    old_entry_on_majority: bool,
    max_voters: usize,
    counters: Counters,
    /// The number of watch events delivered when the first watch was resumed.
    events_at_resume: Option<u64>,
    /// Whether the run has finished without a violation.
    passed: bool,
}

impl Milestones {
    pub fn new(plan: &Plan) -> Self {
        Self {
            members: plan.settings.members as usize,
            unfenced: plan.settings.unfenced_writes,
            ..Self::default()
        }
    }

    /// Records the current state of the members.
    pub fn note(&mut self, views: &[Look], counters: &Counters) {
        let committed = views.iter().map(|view| view.commit).max().unwrap_or(0);
        for (member, view) in views.iter().enumerate() {
            match view.role.as_str() {
                "leader" => {
                    self.leaders.insert(view.term, member);
                }
                "candidate" => {
                    self.candidates.entry(view.term).or_default().insert(member);
                }
                _ => {}
            }
            self.max_voters = self.max_voters.max(view.voters.len());
            if view.state == "down" {
                self.was_down.insert(member);
            } else if view.state == "running" && self.was_down.remove(&member) {
                let last = view.log.last().map_or(0, |(index, _)| *index);
                if last < committed {
                    self.missed.insert(member, committed);
                }
            }
            let missed = self.missed.get(&member).copied();
            self.has_caught_up |= missed.is_some_and(|missed| view.applied >= missed);
        }
        self.had_two_leaders |= views.iter().filter(|view| view.leads()).count() > 1;
        self.old_entry_on_majority |= has_old_entry_on_majority(views);
        if counters.get(Counter::WatchesResumed) > 0 {
            self.events_at_resume.get_or_insert(counters.get(Counter::WatchEvents));
        }
        self.counters = counters.clone();
    }

    /// Records the outcome of the run.
    pub fn end(&mut self, outcome: &Outcome) {
        self.passed = outcome.verdict.is_ok();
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
        self.max_voters > self.members
    }

    /// Returns the value of a counter.
    pub fn count(&self, counter: Counter) -> u64 {
        self.counters.get(counter)
    }

    /// Returns whether watch events were delivered after a watch was resumed.
    pub fn has_resumed_watch(&self) -> bool {
        self.events_at_resume.is_some_and(|events| self.count(Counter::WatchEvents) > events)
    }

    /// Returns whether the run finished without a violation, and included fenced writes.
    pub fn was_fenced(&self) -> bool {
        !self.unfenced && self.passed && self.count(Counter::FencedWrites) > 0
    }
}

fn has_old_entry_on_majority(views: &[Look]) -> bool {
    let Some(leader) = views.iter().filter(|view| view.leads()).max_by_key(|view| view.term) else {
        return false;
    };
    // Term 1 has only the bootstrap entry, and never had a leader.
    let is_old =
        |(index, term): &&(u64, u64)| (2..leader.term).contains(term) && *index > leader.commit;
    leader.log.iter().filter(is_old).any(|entry| {
        let holds = |view: &&Look| view.durable >= entry.0 && view.log.contains(entry);
        views.iter().filter(holds).count() > leader.voters.len() / 2
    })
}
