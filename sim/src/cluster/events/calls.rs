//! The events on the path of a request: from its client, through the router, and back.

use std::fmt;

use quorate_checks::explain::format_outcome;
use quorate_checks::history::{Outcome, Request, Response};
use quorate_core::types::RequestId;
use quorate_timeline::{CallOutcome, Category, Event, Lane};

use super::other;
use crate::base::subjects;
use crate::base::trace::Link;
use crate::cluster::Cluster;
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::record::{OpenCall, Shown};

/// The length to which the keys and values of a response are cut.
const RESULT_CHARS: usize = 200;

/// A client sends a call to a member.
pub(crate) fn sent(
    cluster: &mut Cluster,
    client: Lane,
    member: usize,
    call: &OpenCall,
    request: &dyn fmt::Display,
) {
    cluster.out.trace.add(cluster.now, &[member as u64, call.number.into()], || {
        let event = Event::call(client, call.number.into(), member, request.to_string());
        event.about(call.request.iter().flat_map(Request::subjects))
    });
}

/// A client learns the outcome of a call, which it has only if the history records its kind.
pub(crate) fn returned(cluster: &mut Cluster, client: Lane, call: &OpenCall, it: Option<&Outcome>) {
    let revision =
        if let Some(Outcome::Ok { response, .. }) = it { response.revision().0 } else { -1 };
    cluster.out.trace.add(cluster.now, &[call.number.into(), revision.cast_unsigned()], || {
        let outcome = it.map_or(CallOutcome::Ok, CallOutcome::from);
        let mut event = Event::returned(client, call.number.into(), outcome, Shown(it).to_string());
        if let Some(outcome @ Outcome::Ok { response, .. }) = it
            && !matches!(response, Response::Put(_) | Response::Compact(_))
        {
            // Values are padded with dots.
            event.text +=
                &format!(": {:.RESULT_CHARS$}", format_outcome(outcome).replace("..", ""));
        }
        event.about(it.and_then(Outcome::subject))
    });
}

/// The router passes a call to consensus.
pub(crate) fn routed(cluster: &mut Cluster, member: usize, origin: CallOrigin, id: RequestId) {
    cluster.out.trace.add_detail(cluster.now, || {
        let event = other(member, Category::Clients, format!("routes {origin} as request {id}"));
        event.about(origin.operation().map(subjects::call)).about([subjects::request(id)])
    });
    cluster.out.trace.link(cluster.now, Link::Request(id.member.0, id.boot, id.n));
}

/// A request gets its result from consensus or from the store.
pub(crate) fn answered(cluster: &mut Cluster, member: usize, id: RequestId, how: fmt::Arguments) {
    cluster.out.trace.add(cluster.now, &[member as u64, id.boot, id.n], || {
        other(member, Category::Clients, format!("answers {id}{how}"))
            .about([subjects::request(id)])
    });
}

/// A member sends the response to a call.
pub(crate) fn responds(cluster: &mut Cluster, member: usize, origin: CallOrigin, it: &CallResult) {
    let Some(store) = cluster.hosts[member].store() else { return };
    cluster.out.trace.add_detail(cluster.now, || {
        let error =
            it.as_ref().err().map_or_else(String::new, |error| format!(" with \"{error}\""));
        let (applied, revision) = (store.applied().index, store.revision());
        let text =
            format!("responds to {origin}{error}, at applied {applied} and revision {revision}");
        other(member, Category::Clients, text).about(origin.operation().map(subjects::call))
    });
}
