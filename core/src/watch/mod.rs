//! The hub sends events to watchers, each in the order of revisions (semantics WA).
//!
//! ```text
//!   Create --+--> future      its first revision is ahead
//!            |      |
//!            |      v         Published: new events, in order
//!            +--> synced      has got everything that was published ---+
//!            |      ^                                                  | its stream is full
//!            |    swept       gets each piece of the history --------->|
//!            |      ^                                                  |
//!            |      |         Fetch, History: bounded, in turns        v
//!            +--> unsynced    waits for its first piece ---------> lagging
//!                   ^                                                  |
//!                   +-------- Drained: its client has read ------------+
//! ```
//! Synced watchers get the events of each batch as it is published. All others only have a next
//! revision, and no events wait for them: those that begin in the past, those whose client reads
//! too slowly, and all of them after a snapshot was installed. They catch up from the history of
//! the store, in bounded steps that all share (a *sweep*), until they are synced. If the revision that they
//! need is compacted, they are canceled.
//!
//! Invariants:
//! - T1. A watcher is in one group. If it is synced, all its events up to `published` are in its
//!   stream.
//! - T2. A watcher gets all its events from its start revision on: each once, in order, and the
//!   events of one revision together.
//! - T3. A progress message with revision R comes behind all events up to R of the watchers that it
//!   is about.
//! - T4. Events go only to a stream whose queue is below its limit. So for a client that does not
//!   read, at most the limit and one message are kept, and a revision for each watcher. Its
//!   requests are still answered, but only a limited number of them: then the stream ends.
//! - T5. One step handles at most one batch, or one bounded piece of the history. It visits the watchers that get an
//!   event of it. Only an installed snapshot and the end of a sweep visit all of a group.
//! - T6. A watcher gets no change that was applied after its client had lost the right to read its
//!   keys.
//!
//! Not here: the history itself (`Store::events`); sockets.

mod actor;
mod audience;
mod backlog;
mod catchup;
mod events;
mod group;
mod ids;
mod index;
mod input;
mod intervals;
mod lagging;
mod message;
mod progress;
mod request;
mod rights;
mod stream;
mod synced;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub use self::actor::{Dispatch, StoreAccess, Watching};
pub use self::audience::Audience;
pub use self::backlog::{BACKLOG_BYTES, Backlog};
pub use self::input::{Ending, Fetch, Past, StreamId, WatchId, WatchInput, WatchOutput};
pub use self::intervals::{End, Interval};
pub use self::message::{Events, Message};
pub use self::request::{CreateRequest, Filter, Keys, Refused};

use self::catchup::Sweep;
use self::group::Watcher;
pub(crate) use self::ids::Ids;
use self::index::Index;
use self::stream::Stream;
use crate::api::etcdserverpb::WatchResponse;
use crate::api::{Header, Subject};
use crate::planted::Bug;
use crate::random::Random;
use crate::store::Auth;
use crate::types::{ClusterId, NodeId, Term, Ticks};

/// The configuration of a hub.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The cluster, for headers.
    pub cluster: ClusterId,
    /// The member, for headers.
    pub member: NodeId,
    /// Bytes in the queue of a stream from which on it is full, and its watchers lag. Less if there are
    /// many streams.
    pub queue: usize,
    /// Bytes in the queues of all streams together, as long as that leaves `least_queue` for each.
    pub all_queues: usize,
    /// The smallest limit that a stream has because there are so many.
    pub least_queue: usize,
    /// How many requests are answered while the stream is full. Then it ends: its client sends
    /// requests without reading the answers.
    pub unread_requests: usize,
    /// Bytes after which no further revision is added to a message.
    pub message: usize,
    /// Bytes from which on a message is split for watchers that want fragments (WA-13).
    pub fragment: usize,
    /// About how many changes, and KiB, are read from the history in one step.
    pub fetch: usize,
    /// How many unsynced watchers get their turn in one step.
    pub watchers_per_step: usize,
    /// Time between two rounds of progress messages. Up to a tenth of it is added at random
    /// (WA-15).
    pub progress: Ticks,
    /// Time without a leader after which streams that need one are ended (NL-2: three elections).
    pub leaderless: Ticks,
    /// The seed for that.
    pub seed: u64,
    /// Ignored; see [`mod@crate::planted`].
    pub planted: Option<Bug>,
}

/// The first revision that a change can have: an empty store is at 1.
const FIRST: i64 = 2;

/// A number that identifies a watcher. It is never used again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct WatcherId(u64);

/// All watchers of a member.
#[derive(Debug)]
pub struct Hub {
    settings: Settings,
    term: Term,
    /// The newest revision that was published.
    published: i64,
    /// The compact revision, as far as it is known here. That of the store may be newer. It may be
    /// above `published`.
    compacted: i64,
    /// The store's revision when requests came in last. Then, it was at least `published`.
    now: i64,
    clock: Ticks,
    /// Whether the member stops: new streams end at once.
    stopped: bool,
    /// Users and roles, as far as they are known here; none before the first input about them.
    auth: Option<Arc<Auth>>,
    /// Since when no leader is known; none if there is one.
    leaderless: Option<Ticks>,
    random: Random,
    streams: BTreeMap<StreamId, Stream>,
    watchers: BTreeMap<WatcherId, Watcher>,
    last: u64,
    synced: Index,
    /// These three are sorted by the next revision that a watcher needs.
    future: BTreeSet<(i64, WatcherId)>,
    unsynced: BTreeSet<(i64, WatcherId)>,
    lagging: BTreeSet<(i64, WatcherId)>,
    /// Streams whose lagging watchers may go on, in turns.
    resuming: VecDeque<StreamId>,
    /// The watchers that go along with the sweep.
    swept: Index,
    /// How many of them want previous pairs.
    swept_with_previous: usize,
    sweep: Sweep,
    /// Streams whose next round of progress messages is due.
    rounds: BTreeSet<(Ticks, StreamId)>,
    out: Vec<WatchOutput>,
}

/// The numbers of streams and watchers, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct WatchCounts {
    /// Open streams.
    pub streams: usize,
    /// Watchers.
    pub watchers: usize,
    /// Watchers that are catching up or wait for their client.
    pub slow: usize,
}

impl Hub {
    /// A hub without watchers, for a store with this revision and compact revision.
    #[must_use]
    pub fn new(settings: Settings, revision: i64, compacted: i64) -> Self {
        Self {
            term: Term::default(),
            published: revision,
            compacted,
            now: revision,
            clock: Ticks::default(),
            stopped: false,
            auth: None,
            leaderless: Some(Ticks::default()),
            random: Random::new(settings.seed),
            streams: BTreeMap::new(),
            watchers: BTreeMap::new(),
            last: 0,
            synced: Index::default(),
            future: BTreeSet::new(),
            unsynced: BTreeSet::new(),
            lagging: BTreeSet::new(),
            resuming: VecDeque::new(),
            swept: Index::default(),
            swept_with_previous: 0,
            sweep: Sweep::default(),
            rounds: BTreeSet::new(),
            out: Vec::new(),
            settings,
        }
    }

    /// Consumes one input; appends to `out` what the caller must do, in order.
    pub fn step(&mut self, input: WatchInput, out: &mut Vec<WatchOutput>) {
        match input {
            WatchInput::Open { stream, needs_leader, subject } => {
                self.open(stream, needs_leader, subject);
            }
            WatchInput::Auth(auth) => self.note_auth(auth),
            WatchInput::Close(stream) => self.close(stream),
            WatchInput::Now { revision, compacted } => self.note_now(revision, compacted),
            WatchInput::Create(stream, _) | WatchInput::Cancel(stream, _)
                if self.asks_without_reading(stream) =>
            {
                self.end(stream, Ending::TooManyRequests);
            }
            WatchInput::Create(stream, request) => {
                self.create(stream, CreateRequest::read(&request));
            }
            WatchInput::Cancel(stream, id) => self.cancel(stream, id),
            WatchInput::Progress(stream) => self.answer_progress(stream),
            WatchInput::Published { changes, revision, compacted } => {
                self.publish(&changes, revision);
                self.compact(compacted);
            }
            WatchInput::Installed { revision, compacted } => self.install(revision, compacted),
            WatchInput::History(past) => self.on_history(&past),
            WatchInput::Compacted(compacted) => self.on_compacted(compacted),
            WatchInput::Drained { stream, bytes } => self.on_drained(stream, bytes),
            WatchInput::Leader { term, known } => self.on_leader(term, known),
            WatchInput::Tick(ticks) => self.on_tick(ticks),
            WatchInput::Stop => self.stop(),
        }
        self.fetch();
        self.check_invariants();
        out.append(&mut self.out);
    }

    /// How many streams and watchers there are.
    #[must_use]
    pub fn counts(&self) -> WatchCounts {
        let slow = self.unsynced.len() + self.swept.len() + self.lagging.len();
        WatchCounts { streams: self.streams.len(), watchers: self.watchers.len(), slow }
    }

    /// The newest revision that was published.
    #[must_use]
    pub fn published(&self) -> i64 {
        self.published
    }

    /// Bytes that were sent to a stream and that its client has not read; none if it is not open.
    #[must_use]
    pub fn queued(&self, stream: StreamId) -> Option<usize> {
        self.streams.get(&stream).map(Stream::queued)
    }

    fn open(&mut self, id: StreamId, needs_leader: bool, subject: Subject) {
        let before = self.streams.insert(id, Stream::new(needs_leader, subject));
        assert!(before.is_none(), "{id} was opened twice");
        if self.stopped {
            self.end(id, Ending::Stopped);
        } else if needs_leader && self.leaderless.is_some() {
            self.end(id, Ending::NoLeader);
        }
    }

    fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let due = stream.due.take();
        for watcher in core::mem::take(&mut stream.watchers).into_values() {
            self.remove_watcher(watcher);
        }
        self.cancel_round(id, due);
        self.streams.remove(&id);
    }

    fn end(&mut self, id: StreamId, why: Ending) {
        self.close(id);
        self.out.push(WatchOutput::End(id, why));
    }

    fn stop(&mut self) {
        self.stopped = true;
        let all: Vec<StreamId> = self.streams.keys().copied().collect();
        all.into_iter().for_each(|id| self.end(id, Ending::Stopped));
    }

    fn note_now(&mut self, revision: i64, compacted: i64) {
        assert!(revision >= self.published, "the store is behind `published`");
        self.now = revision;
        self.compact(compacted);
    }

    /// Bytes in the queue of a stream from which on it is full.
    fn queue_limit(&self) -> usize {
        let Settings { queue, all_queues, least_queue, .. } = self.settings;
        queue.min((all_queues / self.streams.len().max(1)).max(least_queue))
    }

    /// Bytes after which no further revision is added to a message.
    fn message_limit(&self) -> usize {
        self.settings.message.min(self.queue_limit())
    }

    fn asks_without_reading(&mut self, id: StreamId) -> bool {
        let (queue, unread_requests) = (self.queue_limit(), self.settings.unread_requests);
        self.streams
            .get_mut(&id)
            .is_some_and(|stream| stream.count_request(queue) > unread_requests)
    }

    fn create(&mut self, id: StreamId, request: Result<CreateRequest, Refused>) {
        assert!(self.now >= self.published, "`Now` comes before `Create`");
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let auth = self.auth.as_deref();
        let request = request.and_then(|request| {
            let range = request.keys.range();
            let permitted = auth.map_or(Ok(()), |auth| auth.permit_watch(&stream.subject, range));
            permitted.map(|()| request).map_err(Refused::Denied)
        });
        let named = request.and_then(|request| stream.name(request.id).map(|name| (name, request)));
        let (name, refused) = match &named {
            Ok((name, _)) => (*name, None),
            Err(refused) => (WatchId(-1), Some(*refused)),
        };
        let response = WatchResponse {
            watch_id: name.0,
            created: true,
            canceled: refused.is_some(),
            cancel_reason: refused.map_or(Default::default(), |why| why.reason().to_string()),
            ..self.response(self.now)
        };
        self.send(id, Message::bare(response));
        if let Ok((name, request)) = named {
            self.admit(id, name, request);
        }
    }

    fn admit(&mut self, stream: StreamId, name: WatchId, request: CreateRequest) {
        let start = request.start.unwrap_or(self.now + 1);
        self.last += 1;
        let id = WatcherId(self.last);
        if request.progress {
            self.schedule_round(stream);
        }
        self.add_watcher(id, Watcher::new(stream, name, request), start.max(FIRST));
        // The requested revision counts, not the raised one: revision 1 has no changes, but can be
        // compacted. And if this hub is slow, even a revision that is not published yet can be
        // (WA-7).
        if start < self.compacted {
            self.end_as_compacted(id);
        }
    }

    fn cancel(&mut self, id: StreamId, name: WatchId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(watcher) = stream.watchers.remove(&name) else { return };
        self.remove_watcher(watcher);
        let newest = self.now.max(self.published);
        let response = WatchResponse { watch_id: name.0, canceled: true, ..self.response(newest) };
        self.send(id, Message::bare(response));
    }

    /// A response of this member that shows the store at `revision`.
    fn response(&self, revision: i64) -> WatchResponse {
        let Settings { cluster, member, .. } = self.settings;
        let header = Header { cluster, member, term: self.term };
        WatchResponse { header: Some(header.at(revision)), ..WatchResponse::default() }
    }

    fn send(&mut self, id: StreamId, message: Message) {
        let stream = self.streams.get_mut(&id).expect("a message goes to an open stream");
        stream.send(message.encoded_len());
        self.out.push(WatchOutput::Send(id, message));
    }

    fn check_invariants(&self) {
        let waiting = self.future.len() + self.unsynced.len() + self.lagging.len();
        let grouped = self.synced.len() + self.swept.len() + waiting;
        assert_eq!(grouped, self.watchers.len(), "T1: each in one group");
        assert!(self.front() <= Some(self.published), "T1: the sweep is ahead of the history");
        let soonest = self.future.first().map_or(i64::MAX, |(next, _)| *next);
        assert!(soonest > self.published + 1, "T1: revision {soonest} is not ahead");
        for behind in [&self.unsynced, &self.lagging] {
            let newest = behind.last().map_or(0, |(next, _)| *next);
            assert!(newest <= self.published, "T1: revision {newest} is no history yet");
        }
    }
}
