//! Completes a response, and routes it to the origin of its call.

use quorate_core::api::{Failure, Header, Unavailable};
use quorate_core::router::Response;
use quorate_core::types::Term;

use super::events;
use super::hooks::{CallResult, Hooks};
use super::origin::CallOrigin;
use super::{CLUSTER, Cluster, compactor, lifecycle, slow_readers, v2_expiry};
use crate::base::counters::Counter;
use crate::base::ids::id;

/// Fills in the header of a response.
fn with_header(cluster: &Cluster, member: usize, response: Response) -> Response {
    let term = cluster.hosts[member].view().map_or(Term(0), |view| view.term);
    response.complete(&Header { cluster: CLUSTER, member: id(member), term })
}

/// Delivers a result to the origin of its call.
pub(crate) fn respond(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    origin: CallOrigin,
    result: CallResult,
) {
    if let Err(Failure::Unavailable(reason)) = result {
        count_failure(cluster, reason);
    }
    let result = result.map(|response| with_header(cluster, member, response));
    events::calls::responds(cluster, member, origin, &result);
    cluster.report(hooks.checker.on_response(cluster, member, origin, &result));
    match origin {
        CallOrigin::Publish | CallOrigin::Resign => {
            lifecycle::on_response(cluster, member, origin, &result);
        }
        CallOrigin::Compaction(number) => {
            compactor::on_response(cluster, hooks, member, number, result);
        }
        CallOrigin::SlowRead(number) => {
            slow_readers::respond(cluster, hooks, member, number, result);
        }
        CallOrigin::V2Expiry => v2_expiry::on_response(cluster, member, result.is_err()),
        CallOrigin::MemberChange => {
            if let Some(running) = cluster.hosts[member].running() {
                running.member_changes -= 1;
            }
        }
        CallOrigin::Client(..)
        | CallOrigin::Stream(..)
        | CallOrigin::Lock(..)
        | CallOrigin::Application(_)
        | CallOrigin::Roles(_)
        | CallOrigin::NewToken(_) => {
            hooks.callers.on_response(cluster, hooks.checker, member, origin, result);
        }
        // Only the checker reads these responses.
        CallOrigin::Observer
        | CallOrigin::FieldRead(_)
        | CallOrigin::InvalidRequest(_)
        | CallOrigin::Signed(..)
        | CallOrigin::V2(..) => {}
    }
}

fn count_failure(cluster: &mut Cluster, reason: Unavailable) {
    match reason {
        Unavailable::Timeout | Unavailable::TimeoutLeaderLost => {
            cluster.out.count(Counter::Timeouts);
        }
        Unavailable::NeverProposed => {
            cluster.out.count(Counter::Timeouts);
            cluster.out.count(Counter::NeverProposed);
        }
        Unavailable::TooManyRequests => cluster.out.count(Counter::Overloads),
        Unavailable::NotReady
        | Unavailable::LeaderChanged
        | Unavailable::NoLeader
        | Unavailable::Stopped
        | Unavailable::NotLeader
        | Unavailable::BadTransferee
        | Unavailable::HandoverTimeout
        | Unavailable::Unhealthy
        | Unavailable::UnknownRelease
        | Unavailable::Learner
        | Unavailable::AnswerTooLarge
        | Unavailable::DirectoryLost => {}
    }
}
