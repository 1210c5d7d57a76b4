//! Lease requests: a few short leases, some of which are renewed for a while.
//!
//! A run is long enough for several of them to expire. The renewals that matter come shortly before
//! the expiry.

use super::Requests;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::generator::profile::Profile;
use crate::plan::{Lease, Request};

/// The leases that clients share. Any nonzero number is a valid ID.
const SHARED_LEASES: [Lease; 5] =
    [Lease::Id(1), Lease::Id(2), Lease::Id(-3), Lease::Own, Lease::Own];
/// Each client has a private lease ID, counted from this one.
const FIRST_PRIVATE_ID: i64 = 100;
/// The possible TTLs, in seconds.
const TTLS: [i64; 7] = [1, 1, 1, 2, 2, 4, 6];

impl Requests<'_> {
    /// Generates a lease request.
    pub(super) fn lease_request(&mut self) -> Request {
        let lease = self.lease();
        // If a run is mostly about leases, fewer of them are revoked, so that some expire.
        let rare = self.profile == Profile::Leases && self.draws.chance(75);
        match self.draws.below(20) {
            14..17 if rare => Request::Grant { lease, ttl: self.draws.pick(&TTLS) },
            0..6 => Request::Grant { lease, ttl: self.draws.pick(&TTLS) },
            6..11 => {
                let every = self.draws.span(100 * MILLI, 1100 * MILLI);
                Request::Keep { lease, every, times: self.draws.between(2, 12) as u32 }
            }
            11..14 => Request::KeepAlive(lease),
            14..17 => Request::Revoke(lease),
            17..19 => Request::TimeToLive { lease, keys: self.draws.chance(50) },
            _ => Request::Leases,
        }
    }

    /// Returns the requests that follow `request`, each with its preceding pause. A revoked lease
    /// may be granted again immediately, so that late messages about the old grant meet the new
    /// one. A lease may also be left until it is about to expire, and then be revoked and granted
    /// again.
    pub(super) fn follow_up(&mut self, client: u8, request: &Request) -> Vec<(Micros, Request)> {
        if let Request::Revoke(lease) = *request
            && self.draws.chance(60)
        {
            return vec![(MILLI, Request::Grant { lease, ttl: self.draws.pick(&TTLS) })];
        }
        if matches!(request, Request::TimeToLive { .. }) && self.profile == Profile::Leases {
            let lease = Lease::Id(FIRST_PRIVATE_ID + i64::from(client));
            return vec![
                (MILLI, Request::Grant { lease, ttl: 1 }),
                (SECOND + self.draws.span(0, 600 * MILLI), Request::Revoke(lease)),
                (MILLI, Request::Grant { lease, ttl: 6 }),
            ];
        }
        Vec::new()
    }

    /// Picks one of the shared leases.
    pub(super) fn lease(&mut self) -> Lease {
        if self.profile == Profile::Leases {
            self.draws.pick(&SHARED_LEASES[..2])
        } else {
            self.draws.pick(&SHARED_LEASES)
        }
    }
}
