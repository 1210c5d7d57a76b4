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

use super::client::{Waiting, Watch};
use super::join::{Share, WatchKey};
use super::{WatchOutput, Watches};
use crate::api::Refusal;
use crate::api::etcdserverpb::{ResponseHeader, WatchResponse};
use crate::api::mvccpb::Event;
use crate::watch::{Ending, Refused, StreamId, WatchId};

/// The watch ID of responses that concern no particular watch.
const NO_WATCH: i64 = -1;

impl Watches {
    pub(super) fn told(&mut self, response: &WatchResponse) {
        let header = response.header.unwrap_or_default();
        if header.revision >= self.header.revision {
            self.header = header;
        }
        let id = WatchId(response.watch_id);
        if response.created {
            self.created(response, header.revision);
        } else if !response.events.is_empty() {
            self.deliver(id, response);
        } else if response.canceled {
            self.canceled(id, response);
        } else if response.watch_id == NO_WATCH {
            self.progress_of_all(header);
        } else {
            self.progress_of(id, header);
        }
    }

    /// Handles the response to the oldest pending create request.
    fn created(&mut self, response: &WatchResponse, revision: i64) {
        let Some(id) = self.asked.pop_front() else { return };
        let Some(share) = self.shares.get_mut(&id) else { return };
        if response.canceled {
            return self.refused(id, response);
        }
        share.is_answered = true;
        share.goal = revision;
        let is_in_the_future = share.next.is_some_and(|next| next > revision);
        let next = *share.next.get_or_insert(revision + 1);
        share.is_synced = next > revision || (share.is_early && next == revision);
        self.alike.entry(share.wish.clone()).or_default().all.insert(id);
        let owners: Vec<StreamId> = share.watches.iter().map(|(stream, _)| *stream).collect();
        if let Some(creator) = share.creator.take() {
            self.begin((creator, id), next, response);
        }
        // Earlier progress requests did not cover this watcher.
        for stream in owners {
            self.ask_progress_again(stream);
            self.resume_lagging(stream, 0);
        }
        self.join(id);
        if is_in_the_future {
            self.begin_earlier(id, revision);
        }
    }

    /// Starts a client's watch once its watcher exists.
    fn begin(&mut self, (stream, id): (StreamId, WatchId), from: i64, response: &WatchResponse) {
        let client = self.clients.get_mut(&stream).expect("a closed stream has no watchers");
        let Some(Waiting::Create { share, name, progress, fragment }) = client.waiting.pop_front()
        else {
            unreachable!("a client's oldest pending request is a create request");
        };
        assert_eq!(share, id, "the member responds in order");
        match client.name(name) {
            Ok(name) => {
                let share = self.shares.get_mut(&id).expect("it was created");
                share.watches.insert((stream, name));
                let (wish, share) = (share.wish.clone(), Some(id));
                client
                    .watches
                    .insert(name, Watch { wish, share, from, told: 0, progress, fragment });
                self.watches += 1;
                self.tell(stream, WatchResponse { watch_id: name.0, ..response.clone() });
            }
            Err(refused) => {
                self.cancel_share(id);
                self.refuse(stream, refused, response);
            }
        }
        self.go_on(stream);
    }

    fn refuse(&mut self, stream: StreamId, why: Refused, response: &WatchResponse) {
        let response = WatchResponse {
            watch_id: NO_WATCH,
            canceled: true,
            cancel_reason: why.reason().to_string(),
            ..response.clone()
        };
        self.tell(stream, response);
    }

    /// Handles the member's rejection of a create request.
    fn refused(&mut self, id: WatchId, response: &WatchResponse) {
        if let Some(stream) = self.shares[&id].creator {
            self.remove_share(id);
            let client = self.clients.get_mut(&stream);
            client.expect("a closed stream has no watchers").waiting.pop_front();
            self.tell(stream, WatchResponse { watch_id: NO_WATCH, ..response.clone() });
            return self.go_on(stream);
        }
        // These watches were already established. Client libraries reauthenticate only on a new
        // stream.
        let lost =
            [Refusal::InvalidToken, Refusal::OldToken].map(|why| Refused::Denied(why).reason());
        if lost.contains(&response.cancel_reason.as_str()) {
            let streams = self.shares[&id].watches.iter().map(|(stream, _)| *stream);
            for stream in streams.collect::<BTreeSet<_>>() {
                self.close(stream);
                self.out.push(WatchOutput::End(stream, Ending::Stopped));
            }
        }
        self.canceled(id, &WatchResponse { created: false, ..response.clone() });
    }

    fn canceled(&mut self, id: WatchId, response: &WatchResponse) {
        let Some(Share { watches, next, .. }) = self.remove_share(id) else { return };
        for (stream, name) in watches {
            let watch = self.watch_mut((stream, name));
            watch.share = None;
            watch.from = watch.from.max(next.unwrap_or(0));
            if watch.from < response.compact_revision {
                watch.from = watch.from.max(watch.told + 1);
            }
            if response.compact_revision > 0 && watch.from >= response.compact_revision {
                self.resume((stream, name));
                continue;
            }
            self.clients.get_mut(&stream).expect("it has the watch").end(name);
            self.watches -= 1;
            self.tell(stream, WatchResponse { watch_id: name.0, ..response.clone() });
            self.ask_progress_again(stream);
        }
    }

    fn deliver(&mut self, id: WatchId, response: &WatchResponse) {
        let Some(share) = self.shares.get_mut(&id) else { return };
        let watches: Vec<WatchKey> = share.watches.iter().copied().collect();
        let delivered = share.next.unwrap_or(0);
        for key in watches {
            self.deliver_to(key, delivered, response);
        }
        let last = response.events.iter().map(revision_of).max().unwrap_or(0);
        if let Some(share) = self.shares.get_mut(&id) {
            share.advance(last + 1);
            self.join(id);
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
            let share = client.lag(key.1, first);
            return self.leave(share, key);
        }
        let events: Vec<Event> = response.events.iter().filter(is_new).cloned().collect();
        let told = |events, fragment| WatchResponse {
            header: response.header,
            watch_id: key.1.0,
            events,
            fragment,
            ..WatchResponse::default()
        };
        if !fragment {
            return self.tell(key.0, told(events, false));
        }
        let mut pieces = pieces(events, self.limits.fragment).into_iter().peekable();
        while let Some(events) = pieces.next() {
            self.tell(key.0, told(events, pieces.peek().is_some()));
        }
    }

    fn progress_of(&mut self, id: WatchId, header: ResponseHeader) {
        let Some(share) = self.shares.get_mut(&id) else { return };
        share.is_synced = true;
        share.advance(header.revision + 1);
        for (stream, name) in share.watches.clone() {
            let watch = self.watch_mut((stream, name));
            let wants_it = watch.progress && watch.from <= header.revision + 1;
            if wants_it && !self.clients[&stream].is_full(self.limits.queue) {
                let watch_id = name.0;
                self.tell(
                    stream,
                    WatchResponse { header: Some(header), watch_id, ..Default::default() },
                );
            }
        }
        self.join(id);
    }

    /// Handles a progress notification that covers all watchers on the stream.
    fn progress_of_all(&mut self, header: ResponseHeader) {
        self.is_progress_asked = false;
        for share in self.shares.values_mut().filter(|share| share.is_answered) {
            share.is_synced = true;
        }
        self.join_all();
        let told: Vec<StreamId> = self
            .progress
            .iter()
            .filter(|(stream, needed)| {
                **needed <= header.revision && self.is_up_to_date(**stream, header.revision)
            })
            .map(|(stream, _)| *stream)
            .collect();
        for stream in told {
            self.progress.remove(&stream);
            let client = self.clients.get_mut(&stream).expect("only open streams wait");
            client.watches.values_mut().for_each(|watch| watch.told = header.revision);
            let watch_id = NO_WATCH;
            self.tell(
                stream,
                WatchResponse { header: Some(header), watch_id, ..Default::default() },
            );
        }
    }

    /// Whether each of a client's watches has a created watcher, and is not ahead of `revision`.
    fn is_up_to_date(&self, stream: StreamId, revision: i64) -> bool {
        self.clients[&stream].watches.values().all(|watch| {
            watch.from <= revision + 1
                && watch.share.is_some_and(|share| self.shares[&share].is_answered)
        })
    }

    /// Records that a client has read a message.
    pub(super) fn read(&mut self, stream: StreamId, bytes: usize) {
        let Some(client) = self.clients.get_mut(&stream) else { return };
        client.read(bytes);
        self.resume_lagging(stream, self.limits.queue / 2);
    }

    /// Resumes one suspended watch, unless the client has more than `unread` bytes queued.
    fn resume_lagging(&mut self, stream: StreamId, unread: usize) {
        if let Some(name) = self.clients.get_mut(&stream).and_then(|it| it.next_lagging(unread)) {
            self.resume((stream, name));
        }
    }

    pub(super) fn response(&self, name: WatchId) -> WatchResponse {
        WatchResponse { header: Some(self.header), watch_id: name.0, ..WatchResponse::default() }
    }

    pub(super) fn tell(&mut self, stream: StreamId, response: WatchResponse) {
        let client = self.clients.get_mut(&stream).expect("the stream is open");
        client.told(response.encoded_len());
        self.out.push(WatchOutput::Tell(stream, response));
    }
}

fn revision_of(event: &Event) -> i64 {
    event.kv.as_ref().map_or(0, |pair| pair.mod_revision)
}

/// Splits events into messages of about `limit` bytes.
fn pieces(events: Vec<Event>, limit: usize) -> Vec<Vec<Event>> {
    let (mut pieces, mut size) = (Vec::new(), usize::MAX);
    for event in events {
        let bytes = event.encoded_len();
        if size.saturating_add(bytes) > limit {
            pieces.push(Vec::new());
            size = 0;
        }
        size += bytes;
        pieces.last_mut().expect("one was just begun").push(event);
    }
    pieces
}
