//! Ends the watchers whose clients have lost the right to read their keys.
//!
//! Only the watchers of users whose rights have changed are checked.
//!
//! **Departure**: in etcd, a watcher goes on for ever once it is created.
//!
//! Not here: who has which right (`store/auth`), new watchers (`mod.rs`).

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::sync::Arc;

use super::message::Message;
use super::request::Refused;
use super::stream::Stream;
use super::{Hub, WatcherId};
use crate::api::Refusal;
use crate::api::etcdserverpb::WatchResponse;
use crate::store::Auth;

impl Hub {
    /// Notes users and roles, and ends the watchers that may not go on (T6). What is known may be
    /// newer already: new watchers are checked by the store's present state.
    pub(super) fn note_auth(&mut self, auth: Arc<Auth>) {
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
                denied.extend(permitted.err().map(|why| (*id, why)));
            }
        }
        self.auth = Some(auth);
        denied.into_iter().for_each(|(id, why)| self.end_as_denied(id, why));
    }

    fn end_as_denied(&mut self, id: WatcherId, why: Refusal) {
        let (stream, name) = (self.watchers[&id].stream, self.watchers[&id].name);
        if let Some(open) = self.streams.get_mut(&stream) {
            open.end(name);
        }
        self.remove_watcher(id);
        let response = WatchResponse {
            watch_id: name.0,
            canceled: true,
            cancel_reason: Refused::Denied(why).reason().to_string(),
            ..self.response(self.published)
        };
        self.send(stream, Message::bare(response));
    }
}
