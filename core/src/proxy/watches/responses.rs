//! Handles upstream watch responses, and fans them out to clients.
//!
//! ```text
//!   created   completes the oldest pending create request, or rejects it
//!   events    to all watches of the watcher, minus what they have already received
//!   canceled  to all of them, except that watches unaffected by a compaction resume
//!   progress  to watches that want it; with ID -1, to up-to-date clients that requested it
//! ```

use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;

use prost::Message;

use super::client::{PendingRequest, Watch};
use super::coalesce::{UpstreamWatcher, WatchKey};
use super::{WatchOutput, Watches};
use crate::api::RequestError;
use crate::api::etcdserverpb::{ResponseHeader, WatchResponse};
use crate::api::mvccpb::Event;
use crate::watch::{CloseReason, StreamId, WatchId, WatchRejection};

/// The watch ID of responses that concern no particular watch.
const NO_WATCH: i64 = -1;

impl Watches {
    pub(super) fn on_response(&mut self, response: &WatchResponse) {
        let header = response.header.unwrap_or_default();
        if header.revision >= self.header.revision {
            self.header = header;
        }
        let id = WatchId(response.watch_id);
        if response.created {
            self.on_created(response, header.revision);
        } else if !response.events.is_empty() {
            self.deliver(id, response);
        } else if response.canceled {
            self.on_canceled(id, response);
        } else if response.watch_id == NO_WATCH {
            self.on_stream_progress(header);
        } else {
            self.on_watcher_progress(id, header);
        }
    }

    /// Handles the response to the oldest pending create request.
    fn on_created(&mut self, response: &WatchResponse, revision: i64) {
        let Some(id) = self.creating.pop_front() else { return };
        let Some(watcher) = self.watchers.get_mut(&id) else { return };
        if response.canceled {
            return self.on_rejected(id, response);
        }
        watcher.is_created = true;
        watcher.sync_revision = revision;
        let is_in_the_future = watcher.next.is_some_and(|next| next > revision);
        let next = *watcher.next.get_or_insert(revision + 1);
        watcher.is_synced = next > revision || (watcher.is_early && next == revision);
        self.groups.entry(watcher.spec.clone()).or_default().all.insert(id);
        let owners: Vec<StreamId> = watcher.watches.iter().map(|(stream, _)| *stream).collect();
        if let Some(creator) = watcher.creator.take() {
            self.start_watch((creator, id), next, response);
        }
        // Earlier progress requests did not cover this watcher.
        for stream in owners {
            self.retry_progress(stream);
            self.resume_lagging(stream, 0);
        }
        self.coalesce(id);
        if is_in_the_future {
            self.begin_earlier(id, revision);
        }
    }

    /// Starts a client's watch once its watcher exists.
    fn start_watch(
        &mut self,
        (stream, id): (StreamId, WatchId),
        from: i64,
        response: &WatchResponse,
    ) {
        let client = self.clients.get_mut(&stream).expect("a closed stream has no watchers");
        let Some(PendingRequest::Create { watcher, name, progress, fragment }) =
            client.waiting.pop_front()
        else {
            unreachable!("a client's oldest pending request is a create request");
        };
        assert_eq!(watcher, id, "the member responds in order");
        match client.assign_id(name) {
            Ok(name) => {
                let watcher = self.watchers.get_mut(&id).expect("it was created");
                watcher.watches.insert((stream, name));
                let (spec, watcher) = (watcher.spec.clone(), Some(id));
                client.watches.insert(
                    name,
                    Watch { spec, watcher, from, progress_revision: 0, progress, fragment },
                );
                self.watches += 1;
                self.respond(stream, WatchResponse { watch_id: name.0, ..response.clone() });
            }
            Err(error) => {
                self.cancel_watcher(id);
                self.reject(stream, error, response);
            }
        }
        self.process_requests(stream);
    }

    fn reject(&mut self, stream: StreamId, error: WatchRejection, response: &WatchResponse) {
        let response = WatchResponse {
            watch_id: NO_WATCH,
            canceled: true,
            cancel_reason: error.reason().to_string(),
            ..response.clone()
        };
        self.respond(stream, response);
    }

    /// Handles the member's rejection of a create request.
    fn on_rejected(&mut self, id: WatchId, response: &WatchResponse) {
        if let Some(stream) = self.watchers[&id].creator {
            self.remove_watcher(id);
            let client = self.clients.get_mut(&stream);
            client.expect("a closed stream has no watchers").waiting.pop_front();
            self.respond(stream, WatchResponse { watch_id: NO_WATCH, ..response.clone() });
            return self.process_requests(stream);
        }
        // These watches were already established. Client libraries reauthenticate only on a new
        // stream.
        let token_errors = [RequestError::InvalidToken, RequestError::OldToken]
            .map(|error| WatchRejection::Denied(error).reason());
        if token_errors.contains(&response.cancel_reason.as_str()) {
            let streams = self.watchers[&id].watches.iter().map(|(stream, _)| *stream);
            for stream in streams.collect::<BTreeSet<_>>() {
                self.close(stream);
                self.out.push(WatchOutput::End(stream, CloseReason::Stopped));
            }
        }
        self.on_canceled(id, &WatchResponse { created: false, ..response.clone() });
    }

    fn on_canceled(&mut self, id: WatchId, response: &WatchResponse) {
        let Some(UpstreamWatcher { watches, next, .. }) = self.remove_watcher(id) else { return };
        for (stream, watch_id) in watches {
            let watch = self.watch_mut((stream, watch_id));
            watch.watcher = None;
            watch.from = watch.from.max(next.unwrap_or(0));
            if watch.from < response.compact_revision {
                watch.from = watch.from.max(watch.progress_revision + 1);
            }
            if response.compact_revision > 0 && watch.from >= response.compact_revision {
                self.resume((stream, watch_id));
                continue;
            }
            self.clients.get_mut(&stream).expect("it has the watch").end(watch_id);
            self.watches -= 1;
            self.respond(stream, WatchResponse { watch_id: watch_id.0, ..response.clone() });
            self.retry_progress(stream);
        }
    }

    fn deliver(&mut self, id: WatchId, response: &WatchResponse) {
        let Some(watcher) = self.watchers.get_mut(&id) else { return };
        let watches: Vec<WatchKey> = watcher.watches.iter().copied().collect();
        let delivered = watcher.next.unwrap_or(0);
        for key in watches {
            self.deliver_to(key, delivered, response);
        }
        let last = response.events.iter().map(revision_of).max().unwrap_or(0);
        if let Some(watcher) = self.watchers.get_mut(&id) {
            watcher.advance(last + 1);
            self.coalesce(id);
        }
    }

    fn deliver_to(&mut self, key: WatchKey, delivered: i64, response: &WatchResponse) {
        let watch = self.watch_mut(key);
        let (from, fragment) = (watch.from.max(delivered), watch.fragment);
        let is_new = |event: &&Event| revision_of(event) >= from;
        let Some(first) = response.events.iter().find(is_new).map(revision_of) else { return };
        let limit = self.limits.queue;
        let client = self.clients.get_mut(&key.0).expect("it has the watch");
        if client.is_full(limit) {
            // The watch resumes from here once the client reads.
            let watcher = client.suspend(key.1, first);
            return self.detach(watcher, key);
        }
        let events: Vec<Event> = response.events.iter().filter(is_new).cloned().collect();
        let message = |events, fragment| WatchResponse {
            header: response.header,
            watch_id: key.1.0,
            events,
            fragment,
            ..WatchResponse::default()
        };
        if !fragment {
            return self.respond(key.0, message(events, false));
        }
        let mut fragments = split_events(events, self.limits.fragment).into_iter().peekable();
        while let Some(events) = fragments.next() {
            self.respond(key.0, message(events, fragments.peek().is_some()));
        }
    }

    fn on_watcher_progress(&mut self, id: WatchId, header: ResponseHeader) {
        let Some(watcher) = self.watchers.get_mut(&id) else { return };
        watcher.is_synced = true;
        watcher.advance(header.revision + 1);
        for (stream, name) in watcher.watches.clone() {
            let watch = self.watch_mut((stream, name));
            let wants_it = watch.progress && watch.from <= header.revision + 1;
            if wants_it && !self.clients[&stream].is_full(self.limits.queue) {
                let watch_id = name.0;
                self.respond(
                    stream,
                    WatchResponse { header: Some(header), watch_id, ..Default::default() },
                );
            }
        }
        self.coalesce(id);
    }

    /// Handles a progress notification that covers all watchers on the stream.
    fn on_stream_progress(&mut self, header: ResponseHeader) {
        self.is_probing = false;
        for watcher in self.watchers.values_mut().filter(|watcher| watcher.is_created) {
            watcher.is_synced = true;
        }
        self.coalesce_all();
        let ready: Vec<StreamId> = self
            .progress
            .iter()
            .filter(|(stream, needed)| {
                **needed <= header.revision && self.is_up_to_date(**stream, header.revision)
            })
            .map(|(stream, _)| *stream)
            .collect();
        for stream in ready {
            self.progress.remove(&stream);
            let client = self.clients.get_mut(&stream).expect("only open streams wait");
            client.watches.values_mut().for_each(|watch| watch.progress_revision = header.revision);
            let watch_id = NO_WATCH;
            self.respond(
                stream,
                WatchResponse { header: Some(header), watch_id, ..Default::default() },
            );
        }
    }

    /// Whether each of a client's watches has a created watcher, and is not ahead of `revision`.
    fn is_up_to_date(&self, stream: StreamId, revision: i64) -> bool {
        self.clients[&stream].watches.values().all(|watch| {
            watch.from <= revision + 1
                && watch.watcher.is_some_and(|watcher| self.watchers[&watcher].is_created)
        })
    }

    /// Records that a client has read a message.
    pub(super) fn on_read(&mut self, stream: StreamId, bytes: usize) {
        let Some(client) = self.clients.get_mut(&stream) else { return };
        client.on_read(bytes);
        self.resume_lagging(stream, self.limits.queue / 2);
    }

    /// Resumes one suspended watch, unless the client has more than `max_unread` bytes queued.
    fn resume_lagging(&mut self, stream: StreamId, max_unread: usize) {
        if let Some(watch_id) =
            self.clients.get_mut(&stream).and_then(|it| it.next_lagging(max_unread))
        {
            self.resume((stream, watch_id));
        }
    }

    pub(super) fn response(&self, watch_id: WatchId) -> WatchResponse {
        WatchResponse {
            header: Some(self.header),
            watch_id: watch_id.0,
            ..WatchResponse::default()
        }
    }

    pub(super) fn respond(&mut self, stream: StreamId, response: WatchResponse) {
        let client = self.clients.get_mut(&stream).expect("the stream is open");
        client.on_sent(response.encoded_len());
        self.out.push(WatchOutput::Tell(stream, response));
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |kv| kv.mod_revision)
}

/// Splits events into messages of about `limit` bytes.
fn split_events(events: Vec<Event>, limit: usize) -> Vec<Vec<Event>> {
    let (mut fragments, mut size) = (Vec::new(), usize::MAX);
    for event in events {
        let bytes = event.encoded_len();
        if size.saturating_add(bytes) > limit {
            fragments.push(Vec::new());
            size = 0;
        }
        size += bytes;
        fragments.last_mut().expect("one was just begun").push(event);
    }
    fragments
}
