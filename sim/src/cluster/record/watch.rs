//! Translates watches into the history.

use history::Revision;
use quorate_checks::history;
use quorate_core::api::etcdserverpb::watch_create_request::FilterType;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::api::mvccpb::Event;
use quorate_core::api::mvccpb::event::EventType;

use super::bytes;
use super::response::pair;
use crate::base::time::Micros;

/// Translates the request.
#[must_use]
pub(crate) fn watch_request(request: &WatchCreateRequest) -> history::WatchRequest {
    history::WatchRequest {
        key: bytes(&request.key),
        range_end: bytes(&request.range_end),
        start_revision: (request.start_revision != 0).then_some(Revision(request.start_revision)),
        no_put: request.filters().any(|filter| filter == FilterType::Noput),
        no_delete: request.filters().any(|filter| filter == FilterType::Nodelete),
        prev_kv: request.prev_kv,
        progress_notify: request.progress_notify,
        fragment: request.fragment,
        watch_id: (request.watch_id != 0).then_some(request.watch_id),
    }
}

/// Translates a message that the client reads at `now`.
#[must_use]
pub(crate) fn watch_message(response: &WatchResponse, now: Micros) -> history::WatchMessage {
    history::WatchMessage {
        at: history::Micros(now),
        revision: Revision(response.header.as_ref().map_or(0, |header| header.revision)),
        watch_id: response.watch_id,
        created: response.created,
        canceled: response.canceled,
        compact_revision: (response.compact_revision > 0)
            .then_some(Revision(response.compact_revision)),
        cancel_reason: response.cancel_reason.clone(),
        fragment: response.fragment,
        events: response.events.iter().map(event).collect(),
    }
}

fn event(event: &Event) -> history::WatchEvent {
    let kv = event.kv.as_ref().expect("an event has a key-value");
    history::WatchEvent {
        kind: match event.r#type() {
            EventType::Put => history::EventKind::Put,
            EventType::Delete => history::EventKind::Delete,
        },
        kv: pair(kv),
        prev_kv: event.prev_kv.as_ref().map(pair),
    }
}
