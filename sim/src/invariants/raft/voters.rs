//! Tracks the voter configurations in the entries that members write.
//!
//! ```text
//!   index@term of an entry --> the configuration in it       newest one that a member's log holds
//! ```

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::quorum::Configuration;
use quorate_core::raft::Entry;
use quorate_core::types::{Index, LogId, NodeId, Term};
use quorate_core::wal::Write;

use super::{Check, Committed, MemberModel, Turn};
use crate::base::spec;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;

/// All configurations that were ever written.
#[derive(Debug, Default)]
pub(crate) struct Voters {
    written: BTreeMap<(Index, Term), Configuration>,
    /// The last one that was committed.
    committed: Configuration,
    /// How many were committed.
    pub changes: u64,
}

impl Voters {
    /// Records a written entry. Returns its configuration, if it has one and was not seen before.
    pub(crate) fn record(&mut self, entry: &Entry) -> Option<&Configuration> {
        let LogId { index, term } = entry.id();
        if self.written.contains_key(&(index, term)) {
            return None;
        }
        let configuration = Configuration::in_command(&entry.command)?;
        Some(self.written.entry((index, term)).or_insert(configuration))
    }

    /// Returns the latest configuration in a member's log.
    pub(crate) fn in_force(&self, member: &MemberModel, committed: &[Committed]) -> &Configuration {
        self.in_force_at(member, committed, Index(u64::MAX))
    }

    /// Like `in_force`, but ignores entries after `last`.
    pub(crate) fn in_force_at(
        &self,
        member: &MemberModel,
        committed: &[Committed],
        last: Index,
    ) -> &Configuration {
        let newest = self.newest(member, committed, last);
        newest.map_or(&self.committed, |(_, configuration)| configuration)
    }

    /// Whether a member knows that the configuration in its log is committed.
    pub(crate) fn knows_committed(
        &self,
        member: &MemberModel,
        committed: &[Committed],
        commit: Index,
    ) -> bool {
        self.newest(member, committed, Index(u64::MAX))
            .is_none_or(|((index, _), _)| *index <= commit)
    }

    fn newest(
        &self,
        member: &MemberModel,
        committed: &[Committed],
        last: Index,
    ) -> Option<(&(Index, Term), &Configuration)> {
        let log = &member.requested;
        let holds = |(index, term): &(Index, Term)| {
            if *index > log.base.index {
                return log.term_at(*index) == Some(*term);
            }
            let known = committed.get(index.0 as usize - 1);
            known.is_some_and(|known| known.digest.term == *term)
        };
        self.written.range(..=(last, Term(u64::MAX))).rev().find(|(id, _)| holds(id))
    }

    /// Returns the voter sets of the last committed configuration, and of all that may still be
    /// committed.
    pub(crate) fn sets(&self, committed: Index) -> impl Iterator<Item = &BTreeSet<NodeId>> {
        let open = self.written.range((committed.next(), Term(0))..).map(|(_, next)| next);
        let sets = open.chain([&self.committed]).flat_map(|each| [&each.voters, &each.outgoing]);
        sets.filter(|set| !set.is_empty())
    }

    /// The configuration that was committed last.
    pub(crate) fn last_committed(&self) -> &Configuration {
        &self.committed
    }

    /// Whether the last committed configuration has a single voter.
    pub(crate) fn has_one_voter(&self) -> bool {
        self.committed.all().count() == 1
    }

    /// Records a committed entry. If it changes the configuration, every old quorum must intersect
    /// every new one.
    pub(crate) fn commit(&mut self, index: Index, term: Term) -> Check {
        let Some(next) = self.written.get(&(index, term)) else { return Ok(()) };
        let before = std::mem::replace(&mut self.committed, next.clone());
        self.changes += 1;
        if before == Configuration::default() || quorums_overlap(&before, next) {
            return Ok(());
        }
        let what = format!(
            "the membership changes from {} to {}; expected all their quorums to overlap",
            wording::voters(&before),
            wording::voters(next)
        );
        Violation::of(Invariant::Membership, what)
    }
}

/// Checks that a leader never appends a configuration in which it is not a voter. It must transfer
/// leadership first.
pub(crate) fn check_leader_stays_voter(member: usize, write: &Write, turn: &Turn) -> Check {
    let id = NodeId(member as u64 + 1);
    let own = write.entries.iter().filter(|entry| turn.led() && entry.term == turn.after.term);
    match own
        .filter_map(|it| Configuration::in_command(&it.command))
        .find(|it| !spec::is_voter(it, id))
    {
        Some(next) => Violation::of(
            Invariant::Membership,
            format!(
                "leader n{id} appends a change to {}; expected it to transfer leadership before \
                 its removal",
                wording::voters(&next)
            ),
        ),
        None => Ok(()),
    }
}

/// Whether every quorum of one configuration intersects every quorum of the other.
pub(crate) fn quorums_overlap(one: &Configuration, other: &Configuration) -> bool {
    let all: Vec<NodeId> = one.all().chain(other.all()).collect();
    let max_id = all.iter().map(|node| node.0).max().unwrap_or(0);
    (0_u32..1 << max_id).all(|set| {
        let inside = |node: NodeId| set & 1 << (node.0 - 1) != 0;
        !(spec::is_quorum(one, inside) && spec::is_quorum(other, |node| !inside(node)))
    })
}
