//! Users whose permissions change while they write and watch.
//!
//! ```text
//!   administrator   creates users, roles and permissions; enables auth; then keeps changing them
//!   other clients   their usual requests; they also reauthenticate occasionally, and send
//!                   requests that only some of them are permitted
//! ```
//! `Give` and `Take` grant and revoke a role, `Allow` and `Forbid` grant and revoke a permission,
//! and `Check` enables or disables auth.

use std::mem;

use crate::base::time::{MILLI, Micros};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{put, watch};
use crate::plan::{
    Access, Aspect, Compare, Delete, Keys, Lease, Name, Op, Operand, Plan, Put, PutLease, Relation,
    Request, RevisionRef, Stream, Txn, TxnOp, UserChange as Change, Watch,
};

/// The initial permissions of the roles, starting with `r0`. The last has a gap between its keys.
const ROLES: [(Access, &[Keys]); 4] = [
    (Access::Both, &[Keys::From(0)]),
    (Access::Write, &[Keys::From(0)]),
    (Access::Read, &[Keys::From(0)]),
    (Access::Both, &[Keys::One(0), Keys::One(2)]),
];
/// The IDs of the leases that users share.
const SHARED_LEASES: [Lease; 2] = [Lease::Id(500), Lease::Id(501)];
/// The stream of the watches that are added here.
const STREAM: Stream = Stream(9);
/// The number of keys that permissions refer to. Clients rarely use higher ones.
const KEYS: u64 = 6;

/// Gives each client so far a user, and adds an administrator.
pub(crate) fn add(draft: &mut Draft, draws: &mut Draws) {
    let plan = &mut draft.plan;
    plan.settings.auth = true;
    plan.settings.token_probes = true;
    // Retry, because auth would never be enabled if one of the first changes were lost.
    plan.settings.retry_auth_changes = true;
    insert_requests(plan, draws, login_or_indirect_access);
    if draws.chance(40) {
        insert_requests(plan, draws, use_a_shared_lease);
    }
    let client = plan.add_client();
    let mut administrator = Administrator { plan, draws, client };
    administrator.set_up();
    let mut elapsed = 0;
    while elapsed + 200 * MILLI <= administrator.plan.settings.duration {
        let pause = administrator.draws.millis(200, 500);
        elapsed += pause;
        administrator.change(pause);
        administrator.add_invalid_changes();
    }
}

/// Lets `request` put one more operation of the same client before each of the plan's.
fn insert_requests(plan: &mut Plan, draws: &mut Draws, request: fn(&mut Draws) -> Option<Request>) {
    let mut number = plan.ops.len() as u32;
    for op in mem::take(&mut plan.ops) {
        if let Some(request) = request(draws) {
            number += 1;
            plan.ops.push(Op { number, client: op.client, think: MILLI, request });
        }
        plan.ops.push(op);
    }
}

/// Attaches a key to a shared lease, renews or revokes that lease, or lists its keys (LE-15).
fn use_a_shared_lease(draws: &mut Draws) -> Option<Request> {
    let lease = draws.pick(&SHARED_LEASES);
    let key = draws.below(KEYS) as u8;
    match draws.below(24) {
        0 | 1 => Some(Request::Grant { lease, ttl: 4 }),
        2..6 => Some(Request::Put(Put { lease: PutLease::Attach(lease), ..put(key, 8) })),
        6 => Some(Request::Revoke(lease)),
        7 => Some(Request::KeepAlive(lease)),
        8 => Some(Request::TimeToLive { lease, keys: true }),
        _ => None,
    }
}

fn login_or_indirect_access(draws: &mut Draws) -> Option<Request> {
    match draws.below(12) {
        0 | 1 => Some(Request::LogIn),
        2..5 => Some(indirect_access(draws)),
        _ => None,
    }
}

/// Generates an indirect access that may be forbidden: a watch of many keys, or a write inside a
/// possibly nested transaction.
fn indirect_access(draws: &mut Draws) -> Request {
    let key = draws.below(KEYS) as u8;
    if draws.chance(25) {
        let from = Some(RevisionRef::Back(0));
        return Request::Watch(Watch { stream: STREAM, ..watch(Keys::From(key), from) });
    }
    let prev = draws.chance(50);
    let inside = match draws.below(3) {
        0 => TxnOp::Delete(Delete { keys: Keys::One(key), prev }),
        _ => TxnOp::Put(Put { prev, ..put(key, 8) }),
    };
    let single_op_txn = |operation| Txn { success: vec![operation], ..Txn::default() };
    Request::Txn(match draws.below(3) {
        0 => single_op_txn(inside),
        1 => single_op_txn(TxnOp::Txn(single_op_txn(inside))),
        _ => {
            let compare = Compare {
                aspect: Aspect::Version,
                keys: Keys::One(key),
                relation: Relation::NotEqual,
                operand: Operand::Number(-1),
            };
            Txn { compares: vec![compare], ..single_op_txn(inside) }
        }
    })
}

/// The client that changes users and roles. Each client with a lower number has a user.
struct Administrator<'a> {
    plan: &'a mut Plan,
    draws: &'a mut Draws,
    client: u8,
}

impl Administrator<'_> {
    /// Requests these changes in quick succession, after a pause.
    fn request(&mut self, pause: Micros, changes: Vec<Change>) {
        for (index, change) in changes.into_iter().enumerate() {
            let think = if index == 0 { pause } else { MILLI };
            self.plan.add_op(self.client, think, Request::Users(change));
        }
    }

    /// Creates the users and roles, and enables auth.
    fn set_up(&mut self) {
        let mut changes = vec![Change::AddUser(Name::Root), Change::Give(Name::Root, Name::Root)];
        for (role, (access, ranges)) in (0..).zip(ROLES) {
            changes.push(Change::AddRole(Name::Number(role)));
            for keys in ranges {
                changes.push(Change::Allow(Name::Number(role), access, *keys));
            }
        }
        for user in 0..self.client {
            changes.push(Change::AddUser(Name::Number(user)));
            changes.push(Change::Give(Name::Number(user), Name::Number(user % ROLES.len() as u8)));
        }
        changes.push(Change::Check(true));
        self.request(MILLI, changes);
    }

    fn change(&mut self, pause: Micros) {
        let user = Name::Number(self.draws.below(self.client.into()) as u8);
        let role = Name::Number(self.draws.below(ROLES.len() as u64) as u8);
        let changes = match self.draws.below(20) {
            0..6 => vec![Change::Allow(role, self.draws.pick(Access::ALL), self.keys())],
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
        self.request(pause, changes);
    }

    /// Occasionally adds changes that are usually rejected or have no effect.
    fn add_invalid_changes(&mut self) {
        let (root, user, role) = (Name::Root, Name::Number(0), Name::Number(0));
        let enable_auth = Change::Check(true);
        let changes = match self.draws.below(20) {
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
        self.request(MILLI, changes);
    }

    /// Picks from a few ranges, so that revocations often match a granted permission.
    fn keys(&mut self) -> Keys {
        let start = self.draws.below(KEYS) as u8;
        match self.draws.below(4) {
            0 | 1 => Keys::One(start),
            2 => Keys::Span(start, start + 2),
            _ => Keys::From(start),
        }
    }
}
