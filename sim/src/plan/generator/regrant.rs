//! A lease is revoked and granted again while the leader is about to expire it.
//!
//! ```text
//!   WALs       stalled ............................................. everything is persisted
//!   clients    revoke, put, grant again: all are in the leader's log
//!   leader                     the first lease expires: its expiry entry follows in the log
//!   clients                                             does the second lease still exist?
//! ```
//! The expiry of the first lease must not remove the second. This occurred once in 16,000 random
//! runs. In a variant, the first lease is long and the leader is about to checkpoint it, which must
//! not shorten the second.
//!
//! The requests come from additional clients, so the rest of the plan does not change.

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{Actor, FaultKind, Lease, Op, Put, PutLease, Request, Target, Trigger};

/// How many plans in a million race with an expiry.
const EXPIRY_PPM: u32 = 30_000;
/// How many plans in a million race with a checkpoint.
const CHECKPOINT_PPM: u32 = 20_000;
/// How long the WALs are stalled. A leader checks its leases more often than that.
const STALL_TIME: Micros = 600 * MILLI;

impl PlanBuilder {
    /// Adds the scenario to some plans. No other client uses these leases.
    pub(super) fn regrant(&mut self, ops: &mut Vec<Op>) {
        let rng = KeyedRng::new(self.settings.seed, "regrant");
        if rng.happens(self.density.scale_harmless(EXPIRY_PPM)) {
            self.grant_again(rng, (Lease::Id(400), 1), ops);
        }
        let rng = KeyedRng::new(self.settings.seed, "regrant at a checkpoint");
        if rng.happens(self.density.scale_harmless(CHECKPOINT_PPM)) {
            self.settings.lease_checkpoint_interval = SECOND;
            self.grant_again(rng, (Lease::Id(401), 5), ops);
        }
    }

    /// Grants a lease with this TTL, revokes it a second later, and grants it again.
    fn grant_again(&mut self, rng: KeyedRng, (lease, ttl): (Lease, i64), ops: &mut Vec<Op>) {
        let first = (500 + rng.named("at").below(2000)) * MILLI;
        let again = first + SECOND - 50 * MILLI;
        self.add(
            Trigger::At(again - 10 * MILLI),
            STALL_TIME,
            FaultKind::Stall(Target::All, Actor::Wal),
        );
        let clients = self.settings.clients as u8;
        let (one, other, writer) = (clients, clients + 1, clients + 2);
        self.settings.clients += 3;
        let number = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
        let grant = |ttl| Request::Grant { lease, ttl };
        let put = Put { key: 0, size: Some(8), lease: PutLease::None, prev: false };
        let time_to_live = Request::TimeToLive { lease, keys: false };
        let steps = [
            (one, first, grant(ttl)),
            (one, again - first, Request::Revoke(lease)),
            // Its revision shows which of the two came first.
            (writer, again + 20 * MILLI, Request::Put(put)),
            (other, again + 40 * MILLI, grant(6)),
            (other, 10 * MILLI, time_to_live.clone()),
            (other, 300 * MILLI, time_to_live),
        ];
        ops.extend((number..).zip(steps).map(|(number, (client, think, request))| Op {
            number,
            client,
            think,
            request,
        }));
    }
}
