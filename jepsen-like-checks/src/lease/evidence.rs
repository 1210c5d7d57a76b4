//! Collects what a history proves about each lease.
//!
//! ```text
//! acknowledged   successful grants and renewals, which restarted the TTL
//! attempts       grants and renewals that were not rejected, which may have restarted the TTL
//! removals       the lease had been removed when the operation returned
//! alive          the lease existed at some point during the operation
//! reads          an attached key was read or written
//! ```

use std::cmp::max_by_key;
use std::collections::BTreeMap;

use crate::history::{
    Exchange, History, Lease, LeaseEnd, Micros, Operation, Outcome, Request, Response, Revision,
};
use crate::linearizable::Witness;
use crate::model::kv::RejectReason;

/// An operation or recorded expiration that reveals something about a lease.
pub(super) struct Statement<'h> {
    source: Source<'h>,
    pub(super) invoked: Micros,
    pub(super) returned: Option<Micros>,
    /// The granted or renewed TTL in seconds, or 0 for other statements.
    pub(super) ttl: i64,
    pub(super) renewal: bool,
    /// Whether this is a successful revocation.
    pub(super) revoke: bool,
    /// The revision at which a grant or revocation was applied, which orders them.
    applied: Option<Revision>,
}

/// The record that the statement is from.
enum Source<'h> {
    Operation(&'h Operation),
    RecordedEnd(&'h LeaseEnd),
}

impl Statement<'_> {
    pub(super) fn witness(&self) -> Witness {
        match self.source {
            Source::Operation(operation) => Witness::from(operation),
            Source::RecordedEnd(end) => Witness::from(end),
        }
    }

    /// Whether it returned before another was invoked.
    pub(super) fn ended_before(&self, other: &Self) -> bool {
        self.returned.is_some_and(|returned| returned < other.invoked)
    }

    /// Whether it may have taken effect after one statement and before another.
    pub(super) fn may_be_between(&self, one: &Self, other: &Self) -> bool {
        !self.took_effect_before(one) && !other.took_effect_before(self)
    }

    fn took_effect_before(&self, other: &Self) -> bool {
        let applied = self.applied.zip(other.applied);
        self.ended_before(other) || applied.is_some_and(|(own, other)| own < other)
    }
}

/// An index that finds the latest-invoked statement among those that returned before a given one.
pub(super) struct LatestBefore<'s, 'h>(Vec<(Micros, &'s Statement<'h>)>);

impl<'s, 'h> LatestBefore<'s, 'h> {
    pub(super) fn of(statements: &'s [Statement<'h>]) -> Self {
        let ended = statements.iter().filter_map(|it| Some((it.returned?, it)));
        let mut ended: Vec<_> = ended.collect();
        ended.sort_by_key(|(returned, _)| *returned);
        for next in 1..ended.len() {
            ended[next].1 = max_by_key(ended[next - 1].1, ended[next].1, |it| it.invoked);
        }
        Self(ended)
    }

    pub(super) fn before(&self, other: &Statement<'_>) -> Option<&'s Statement<'h>> {
        let ended = self.0.partition_point(|(returned, _)| *returned < other.invoked);
        self.0[..ended].last().map(|(_, latest)| *latest)
    }
}

/// Statements sorted by invocation time.
pub(super) struct ByInvocation<'s, 'h>(Vec<&'s Statement<'h>>);

impl<'s, 'h> ByInvocation<'s, 'h> {
    pub(super) fn of(statements: impl IntoIterator<Item = &'s Statement<'h>>) -> Self {
        let mut all: Vec<_> = statements.into_iter().collect();
        all.sort_by_key(|it| it.invoked);
        Self(all)
    }

    /// Returns the statements that were invoked before `other` returned, latest first.
    pub(super) fn before_end_of(
        &self,
        other: &Statement<'_>,
    ) -> impl Iterator<Item = &'s Statement<'h>> {
        self.0[..self.0.partition_point(|it| !other.ended_before(it))].iter().rev().copied()
    }

    /// Whether one of them may have taken effect after one statement and before another.
    pub(super) fn any_between(&self, one: &Statement<'_>, other: &Statement<'_>) -> bool {
        self.before_end_of(other).any(|it| it.may_be_between(one, other))
    }
}

/// The last-returning grant or renewal so far. The TTL restarted no later than its response.
#[derive(Clone, Copy)]
pub(super) struct Restart<'s, 'h> {
    pub(super) last: &'s Statement<'h>,
    /// The longest time to live that may be in force.
    pub(super) ttl: i64,
}

/// The `Restart` in effect after each attempt, sorted by invocation time.
pub(super) struct Restarts<'s, 'h>(Vec<(Micros, Restart<'s, 'h>)>);

impl<'s, 'h> Restarts<'s, 'h> {
    pub(super) fn of(attempts: &'s [Statement<'h>]) -> Self {
        let mut all: Vec<_> =
            attempts.iter().map(|last| (last.invoked, Restart { last, ttl: last.ttl })).collect();
        all.sort_by_key(|(invoked, _)| *invoked);
        for next in 1..all.len() {
            let (before, own) = (all[next - 1].1, &mut all[next].1);
            if !before.last.ended_before(own.last) {
                let by_end = |it: &&Statement<'_>| (it.returned.is_none(), it.returned);
                own.last = max_by_key(before.last, own.last, by_end);
                own.ttl = own.ttl.max(before.ttl);
            }
        }
        Self(all)
    }

    /// Returns the restart that results from the attempts invoked before `at`.
    pub(super) fn before(&self, at: Micros) -> Option<Restart<'s, 'h>> {
        let invoked = self.0.partition_point(|(invoked, _)| *invoked < at);
        self.0[..invoked].last().map(|(_, restart)| *restart)
    }
}

/// All statements about one lease, each list in the order of the history.
#[derive(Default)]
pub(super) struct Evidence<'h> {
    pub(super) acknowledged: Vec<Statement<'h>>,
    pub(super) grants: Vec<Statement<'h>>,
    pub(super) attempts: Vec<Statement<'h>>,
    pub(super) revokes: Vec<Statement<'h>>,
    pub(super) removals: Vec<Statement<'h>>,
    pub(super) alive: Vec<Statement<'h>>,
    pub(super) reads: Vec<Statement<'h>>,
}

/// Collects the evidence for every lease that appears in a grant.
pub(super) fn of_leases(history: &History) -> BTreeMap<Lease, Evidence<'_>> {
    let mut all: BTreeMap<Lease, Evidence<'_>> = BTreeMap::new();
    for operation in history.operations() {
        if let Request::LeaseGrant(_) = operation.request {
            add_grant(&mut all, operation);
        }
    }
    for operation in history.operations() {
        let lease = named_lease(&operation.request);
        if let Some(evidence) = lease.and_then(|lease| all.get_mut(&lease)) {
            evidence.add(operation);
        }
        add_attached(&mut all, operation);
    }
    for (lease, read) in super::vanished::reads(history) {
        // If the ID was granted more than once, any of those leases may have deleted the key.
        if let Some(evidence) = all.get_mut(&lease).filter(|evidence| evidence.grants.len() == 1) {
            evidence.removals.push(statement(read, 0));
        }
    }
    for end in history.lease_ends() {
        if let Some(evidence) = all.get_mut(&end.lease) {
            let at = end.at;
            evidence.removals.push(Statement {
                source: Source::RecordedEnd(end),
                invoked: at,
                returned: Some(at),
                ttl: 0,
                renewal: false,
                revoke: false,
                applied: None,
            });
        }
    }
    all
}

fn add_grant<'h>(all: &mut BTreeMap<Lease, Evidence<'h>>, operation: &'h Operation) {
    let Request::LeaseGrant(request) = &operation.request else { return };
    let (lease, ttl) = match (&operation.outcome, operation.response()) {
        (_, Some(Response::LeaseGrant(response))) => (Some(response.lease), response.ttl),
        (Outcome::Unknown { .. }, _) => (request.lease, request.ttl),
        (Outcome::Ok { .. } | Outcome::Rejected { .. }, _) => (None, 0),
    };
    let Some(lease) = lease else { return };
    let evidence = all.entry(lease).or_default();
    evidence.grants.push(statement(operation, ttl));
    evidence.attempts.push(statement(operation, ttl));
    if operation.response().is_some() {
        evidence.acknowledged.push(statement(operation, ttl));
    }
}

fn statement(operation: &Operation, ttl: i64) -> Statement<'_> {
    let applied = match operation.response() {
        Some(Response::LeaseGrant(response)) => Some(response.revision),
        Some(Response::LeaseRevoke(response)) => Some(response.revision),
        Some(_) | None => None,
    };
    Statement {
        applied,
        source: Source::Operation(operation),
        invoked: operation.invoked,
        returned: operation.returned(),
        ttl,
        renewal: matches!(operation.request, Request::LeaseKeepAlive(_)),
        revoke: matches!(operation.response(), Some(Response::LeaseRevoke(_))),
    }
}

/// Returns the lease that a request refers to, if there is exactly one.
fn named_lease(request: &Request) -> Option<Lease> {
    match request {
        Request::Put(_) | Request::Txn(_) => {
            let mut named = request.puts().filter_map(|put| put.lease);
            named.next().filter(|first| named.all(|other| other == *first))
        }
        Request::LeaseRevoke(revoke) => Some(revoke.lease),
        Request::LeaseKeepAlive(keep) => Some(keep.lease),
        Request::LeaseTimeToLive(left) => Some(left.lease),
        Request::LeaseGrant(grant) => grant.lease,
        Request::Range(_)
        | Request::DeleteRange(_)
        | Request::Compact(_)
        | Request::LeaseLeases(_) => None,
    }
}

impl<'h> Evidence<'h> {
    fn add(&mut self, operation: &'h Operation) {
        match &operation.outcome {
            Outcome::Ok { .. } => self.add_successful(operation),
            Outcome::Rejected { rejection, .. } => match RejectReason::of(&rejection.message) {
                Some(RejectReason::LeaseExists) => self.alive.push(statement(operation, 0)),
                Some(RejectReason::LeaseNotFound) => self.removals.push(statement(operation, 0)),
                Some(_) | None => {}
            },
            Outcome::Unknown { .. } => match &operation.request {
                Request::LeaseKeepAlive(_) => self.attempts.push(statement(operation, 0)),
                Request::LeaseRevoke(_) => self.revokes.push(statement(operation, 0)),
                Request::Put(_)
                | Request::Range(_)
                | Request::DeleteRange(_)
                | Request::Txn(_)
                | Request::Compact(_)
                | Request::LeaseGrant(_)
                | Request::LeaseTimeToLive(_)
                | Request::LeaseLeases(_) => {}
            },
        }
    }

    fn add_successful(&mut self, operation: &'h Operation) {
        let Some(exchange) = operation.exchange() else { return };
        match exchange {
            Exchange::LeaseKeepAlive(_, response) if response.ttl > 0 => {
                self.acknowledged.push(statement(operation, response.ttl));
                self.attempts.push(statement(operation, response.ttl));
                self.alive.push(statement(operation, response.ttl));
            }
            Exchange::LeaseKeepAlive(..) => self.removals.push(statement(operation, 0)),
            Exchange::LeaseTimeToLive(_, response) if response.is_gone() => {
                self.removals.push(statement(operation, 0));
            }
            Exchange::LeaseTimeToLive(..) => self.alive.push(statement(operation, 0)),
            Exchange::LeaseRevoke(..) => {
                self.revokes.push(statement(operation, 0));
                self.removals.push(statement(operation, 0));
                self.alive.push(statement(operation, 0));
            }
            Exchange::Put(..)
            | Exchange::Range(..)
            | Exchange::DeleteRange(..)
            | Exchange::Txn(..)
            | Exchange::Compact(..)
            | Exchange::LeaseGrant(..)
            | Exchange::LeaseLeases(..) => {}
        }
    }
}

/// Records the leases that have attached keys, according to a put or a linearizable read of the
/// current revision.
fn add_attached<'h>(all: &mut BTreeMap<Lease, Evidence<'h>>, operation: &'h Operation) {
    let shown =
        operation.current_reads().flat_map(|(_, response)| &response.kvs).map(|kv| kv.lease);
    let put = operation.parts().map(|part| {
        let Exchange::Put(request, _) = part else { return None };
        request.lease
    });
    let mut leases: Vec<Lease> = shown.chain(put).flatten().collect();
    leases.sort_unstable();
    leases.dedup();
    for lease in leases {
        if let Some(evidence) = all.get_mut(&lease) {
            evidence.reads.push(statement(operation, 0));
            evidence.alive.push(statement(operation, 0));
        }
    }
}
