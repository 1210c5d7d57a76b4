//! The sequential specification of leases, without timing.
//!
//! A put with a lease attaches its key, and a later put or delete detaches it. Revocation or expiry
//! deletes all attached keys in one revision, in key order (LE-6). If there are none, it creates no
//! revision. The ID may then be granted again, as a new lease.

use super::digest;
use super::kv::{MAX_TTL, RejectReason, State};
use crate::history::{
    ByteString, KeyRange, Lease, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};

impl State {
    /// Whether a lease is alive.
    #[must_use]
    pub fn is_alive(&self, lease: Lease) -> bool {
        self.ttl(lease).is_some()
    }

    /// Returns the existing leases, sorted by ID.
    #[must_use]
    pub fn leases(&self) -> Vec<Lease> {
        self.leases.iter().filter_map(|(lease, ttl)| ttl.map(|_| *lease)).collect()
    }

    fn ttl(&self, lease: Lease) -> Option<i64> {
        self.leases.get(&lease).copied().flatten()
    }

    /// Returns the keys attached to a lease, in order.
    #[must_use]
    pub fn attached(&self, lease: Lease) -> Vec<ByteString> {
        let all = self.kvs_at(KeyRange::From(&[]), self.revision());
        let attached = all.into_iter().filter(|kv| kv.lease == Some(lease));
        attached.map(|kv| kv.key.clone()).collect()
    }

    pub(super) fn grant(
        &self,
        request: &LeaseGrantRequest,
    ) -> Result<(Self, LeaseGrantResponse), RejectReason> {
        let LeaseGrantRequest { ttl, .. } = *request;
        if ttl > MAX_TTL {
            return Err(RejectReason::TtlTooLarge);
        }
        let lease = request.lease.or_else(|| self.unused_id()).ok_or(RejectReason::LeaseExists)?;
        let after = self.granted(lease, ttl).ok_or(RejectReason::LeaseExists)?;
        Ok((after, LeaseGrantResponse { revision: self.revision(), lease, ttl }))
    }

    /// Returns the lowest ID that was never granted, because a store does not reuse IDs
    /// automatically (LE-1).
    fn unused_id(&self) -> Option<Lease> {
        (1..).filter_map(Lease::new).find(|lease| self.leases.get(lease).is_none())
    }

    /// Returns the state after granting `lease`, or `None` if it already exists.
    #[must_use]
    pub fn granted(&self, lease: Lease, ttl: i64) -> Option<Self> {
        (!self.is_alive(lease)).then(|| self.with_lease(lease, Some(ttl)))
    }

    fn with_lease(&self, lease: Lease, ttl: Option<i64>) -> Self {
        let token = |ttl: i64| digest::of(&[2, lease.id(), ttl]);
        let mut after = self.clone();
        after.unordered_digest ^= self.ttl(lease).map_or(0, token) ^ ttl.map_or(0, token);
        after.leases.insert_mut(lease, ttl);
        after
    }

    pub(super) fn revoke(
        &self,
        request: &LeaseRevokeRequest,
    ) -> Result<(Self, LeaseRevokeResponse), RejectReason> {
        let after = self.end_lease(request.lease).ok_or(RejectReason::LeaseNotFound)?;
        let revision = after.revision();
        Ok((after, LeaseRevokeResponse { revision }))
    }

    /// Returns the state after `lease` expires or is revoked, or `None` if it does not exist.
    #[must_use]
    pub fn end_lease(&self, lease: Lease) -> Option<Self> {
        self.ttl(lease)?;
        let mut ended = self.with_lease(lease, None);
        self.attached(lease).iter().for_each(|key| ended.change(self.next_revision(), key, None));
        Some(ended)
    }

    pub(super) fn keep_alive(&self, request: &LeaseKeepAliveRequest) -> LeaseKeepAliveResponse {
        let ttl = self.ttl(request.lease).unwrap_or(0);
        LeaseKeepAliveResponse { revision: self.revision(), ttl }
    }

    pub(super) fn time_to_live(&self, request: &LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse {
        let revision = self.revision();
        match self.ttl(request.lease) {
            None => LeaseTimeToLiveResponse { revision, ttl: -1, granted_ttl: 0, keys: vec![] },
            Some(ttl) => {
                let keys = if request.keys { self.attached(request.lease) } else { vec![] };
                LeaseTimeToLiveResponse { revision, ttl, granted_ttl: ttl, keys }
            }
        }
    }

    pub(super) fn lease_leases(&self) -> LeaseLeasesResponse {
        LeaseLeasesResponse { revision: self.revision(), leases: self.leases() }
    }
}
