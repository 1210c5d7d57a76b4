//! Invalid requests, each with the exact error that it must cause.
//!
//! Each is malformed or refers to something that never exists, so its error does not depend on the
//! state of the cluster.

mod cluster;
mod conflicts;
pub(crate) mod keys;
mod txns;
mod users;

use quorate_core::router::Request;

use super::operator;
use crate::cluster::Cluster;
use crate::cluster::origin::CallOrigin;

/// On average, one in this many client calls is accompanied by an invalid request.
const INVALID_ONE_IN: u64 = 24;

/// A request and its expected error message.
pub(crate) type InvalidRequest = (Request, &'static str);

/// Occasionally sends an invalid request alongside client call `number`.
pub(crate) fn send_sometimes(cluster: &mut Cluster, member: usize, number: u32) {
    if cluster.keyed_rng("invalid request").of(u64::from(number)).below(INVALID_ONE_IN) > 0 {
        return;
    }
    let (request, _) = invalid_request(cluster, number);
    let call = operator::root_call(cluster, request);
    cluster.submit(member, CallOrigin::InvalidRequest(number), call);
}

/// Returns the invalid request that accompanies client call `number`.
pub(crate) fn invalid_request(cluster: &Cluster, number: u32) -> InvalidRequest {
    let rng = cluster.keyed_rng("invalid request").of(u64::from(number)).named("what");
    let settings = &cluster.plan.settings;
    match rng.below(10) {
        0..4 => keys::draw(rng, settings),
        4..7 => txns::draw(rng, settings),
        7 => cluster::draw(rng, settings),
        _ => users::draw(rng, settings),
    }
}
