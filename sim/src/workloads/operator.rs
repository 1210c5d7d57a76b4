//! Requests from operators, dashboards and health checks. They are not part of the history.

use quorate_core::api::etcdserverpb::downgrade_request::DowngradeAction;
use quorate_core::api::etcdserverpb::{DowngradeRequest, LeaseTimeToLiveRequest, RangeRequest};
use quorate_core::router::{Call, Caller, Request};
use quorate_core::types::NodeId;

use super::alarms;
use super::clients::identity;
use super::invalid::keys::NO_LEASE;
use crate::base::ids::index_of;
use crate::base::keyed_rng::KeyedRng;
use crate::cluster::Cluster;
use crate::cluster::host::Running;
use crate::cluster::origin::CallOrigin;

/// On average, about one in this many client calls is accompanied by an operator request.
const REQUEST_ONE_IN: u64 = 12;

/// Queries a lease on the target of a leadership transfer, so that the forwarded request reaches a
/// leader that has already stepped down.
pub(crate) fn query_transfer_target(cluster: &mut Cluster, to: NodeId) {
    let member = index_of(to);
    if cluster.ledger.oldest_lease_request(to, cluster.hosts[member].boots).is_some() {
        return;
    }
    let request = Request::TimeToLive(LeaseTimeToLiveRequest { id: NO_LEASE, keys: false });
    send(cluster, member, request);
}

/// Occasionally sends a status, hash or health request alongside client call `number`.
pub(crate) fn observe_sometimes(cluster: &mut Cluster, member: usize, number: u32) {
    let rng = cluster.keyed_rng("observer").of(u64::from(number));
    let client = Caller::Client {
        needs_leader: rng.named("leader").below(2) == 0,
        credentials: identity::root_credentials(cluster),
    };
    let health = |serializable| {
        let key = "health".into();
        Request::Range(RangeRequest { key, serializable, limit: 1, ..Default::default() })
    };
    let (caller, request) = match rng.below(8 * REQUEST_ONE_IN) {
        0 => (client, Request::Status),
        1 => (client, Request::Hash),
        2 => (client, Request::HashKv(hashed_revision(cluster, member, rng))),
        3 => (client, Request::Members { linearizable: true }),
        4 => (client, Request::Members { linearizable: false }),
        5 if cluster.plan.settings.has_alarms() => (client, Request::Alarms(0)),
        5 => (client, Request::Status),
        6 => (Caller::Health, health(true)),
        7 => (Caller::Health, health(false)),
        8 => return alarms::disarm_alarm(cluster, member),
        // Hash often, so that compactions overlap with the multi-step hashing.
        9..12 => (client, Request::HashKv(0)),
        _ => return,
    };
    cluster.submit(member, CallOrigin::Observer, Call { caller, request });
}

/// Sends a request to a member as root.
pub(crate) fn send(cluster: &mut Cluster, member: usize, request: Request) {
    let call = root_call(cluster, request);
    cluster.submit(member, CallOrigin::Observer, call);
}

/// Builds a call with root's credentials.
pub(crate) fn root_call(cluster: &Cluster, request: Request) -> Call {
    let credentials = identity::root_credentials(cluster);
    Call { caller: Caller::Client { needs_leader: false, credentials }, request }
}

/// Reads from a learner that is not ready yet. Planned clients avoid learners.
pub(crate) fn read_at_early_learner(cluster: &mut Cluster, member: usize) {
    let is_early = |it: &mut Running| !it.waiters.is_ready() && it.waiters.is_empty();
    if cluster.hosts[member].running().is_some_and(is_early) {
        let range = RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
        send(cluster, member, Request::Range(range));
    }
}

/// Picks the revision to hash: the current one (0), a recent one, or the compact revision.
fn hashed_revision(cluster: &Cluster, member: usize, rng: KeyedRng) -> i64 {
    if rng.named("compacted").below(2) == 0 {
        return cluster.hosts[member].store().map_or(0, |store| store.compact_revision());
    }
    let newest = cluster.hosts[member].store().map_or(0, |store| store.revision());
    let back = rng.named("revision").below(12).cast_signed();
    if back < 6 { 0 } else { (newest - back).max(0) }
}

pub(crate) fn request_downgrade(cluster: &mut Cluster, member: usize, interval: u64) {
    let Some(store) = cluster.hosts[member].store() else { return };
    let previous = store.version().release.previous();
    let previous = previous.map_or_else(String::new, |release| {
        if interval.is_multiple_of(2) { release.to_semver() } else { release.to_string() }
    });
    let (action, version) = match cluster.keyed_rng("downgrade").of(interval).below(8) {
        0..=3 => (DowngradeAction::Enable, previous),
        4 => (DowngradeAction::Validate, previous),
        5 => (DowngradeAction::Enable, "3.1".to_owned()),
        _ => (DowngradeAction::Cancel, String::new()),
    };
    if cluster.plan.settings.duplicate_downgrades
        && cluster.keyed_rng("downgrade twice").of(interval).below(4) == 0
    {
        send_downgrade(cluster, member, action, version.clone());
    }
    send_downgrade(cluster, member, action, version);
}

fn send_downgrade(cluster: &mut Cluster, member: usize, action: DowngradeAction, version: String) {
    let request = Request::Downgrade(DowngradeRequest { action: action.into(), version });
    send(cluster, member, request);
}

/// Cancels the downgrade in progress according to the member's store, if any.
pub(crate) fn cancel_downgrade(cluster: &mut Cluster, member: usize) {
    let store = cluster.hosts[member].store();
    if store.is_some_and(|store| store.version().target.is_some()) {
        send_downgrade(cluster, member, DowngradeAction::Cancel, String::new());
    }
}
