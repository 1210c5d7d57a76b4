//! Completes the results of apply, as their clients will get them.

use std::borrow::Cow;

use quorate_core::api::Response;
use quorate_core::store::{AppliedStep, OmittedPairs, Store, Written};
use quorate_core::types::RequestId;

/// Returns the response to request `id` with the key-values that a step has omitted.
pub(crate) fn whole_response<'a>(
    store: &Store,
    omitted: &[(RequestId, OmittedPairs)],
    id: RequestId,
    response: &'a Response,
) -> Cow<'a, Response> {
    let Some((_, pairs)) = omitted.iter().find(|(other, _)| *other == id) else {
        return Cow::Borrowed(response);
    };
    let message = pairs.clone().into_message(response).read_all(store).expect("it is pinned");
    Cow::Owned(OmittedPairs::decode(response, message))
}

/// Returns the events of a step with the previous values that it has omitted.
pub(crate) fn whole_events<'a>(store: &Store, step: &'a AppliedStep) -> Cow<'a, [Written]> {
    let mut events = Cow::Borrowed(&step.effects.events[..]);
    if !step.omitted_previous.is_empty() {
        step.omitted_previous.restore(events.to_mut(), store);
    }
    events
}
