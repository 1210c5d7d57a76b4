//! Cancels watchers whose clients have lost permission to read their keys, or whose tokens a
//! password change has invalidated.
//!
//! Only the streams that a change affects are rechecked. New watchers are checked in `mod.rs`.
//!
//! **Difference from etcd**: etcd checks permissions only when a watcher is created.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::sync::Arc;

use super::message::Message;
use super::request::WatchRejection;
use super::stream::Stream;
use super::{Hub, WatcherId};
use crate::api::etcdserverpb::WatchResponse;
use crate::store::Auth;

impl Hub {
    /// Adopts a newer auth state and cancels the watchers that it denies. An update can be stale,
    /// because creating a watcher reads the auth state directly from the store.
    pub(super) fn update_auth(&mut self, auth: Arc<Auth>) {
        if self.auth.as_ref().is_some_and(|known| !auth.is_newer_than(known)) {
            return;
        }
        let mut denied = BTreeMap::new();
        for Stream { subject, watchers, .. } in self.streams.values() {
            if self.auth.as_ref().is_some_and(|known| auth.keeps_rights(known, subject)) {
                continue;
            }
            for id in watchers.values() {
                let permitted = auth.permit_watcher(subject, self.watchers[id].keys.range());
                denied.extend(permitted.err().map(|reason| (*id, reason)));
            }
        }
        self.auth = Some(auth);
        denied.into_iter().for_each(|(id, reason)| {
            self.cancel_with_reason(id, WatchRejection::Denied(reason).reason());
        });
    }

    pub(super) fn cancel_with_reason(&mut self, id: WatcherId, reason: &str) {
        let (stream, watch_id) = (self.watchers[&id].stream, self.watchers[&id].watch_id);
        self.streams.get_mut(&stream).expect("a watcher has a stream").remove_canceled(watch_id);
        self.remove_watcher(id);
        let response = WatchResponse {
            watch_id: watch_id.0,
            canceled: true,
            cancel_reason: reason.to_string(),
            ..self.response(self.published)
        };
        self.send(stream, Message::without_events(response));
    }
}
