//! Asserts that a finished lock call has deleted its own key and no other.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::api::etcdserverpb::response_op::Response as Part;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Failure, Unavailable};
use quorate_core::lock::Place;
use quorate_core::store::Step;

use super::contenders::LockClients;
use super::{LockCall, Steps};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::Cluster;
use crate::cluster::reply::Reply;

impl LockClients {
    /// Checks that the key deleted at revision `at` does not belong to a lock holder. The holder
    /// may have recreated the key since then.
    pub fn check_removed(&mut self, cluster: &mut Cluster, place: &Place, at: i64) {
        let held = self.holder(&place.key);
        if let Some(held) = held.filter(|held| held.token() <= at) {
            let what = format!(
                "{held} held a lock, but an abandoned call deleted its key; expected it to stay"
            );
            cluster.fail(Violation::new(Invariant::OneHolder, what));
        }
    }
}

/// Checks that an abandoned call left no key that it was the last to put.
pub fn check_nothing_left(cluster: &mut Cluster, call: &LockCall) {
    let Steps::Work(work) = &call.steps else { return };
    // A granted lock keeps its key, and a failed call may leave cleanup to lease expiry.
    let Some(place) = work.place().filter(|_| !call.is_granted && !call.has_failed) else {
        return;
    };
    if place.granted.is_some() && place.created < place.written {
        return; // An earlier call created the key, and its client may rely on it.
    }
    if has_pair(cluster, call.member, &place.key, |kv| kv.mod_revision == place.written) {
        let what = format!(
            "n{} still has the key {:?} of an abandoned lock call; expected its deletion",
            call.member + 1,
            place.key
        );
        cluster.fail(Violation::new(Invariant::NothingLeft, what));
    }
}

/// Returns whether the member is running and has a `key` that satisfies the predicate.
pub fn has_pair(
    cluster: &mut Cluster,
    member: usize,
    key: &Bytes,
    is_it: impl Fn(&KeyValue) -> bool,
) -> bool {
    let Some(running) = cluster.hosts[member].running() else { return false };
    let range = RangeRequest { key: key.clone(), ..RangeRequest::default() };
    let found = running.store.find(&range, None, running.limits.page.max(1));
    let Ok(Step::Done(found)) = found else { return false };
    found.response().kvs.iter().any(is_it)
}

/// Returns whether a failure allows a key to remain until its lease expires. Timeouts and leader
/// changes do not (LO-6).
pub fn excuses(failure: &Failure) -> bool {
    use Unavailable::{LeaderChanged, NeverProposed, Timeout, TimeoutLeaderLost};
    !matches!(
        failure,
        Failure::Unavailable(Timeout | TimeoutLeaderLost | NeverProposed | LeaderChanged)
    )
}

/// Returns whether the reply reports a deleted key.
pub fn removes(reply: &Reply) -> bool {
    match reply {
        Reply::DeleteRange(deleted) => deleted.deleted > 0,
        Reply::Txn(txn) => txn.responses.iter().any(|part| {
            matches!(&part.response, Some(Part::ResponseDeleteRange(deleted)) if deleted.deleted > 0)
        }),
        _ => false,
    }
}
