//! After each change to users or roles, compares the store's decisions on random requests with the
//! model.
//!
//! Clients try few requests per state of the permissions. These trials execute nothing.

use std::fmt::Debug;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use quorate_core::api::{KeyRange, Login, Method, Subject};
use quorate_core::store::{Store, Target};

use super::users::{Access, Users};
use super::{access_denial, key_access, of_delete, of_put, of_range, of_txn, range_access};
use crate::base::keyed_rng::KeyedRng;
use crate::base::wording;
use crate::plan::Name;
use crate::workloads::clients::requests::key_name;

/// The number of requests that are tried after each change.
const TRIALS: u64 = 16;
/// The trials use the first `USERS` users and the first `KEYS` keys.
const USERS: u64 = 4;
const KEYS: u64 = 7;
/// Up to half of the trials revoke one of this many leases instead.
const LEASES: u64 = 4;

/// Describes a request that the store would wrongly permit or deny, if a trial finds one.
pub(crate) fn find_wrong_decision(store: &Store, users: &Users, rng: KeyedRng) -> Option<String> {
    let trials = if users.auth_enabled { TRIALS } else { 0 };
    (0..trials).find_map(|nth| trial(store, users, rng.of(nth)))
}

fn trial(store: &Store, users: &Users, rng: KeyedRng) -> Option<String> {
    let user = Name::Number(rng.named("user").below(USERS) as u8).user();
    let login = Login { user: user.as_str().into(), revision: None };
    if !users.has(Some(&login)) {
        return None;
    }
    let subject = Subject::User(login.clone());
    let permit = |method, target| store.permit(&subject, method, target).is_ok();
    let nth = rng.named("lease").below(2 * LEASES) as usize;
    if let Some((lease, _)) = store.leases().take(LEASES as usize).nth(nth) {
        let accesses = store.keys_of(lease).map(|key| key_access(Access::Write, key)).collect();
        let permitted = permit(Method::LeaseRevoke, Target::Lease(lease));
        return mismatch(permitted, access_denial(users, Some(&login), accesses), &user, &lease);
    }
    let watches = rng.named("watch").below(8) == 0;
    let request = operation(rng);
    let (permitted, accesses) = match &request {
        Op::RequestRange(RangeRequest { key, range_end, .. }) if watches => {
            let permitted = store.auth().permit_watch(&subject, KeyRange::new(key, range_end));
            (permitted.is_ok(), range_access(Access::Read, key, range_end))
        }
        Op::RequestRange(range) => (permit(Method::Range, Target::Range(range)), of_range(range)),
        Op::RequestPut(put) => (permit(Method::Put, Target::Put(put)), of_put(put)),
        Op::RequestDeleteRange(delete) => {
            (permit(Method::DeleteRange, Target::Delete(delete)), of_delete(delete))
        }
        Op::RequestTxn(txn) => (permit(Method::Txn, Target::Txn(txn)), of_txn(txn)),
    };
    mismatch(permitted, access_denial(users, Some(&login), accesses), &user, &request)
}

/// Describes a disagreement between the store's decision and the model's reason for denial.
fn mismatch(
    permitted: bool,
    denied: Option<String>,
    user: &str,
    request: &dyn Debug,
) -> Option<String> {
    match (permitted, denied) {
        (true, Some(reason)) => Some(format!(
            "a request would be permitted although {reason}: {}",
            wording::brief(request)
        )),
        (false, None) => {
            Some(format!("{user} would be denied a permitted request: {}", wording::brief(request)))
        }
        (true, None) | (false, Some(_)) => None,
    }
}

/// Generates a random KV request.
fn operation(rng: KeyedRng) -> Op {
    let (key, range_end) = keys(rng);
    let prev_kv = rng.named("prev").below(2) == 0;
    match rng.named("what").below(4) {
        0 => Op::RequestRange(RangeRequest { key, range_end, ..Default::default() }),
        1 => Op::RequestPut(PutRequest { key, prev_kv, ..Default::default() }),
        2 => Op::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv }),
        _ => {
            let inside = vec![RequestOp { request: Some(operation(rng.named("inside"))) }];
            let compare = vec![Compare { key, range_end, ..Default::default() }];
            Op::RequestTxn(match rng.named("where").below(3) {
                0 => TxnRequest { success: inside, ..Default::default() },
                1 => TxnRequest { failure: inside, ..Default::default() },
                _ => TxnRequest { compare, success: inside, ..Default::default() },
            })
        }
    }
}

/// Generates a single key, a short range, or an open-ended range.
fn keys(rng: KeyedRng) -> (Bytes, Bytes) {
    let key = |number: u64| key_name(number as u8);
    let first = rng.named("key").below(KEYS);
    let end = match rng.named("end").below(5) {
        0 => Bytes::new(),
        1 => Bytes::from_static(&[0]),
        more => key(first + more - 1),
    };
    (key(first), end)
}
