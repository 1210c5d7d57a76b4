//! Figure 3 of the paper, checked against what the nodes report and apply.
//!
//! An entry is committed from the moment that any node commits or applies it.

use std::collections::BTreeMap;

use super::{Check, Property};
use crate::protocol::{Change, Entry, Json, Millis, NodeId, Report};
use crate::stage::Stage;

/// The state machine of stage 4 is a checksum of the commands, modulo this prime.
const MODULUS: u64 = 1_000_003;

/// One step of one node.
pub(crate) struct Step<'a> {
    pub node: NodeId,
    pub now: Millis,
    pub is_start: bool,
    /// The default report for the first step of a process.
    pub before: &'a Report,
    pub after: &'a Report,
}

#[derive(Debug)]
pub(crate) struct LogChecker {
    stage: Stage,
    /// The leader of each term, and its last report in that role.
    leaders: BTreeMap<u64, (NodeId, Report)>,
    /// Every entry that was ever reported, by index and term.
    seen: BTreeMap<(u64, u64), Seen>,
    committed: Vec<Committed>,
    /// The last index that each node's process has applied, and when.
    applied: BTreeMap<NodeId, (u64, Millis)>,
}

#[derive(Debug)]
struct Seen {
    node: NodeId,
    command: Json,
    previous_term: u64,
}

#[derive(Debug)]
struct Committed {
    /// `None` if it was received, applied and compacted in one step.
    term: Option<u64>,
    command: Json,
    node: NodeId,
    at: Millis,
    /// The current term of the node that committed it.
    in_term: u64,
    /// The state of stage 4 after it.
    sum: u64,
}

impl LogChecker {
    pub(crate) fn new(stage: Stage) -> Self {
        let (leaders, seen, committed, applied) = Default::default();
        Self { stage, leaders, seen, committed, applied }
    }

    pub(crate) fn commit_index(&self) -> u64 {
        self.committed.len() as u64
    }

    pub(crate) fn applied(&self, node: NodeId) -> u64 {
        self.applied.get(&node).map_or(0, |(index, _)| *index)
    }

    /// Returns when a node's process last applied a new entry.
    pub(crate) fn applied_at(&self, node: NodeId) -> Millis {
        self.applied.get(&node).map_or(0, |(_, at)| *at)
    }

    pub(crate) fn committed_term(&self, index: u64) -> Option<u64> {
        self.get(index)?.term
    }

    /// Whether a step has removed the last entry, or replaced it with another.
    pub(crate) fn is_truncation(&self, step: &Step<'_>) -> bool {
        let last = step.before.last();
        if last.index <= step.after.snapshot.index {
            return self.committed_term(last.index).is_some_and(|term| term != last.term);
        }
        step.after.entry(last.index).is_none_or(|entry| entry.term != last.term)
    }

    pub(crate) fn on_start(&mut self, node: NodeId) {
        self.applied.remove(&node);
    }

    /// Checks what a node applies and restores for real damage.
    pub(crate) fn check_changes(&mut self, step: &Step<'_>, changes: &[Change]) -> Check {
        changes.iter().try_for_each(|change| self.check_change(step, change))
    }

    /// Checks a report for real damage.
    pub(crate) fn check_report(&mut self, step: &Step<'_>) -> Check {
        let Step { node, before, after, .. } = *step;
        if after.is_leader()
            && let Some((first, _)) = self.leaders.insert(after.term, (node, after.clone()))
            && first != node
        {
            let what =
                format!("n{first} and n{node} both became the leader of term {}", after.term);
            return Property::ElectionSafety.fails_in(after.term, what);
        }
        if after.snapshot.index > self.commit_index() {
            let what = format!(
                "n{node} has a snapshot up to entry {}, which no node has applied",
                after.snapshot.index
            );
            return Property::StateMachine.fails_at(after.snapshot.index, what);
        }
        let verified = if after.has_same_log(before) { before.commit } else { 0 };
        let mut entries =
            after.entries().filter(|(index, _)| verified < *index && *index <= after.commit);
        entries.try_for_each(|(index, entry)| {
            self.commit(step, index, Some(entry.term), &entry.command)
        })
    }

    fn check_change(&mut self, step: &Step<'_>, change: &Change) -> Check {
        let (node, applied) = (step.node, self.applied(step.node));
        match *change {
            Change::Apply { index, .. } if index != applied + 1 => {
                let what = format!(
                    "n{node} applies entry {index}, but the next is {}. A new process begins with \
                     entry 1, or with a `restore` line",
                    applied + 1
                );
                Property::ApplyOrder.fails_at(index, what)
            }
            Change::Apply { index, ref command } => {
                self.applied.insert(node, (index, step.now));
                let entry = step.after.entry(index);
                if let Some(entry) = entry.filter(|entry| entry.command != *command) {
                    let what = format!(
                        "n{node} applies {} as entry {index}, but its log has {} there",
                        command.brief(),
                        entry.command.brief()
                    );
                    return Property::ApplyOrder.fails_at(index, what);
                }
                // A leader replaces no entry, so it had one that this step has compacted.
                let is_leader = step.before.is_leader() && step.before.term == step.after.term;
                let entry = entry.or(step.before.entry(index).filter(|_| is_leader));
                self.commit(step, index, entry.map(|entry| entry.term), command)
            }
            Change::Restore { index, .. } if index > self.commit_index() => {
                let what = format!(
                    "n{node} restores the state after entry {index}, which no node has applied"
                );
                Property::StateMachine.fails_at(index, what)
            }
            Change::Restore { index, ref state } => {
                if index != applied {
                    self.applied.insert(node, (index, step.now));
                }
                let expected = self.get(index).map_or(0, |entry| entry.sum);
                if self.stage != Stage::Snapshots || state.value() == expected {
                    return Ok(());
                }
                let what = format!(
                    "n{node} restores the state {}, but the state after entry {index} is {expected}",
                    state.brief()
                );
                Property::StateMachine.fails_at(index, what)
            }
        }
    }

    fn get(&self, index: u64) -> Option<&Committed> {
        self.committed.get(usize::try_from(index.checked_sub(1)?).ok()?)
    }

    fn commit(&mut self, step: &Step<'_>, index: u64, term: Option<u64>, command: &Json) -> Check {
        let Some(first) = self.get(index) else {
            let before = self.committed.last().map_or(0, |it| it.sum);
            let number = command.value().as_u64();
            let sum = number.map_or(before, |number| (31 * before + number % MODULUS) % MODULUS);
            let (command, node, at, in_term) =
                (command.clone(), step.node, step.now, step.after.term);
            self.committed.push(Committed { term, command, node, at, in_term, sum });
            return Ok(());
        };
        if first.matches(term, command) {
            return Ok(());
        }
        let what = format!(
            "a committed entry is lost: n{} committed {} as entry {index} at {} ms, but n{} now commits {}",
            first.node,
            describe(first.term, &first.command),
            first.at,
            step.node,
            describe(term, command)
        );
        Property::StateMachineSafety.fails_at(index, what)
    }

    /// Checks the rules that prevent damage.
    pub(crate) fn check_rules(&mut self, step: &Step<'_>) -> Check {
        let Step { node, before, after, .. } = *step;
        if after.term < before.term {
            return Property::TermOrder
                .fails(format!("n{node} goes back from term {} to {}", before.term, after.term));
        }
        let (commit, last) = (after.commit.max(before.commit), after.last().index);
        if commit > last {
            let what = if commit <= before.last().index {
                format!(
                    "n{node} truncates its log after entry {last}, although it had committed entry {commit}"
                )
            } else {
                format!("n{node} has the commit index {commit}, but its log ends with entry {last}")
            };
            return Property::CommittedPrefix.fails_at(last + 1, what);
        }
        if after.commit < before.commit {
            let what = format!(
                "n{node} goes back from the commit index {} to {}",
                before.commit, after.commit
            );
            return Property::CommitOrder.fails_at(before.commit, what);
        }
        if after.has_same_log(before) {
            return Ok(());
        }
        let is_changed = |(index, entry): &(u64, &Entry)| {
            *index > after.snapshot.index && after.entry(*index) != Some(entry)
        };
        if before.term == after.term
            && let Some((index, entry)) = before.entries().find(is_changed)
        {
            self.check_removal(step, index, entry)?;
        }
        self.check_matching(node, after)
    }

    /// Checks the first entry that a node has removed or replaced within one term.
    fn check_removal(&self, step: &Step<'_>, index: u64, entry: &Entry) -> Check {
        let (node, term) = (step.node, step.after.term);
        if step.before.is_leader() && step.after.is_leader() {
            let what =
                format!("n{node} removes or replaces entry {index} while it leads term {term}");
            return Property::AppendOnly.fails_at(index, what);
        }
        let Some((leader, report)) = self.leaders.get(&term) else { return Ok(()) };
        let is_compacted =
            index <= report.snapshot.index && self.committed_term(index) == Some(entry.term);
        if !is_compacted && report.entry(index) != Some(entry) {
            return Ok(());
        }
        let what = format!(
            "n{node} removes entry {index}, although its leader n{leader} has the same one, {}",
            describe(Some(entry.term), &entry.command)
        );
        Property::Truncation.fails_at(index, what)
    }

    /// By induction, equal commands and equal preceding terms make two logs equal up to an entry.
    fn check_matching(&mut self, node: NodeId, report: &Report) -> Check {
        let mut previous_term = report.snapshot.term;
        if let Some(term) = self.get(report.snapshot.index).and_then(|entry| entry.term)
            && term != previous_term
        {
            let index = report.snapshot.index;
            let what = format!(
                "the snapshot of n{node} gives entry {index} the term {previous_term}, but it has term {term}"
            );
            return Property::LogMatching.fails_at(index, what);
        }
        for (index, Entry { term, command }) in report.entries() {
            let new = || Seen { node, command: command.clone(), previous_term };
            let seen = self.seen.entry((index, *term)).or_insert_with(new);
            let other = seen.node;
            if seen.command != *command {
                let (ours, theirs) = (command.brief(), seen.command.brief());
                let what = format!(
                    "entry {index} of term {term} is {ours} at n{node}, but was {theirs} at n{other}"
                );
                return Property::LogMatching.fails_at(index, what);
            } else if seen.previous_term != previous_term {
                let what = format!(
                    "entry {index} of term {term} follows an entry of term {previous_term} at n{node}, but \
                     followed one of term {} at n{other}",
                    seen.previous_term
                );
                return Property::LogMatching.fails_at(index, what);
            }
            previous_term = *term;
        }
        Ok(())
    }

    pub(crate) fn check_leader(&self, node: NodeId, report: &Report) -> Check {
        let mut earlier =
            (1..).zip(&self.committed).filter(|(_, entry)| entry.in_term < report.term);
        let Some((index, entry)) =
            earlier.find(|(index, entry)| entry.is_missing_from(*index, report))
        else {
            return Ok(());
        };
        let what = format!(
            "n{node} leads term {}, but lacks entry {index}, which n{} committed as {} at {} ms",
            report.term,
            entry.node,
            describe(entry.term, &entry.command),
            entry.at
        );
        Property::LeaderCompleteness.fails_at(index, what)
    }

    /// Finds a node that lacks the last committed entry, although a majority would vote for it.
    /// Returns it, followed by its possible voters. `reports` must be those of all voters.
    pub(crate) fn find_threat(
        &self,
        reports: &[(NodeId, &Report)],
    ) -> Option<(Vec<NodeId>, Check)> {
        let (index, entry) = (self.commit_index(), self.committed.last()?);
        reports.iter().filter(|(_, report)| entry.is_missing_from(index, report)).find_map(|(node, report)| {
            let is_voter = |(id, other): &&(NodeId, &Report)| id != node && other.last() <= report.last();
            let mut others = Vec::from_iter(reports.iter().filter(is_voter));
            // A leader would overwrite the candidate's log before it campaigns.
            others.sort_by_key(|(_, other)| other.is_leader());
            let needed = others.get(..reports.len() / 2)?;
            let voters = Vec::from_iter([*node].into_iter().chain(needed.iter().map(|(id, _)| *id)));
            let what = format!(
                "n{} committed {} as entry {index} at {} ms, in term {}. n{node} lacks it, but its log is \
                 at least as up-to-date as those of a majority",
                entry.node,
                describe(entry.term, &entry.command),
                entry.at,
                entry.in_term
            );
            let holders = reports.iter().filter(|(_, it)| !entry.is_missing_from(index, it)).count();
            let is_old = entry.term.is_some_and(|term| term < entry.in_term.min(report.last().term));
            let is_figure_8 = is_old && holders > reports.len() / 2;
            let property = if is_figure_8 { Property::Figure8 } else { Property::CommitRule };
            Some((voters, property.fails_at(index, what)))
        })
    }

    /// Checks a successful reply to a proposal.
    pub(crate) fn check_reply(&self, node: NodeId, command: u64, result: &Json) -> Check {
        let is_command = |entry: &&Committed| entry.command.as_str().parse() == Ok(command);
        let sums = Vec::from_iter(self.committed.iter().filter(is_command).map(|entry| entry.sum));
        let Some(expected) = sums.first() else {
            let what = format!(
                "n{node} tells a client that {command} succeeded, but no committed entry has that command"
            );
            return Property::Acknowledgment.fails(what);
        };
        if self.stage != Stage::Snapshots || sums.iter().any(|sum| result.value() == *sum) {
            return Ok(());
        }
        let what = format!(
            "n{node} returns {} for the command {command}, but the state after it is {expected}",
            result.value()
        );
        Property::StateMachine.fails(what)
    }
}

impl Committed {
    fn matches(&self, term: Option<u64>, command: &Json) -> bool {
        self.term.zip(term).is_none_or(|(ours, theirs)| ours == theirs) && self.command == *command
    }

    fn is_missing_from(&self, index: u64, report: &Report) -> bool {
        let entry = report.entry(index);
        index > report.snapshot.index
            && entry.is_none_or(|it| !self.matches(Some(it.term), &it.command))
    }
}

/// Formats an entry as the table does.
fn describe(term: Option<u64>, command: &Json) -> String {
    term.map_or_else(|| command.brief(), |term| format!("[{term}:{}]", command.brief()))
}
