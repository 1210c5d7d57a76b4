//! Faults of single calls: a lost response, a write that is late or fails, and a missed deadline.

use std::time::Duration;

use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::TxnRequest;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::router::Request;

use super::{Active, Kind, leases};
use crate::Fault;
use crate::cluster::ELECTION_TIMEOUT;
use crate::network::{Call, Responder};
use crate::services::failed;

/// etcd fails a request after this time plus two election timeouts.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// What becomes of a request.
pub(crate) enum Delivery {
    Normal,
    /// It takes effect, but the client gets no response.
    WithoutResponse,
    /// It has no effect.
    Dropped,
}

/// Delays a unary request that has reached its member, if a fault is aimed at it.
pub(crate) async fn intercept(call: &Call, request: &Request, responder: &Responder) -> Delivery {
    let Call { sim, number, client, .. } = call;
    if sim.0.aim.get().is_none() {
        return Delivery::Normal;
    }
    let is_write = is_write(request);
    leases::on_request(call, request);
    if is_write {
        sim.0.injector.until(Fault::CutOff(*client), false).await;
    }
    let offer = |kind| is_write.then(|| Active::offer(sim, kind, Duration::ZERO)).flatten();
    let name = call.method.name();
    if let Some(mut fault) = offer(Kind::LostResponse) {
        fault.record(format_args!("lose the response to {name} #{number} of {client}"));
        return Delivery::WithoutResponse;
    }
    if let Some(mut fault) = offer(Kind::LateWrite) {
        fault.record(format_args!("delay {name} #{number} of {client} past its timeout"));
        fault.wait_until(REQUEST_TIMEOUT + 2 * ELECTION_TIMEOUT, || responder.is_closed()).await;
        if fault.is_stopped() {
            return Delivery::Normal;
        }
        responder.end(Err(failed(Unavailable::Timeout.into())));
        fault.wait(fault.margin()).await;
        return Delivery::WithoutResponse;
    }
    if sim.0.injector.is_live
        && let Some(mut fault) = offer(Kind::FailedWrite)
    {
        fault.record(format_args!("fail {name} #{number} of {client}, without its effect"));
        // Otherwise the connection breaks. Neither error says whether the write took effect.
        if fault.rng.named("error").below(2) == 0 {
            responder.end(Err(failed(Unavailable::TimeoutLeaderLost.into())));
        }
        return Delivery::Dropped;
    }
    if let Some(deadline) = call.deadline
        && let Some(mut fault) = Active::offer(sim, Kind::MissedDeadline, deadline)
    {
        fault.record(format_args!("cut off {client} past the deadline of {name} #{number}"));
        let id = sim.0.injector.begin(Fault::CutOff(*client));
        sim.0.injector.background.spawn(async move {
            fault.wait(deadline + fault.margin()).await;
            fault.sim.0.injector.end(id);
        });
    }
    Delivery::Normal
}

fn is_write(request: &Request) -> bool {
    use Request::{DeleteRange, LeaseGrant, LeaseRevoke, Put, Txn};
    let writes = |op: &Op| matches!(op, Op::RequestPut(_) | Op::RequestDeleteRange(_));
    matches!(request, Put(_) | DeleteRange(_) | LeaseGrant(_) | LeaseRevoke(_))
        || matches!(request, Txn(txn) if find_operation(txn, &writes).is_some())
}

/// Searches both branches of a transaction, including nested ones.
pub(super) fn find_operation<'a>(
    txn: &'a TxnRequest,
    is_wanted: &dyn Fn(&Op) -> bool,
) -> Option<&'a Op> {
    txn.success.iter().chain(&txn.failure).find_map(|it| match it.request.as_ref()? {
        Op::RequestTxn(nested) => find_operation(nested, is_wanted),
        operation => is_wanted(operation).then_some(operation),
    })
}
