//! Users whose permissions change while they write and watch.
//!
//! ```text
//!   administrator   creates users, roles and permissions; enables auth; then keeps changing them
//!   other clients   their usual requests; they also reauthenticate occasionally, and send
//!                   requests that only some of them are permitted
//! ```
//!
//! `Give` and `Take` grant and revoke a role, `Allow` and `Forbid` grant and revoke a permission,
//! and `Check` enables or disables auth.

use quorate_core::random::Random;

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros};
use crate::plan::{
    Access, Aspect, Compare, Delete, Keys, Lease, Name, Op, Operand, Put, PutLease, Relation,
    Request, RevisionRef, Stream, Txn, TxnOp, UserChange as Change, Watch,
};

/// How many plans in a million have users.
const SHARE_PPM: u32 = 120_000;
/// The initial permissions of the roles, starting with `r0`. The last has a gap between its keys.
const ROLES: [(Access, &[Keys]); 4] = [
    (Access::Both, &[Keys::From(0)]),
    (Access::Write, &[Keys::From(0)]),
    (Access::Read, &[Keys::From(0)]),
    (Access::Both, &[Keys::One(0), Keys::One(2)]),
];
/// How many plans per million with users have leases that the users share.
const SHARED_LEASES_PPM: u32 = 400_000;
/// The ID of the first shared lease.
const FIRST_SHARED_LEASE: i64 = 500;
/// The stream of the watches that are added here.
const STREAM: Stream = Stream(9);
/// The number of keys that permissions refer to. Clients rarely use higher ones.
const KEYS: u64 = 6;

/// Generates a plan's changes to users and roles.
struct Administrator {
    random: Random,
    users: u8,
    steps: Vec<(Micros, Change)>,
}

impl PlanBuilder {
    /// Adds users to some plans.
    pub(super) fn users(&mut self, ops: &mut Vec<Op>) {
        let rng = KeyedRng::new(self.settings.seed, "users");
        if !rng.happens(self.density.scale(SHARE_PPM)) {
            return;
        }
        let (administrator, users) = (self.settings.clients as u8, self.settings.clients as u8);
        self.settings.clients += 1;
        // Retry, because auth would never be enabled if one of the first changes were lost.
        (self.settings.auth, self.settings.token_probes, self.settings.retry_auth_changes) =
            (true, true, true);
        let random = Random::new(rng.named("changes").number());
        let mut changes = Administrator { random, users, steps: Vec::new() };
        changes.set_up(MILLI);
        let mut left = self.settings.duration;
        while let Some(rest) = left.checked_sub(200 * MILLI) {
            let pause = changes.random.below(300) * MILLI;
            left = rest.saturating_sub(pause);
            changes.change(pause);
            changes.add_invalid_changes(rng.named("in vain").of(left));
        }
        let first = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
        let number = first + more_requests(ops, first, rng.named("more"));
        ops.extend((number..).zip(changes.steps).map(|(number, (think, change))| Op {
            number,
            client: administrator,
            think,
            request: Request::Users(change),
        }));
        if rng.named("leases").happens(SHARED_LEASES_PPM) {
            share_leases(ops, rng.named("leases"));
        }
    }
}

/// Makes clients attach keys to shared leases, renew and revoke those leases, and list their keys
/// (LE-15).
fn share_leases(ops: &mut Vec<Op>, rng: KeyedRng) {
    let mut numbers = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1..;
    let mut all = Vec::with_capacity(2 * ops.len());
    for op in ops.drain(..) {
        let rng = rng.of(u64::from(op.number));
        let lease = Lease::Id(FIRST_SHARED_LEASE + rng.named("lease").below(2).cast_signed());
        let key = rng.named("key").below(KEYS) as u8;
        let request = match rng.named("what").below(24) {
            0 | 1 => Some(Request::Grant { lease, ttl: 4 }),
            2..6 => {
                let lease = PutLease::Attach(lease);
                Some(Request::Put(Put { key, size: Some(8), lease, prev: false }))
            }
            6 => Some(Request::Revoke(lease)),
            7 => Some(Request::KeepAlive(lease)),
            8 => Some(Request::TimeToLive { lease, keys: true }),
            _ => None,
        };
        let is_regular = !matches!(op.request, Request::Users(_));
        if let Some((request, number)) = request.filter(|_| is_regular).zip(numbers.next()) {
            all.push(Op { number, client: op.client, think: MILLI, request });
        }
        all.push(op);
    }
    *ops = all;
}

/// Inserts authentications, and requests that some users are not permitted. Returns the number of
/// added operations.
fn more_requests(ops: &mut Vec<Op>, first: u32, rng: KeyedRng) -> u32 {
    let mut number = first;
    let mut all = Vec::with_capacity(2 * ops.len());
    for op in ops.drain(..) {
        let rng = rng.of(u64::from(op.number));
        let request = match rng.below(12) {
            0 | 1 => Some(Request::LogIn),
            2..5 => Some(indirect_access(rng)),
            _ => None,
        };
        if let Some(request) = request {
            all.push(Op { number, client: op.client, think: MILLI, request });
            number += 1;
        }
        all.push(op);
    }
    *ops = all;
    number - first
}

/// Generates an indirect access that may be forbidden: a watch of many keys, or a write inside a
/// possibly nested transaction.
fn indirect_access(rng: KeyedRng) -> Request {
    let key = rng.named("key").below(KEYS) as u8;
    if rng.named("watch").below(4) == 0 {
        return Request::Watch(Watch {
            stream: STREAM,
            keys: Keys::From(key),
            from: Some(RevisionRef::Back(0)),
            id: None,
            without: None,
            prev: false,
            fragment: false,
            progress: false,
        });
    }
    let prev = rng.named("prev").below(2) == 0;
    let inside = match rng.named("what").below(3) {
        0 => TxnOp::Delete(Delete { keys: Keys::One(key), prev }),
        _ => TxnOp::Put(Put { key, size: Some(8), lease: PutLease::None, prev }),
    };
    let single_op_txn = |operation| Txn { success: vec![operation], ..Txn::default() };
    Request::Txn(match rng.named("how").below(3) {
        0 => single_op_txn(inside),
        1 => single_op_txn(TxnOp::Txn(single_op_txn(inside))),
        _ => {
            let (aspect, relation) = (Aspect::Version, Relation::NotEqual);
            let (keys, operand) = (Keys::One(key), Operand::Number(-1));
            Txn {
                compares: vec![Compare { aspect, keys, relation, operand }],
                ..single_op_txn(inside)
            }
        }
    })
}

impl Administrator {
    /// Creates the users and roles, and enables auth.
    fn set_up(&mut self, pause: Micros) {
        let mut pause = pause;
        let mut add = |change| {
            self.steps.push((std::mem::replace(&mut pause, MILLI), change));
        };
        add(Change::AddUser(Name::Root));
        add(Change::Give(Name::Root, Name::Root));
        for (role, (access, ranges)) in (0..).zip(ROLES) {
            add(Change::AddRole(Name::Number(role)));
            for keys in ranges {
                add(Change::Allow(Name::Number(role), access, *keys));
            }
        }
        for user in 0..self.users {
            add(Change::AddUser(Name::Number(user)));
            add(Change::Give(Name::Number(user), Name::Number(user % ROLES.len() as u8)));
        }
        add(Change::Check(true));
    }

    fn change(&mut self, pause: Micros) {
        let (user, role) = (self.user(), self.role());
        let changes = match self.random.below(20) {
            0..6 => vec![self.allow()],
            6..10 => vec![Change::Forbid(role, self.keys())],
            // This permission was granted initially.
            10 => vec![Change::Forbid(Name::Number(0), Keys::From(0))],
            11 => vec![Change::Allow(Name::Number(0), Access::Both, Keys::From(0))],
            12..14 => vec![Change::Give(user, role)],
            14..16 => vec![Change::Take(user, role)],
            16 => vec![Change::NewPassword(user)],
            17 => vec![Change::DeleteUser(user), Change::AddUser(user), Change::Give(user, role)],
            18 => vec![Change::DeleteRole(role), Change::AddRole(role)],
            _ => vec![Change::Check(false), Change::Check(true)],
        };
        for (index, change) in changes.into_iter().enumerate() {
            self.steps.push((if index == 0 { 200 * MILLI + pause } else { MILLI }, change));
        }
    }

    /// Occasionally adds changes that are usually rejected or have no effect.
    fn add_invalid_changes(&mut self, rng: KeyedRng) {
        let (root, user, role) = (Name::Root, Name::Number(0), Name::Number(0));
        let enable_auth = Change::Check(true);
        let changes = match rng.below(20) {
            0 => vec![Change::AddUser(user), Change::AddRole(role), Change::AddRole(root)],
            1 => vec![Change::DeleteUser(root), Change::DeleteRole(root), Change::Take(root, root)],
            2 => vec![
                Change::Give(user, Name::Number(9)),
                Change::Give(user, root),
                Change::Take(user, root),
            ],
            3 => vec![Change::Give(root, root), Change::Take(user, root), enable_auth],
            // Auth cannot be enabled without the root user and its role.
            4 => vec![
                Change::Check(false),
                Change::Take(root, root),
                enable_auth,
                Change::DeleteUser(root),
                enable_auth,
                Change::AddUser(root),
                Change::Give(root, root),
                enable_auth,
            ],
            _ => return,
        };
        self.steps.extend(changes.into_iter().map(|change| (MILLI, change)));
    }

    fn allow(&mut self) -> Change {
        let access = Access::ALL[self.random.below(3) as usize];
        Change::Allow(self.role(), access, self.keys())
    }

    /// Picks from a few ranges, so that revocations often match a granted permission.
    fn keys(&mut self) -> Keys {
        let first = self.random.below(KEYS) as u8;
        match self.random.below(4) {
            0 | 1 => Keys::One(first),
            2 => Keys::Span(first, first + 2),
            _ => Keys::From(first),
        }
    }

    fn user(&mut self) -> Name {
        Name::Number(self.random.below(u64::from(self.users)) as u8)
    }

    fn role(&mut self) -> Name {
        Name::Number(self.random.below(ROLES.len() as u64) as u8)
    }
}
