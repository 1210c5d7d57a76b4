//! Watches of many clients over one stream to a member, joined as soon as possible.
//!
//! ```text
//!   client a: watch k ---- created --+
//!   client b: watch k ---- created --+--> one watcher at the member --> events to a, b and c
//!   client c: watch k from 7 ........+
//!                 has one of its own, until it has caught up
//! ```
//! Each request of a client becomes a watcher of its own first. So it is the member that accepts or
//! refuses it, and says from which revision on it counts. Then it is moved to the watcher that others
//! with the same wishes share ([`join`](self)), and its own one is canceled.
//!
//! A client that does not read keeps no events, only the revision that it needs next. When it has
//! read, its watches get watchers of their own again, and catch up: one for each message that it reads, and one more
//! whenever the member makes one while the client has nothing to read. If all went on at once, the member would
//! send most of their events in vain. After a lost connection everybody catches up.
//! If the revision is compacted by then, the member says so, and the client is told.
//!
//! Invariants:
//! - P1. A client gets the events of its watch from its first revision on: each once, in order.
//! - P2. A watcher at the member delivers nothing that a watch needs before its `next` revision: a
//!   watch is moved only to one that is not ahead of it.
//! - P3. Requests of a client are answered in order.
//! - P4. Events go only to a client whose queue is below its limit.
//! - P5. While watches of a client wait, it has something to read, or the member has to answer for one of its watches.
//!
//! Not here: connections. One machine serves clients with the same rights only.

mod client;
mod join;
mod tell;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use self::client::{Client, Waiting};
use self::join::{Alike, Share, Wish};
use crate::api::etcdserverpb::watch_request::RequestUnion;
use crate::api::etcdserverpb::{
    ResponseHeader, WatchCancelRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use crate::watch::{Ending, StreamId, WatchId};

/// The limits of the clients' streams.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes that wait for a client from which on it gets no more events.
    pub queue: usize,
    /// Requests that are answered while it does not read. Then its stream ends.
    pub unread_requests: usize,
    /// Requests that may wait for the member.
    pub waiting: usize,
    /// Bytes from which on a message is split for watches that want fragments.
    pub fragment: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { queue: 1 << 20, unread_requests: 4096, waiting: 65_536, fragment: 1 << 20 }
    }
}

/// Everything that can happen.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchInput {
    /// A client has opened a stream.
    Open(StreamId),
    /// A client's stream is over.
    Close(StreamId),
    /// A client requests something.
    Request(StreamId, RequestUnion),
    /// A client has read a message of so many bytes, as `encoded_len` counts them.
    Read(StreamId, usize),
    /// There is a new stream to a member.
    Connected,
    /// The stream to the member is lost.
    Lost,
    /// The member says something.
    Told(WatchResponse),
}

/// Everything that can be asked for.
#[derive(Clone, PartialEq, Debug)]
pub enum WatchOutput {
    /// Request this from the member.
    Ask(WatchRequest),
    /// Tell a client this.
    Tell(StreamId, WatchResponse),
    /// End a client's stream.
    End(StreamId, Ending),
}

/// How many there are, for metrics.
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
    /// How many watches they have.
    watches: usize,
    /// The watchers at the member, by the ids that they have there.
    shares: BTreeMap<WatchId, Share>,
    /// Those that the member has answered for, by what they watch.
    alike: BTreeMap<Wish, Alike>,
    /// The last id that was given. The member would choose one itself for 0.
    last: i64,
    is_connected: bool,
    /// Watchers that the member has not answered for yet, in the order in which it was asked.
    asked: VecDeque<WatchId>,
    /// Who waits for a progress message, and the revision that it must have reached.
    progress: BTreeMap<StreamId, i64>,
    /// The header with the newest revision that a member has shown.
    header: ResponseHeader,
    /// Whether a progress message was asked for only to see who has caught up.
    is_progress_asked: bool,
    out: Vec<WatchOutput>,
}

impl Watches {
    /// Without clients.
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
            WatchInput::Read(stream, bytes) => self.read(stream, bytes),
            WatchInput::Connected => self.connect(),
            WatchInput::Lost => {
                self.is_connected = false;
                self.is_progress_asked = false;
                self.asked.clear();
            }
            WatchInput::Told(response) => self.told(&response),
        }
        out.append(&mut self.out);
    }

    /// Whether nobody is there.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.clients.is_empty()
    }

    /// The clients.
    pub fn clients(&self) -> impl Iterator<Item = StreamId> {
        self.clients.keys().copied()
    }

    /// How many watches and watchers there are.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts { watches: self.watches, watchers: self.shares.len() }
    }

    fn close(&mut self, stream: StreamId) {
        self.progress.remove(&stream);
        let Some(client) = self.clients.remove(&stream) else { return };
        for waiting in client.waiting {
            if let Waiting::Create { share, .. } = waiting {
                self.cancel_share(share);
            }
        }
        self.watches -= client.watches.len();
        for (name, watch) in client.watches {
            self.leave(watch.share, (stream, name));
        }
    }

    fn request(&mut self, stream: StreamId, request: RequestUnion) {
        let limits = self.limits;
        let Some(client) = self.clients.get_mut(&stream) else { return };
        if client.has_too_many_requests(limits) {
            self.close(stream);
            return self.out.push(WatchOutput::End(stream, Ending::TooManyRequests));
        }
        match request {
            RequestUnion::CreateRequest(create) => {
                let mut share = Share::new(Wish::of(&create), create.start_revision);
                share.creator = Some(stream);
                client.waiting.push_back(Waiting::create(WatchId(self.last + 1), &create));
                self.add_share(share);
            }
            RequestUnion::CancelRequest(cancel) => {
                client.waiting.push_back(Waiting::Cancel(WatchId(cancel.watch_id)));
            }
            RequestUnion::ProgressRequest(_) => client.waiting.push_back(Waiting::Progress),
        }
        self.go_on(stream);
    }

    /// Handles a client's requests up to the first one that the member has to answer (P3).
    fn go_on(&mut self, stream: StreamId) {
        while let Some(client) = self.clients.get_mut(&stream)
            && let Some(waiting) = client.waiting.front()
        {
            match *waiting {
                Waiting::Create { .. } => return,
                Waiting::Cancel(name) => {
                    client.waiting.pop_front();
                    self.cancel(stream, name);
                }
                Waiting::Progress => {
                    client.waiting.pop_front();
                    self.progress.insert(stream, self.header.revision);
                    self.ask_progress();
                }
            }
        }
    }

    fn cancel(&mut self, stream: StreamId, name: WatchId) {
        let client = self.clients.get_mut(&stream).expect("it is open");
        let Some(watch) = client.cancel(name) else { return };
        self.watches -= 1;
        self.leave(watch.share, (stream, name));
        let response = WatchResponse { canceled: true, ..self.response(name) };
        self.tell(stream, response);
        self.ask_progress_again(stream);
    }

    fn connect(&mut self) {
        self.is_connected = true;
        self.alike.clear();
        // In the order of the ids, which is that of the clients' requests (P3).
        let all: Vec<WatchId> = self.shares.keys().copied().collect();
        all.into_iter().for_each(|share| self.ask(share));
        if !self.progress.is_empty() {
            self.ask_progress();
        }
    }

    /// Asks the member for a watcher.
    fn ask(&mut self, id: WatchId) {
        let share = self.shares.get_mut(&id).expect("it was added");
        share.is_answered = false;
        share.is_synced = false;
        if self.is_connected {
            let request = share.request(id);
            self.asked.push_back(id);
            self.send(RequestUnion::CreateRequest(request));
        }
    }

    fn ask_progress(&mut self) {
        if self.is_connected {
            self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    }

    /// A client's watches have changed. Perhaps only that has kept it from a progress message.
    fn ask_progress_again(&mut self, stream: StreamId) {
        if self.progress.contains_key(&stream) {
            self.ask_progress();
        }
    }

    fn cancel_at_member(&mut self, share: WatchId) {
        if self.is_connected {
            self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: share.0 }));
        }
    }

    fn send(&mut self, request: RequestUnion) {
        self.out.push(WatchOutput::Ask(WatchRequest { request_union: Some(request) }));
    }

    /// Asks for a progress message, unless one is on its way that was asked for with the same aim.
    fn ask_progress_once(&mut self) {
        if !core::mem::replace(&mut self.is_progress_asked, true) {
            self.ask_progress();
        }
    }
}
