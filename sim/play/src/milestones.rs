//! Tracks the facts about a run that lesson goals depend on.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sim::base::counters::{Counter, Counters};
use quorate_sim::plan::Plan;
use quorate_sim::run::Outcome;
use quorate_sim::run::world::{Look, RaftState};
use quorate_timeline::{Event, Kind, STARTING};

/// What has happened so far.
#[derive(Debug, Default)]
pub(crate) struct Milestones {
    members: usize,
    unfenced: bool,
    /// The leader of each term.
    leaders: BTreeMap<u64, usize>,
    candidates: BTreeMap<u64, BTreeSet<usize>>,
    /// The first term whose leader went down.
    crashed_term: Option<u64>,
    /// For each member that missed a write while it was down, the cluster's revision at its restart.
    missed: BTreeMap<usize, i64>,
    /// The cluster's revision when each member went down.
    down_since: BTreeMap<usize, i64>,
    earlier_states: Vec<RaftState>,
    views: Vec<Look>,
    ever_down: BTreeSet<usize>,
    has_expired_key: bool,
    has_caught_up: bool,
    has_denied_vote: bool,
    has_restarted: bool,
    has_denied_vote_after_restart: bool,
    /// The uncommitted entries of earlier terms that a majority has had, each with one of those members.
    old_entries: BTreeSet<(usize, (u64, u64))>,
    has_overwritten_majority: bool,
    /// A leader, and its term, while a member that it cannot reach has timed out repeatedly.
    challenged: Option<(usize, u64)>,
    was_disrupted: bool,
    /// The term of each member that has been a pre-candidate.
    pre_candidates: BTreeMap<usize, u64>,
    has_rejoined_after_pre_vote: bool,
    /// The leaders that have a successor, and the operations that have read from one.
    deposed: Vec<usize>,
    reads_at_deposed: Vec<u64>,
    has_ended_read_at_deposed_leader: bool,
    highest_version: i64,
    max_voters: usize,
    counters: Counters,
    /// The number of watch events delivered when the first watch was resumed.
    events_at_resume: Option<u64>,
    /// Whether the run has finished without a violation.
    passed: bool,
}

impl Milestones {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            members: plan.settings.members as usize,
            unfenced: plan.settings.unfenced_writes,
            ..Self::default()
        }
    }

    /// Records a line of the trace.
    pub(crate) fn read(&mut self, event: &Event) {
        if let Kind::Receive { message } = &event.kind {
            let is_denial = message == "RequestVoteResponse" && event.text.ends_with(" no");
            self.has_denied_vote |= is_denial;
            self.has_denied_vote_after_restart |= is_denial && self.has_restarted;
        } else if let Kind::Role { role: STARTING, .. } = event.kind {
            self.has_restarted |= event.time > 0;
        } else if let Kind::Call { number, request } = &event.kind {
            let is_plain_read = matches!(Vec::from_iter(request.split(' '))[..], ["range", _]);
            if is_plain_read && event.members().any(|member| self.deposed.contains(&member)) {
                self.reads_at_deposed.push(*number);
            }
        } else if let Kind::Return { number, .. } = event.kind {
            self.has_ended_read_at_deposed_leader |= self.reads_at_deposed.contains(&number);
        }
    }

    /// Records the current state of the members.
    pub(crate) fn note(&mut self, views: &[Look], states: &[RaftState], counters: &Counters) {
        for (member, view) in views.iter().enumerate() {
            match view.role.as_str() {
                "leader" => {
                    self.leaders.insert(view.term, member);
                }
                "candidate" => {
                    self.candidates.entry(view.term).or_default().insert(member);
                }
                "pre-candidate" => {
                    self.pre_candidates.insert(member, view.term);
                }
                _ => {
                    let is_same_term = self.pre_candidates.get(&member) == Some(&view.term);
                    self.has_rejoined_after_pre_vote |= is_same_term && view.leader.is_some();
                }
            }
            self.max_voters = self.max_voters.max(view.voters.len());
            if let Some((term, leader)) = self.leaders.last_key_value()
                && *leader == member
                && view.state == "down"
            {
                self.crashed_term.get_or_insert(*term);
            }
        }
        self.note_state_machines(views, states);
        self.note_leaders(views);
        self.note_old_entries(views);
        self.highest_version =
            states.iter().map(RaftState::highest_version).fold(self.highest_version, i64::max);
        if counters.get(Counter::WatchesResumed) > 0 {
            self.events_at_resume.get_or_insert(counters.get(Counter::WatchEvents));
        }
        self.counters = counters.clone();
        let has_stopped = |member: &usize| {
            self.views[*member].state == "running" && views[*member].state == "down"
        };
        self.ever_down.extend((0..self.views.len()).filter(has_stopped));
        self.views = views.to_vec();
    }

    fn note_state_machines(&mut self, views: &[Look], states: &[RaftState]) {
        let revision = states.iter().map(RaftState::revision).max().unwrap_or(0);
        for (member, (view, state)) in views.iter().zip(states).enumerate() {
            if view.state == "down" {
                // Revision 1 is that of an empty store.
                self.down_since.entry(member).or_insert(revision.max(1));
            } else if view.state == "running"
                && let Some(since) = self.down_since.remove(&member)
                && since < revision
            {
                self.missed.insert(member, revision);
            }
            self.has_caught_up |=
                self.missed.get(&member).is_some_and(|missed| state.revision() >= *missed);
        }
        let mut changes = states.iter().zip(&self.earlier_states);
        self.has_expired_key |=
            changes.any(|(state, earlier)| state.has_lost_key_to_expiry(earlier));
        self.earlier_states = states.to_vec();
    }

    fn note_leaders(&mut self, views: &[Look]) {
        let leaders = views.iter().enumerate().filter(|(_, view)| view.leads());
        let latest = leaders.clone().max_by_key(|(_, view)| view.term);
        let is_deposed = |view: &Look| latest.is_some_and(|(_, latest)| view.term < latest.term);
        self.deposed =
            leaders.filter(|(_, view)| is_deposed(view)).map(|(member, _)| member).collect();
        if let Some((member, term)) = self.challenged {
            self.was_disrupted |= views[member].term > term;
        }
        self.challenged =
            latest.map(|(member, leader)| (member, leader.term)).filter(|(_, term)| {
                let following =
                    views.iter().filter(|view| view.term == *term && view.leader.is_some());
                let has_majority = following.count() > views.len() / 2;
                let was_challenged =
                    self.challenged.is_some_and(|(_, challenged)| challenged == *term);
                was_challenged || (has_majority && views.iter().any(|view| view.term > *term + 1))
            });
    }

    fn note_old_entries(&mut self, views: &[Look]) {
        self.has_overwritten_majority |= self.old_entries.iter().any(|(member, (index, term))| {
            views[*member].log.iter().any(|entry| entry.0 == *index && entry.1 != *term)
        });
        let Some(leader) = views.iter().filter(|view| view.leads()).max_by_key(|view| view.term)
        else {
            return;
        };
        for entry in
            leader.log.iter().filter(|(index, term)| *term < leader.term && *index > leader.commit)
        {
            let holds = |member: &usize| {
                views[*member].durable >= entry.0 && views[*member].log.contains(entry)
            };
            let holders = Vec::from_iter((0..views.len()).filter(holds));
            if holders.len() > leader.voters.len().max(self.members) / 2 {
                self.old_entries.extend(holders.into_iter().map(|member| (member, *entry)));
            }
        }
    }

    /// Records the outcome of the run.
    pub(crate) fn end(&mut self, outcome: &Outcome) {
        self.passed = outcome.verdict.is_ok();
        self.counters = outcome.counters.clone();
    }

    /// Returns whether a leader has crashed, and a later term has had a leader.
    pub(crate) fn has_replaced_crashed_leader(&self) -> bool {
        self.crashed_term.is_some_and(|crashed| self.has_led_after(crashed))
    }

    pub(crate) fn has_paused_member(&self) -> bool {
        self.views.iter().any(|view| view.state == "paused")
    }

    pub(crate) fn has_restarted(&self, member: usize) -> bool {
        self.ever_down.contains(&(member - 1)) && self.views[member - 1].state == "running"
    }

    /// Returns the current term of a member. Like the page, this counts members from 1.
    pub(crate) fn term_of(&self, member: usize) -> u64 {
        self.views.get(member - 1).map_or(0, |view| view.term)
    }

    pub(crate) fn has_entry(&self, member: usize, index: u64) -> bool {
        self.views.get(member - 1).is_some_and(|view| view.durable >= index)
    }

    pub(crate) fn has_led_after(&self, term: u64) -> bool {
        self.leaders.keys().any(|led| *led > term)
    }

    pub(crate) fn commit_of(&self, member: usize) -> u64 {
        self.views.get(member - 1).map_or(0, |view| view.commit)
    }

    pub(crate) fn has_expired_key(&self) -> bool {
        self.has_expired_key
    }

    /// Returns whether a term had several candidates and ended without a leader.
    pub(crate) fn had_split_vote(&self) -> bool {
        let newest = self.candidates.keys().chain(self.leaders.keys()).max();
        self.candidates.iter().any(|(term, candidates)| {
            candidates.len() > 1 && !self.leaders.contains_key(term) && newest > Some(term)
        })
    }

    /// Returns whether a member has applied a write that was committed while it was down.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    pub(crate) fn has_denied_vote(&self) -> bool {
        self.has_denied_vote
    }

    pub(crate) fn has_denied_vote_after_restart(&self) -> bool {
        self.has_denied_vote_after_restart
    }

    /// Returns whether an entry was overwritten after a majority had stored it.
    pub(crate) fn has_overwritten_majority(&self) -> bool {
        self.has_overwritten_majority
    }

    /// Returns whether a returning member has deposed a leader that had a majority.
    pub(crate) fn was_disrupted(&self) -> bool {
        self.was_disrupted
    }

    /// Returns whether a pre-candidate has followed a leader again, without a new term.
    pub(crate) fn has_rejoined_after_pre_vote(&self) -> bool {
        self.has_rejoined_after_pre_vote
    }

    pub(crate) fn has_ended_read_at_deposed_leader(&self) -> bool {
        self.has_ended_read_at_deposed_leader
    }

    /// Returns how often one key has been written.
    pub(crate) fn highest_version(&self) -> i64 {
        self.highest_version
    }

    /// Returns whether the number of voters has exceeded the initial cluster size.
    pub(crate) fn has_grown(&self) -> bool {
        self.max_voters > self.members
    }

    /// Returns the value of a counter.
    pub(crate) fn count(&self, counter: Counter) -> u64 {
        self.counters.get(counter)
    }

    /// Returns whether watch events were delivered after a watch was resumed.
    pub(crate) fn has_resumed_watch(&self) -> bool {
        self.events_at_resume.is_some_and(|events| self.count(Counter::WatchEvents) > events)
    }

    /// Returns whether the run finished without a violation, and included fenced writes.
    pub(crate) fn was_fenced(&self) -> bool {
        !self.unfenced && self.passed && self.count(Counter::FencedWrites) > 0
    }
}
