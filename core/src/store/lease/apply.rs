//! Applies lease entries to the store.
//!
//! ```text
//!   entry       proposed by                 effect
//!   grant       a client                    a new lease, or LeaseExists
//!   revoke      a client                    deletes the lease and its keys, or LeaseNotFound
//!   end         the leader (LE-4)           the same, or nothing if that lease is already gone
//!   checkpoint  the leader (LE-14)          sets the remaining TTL of some leases
//! ```
//!
//! Removing a lease deletes its keys in one main revision, in key order (LE-6). If it has no keys,
//! the revision does not change. The ID and TTL are chosen before the proposal (`request.rs`).

use core::task::{Poll, ready};

use super::{Leases, Span};
use crate::api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse,
};
use crate::api::wire::{LeaseCheckpoint, LeaseEnd, LeaseRemaining};
use crate::api::{RequestError, Response};
use crate::store::effects::{Fact, Outcome, Recorder};
use crate::store::rows::Row;
use crate::store::write::{Context, DeleteBatch, Writer};
use crate::types::{Index, LeaseId, Seconds};

impl Leases {
    /// Applies the grant in the entry at index `at`.
    pub(in crate::store) fn lease_grant(
        &mut self,
        grant: &LeaseGrantRequest,
        at: Index,
        out: &mut Recorder<'_>,
    ) -> Outcome {
        let (id, ttl) = (LeaseId(grant.id), Seconds(grant.ttl));
        assert!(id.0 != 0 && ttl >= Seconds(1), "both are chosen before the proposal");
        if self.exists(id) {
            return Err(RequestError::LeaseExists);
        }
        let span = Span { since: at, ttl, remaining: None };
        self.grant(id, span);
        out.effects.rows.push(span.row(id));
        out.effects.facts.push(Fact::LeaseGranted(id, span));
        let (header, id, ttl) = (out.header(), grant.id, grant.ttl);
        Ok(Response::LeaseGrant(LeaseGrantResponse { header, id, ttl, ..Default::default() }))
    }

    pub(in crate::store) fn lease_checkpoint(
        &mut self,
        checkpoint: &LeaseCheckpoint,
        out: &mut Recorder<'_>,
    ) -> Response {
        for lease in &checkpoint.leases {
            self.apply_remaining(lease, out);
        }
        Response::Done
    }

    fn apply_remaining(&mut self, lease: &LeaseRemaining, out: &mut Recorder<'_>) {
        let id = LeaseId(lease.id);
        let target = self.span(id).filter(|span| span.since == Index(lease.since));
        let Some(before) = target else { return };
        let remaining = lease.remaining.map(Seconds);
        self.set_remaining(id, remaining);
        out.tally.remove_row(&before.row(id));
        out.effects.rows.push(Span { remaining, ..before }.row(id));
        out.effects.facts.push(Fact::LeaseRemaining(id, remaining));
    }
}

impl Writer<'_> {
    pub(in crate::store) fn lease_revoke(
        &mut self,
        revoke: LeaseRevokeRequest,
        cx: &mut Context<'_>,
    ) -> Poll<Outcome> {
        let id = LeaseId(revoke.id);
        let Some(span) = self.leases.span(id) else {
            return Poll::Ready(Err(RequestError::LeaseNotFound));
        };
        ready!(self.remove_lease(id, span, cx));
        cx.effects.facts.push(Fact::LeaseRevoked(id));
        Poll::Ready(Ok(Response::LeaseRevoke(LeaseRevokeResponse { header: self.write_header() })))
    }

    /// Applies an expiry. Does nothing if that lease is already gone, even if its ID was reused.
    pub(in crate::store) fn lease_expire(
        &mut self,
        end: LeaseEnd,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let id = LeaseId(end.id);
        let target = self.leases.span(id).filter(|span| span.since == Index(end.since));
        if let Some(span) = target {
            ready!(self.remove_lease(id, span, cx));
            cx.effects.facts.push(Fact::LeaseExpired(id));
        }
        Poll::Ready(())
    }

    fn remove_lease(&mut self, id: LeaseId, span: Span, cx: &mut Context<'_>) -> Poll<()> {
        cx.effects.reserve(self.leases.remaining_count(id));
        while self.leases.remaining_count(id) > 0 {
            ready!(cx.has_budget());
            let live = |key| self.space.get(key).expect("an attached key exists");
            let victims = DeleteBatch::of(self.leases.remaining_keys(id).map(live), cx);
            self.delete_all(&victims, None, cx);
        }
        self.leases.revoke(id);
        let row = span.row(id);
        self.tally.remove_row(&row);
        cx.effects.rows.push(Row { key: row.key, value: None });
        Poll::Ready(())
    }
}
