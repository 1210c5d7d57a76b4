//! Connects a watch hub to a ledger, and to clients that read at their own pace.
//!
//! ```text
//!   ledger --transact--> unpublished --publish--> hub --> streams --read--> checkers
//! ```
//! Like a real store, the ledger may be ahead of what has been published.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::store::Written;
use quorate_core::types::{ClusterId, NodeId, Term, Ticks};
use quorate_core::watch::{
    CloseReason, Dispatch, Hub, Message, Settings, StreamId, WatchActor, WatchId, WatchInput,
};

use crate::narration::brief;
use crate::watch::checker::Checker;
use crate::watch::ledger::{Ledger, Op};

/// Limits small enough that tests reach all of them.
pub const SETTINGS: Settings = Settings {
    cluster: ClusterId(0xc),
    member: NodeId(0xe),
    queue: 600,
    all_queues: usize::MAX,
    least_queue: 0,
    unread_requests: 20,
    message: 150,
    fragment: 200,
    fetch: 5,
    watchers_per_step: 3,
    progress: Ticks(100),
    leaderless: Ticks(300),
    seed: 1,
};

pub struct Rig {
    pub ledger: Ledger,
    pub watching: WatchActor,
    /// Changes that the hub has not received yet.
    unpublished: Vec<Written>,
    pub streams: BTreeMap<StreamId, Stream>,
    /// Whether a watcher is still catching up.
    pub more: bool,
    /// The largest backlog of any stream in bytes, excluding the last event message.
    pub fullest: usize,
}

/// The client side of a stream.
#[derive(Default)]
pub struct Stream {
    /// The unread messages.
    pub waiting: VecDeque<Message>,
    /// Checks the messages as they are read.
    pub checker: Checker,
    pub ended: Option<CloseReason>,
}

impl Rig {
    pub fn new(settings: Settings) -> Self {
        let mut rig = Self {
            ledger: Ledger::default(),
            watching: WatchActor::new(Hub::new(settings, 1, 0)),
            unpublished: Vec::new(),
            streams: BTreeMap::new(),
            more: false,
            fullest: 0,
        };
        rig.input(WatchInput::Leader { term: Term(3), known: true });
        rig
    }

    pub fn input(&mut self, input: WatchInput) {
        narrate!("hub: {input}");
        let mut inputs = VecDeque::from([input]);
        let Dispatch { messages, endings, more, .. } =
            self.watching.drain(&mut inputs, &self.ledger);
        self.more = more;
        for (id, message) in messages {
            narrate!("  -> {id}: {message}");
            let stream = self.streams.get_mut(&id).expect("a stream that is open");
            let before: usize = stream.waiting.iter().map(Message::encoded_len).sum();
            if !message.segments().is_empty() && !message.head().fragment {
                self.fullest = self.fullest.max(before);
            }
            stream.checker.note_sent(&message, &self.ledger);
            stream.waiting.push_back(message);
        }
        for (id, reason) in endings {
            narrate!("  -> {id} closes: {reason:?}");
            self.streams.get_mut(&id).unwrap().ended = Some(reason);
        }
    }

    /// Runs one catch-up step of the hub.
    pub fn catch_up(&mut self) {
        self.input(WatchInput::Tick(Ticks(0)));
    }

    pub fn open(&mut self, stream: u64) {
        self.streams.insert(StreamId(stream), Stream::default());
        self.input(WatchInput::Open {
            stream: StreamId(stream),
            needs_leader: false,
            subject: Subject::Anonymous,
        });
    }

    pub fn create(&mut self, stream: u64, request: WatchCreateRequest) {
        let now = self.ledger.current();
        let open = self.streams.get_mut(&StreamId(stream)).unwrap();
        open.checker.on_create_request(request.clone(), now);
        self.input(WatchInput::Create(StreamId(stream), request));
    }

    pub fn cancel(&mut self, stream: u64, watch: i64) {
        self.input(WatchInput::Cancel(StreamId(stream), WatchId(watch)));
    }

    /// Applies a transaction without publishing it.
    pub fn transact(&mut self, ops: &[Op]) {
        let written = self.ledger.transact(ops);
        narrate!("revision {}: {}", self.ledger.current(), brief(&ops));
        self.unpublished.extend(written);
    }

    /// Publishes the changes up to `revision`.
    pub fn publish_to(&mut self, revision: i64) {
        let revision = revision.min(self.ledger.current());
        let later = self.unpublished.partition_point(|change| change.at.main <= revision);
        let changes: Vec<Written> = self.unpublished.drain(..later).collect();
        let revision = revision.max(self.watching.hub().published());
        // The hub cannot know of a compaction beyond the published revision.
        let compacted = if self.ledger.mark <= revision { self.ledger.mark } else { 0 };
        self.input(WatchInput::Published { changes, revision, compacted });
    }

    pub fn publish(&mut self) {
        self.publish_to(i64::MAX);
    }

    /// Puts a key and publishes the change.
    pub fn put(&mut self, key: &'static str, value: &str) {
        self.transact(&[Op::Put(key, value.to_owned())]);
        self.publish();
    }

    /// Replaces the unpublished changes with a snapshot installation.
    pub fn install(&mut self) {
        self.unpublished.clear();
        let (revision, compacted) = (self.ledger.current(), self.ledger.mark);
        self.input(WatchInput::Installed { revision, compacted });
    }

    /// Reads and checks the next message of a stream.
    pub fn read(&mut self, stream: u64) -> Option<Message> {
        let id = StreamId(stream);
        let open = self.streams.get_mut(&id)?;
        let message = open.waiting.pop_front()?;
        narrate!("{id} reads {message}");
        open.checker.read(&message, &self.ledger);
        let bytes = message.encoded_len();
        self.input(WatchInput::Drained { stream: id, bytes });
        Some(message)
    }

    /// Reads a stream until the hub has caught up, and returns the messages as text.
    pub fn read_all(&mut self, stream: u64) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            while let Some(message) = self.read(stream) {
                lines.push(message.to_string());
            }
            if !self.more && self.streams[&StreamId(stream)].waiting.is_empty() {
                return lines;
            }
            self.catch_up();
        }
    }

    /// Drains all streams, and asserts that no event is missing.
    pub fn settle(&mut self) {
        narrate!("writes stop, and all clients read their remaining responses");
        self.publish();
        let streams: Vec<u64> = self.streams.keys().map(|id| id.0).collect();
        for _ in 0..2 {
            streams.iter().for_each(|stream| drop(self.read_all(*stream)));
        }
        expect_eq!(self.watching.hub().counts().slow, 0, "a watcher is still lagging");
        // The hub may have closed streams that sent requests without reading.
        for stream in self.streams.values().filter(|stream| stream.ended.is_none()) {
            stream.checker.assert_complete(&self.ledger);
        }
    }
}

/// Builds a request for one key, or for `[key, end)`.
pub fn watch(key: &str, end: &str) -> WatchCreateRequest {
    WatchCreateRequest {
        key: key.as_bytes().to_vec().into(),
        range_end: end.as_bytes().to_vec().into(),
        ..Default::default()
    }
}

/// Like `watch`, with a start revision.
pub fn watch_from(key: &str, end: &str, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest { start_revision, ..watch(key, end) }
}
