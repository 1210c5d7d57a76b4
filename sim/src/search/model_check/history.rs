//! The history of a run, and the invariants that span members.
//!
//! - There is at most one leader per term (Figure 3).
//! - Every later leader has every committed entry, and no member commits another entry at its
//!   index.
//! - Two logs that share an entry share all earlier entries.
//! - A read sees all entries that any member knew to be committed when the read began.

use super::MAX_MEMBERS;
use super::table::{InternedId, LogEntry, NodeSummary};
use crate::base::violation::{Invariant, Violation};

/// The maximum number of terms.
const MAX_TERMS: usize = 16;

/// The leaders and the committed log of a run so far.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct History {
    /// The leader of each term, counted from 1, or 0 for none.
    leaders: [u8; MAX_TERMS],
    /// Each entry, and the term in which it was committed.
    committed: Vec<(InternedId, u64)>,
    /// The number of entries that each member's pending read must see.
    reads: [u8; MAX_MEMBERS as usize],
}

impl History {
    /// Whether a step changes the history: the member wins an election, advances its commit index,
    /// or starts or finishes a read.
    pub(crate) fn is_changed_by(
        before: &NodeSummary,
        now: &NodeSummary,
        read_index: Option<u64>,
    ) -> bool {
        Self::wins_election(before, now)
            || now.commit > before.commit
            || now.is_reading != before.is_reading
            || read_index.is_some()
    }

    fn wins_election(before: &NodeSummary, now: &NodeSummary) -> bool {
        now.leads() && !(before.leads() && before.term == now.term)
    }

    /// Records and checks a member's step.
    pub(crate) fn record(
        &mut self,
        node: usize,
        before: &NodeSummary,
        now: &NodeSummary,
        read_index: Option<u64>,
    ) -> Result<(), Violation> {
        if Self::wins_election(before, now) {
            self.on_election(node, now)?;
        }
        let required =
            if before.is_reading { self.reads[node] } else { self.committed.len() as u8 };
        self.reads[node] = if now.is_reading { required } else { 0 };
        if let Some(read_index) = read_index.filter(|read_index| *read_index < required.into()) {
            let n = node + 1;
            let what = format!(
                "a client of n{n} reads at entry {read_index}, although {required} was already committed"
            );
            return Violation::of(Invariant::Linearizability, what);
        }
        self.on_commit(node, now)
    }

    fn on_election(&mut self, node: usize, now: &NodeSummary) -> Result<(), Violation> {
        let (n, term) = (node + 1, now.term);
        let leader = &mut self.leaders[term as usize];
        if *leader != 0 && usize::from(*leader) != n {
            let what = format!("n{n} leads term {term}, and so did n{leader}");
            return Violation::of(Invariant::ElectionSafety, what);
        }
        *leader = n as u8;
        let mut earlier = self.committed.iter().enumerate().filter(|(_, (_, by))| *by < term);
        let lacks = |at: usize, entry| now.log.get(at).is_none_or(|own| own.number != entry);
        if let Some((at, (_, by))) = earlier.find(|(at, (entry, _))| lacks(*at, *entry)) {
            let index = at + 1;
            let what =
                format!("n{n} leads term {term} without entry {index}, committed in term {by}");
            return Violation::of(Invariant::LeaderCompleteness, what);
        }
        Ok(())
    }

    fn on_commit(&mut self, node: usize, now: &NodeSummary) -> Result<(), Violation> {
        for (at, entry) in now.log[..now.commit].iter().enumerate() {
            match self.committed.get(at) {
                None => self.committed.push((entry.number, now.term)),
                Some((known, _)) if *known == entry.number => {}
                Some((_, by)) => {
                    let (n, index, term) = (node + 1, at + 1, entry.term);
                    let what = format!(
                        "n{n} commits {index}@{term}; another entry was committed there in term {by}"
                    );
                    return Violation::of(Invariant::StateMachineSafety, what);
                }
            }
        }
        Ok(())
    }
}

/// Checks Log Matching: logs with an entry of the same index and term are identical up to it.
pub(crate) fn match_logs(one: &[LogEntry], other: &[LogEntry]) -> Result<(), Violation> {
    let last = one.iter().zip(other).rposition(|(one, other)| one.term == other.term);
    let Some(last) = last.filter(|last| one[..=*last] != other[..=*last]) else { return Ok(()) };
    let what =
        format!("two logs contain {}@{}, but differ up to that entry", last + 1, one[last].term);
    Violation::of(Invariant::LogMatching, what)
}
