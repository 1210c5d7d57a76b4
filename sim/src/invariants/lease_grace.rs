//! A new leader gives each lease its remaining TTL plus an election timeout (LE-7), and a
//! checkpoint never affects a later lease with the same ID.
//!
//! A client history rarely shows either mistake, because it takes a leader change at the right
//! moment.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::member::Round;
use quorate_core::store::Fact;
use quorate_core::types::{Index, LeaseId, Seconds, Term};
use quorate_timeline::Subject;

use crate::base::counters::Counter;
use crate::base::subjects;
use crate::base::time::{MILLI, Micros, SECOND, Span};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{AppliedEntry, Check, Checker};
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// A member counts whole ticks, and one may have begun just before its election.
const TICK_SLACK: Micros = 20 * MILLI;

/// The history of leases and leaders.
#[derive(Debug, Default)]
pub(crate) struct LeaseGrace {
    /// The leader of each term, and when it was elected.
    leaders: BTreeMap<Term, (usize, MemberTime)>,
    leases: BTreeMap<LeaseId, Vec<RemainingTtl>>,
    /// The entry that most recently granted each lease.
    grants: BTreeMap<LeaseId, Index>,
}

/// The remaining TTL of a lease according to the log, from a term onward.
#[derive(Clone, Copy, Debug)]
struct RemainingTtl {
    since: Term,
    left: Seconds,
    ttl: Seconds,
}

impl LeaseGrace {
    /// Checks that the checkpoints in a newly applied entry affect only the grants that they were
    /// written for.
    fn check_checkpoints(&mut self, command: &Bytes, facts: &[Fact]) -> Check {
        for fact in facts {
            match *fact {
                Fact::LeaseGranted(id, span) => drop(self.grants.insert(id, span.since)),
                Fact::LeaseRemaining(id, _) => {
                    let written = checkpointed_grant(command, id);
                    if written != self.grants.get(&id).copied() {
                        let what = format!(
                            "a checkpoint for lease {id} as granted by entry {} changes the \
                             lease granted by entry {}; expected no effect",
                            wording::brief(&written.map(|it| it.0)),
                            wording::brief(&self.grants.get(&id).map(|it| it.0))
                        );
                        return Err(Violation::new(Invariant::OwnCheckpoint, what)
                            .about([subjects::lease(id)]));
                    }
                }
                Fact::Restored
                | Fact::LeaseRevoked(_)
                | Fact::LeaseExpired(_)
                | Fact::MemberListed(..)
                | Fact::MemberRemoved(_)
                | Fact::Version(_) => {}
            }
        }
        Ok(())
    }

    /// Checks the expiries in a newly applied entry of `term`. Returns whether it expired a lease
    /// from an earlier term.
    pub(crate) fn check_expiries(
        &mut self,
        cluster: &Cluster,
        term: Term,
        facts: &[Fact],
    ) -> Result<bool, Violation> {
        let mut checked = false;
        for fact in facts {
            match *fact {
                Fact::LeaseGranted(id, span) => {
                    let left = RemainingTtl { since: term, left: span.ttl, ttl: span.ttl };
                    self.leases.insert(id, vec![left]);
                }
                Fact::LeaseRemaining(id, remaining) => {
                    let known = self.leases.entry(id).or_default();
                    if let Some(RemainingTtl { ttl, .. }) = known.last().copied() {
                        known.push(RemainingTtl {
                            since: term,
                            left: remaining.unwrap_or(ttl),
                            ttl,
                        });
                    }
                }
                Fact::LeaseRevoked(id) => drop(self.leases.remove(&id)),
                Fact::LeaseExpired(id) => {
                    let known = self.leases.remove(&id).unwrap_or_default();
                    let before = known.iter().rfind(|it| it.since < term);
                    let (Some(before), Some(&(leader, elected))) =
                        (before, self.leaders.get(&term))
                    else {
                        continue;
                    };
                    let led = cluster.time_of(leader).elapsed_since(elected);
                    let due = cluster.plan.settings.election_timeout
                        + before.left.0.unsigned_abs() * SECOND;
                    checked = true;
                    if led + TICK_SLACK < due {
                        let what = format!(
                            "{} expires lease {id} only {} after its election in term {term}; \
                             expected at least {}, the remaining TTL plus an election timeout",
                            Name(leader),
                            Span(led),
                            Span(due)
                        );
                        return Err(Violation::new(Invariant::LeaseGrace, what)
                            .about([subjects::lease(id), Subject::Member(leader)]));
                    }
                }
                Fact::Restored
                | Fact::MemberListed(..)
                | Fact::MemberRemoved(_)
                | Fact::Version(_) => {}
            }
        }
        Ok(checked)
    }
}

impl Checker for LeaseGrace {
    fn on_outputs(&mut self, cluster: &Cluster, member: usize, turn: &Turn, _: &Round) -> Check {
        if turn.was_elected() {
            self.leaders.entry(turn.after.term).or_insert((member, cluster.time_of(member)));
        }
        Ok(())
    }

    fn on_first_apply(&mut self, cluster: &Cluster, _: usize, applied: &AppliedEntry) -> Check {
        let AppliedEntry { entry, effects, .. } = *applied;
        self.check_checkpoints(&entry.command, &effects.facts)?;
        check_min_ttl(cluster, &effects.facts)?;
        let checked = self.check_expiries(cluster, entry.term, &effects.facts)?;
        cluster.out.tally(Counter::LeaseGraces, u64::from(checked));
        Ok(())
    }
}

/// Checks that no TTL is so short that the lease could expire before a new leader can renew it
/// (LE-2).
fn check_min_ttl(cluster: &Cluster, facts: &[Fact]) -> Check {
    let settings = &cluster.plan.settings;
    let min_ttl = (3 * settings.election_timeout).div_ceil(2 * SECOND).cast_signed();
    let granted = facts.iter().find_map(|fact| match fact {
        Fact::LeaseGranted(id, span) if span.ttl.0 < min_ttl => Some((id, span.ttl)),
        _ => None,
    });
    let Some((id, ttl)) = granted else { return Ok(()) };
    let what = format!("lease {id} is granted for {ttl}; the minimum is {min_ttl} s");
    Err(Violation::new(Invariant::LeaseGrace, what).about([subjects::lease(*id)]))
}

/// Returns the index of the grant that a command's checkpoint for this lease refers to.
fn checkpointed_grant(command: &Bytes, id: LeaseId) -> Option<Index> {
    let Some(Action::LeaseCheckpoint(checkpoint)) = Command::decode(command.clone()).ok()?.action
    else {
        return None;
    };
    let lease = checkpoint.leases.iter().find(|lease| lease.id == id.0)?;
    Some(Index(lease.since))
}

#[cfg(test)]
mod tests {
    use quorate_core::api::wire::{LeaseCheckpoint, LeaseRemaining};
    use quorate_core::store::Span;

    use super::*;

    #[test]
    fn detects_checkpoint_applied_to_a_regranted_lease() {
        let id = LeaseId(7);
        let grant = |since| {
            let span = Span { since: Index(since), ttl: Seconds(9), remaining: None };
            Fact::LeaseGranted(id, span)
        };
        let lease = LeaseRemaining { id: id.0, since: 5, remaining: Some(3) };
        let action = Some(Action::LeaseCheckpoint(LeaseCheckpoint { leases: vec![lease] }));
        let command = Command { action, ..Command::default() }.encode_to_vec().into();
        let facts = [Fact::LeaseRemaining(id, Some(Seconds(3)))];
        let mut checker = LeaseGrace::default();
        for (since, is_valid) in [(5, true), (6, false)] {
            assert_eq!(checker.check_checkpoints(&Bytes::new(), &[grant(since)]), Ok(()));
            assert_eq!(checker.check_checkpoints(&command, &facts).is_ok(), is_valid);
        }
        assert_eq!(checker.check_checkpoints(&command, &[]), Ok(()), "it has no effect");
    }
}
