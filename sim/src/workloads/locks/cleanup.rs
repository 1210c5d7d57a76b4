//! Asserts that a finished lock call has deleted its own key and no other.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::api::etcdserverpb::response_op::Response as Part;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Failure, Unavailable};
use quorate_core::lock::QueuePosition;
use quorate_core::store::Step;

use super::contenders::LockClients;
use super::{LockCall, Steps};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::Cluster;
use crate::cluster::reply::Reply;

impl LockClients {
    /// Checks that the key deleted at revision `at` does not belong to a lock holder. The holder
    /// may have recreated the key since then.
    pub(crate) fn check_removed(
        &mut self,
        cluster: &mut Cluster,
        lock_key: &QueuePosition,
        at: i64,
    ) {
        let held = self.holder(&lock_key.key);
        if let Some(held) = held.filter(|held| held.token() <= at) {
            let message = format!(
                "{held} held a lock, but an abandoned call deleted its key; expected it to stay"
            );
            cluster.fail(Violation::new(Invariant::OneHolder, message));
        }
    }
}

/// Checks that an abandoned call left no key that it was the last to put.
pub(crate) fn check_nothing_left(cluster: &mut Cluster, call: &LockCall) {
    let Steps::Service(work) = &call.steps else { return };
    // A granted lock keeps its key, and a failed call may leave cleanup to lease expiry.
    let Some(lock_key) = work.position().filter(|_| !call.is_granted && !call.has_failed) else {
        return;
    };
    if lock_key.granted.is_some() && lock_key.created < lock_key.written {
        return; // An earlier call created the key, and its client may rely on it.
    }
    if has_key(cluster, call.member, &lock_key.key, |kv| kv.mod_revision == lock_key.written) {
        let message = format!(
            "n{} still has the key {:?} of an abandoned lock call; expected its deletion",
            call.member + 1,
            lock_key.key
        );
        cluster.fail(Violation::new(Invariant::NothingLeft, message));
    }
}

/// Returns whether the member is running and has a `key` that satisfies the predicate.
pub(crate) fn has_key(
    cluster: &mut Cluster,
    member: usize,
    key: &Bytes,
    predicate: impl Fn(&KeyValue) -> bool,
) -> bool {
    let Some(running) = cluster.hosts[member].running() else { return false };
    let range = RangeRequest { key: key.clone(), ..RangeRequest::default() };
    let found = running.store.range_records(&range, None, running.limits.page.max(1));
    let Ok(Step::Done(found)) = found else { return false };
    found.response().kvs.iter().any(predicate)
}

/// Returns whether a failure allows a key to remain until its lease expires. Timeouts and leader
/// changes do not (LO-6).
pub(crate) fn may_leave_key(failure: &Failure) -> bool {
    use Unavailable::{LeaderChanged, NeverProposed, Timeout, TimeoutLeaderLost};
    !matches!(
        failure,
        Failure::Unavailable(Timeout | TimeoutLeaderLost | NeverProposed | LeaderChanged)
    )
}

/// Returns whether the reply reports a deleted key.
pub(crate) fn deleted_any(reply: &Reply) -> bool {
    match reply {
        Reply::DeleteRange(deleted) => deleted.deleted > 0,
        Reply::Txn(txn) => txn.responses.iter().any(|part| {
            matches!(&part.response, Some(Part::ResponseDeleteRange(deleted)) if deleted.deleted > 0)
        }),
        _ => false,
    }
}
