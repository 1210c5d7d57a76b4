//! Invalid requests, each with the exact error that it must cause.
//!
//! Each is malformed or refers to something that never exists, so its error does not depend on the
//! state of the cluster.

mod cluster;
mod conflicts;
pub mod keys;
mod txns;
mod users;

use quorate_core::router::Request;

use super::operator;
use crate::cluster::Cluster;
use crate::cluster::router::CallOrigin;

/// One in so many calls of clients is accompanied by such a request.
const EVERY: u64 = 24;

/// A request, and the text of its refusal.
pub type InvalidRequest = (Request, &'static str);

/// Sometimes sends such a request next to the call of this number.
pub fn send_sometimes(cluster: &mut Cluster, member: usize, number: u32) {
    if cluster.fate("nonsense").of(u64::from(number)).below(EVERY) > 0 {
        return;
    }
    let (request, _) = invalid_request(cluster, number);
    let call = operator::root_call(cluster, request);
    cluster.submit(member, CallOrigin::InvalidRequest(number), call);
}

/// The request next to the call of this number.
pub fn invalid_request(cluster: &Cluster, number: u32) -> InvalidRequest {
    let fate = cluster.fate("nonsense").of(u64::from(number)).named("what");
    let settings = &cluster.plan.settings;
    match fate.below(10) {
        0..4 => keys::draw(fate, settings),
        4..7 => txns::draw(fate, settings),
        7 => cluster::draw(fate, settings),
        _ => users::draw(fate, settings),
    }
}
