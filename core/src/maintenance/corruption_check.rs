//! Whether all members hold the same keys: their hashes are compared from time to time (MA-3).
//!
//! ```text
//!   leader   --due--> revision r --a second later--> every member, this one too: hash up to r?
//!
//!   answers     a  a  b    a quorum has a: the third member is wrong
//!               a  b       no quorum agrees: all of them may be wrong
//!               a  a  -    the third was not reached, or is behind: the next comparison shows
//! ```
//! Members apply the same entries, so hashes differ only if memory or a disk is damaged, or a release
//! applies an entry in another way than the one before. Whoever is wrong is named in an alarm.
//!
//! A member can also compare itself with the others once, before it takes part.
//!
//! Invariants:
//! - V1. Only hashes of equal revisions and equal compact revisions are compared: others may differ
//!   between members that hold the same (`mvcc/hash.rs`, F1).
//! - V2. An answer counts only in the comparison that has asked for it, so all are of one revision.
//!
//! Not here: the hash itself.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::quorum::majority;
use crate::store::KvHash;
use crate::types::{NodeId, Ticks};

/// Members may be so far behind without being left out.
const LAG: Ticks = Ticks::from_millis(1000);
/// After this, a member that was asked counts as not reached. It reads all of its history, from a disk that may be slow.
const PATIENCE: Ticks = Ticks::from_millis(180_000);
/// The same for a single comparison, for which a start waits.
const PATIENCE_AT_START: Ticks = Ticks::from_millis(30_000);

/// When members are compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Comparisons {
    /// Again and again, after so much time.
    pub regular: Option<Ticks>,
    /// Once after each compaction; looked at whenever so much time has passed.
    pub compactions: Option<Ticks>,
}

/// Everything that can happen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ComparisonInput {
    /// Time has passed.
    Tick(Ticks, Sight),
    /// A member has told its hash; none: it was not reached, or cannot tell it.
    Told(HashQuestion, Option<KvHash>),
}

/// A question for the hash of a member's keys. It comes back with its answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HashQuestion {
    /// Who is asked. It may be the own member.
    pub member: NodeId,
    /// Up to which revision.
    pub revision: i64,
    /// The number of the comparison. Without writes, all of them are about the same revision.
    round: u64,
}

/// What the member looks like at that time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sight {
    /// Whether it is the leader.
    pub leads: bool,
    /// The present revision.
    pub revision: i64,
    /// The compact revision.
    pub compacted: i64,
}

/// What is to be done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ComparisonOutput {
    /// Ask a member for its hash.
    Ask(HashQuestion),
    /// The data of this member differs from that of the others.
    Differs(NodeId),
    /// Nothing follows until the next comparison: so many members told comparable hashes.
    Compared(usize),
}

/// The comparisons of one member.
#[derive(Debug)]
pub struct Comparison {
    members: Vec<NodeId>,
    when: Comparisons,
    /// The time since the last regular comparison, and since compactions were looked at.
    since: (Ticks, Ticks),
    /// The compact revision of the last comparison.
    compacted: i64,
    round: Option<Round>,
    /// How many have begun.
    rounds: u64,
    patience: Ticks,
}

#[derive(Debug)]
struct Round {
    revision: i64,
    /// Until the members are asked; none if they are.
    lag: Option<Ticks>,
    patience: Ticks,
    /// None while a member has not answered.
    told: BTreeMap<NodeId, Option<KvHash>>,
}

impl Comparison {
    /// Among these members, of which the own one is one.
    #[must_use]
    pub fn new(members: Vec<NodeId>, when: Comparisons) -> Self {
        let (since, patience) = ((Ticks(0), Ticks(0)), PATIENCE);
        Self { members, when, since, compacted: 0, round: None, rounds: 0, patience }
    }

    /// The same, with another time after which a member counts as not reached.
    #[must_use]
    pub fn with_patience(self, patience: Ticks) -> Self {
        Self { patience, ..self }
    }

    /// A single comparison, which begins at once.
    #[must_use]
    pub fn once(members: Vec<NodeId>, revision: i64) -> Self {
        let mut comparison =
            Self::new(members, Comparisons::default()).with_patience(PATIENCE_AT_START);
        comparison.begin(revision, Ticks(0));
        comparison
    }

    /// Notes who the members are. If they have changed, a comparison under way is given up: returns whether one was.
    pub fn among(&mut self, members: Vec<NodeId>) -> bool {
        let have_changed = members != self.members;
        self.members = members;
        self.round.take_if(|_| have_changed).is_some()
    }

    /// Consumes one input; appends to `out` what the caller must do.
    pub fn step(&mut self, input: ComparisonInput, out: &mut Vec<ComparisonOutput>) {
        match input {
            ComparisonInput::Tick(ticks, sight) => {
                self.pass(ticks, out);
                if self.round.is_none() && sight.leads && self.is_due(sight.compacted) {
                    self.begin(sight.revision, LAG);
                }
            }
            ComparisonInput::Told(question, hash) => {
                let is_present = question.round == self.rounds; // V2
                let Some(round) = self.round.as_mut().filter(|_| is_present) else { return };
                round.told.insert(question.member, hash);
            }
        }
        let is_over = |round: &mut Round| {
            round.patience == Ticks(0) || round.told.len() == self.members.len()
        };
        if let Some(round) = self.round.take_if(is_over) {
            self.conclude(round.told, out);
        }
    }

    fn pass(&mut self, ticks: Ticks, out: &mut Vec<ComparisonOutput>) {
        let add = |time: Ticks| Ticks(time.0.saturating_add(ticks.0));
        self.since = (add(self.since.0), add(self.since.1));
        let Some(round) = &mut self.round else { return };
        match round.lag {
            Some(lag) if lag > ticks => round.lag = Some(Ticks(lag.0 - ticks.0)),
            Some(_) => {
                round.lag = None;
                let (revision, round) = (round.revision, self.rounds);
                let ask = |&member| ComparisonOutput::Ask(HashQuestion { member, revision, round });
                out.extend(self.members.iter().map(ask));
            }
            None => round.patience = Ticks(round.patience.0.saturating_sub(ticks.0)),
        }
    }

    fn is_due(&mut self, compacted: i64) -> bool {
        if self.when.regular.is_some_and(|regular| self.since.0 >= regular) {
            self.since.0 = Ticks(0);
            return true;
        }
        let is_time = self.when.compactions.is_some_and(|interval| self.since.1 >= interval);
        if is_time {
            self.since.1 = Ticks(0);
        }
        is_time && compacted != core::mem::replace(&mut self.compacted, compacted)
    }

    fn begin(&mut self, revision: i64, lag: Ticks) {
        let told = BTreeMap::new();
        self.rounds += 1;
        self.round = Some(Round { revision, lag: Some(lag), patience: self.patience, told });
    }

    fn conclude(&self, told: BTreeMap<NodeId, Option<KvHash>>, out: &mut Vec<ComparisonOutput>) {
        // By compact revision, and then by hash (V1).
        let mut all: BTreeMap<i64, BTreeMap<u32, Vec<NodeId>>> = BTreeMap::new();
        for (member, hash) in told {
            if let Some(hash) = hash {
                let alike = all.entry(hash.compacted).or_default();
                alike.entry(hash.hash).or_default().push(member);
            }
        }
        let quorum = majority(self.members.len());
        for hashes in all.values().filter(|hashes| hashes.len() > 1) {
            let wrong = hashes.values().filter(|members| members.len() < quorum).flatten();
            out.extend(wrong.map(|member| ComparisonOutput::Differs(*member)));
        }
        let compared = all.values().map(|hashes| hashes.values().map(Vec::len).sum());
        out.push(ComparisonOutput::Compared(compared.max().unwrap_or(0)));
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    /// What members say: a hash and a compact revision each.
    fn verdict(told: &[Option<(u32, i64)>]) -> Vec<ComparisonOutput> {
        let members = MEMBERS[..told.len()].to_vec();
        let mut comparison = Comparison::once(members, 9);
        let mut out = Vec::new();
        let sight = Sight { leads: false, revision: 12, compacted: 0 };
        comparison.step(ComparisonInput::Tick(Ticks(1), sight), &mut out);
        let question = |member| HashQuestion { member, revision: 9, round: 1 };
        let asked = MEMBERS[..told.len()].iter().map(|it| ComparisonOutput::Ask(question(*it)));
        assert!(out.drain(..).eq(asked));
        for (member, said) in MEMBERS.iter().zip(told) {
            let hash =
                said.map(|(hash, compacted)| KvHash { hash, revision: 9, compacted, current: 9 });
            comparison.step(ComparisonInput::Told(question(*member), hash), &mut out);
        }
        assert_eq!(out.pop().map(|last| matches!(last, ComparisonOutput::Compared(_))), Some(true));
        out
    }

    #[test]
    fn the_minority_is_named() {
        let differs = |members: &[usize]| -> Vec<ComparisonOutput> {
            members.iter().map(|member| ComparisonOutput::Differs(MEMBERS[*member])).collect()
        };
        let (a, b, c) = (Some((1, 5)), Some((2, 5)), Some((3, 5)));
        for (told, wrong) in [
            (vec![a, a, a], vec![]),
            (vec![a, b, a], vec![1]),
            (vec![a, a, None], vec![]),
            (vec![a, b, None], vec![0, 1]),
            (vec![a, b, c], vec![0, 1, 2]),
            (vec![a, b], vec![0, 1]),
            // Another compact revision: the hashes cannot be compared.
            (vec![a, a, Some((2, 7))], vec![]),
        ] {
            assert_eq!(verdict(&told), differs(&wrong), "{told:?}");
        }
    }

    #[test]
    fn only_a_leader_compares_when_it_is_time_or_after_a_compaction() {
        let when = Comparisons { regular: Some(Ticks(1000)), compactions: Some(Ticks(300)) };
        let mut comparison = Comparison::new(MEMBERS.to_vec(), when);
        let mut out = Vec::new();
        let mut begun = Vec::new();
        for now in (0..3000).step_by(100) {
            let compacted = if now < 1500 { 0 } else { 4 };
            let sight = Sight { leads: now > 500, revision: now, compacted };
            comparison.step(ComparisonInput::Tick(Ticks(100), sight), &mut out);
            for output in core::mem::take(&mut out) {
                if let ComparisonOutput::Ask(question) = output {
                    begun.push(question.revision);
                    comparison.step(ComparisonInput::Told(question, None), &mut out);
                }
            }
            out.clear();
        }
        assert_eq!(begun, [[900; 3], [1700; 3], [1900; 3]].concat());
    }
}
