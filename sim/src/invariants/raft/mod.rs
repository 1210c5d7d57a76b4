//! Checks Raft's safety properties (Figure 3) after every event.
//!
//! ```text
//!   WAL writes      --> two models of each member's Raft log: written, and persisted
//!   commit indexes  --> one committed log for the cluster
//!   applied entries --> compared with that log; keyspace hashes compared at equal indexes
//! ```
//! The checker observes what all members write, send and apply. It never reads one member's view
//! of another, such as `match_index`. Each check takes only a few lookups.

mod commit;
mod contact;
mod member;
mod states;
#[cfg(test)]
mod tests;
mod voters;
mod votes;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::quorum::Configuration;
use quorate_core::raft::{Entry, Envelope};
use quorate_core::request::requester_of;
use quorate_core::types::{HardState, Index, LogId, NodeId, RequestId, Term, Ticks};
use quorate_core::wal::Write;
use quorate_timeline::Subject;

use crate::base::fast_map::FastMap;
use crate::base::ids::index_of;
use crate::base::spec;
use crate::base::subjects;
use crate::base::time::{SECOND, Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::log_model::{EntryDigest, LogModel, LogWrite};
use crate::cluster::raft_model::{RaftModel, State, Turn};
use crate::plan::Settings;
use commit::Committed;
use contact::Contact;
use member::MemberModel;
use states::States;
use voters::Voters;
// For the model checker.
#[cfg(not(target_family = "wasm"))]
pub(crate) use voters::quorums_overlap;

type Check = Result<(), Violation>;

/// The models of all members, and the cluster-wide state.
#[derive(Debug)]
pub(crate) struct RaftChecker {
    members: Vec<MemberModel>,
    contacts: Vec<Contact>,
    voters: Voters,
    leaders: BTreeMap<Term, usize>,
    /// By index and term: the hash of the entry, and the term of the entry before it.
    entries: FastMap<(u64, u64), (u64, Term)>,
    /// The entry of index `n` is at `n - 1`.
    committed: Vec<Committed>,
    states: States,
    /// Where each request was applied.
    requests: FastMap<RequestId, Index>,
    candidacies: votes::Candidacies,
    settings: Settings,
}

impl RaftChecker {
    /// Creates a checker for `machines` machines. The logs of the first `members` contain the
    /// bootstrap entry, and the others are empty.
    #[must_use]
    pub(crate) fn new(
        (members, machines): (usize, usize),
        hard: HardState,
        bootstrap: &Entry,
    ) -> Self {
        let log_model = LogModel::new(hard, LogId::default(), std::slice::from_ref(bootstrap));
        let digest = EntryDigest::of(bootstrap);
        let model = |member| if member < members { log_model.clone() } else { LogModel::default() };
        let mut voters = Voters::default();
        voters.record(bootstrap);
        let committed = voters.commit(bootstrap.index, bootstrap.term);
        assert!(committed.is_ok(), "the first configuration has no predecessor");
        Self {
            members: (0..machines).map(|member| MemberModel::new(member, model(member))).collect(),
            contacts: (0..machines).map(|_| Contact::default()).collect(),
            voters,
            leaders: BTreeMap::new(),
            entries: FastMap::from_iter([((1, bootstrap.term.0), (digest.hash, Term(0)))]),
            committed: vec![Committed { digest, commit_term: bootstrap.term }],
            states: States::default(),
            requests: FastMap::default(),
            candidacies: votes::Candidacies::default(),
            settings: Settings::DEFAULT,
        }
    }

    /// Passes a check that the plan ignores. Each must have finished its bookkeeping.
    fn unless_ignored(&self, check: Check) -> Check {
        match check {
            Err(violation) if self.settings.ignore.contains(violation.invariant) => Ok(()),
            check => check,
        }
    }

    /// A snapshot that replaces a log or a store must end with a committed entry.
    fn check_snapshot(&self, member: usize, snapshot: LogId) -> Check {
        let known = self.committed.get(snapshot.index.0 as usize - 1);
        if known.is_some_and(|committed| committed.digest.term == snapshot.term) {
            return Ok(());
        }
        let what = format!(
            "n{} installs a snapshot up to entry {snapshot}, which is not committed; the commit \
             index is {}",
            member + 1,
            self.committed.len()
        );
        Err(Violation::new(Invariant::StateMachineSafety, what)
            .about([subjects::index(snapshot.index), Subject::Member(member)]))
    }

    fn check_applied_once(&mut self, n: usize, entry: &Entry) -> Check {
        let Some(id) = requester_of(&entry.command) else { return Ok(()) };
        let first_index = *self.requests.entry(id).or_insert(entry.index);
        if first_index != entry.index {
            let what = format!(
                "n{n} applies request {id} at entry {}, and already did at entry {first_index}",
                entry.index
            );
            return Err(Violation::new(Invariant::AppliedOnce, what).about([
                subjects::request(id),
                subjects::index(entry.index),
                subjects::index(first_index),
            ]));
        }
        Ok(())
    }

    /// Log matching, by induction: it is enough that entries of equal index and term are equal, and
    /// follow entries of equal term.
    fn match_log(
        &mut self,
        member: usize,
        index: u64,
        digest: EntryDigest,
        prev: Option<Term>,
    ) -> Check {
        let Some(prev) = prev else {
            let what = format!(
                "n{} appends entry {index} of term {} without the preceding entry",
                member + 1,
                digest.term
            );
            return Err(Violation::new(Invariant::LogMatching, what)
                .about([subjects::index(Index(index)), Subject::Member(member)]));
        };
        let known = *self.entries.entry((index, digest.term.0)).or_insert((digest.hash, prev));
        if known == (digest.hash, prev) {
            return Ok(());
        }
        let content = if known.0 == digest.hash { "the same" } else { "a different" };
        let what = format!(
            "n{} appends entry {index} of term {} after an entry of term {prev}; in another log \
             it follows term {} and has {content} command",
            member + 1,
            digest.term,
            known.1
        );
        Err(Violation::new(Invariant::LogMatching, what).about([
            subjects::index(Index(index)),
            subjects::index(Index(index - 1)),
            Subject::Member(member),
        ]))
    }

    fn on_election(&mut self, member: usize, term: Term, commit: Index) -> Check {
        let n = member + 1;
        let leader = *self.leaders.entry(term).or_insert(member);
        if leader != member {
            let what = format!("n{n} leads term {term}, and so does n{}", leader + 1);
            return Err(Violation::new(Invariant::ElectionSafety, what)
                .about([Subject::Member(member), Subject::Member(leader)]));
        }
        let id = NodeId(n as u64);
        if self.members[member].durable_vote(term) != Some(id) {
            let what = format!("n{n} leads term {term} before its own vote is durable");
            return Violation::of(Invariant::Durability, what);
        }
        let votes = |voter: NodeId| self.members[index_of(voter)].cannot_vote_otherwise(term, id);
        let configuration = self.voters.in_force(&self.members[member], &self.committed);
        if !spec::is_quorum(configuration, votes) {
            let votes: Vec<NodeId> = configuration.all().filter(|voter| votes(*voter)).collect();
            let what = format!(
                "n{n} leads term {term} with the votes of {}; expected a quorum of {}",
                wording::members(votes),
                wording::voters(configuration)
            );
            return Violation::of(Invariant::ElectionSafety, what);
        }
        // Until its own removal is committed, it may be the only member that can win (thesis
        // §4.2.2).
        let member_model = &self.members[member];
        if !spec::is_voter(configuration, id)
            && self.voters.knows_committed(member_model, &self.committed, commit)
        {
            let what = format!(
                "n{n} leads term {term}, but is not among the {}",
                wording::voters(configuration)
            );
            return Violation::of(Invariant::Membership, what);
        }
        let earlier = self.committed.partition_point(|entry| entry.commit_term < term);
        let Some(last) = earlier.checked_sub(1) else { return Ok(()) };
        let (index, entry) = (Index(earlier as u64), self.committed[last]);
        if !self.members[member].requested.covers(index, entry.digest.term) {
            let what = format!(
                "n{n} leads term {term} without entry {index}@{}, committed in term {}",
                entry.digest.term, entry.commit_term
            );
            return Err(Violation::new(Invariant::LeaderCompleteness, what)
                .about([subjects::index(index), Subject::Member(member)]));
        }
        Ok(())
    }

    /// Checks that each new voter has started and received entries.
    fn check_voters(&mut self, write: &Write) -> Check {
        for entry in &write.entries {
            // Existing voters are exempt, because they may have lost their data.
            let before = self.voters.last_committed().clone();
            let Some(configuration) = self.voters.record(entry) else { continue };
            let mut new = configuration.all().filter(|node| !spec::is_voter(&before, *node));
            let missing = new.find(|node| !self.members[index_of(*node)].holds_any(entry.term));
            if let Some(node) = missing {
                let what = format!(
                    "entry {} makes n{node} a voter before it has any entries",
                    entry.index
                );
                return Err(Violation::new(Invariant::Membership, what)
                    .about([subjects::index(entry.index), subjects::node(node)]));
            }
        }
        Ok(())
    }
}

impl RaftModel for RaftChecker {
    fn configure(&mut self, settings: &Settings) {
        self.settings = settings.clone();
    }

    fn log(&self, member: usize) -> &LogModel {
        &self.members[member].requested
    }

    fn committed(&self) -> u64 {
        self.committed.len() as u64
    }

    fn voters_changed(&self) -> u64 {
        self.voters.changes - 1 // The initial configuration is not a change.
    }

    fn voter_sets(&self) -> Vec<&BTreeSet<NodeId>> {
        self.voters.sets(Index(self.committed())).collect()
    }

    fn has_one_voter(&self) -> bool {
        self.voters.has_one_voter()
    }

    fn terms_led(&self) -> u64 {
        self.leaders.len() as u64
    }

    fn on_start(&mut self, member: usize, recovered: LogModel, promised: Option<LogId>) -> Check {
        self.members[member].on_start(recovered, promised)
    }

    fn check_disk(
        &self,
        member: usize,
        recovered: &LogModel,
        promised: Option<LogId>,
        repaired: bool,
    ) -> Check {
        let member = &self.members[member];
        if repaired {
            member.check_repaired(recovered, promised)
        } else {
            member.check_start(recovered, promised)
        }
    }

    fn on_loss(&mut self, member: usize, recovered: LogModel) {
        self.members[member].on_loss(recovered);
    }

    fn on_wal_repaired(
        &mut self,
        member: usize,
        recovered: LogModel,
        promised: Option<LogId>,
    ) -> Check {
        self.members[member].on_repaired(recovered, promised)
    }

    fn has_promised(&self, member: usize) -> bool {
        self.members[member].durable.hard.term > Term(1)
    }

    fn has_durable_term(&self, member: usize) -> bool {
        let member = &self.members[member];
        member.durable.hard == member.requested.hard
    }

    fn configuration_of(&self, member: usize) -> &Configuration {
        self.voters.in_force(&self.members[member], &self.committed)
    }

    fn on_write(&mut self, member: usize, write: &Write, turn: &Turn) -> Result<usize, Violation> {
        let change = LogWrite::of(write);
        let mut before = self.members[member].term_before(&change);
        for (index, digest) in (change.first.0..).zip(&change.entries) {
            self.match_log(member, index, *digest, before)?;
            before = Some(digest.term);
        }
        self.check_voters(write)?;
        voters::check_leader_stays_voter(member, write, turn)?;
        if let Some(discard) = write.compact_through {
            self.check_snapshot(member, discard)?;
        }
        let replaced = self.members[member].on_write(change);
        if turn.led() && replaced > 0 {
            let what = format!(
                "n{} leads term {} and overwrites {replaced} entries of its own log; expected it \
                 only to append",
                member + 1,
                turn.after.term
            );
            return Violation::of(Invariant::LeaderAppendOnly, what);
        }
        Ok(replaced)
    }

    fn on_receipt(&mut self, member: usize, number: u64, disk: bool) -> Check {
        self.members[member].on_receipt(number, disk)
    }

    fn on_send(&mut self, member: usize, envelope: &Envelope) -> Check {
        self.members[member].on_send(envelope)?;
        let check = self.candidacies.on_send(envelope, self.members[member].lost_ack());
        self.unless_ignored(check)
    }

    fn on_turn(&mut self, member: usize, turn: &Turn) -> Check {
        self.members[member].on_turn(turn)?;
        if turn.was_elected() {
            let check = self.on_election(member, turn.after.term, turn.after.commit);
            self.unless_ignored(check)?;
        }
        if turn.after.commit > turn.before.commit {
            self.on_commit(member, turn)?;
        }
        Ok(())
    }

    fn on_heard(&mut self, member: usize, senders: &mut dyn Iterator<Item = NodeId>) {
        self.contacts[member].hear(senders);
    }

    fn on_contact(
        &mut self,
        member: usize,
        turn: &Turn,
        ticked: bool,
        election: Ticks,
        check_quorum: bool,
    ) -> Check {
        let (contact, election) = (&mut self.contacts[member], election.0 * TICK);
        if !turn.led() {
            contact.reset();
        } else if ticked {
            let configuration = self.voters.in_force(&self.members[member], &self.committed);
            let id = NodeId(member as u64 + 1);
            if contact.tick(configuration)
                && configuration.is_joint()
                && let next = Configuration::of(configuration.voters.iter().copied())
                && !contact.has_heard(&next, id, 2 * election + TICK)
            {
                let what = format!(
                    "leader n{id} starts a membership change to {} without having heard from a \
                     quorum of them",
                    wording::voters(&next)
                );
                return Violation::of(Invariant::Membership, what);
            }
            if check_quorum && !contact.has_quorum(id, 2 * election) {
                let (n, term) = (member + 1, turn.after.term);
                let what = format!(
                    "n{n} still leads term {term} two election timeouts after losing its quorum"
                );
                return Violation::of(Invariant::CheckQuorum, what);
            }
            let [log, store] = contact.stall_times(&turn.after);
            let limit = 3 * election + TICK;
            for (task, stalled, limit) in
                [("persisting", log, limit), ("applying", store, limit + 3 * SECOND)]
            {
                if stalled > limit {
                    let what = format!(
                        "n{id} still leads after {} without {task} a committed entry; expected \
                         it to step down within {}",
                        Span(stalled),
                        Span(limit)
                    );
                    return Violation::of(Invariant::LeaderKeepsUp, what);
                }
            }
        }
        Ok(())
    }

    fn on_install(&mut self, member: usize, snapshot: LogId) -> Check {
        self.check_snapshot(member, snapshot)?;
        self.members[member].on_install(snapshot.index)
    }

    fn on_apply(&mut self, member: usize, entry: &Entry) -> Check {
        let n = member + 1;
        self.members[member].on_apply(entry)?;
        self.check_applied_once(n, entry)?;
        match self.committed.get(entry.index.0 as usize - 1) {
            None => {
                let what = format!(
                    "n{n} applies entry {}, but only entries up to {} are committed",
                    entry.index,
                    self.committed.len()
                );
                Err(Violation::new(Invariant::AppliedIsCommitted, what)
                    .about([subjects::index(entry.index), Subject::Member(member)]))
            }
            Some(committed) if committed.digest != EntryDigest::of(entry) => {
                let expected = committed.digest.term;
                let what = format!(
                    "n{n} applies entry {} of term {}; expected the different entry that was \
                     committed there, of term {expected}",
                    entry.index, entry.term
                );
                Err(Violation::new(Invariant::StateMachineSafety, what)
                    .about([subjects::index(entry.index), Subject::Member(member)]))
            }
            Some(_) => Ok(()),
        }
    }

    fn on_state(&mut self, member: usize, index: Index, state: State) -> Check {
        self.members[member].on_revision(state.revision)?;
        self.states.on_state(member, index, state)
    }

    fn on_load(&mut self, member: usize, index: Index, state: State) -> Check {
        self.states.on_load(member, index, state)
    }

    fn check_load(&self, member: usize, index: Index, state: State) -> Check {
        self.states.check_load(member, index, state)
    }
}
