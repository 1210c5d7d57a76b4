//! Multiplexes the watches of many clients onto one upstream stream, and coalesces them.
//!
//! ```text
//!   client a: watch k ---- created --+
//!   client b: watch k ---- created --+--> one upstream watcher --> events to a, b and c
//!   client c: watch k from 7 ........+
//!                 has its own watcher until it has caught up
//! ```
//! A *watch* belongs to a client, and a *watcher* exists on the member. Each watch first gets its
//! own watcher, so that the member accepts or rejects it and sets its start revision. It then moves
//! to the watcher shared by identical watches (`coalesce.rs`), and its own is canceled. All clients
//! of one instance must have the same permissions.
//!
//! For a client that stops reading, the proxy keeps only the next revision of each watch. These
//! watches later catch up on new watchers, one at a time: one per message that the client reads,
//! and another whenever a watcher is created while the client's queue is empty. If all resumed at
//! once, most of their events would be dropped again. After a reconnection, all watchers catch up.
//! If a revision has been compacted meanwhile, the client gets the member's error.
//!
//! Invariants:
//! - A client receives each event of its watch exactly once, in order, from the start revision.
//! - A watch moves only to a watcher whose `next` revision is not ahead of it.
//! - A client's requests get their responses in order.
//! - Events go only to a client whose queue is below its limit.
//! - A client with suspended watches has unread messages or a pending upstream create request,
//!   either of which resumes one.

mod client;
mod coalesce;
mod responses;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use self::client::{Client, PendingRequest};
use self::coalesce::{UpstreamWatcher, WatchSpec, WatcherGroup};
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::etcdserverpb::{
    ResponseHeader, WatchCancelRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use crate::audit;
use crate::watch::{CloseReason, StreamId, WatchId};

/// The limits of the clients' streams.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The queued bytes at which a client stops receiving events.
    pub queue: usize,
    /// The number of requests that a client may send while its queue is full, before its stream is
    /// closed.
    pub unread_requests: usize,
    /// The maximum number of a client's requests that wait for the member.
    pub waiting: usize,
    /// The size above which responses are fragmented, for watches that allow it.
    pub fragment: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { queue: 1 << 20, unread_requests: 4096, waiting: 65_536, fragment: 1 << 20 }
    }
}

/// An input to `Watches`.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchInput {
    /// A client has opened a stream.
    Open(StreamId),
    /// A client's stream has closed.
    Close(StreamId),
    /// A client sent a request.
    Request(StreamId, RequestUnion),
    /// A client has read a message with this `encoded_len`.
    Read(StreamId, usize),
    /// There is a new stream to a member.
    Connected,
    /// The stream to the member is lost.
    Lost,
    /// The member sent a response.
    Told(WatchResponse),
}

/// An action for the driver.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchOutput {
    /// Send this request to the member.
    Ask(WatchRequest),
    /// Send this response to a client.
    Tell(StreamId, WatchResponse),
    /// Close a client's stream.
    End(StreamId, CloseReason),
}

/// Watch counts, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    /// Watches of clients.
    pub watches: usize,
    /// Watchers at the member.
    pub watchers: usize,
}

/// All watches that share a stream.
#[derive(Debug, Default)]
pub struct Watches {
    limits: Limits,
    clients: BTreeMap<StreamId, Client>,
    /// The total number of client watches.
    watches: usize,
    /// The upstream watchers, by upstream ID.
    watchers: BTreeMap<WatchId, UpstreamWatcher>,
    /// The watchers that the member has created, grouped by what they watch.
    groups: BTreeMap<WatchSpec, WatcherGroup>,
    /// The last assigned upstream ID. 0 is not used, because it lets the member choose.
    last_id: i64,
    is_connected: bool,
    /// Watchers that await their create response, in request order.
    creating: VecDeque<WatchId>,
    /// The clients that await a progress notification, each with the minimum revision for it.
    progress: BTreeMap<StreamId, i64>,
    /// The header with the highest revision seen.
    header: ResponseHeader,
    /// Whether a progress request is in flight to detect watchers that have caught up.
    is_probing: bool,
    out: Vec<WatchOutput>,
}

impl Watches {
    /// Creates a multiplexer without clients.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Consumes one input; appends to `out` what the caller must do, in order.
    pub fn step(&mut self, input: WatchInput, out: &mut Vec<WatchOutput>) {
        match input {
            WatchInput::Open(stream) => {
                let before = self.clients.insert(stream, Client::default());
                assert!(before.is_none(), "{stream} was opened twice");
            }
            WatchInput::Close(stream) => self.close(stream),
            WatchInput::Request(stream, request) => self.request(stream, request),
            WatchInput::Read(stream, bytes) => self.on_read(stream, bytes),
            WatchInput::Connected => self.connect(),
            WatchInput::Lost => {
                self.is_connected = false;
                self.is_probing = false;
                self.creating.clear();
            }
            WatchInput::Told(response) => self.on_response(&response),
        }
        self.check_invariants();
        out.append(&mut self.out);
    }

    /// Whether there are no clients.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.clients.is_empty()
    }

    /// Returns the open client streams.
    pub fn clients(&self) -> impl Iterator<Item = StreamId> {
        self.clients.keys().copied()
    }

    /// Returns the numbers of watches and watchers.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts { watches: self.watches, watchers: self.watchers.len() }
    }

    fn close(&mut self, stream: StreamId) {
        self.progress.remove(&stream);
        let Some(client) = self.clients.remove(&stream) else { return };
        for waiting in client.waiting {
            if let PendingRequest::Create { watcher, .. } = waiting {
                self.cancel_watcher(watcher);
            }
        }
        self.watches -= client.watches.len();
        for (watch_id, watch) in client.watches {
            self.detach(watch.watcher, (stream, watch_id));
        }
    }

    fn request(&mut self, stream: StreamId, request: RequestUnion) {
        let limits = self.limits;
        let Some(client) = self.clients.get_mut(&stream) else { return };
        if client.has_too_many_requests(limits) {
            self.close(stream);
            return self.out.push(WatchOutput::End(stream, CloseReason::TooManyRequests));
        }
        match request {
            RequestUnion::CreateRequest(create) => {
                let mut watcher =
                    UpstreamWatcher::new(WatchSpec::of(&create), create.start_revision);
                watcher.creator = Some(stream);
                client
                    .waiting
                    .push_back(PendingRequest::create(WatchId(self.last_id + 1), &create));
                self.add_watcher(watcher);
            }
            RequestUnion::CancelRequest(cancel) => {
                client.waiting.push_back(PendingRequest::Cancel(WatchId(cancel.watch_id)));
            }
            RequestUnion::ProgressRequest(_) => client.waiting.push_back(PendingRequest::Progress),
        }
        self.process_requests(stream);
    }

    /// Handles a client's requests in order, up to the first that awaits the member's response.
    fn process_requests(&mut self, stream: StreamId) {
        while let Some(client) = self.clients.get_mut(&stream)
            && let Some(waiting) = client.waiting.front()
        {
            match *waiting {
                PendingRequest::Create { .. } => return,
                PendingRequest::Cancel(watch_id) => {
                    client.waiting.pop_front();
                    self.cancel(stream, watch_id);
                }
                PendingRequest::Progress => {
                    client.waiting.pop_front();
                    self.progress.insert(stream, self.header.revision);
                    self.request_progress();
                }
            }
        }
    }

    fn cancel(&mut self, stream: StreamId, watch_id: WatchId) {
        let client = self.clients.get_mut(&stream).expect("it is open");
        let Some(watch) = client.cancel(watch_id) else { return };
        self.watches -= 1;
        self.detach(watch.watcher, (stream, watch_id));
        let response = WatchResponse { canceled: true, ..self.response(watch_id) };
        self.respond(stream, response);
        self.retry_progress(stream);
    }

    fn connect(&mut self) {
        self.is_connected = true;
        self.groups.clear();
        // ID order preserves the order of each client's requests.
        let all: Vec<WatchId> = self.watchers.keys().copied().collect();
        all.into_iter().for_each(|watcher| self.create_upstream(watcher));
        if !self.progress.is_empty() {
            self.request_progress();
        }
    }

    /// Sends the create request for a watcher, if connected.
    fn create_upstream(&mut self, id: WatchId) {
        let watcher = self.watchers.get_mut(&id).expect("it was added");
        watcher.is_created = false;
        watcher.is_synced = false;
        if self.is_connected {
            let request = watcher.request(id);
            self.creating.push_back(id);
            self.send(RequestUnion::CreateRequest(request));
        }
    }

    fn request_progress(&mut self) {
        if self.is_connected {
            self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    }

    /// Repeats a client's pending progress request, which a change of its watches may have
    /// unblocked.
    fn retry_progress(&mut self, stream: StreamId) {
        if self.progress.contains_key(&stream) {
            self.request_progress();
        }
    }

    fn cancel_upstream(&mut self, watcher: WatchId) {
        if self.is_connected {
            self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: watcher.0 }));
        }
    }

    fn send(&mut self, request: RequestUnion) {
        self.out.push(WatchOutput::Ask(WatchRequest { request_union: Some(request) }));
    }

    /// Requests progress to detect watchers that have caught up, unless such a request is in
    /// flight.
    fn probe_progress(&mut self) {
        if !core::mem::replace(&mut self.is_probing, true) {
            self.request_progress();
        }
    }

    fn check_invariants(&self) {
        if !audit::is_due(self.last_id.unsigned_abs(), || self.watches) {
            return;
        }
        let watches = self.clients.values().flat_map(|client| client.watches.values());
        assert_eq!(self.watches, watches.clone().count(), "the number of watches");
        let served: usize = self.watchers.values().map(|watcher| watcher.watches.len()).sum();
        assert_eq!(served, watches.filter(|it| it.watcher.is_some()).count(), "the served watches");
        for (id, watcher) in &self.watchers {
            for (stream, watch_id) in &watcher.watches {
                let watch = &self.clients[stream].watches[watch_id];
                assert_eq!(watch.watcher, Some(*id), "the watcher of {watch_id:?} of {stream}");
                assert_eq!(watch.spec, watcher.spec, "the keys of {watch_id:?} of {stream}");
            }
        }
    }
}
