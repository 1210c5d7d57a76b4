//! The watch hub delivers events to watchers in revision order (WA).
//!
//! ```text
//!   Create --+--> future      its first revision is ahead
//!            |      |
//!            |      v         Published: new events, in order
//!            +--> synced      has received all published events -------+
//!            |      ^                                                  | its stream is full
//!            |    swept       gets each chunk of the history --------->|
//!            |      ^                                                  |
//!            |      |         Fetch, History: bounded, in turns        v
//!            +--> unsynced    waits for its first chunk ---------> lagging
//!                   ^                                                  |
//!                   +-------- Drained: its client has read ------------+
//! ```
//!
//! Synced watchers receive each batch as it is published. The hub buffers no events for the others,
//! and stores only the next revision that each needs. That covers watchers that start in the past,
//! watchers with slow clients, and all watchers after a snapshot is installed. They catch up from
//! the store's history (`Store::events`) in shared, bounded steps called a *sweep*. A watcher whose
//! next revision is compacted is canceled.
//!
//! Invariants:
//! - A watcher is in exactly one group. If it is synced, all its events up to `published` have been
//!   queued on its stream.
//! - A watcher receives every event from its start revision on exactly once and in order, with the
//!   events of a revision together.
//! - A progress notification for revision R follows all events up to R of the watchers that it
//!   covers.
//! - Events are queued only on a stream that is below its limit. A client that never reads costs at
//!   most the limit, one message, and a revision per watcher. It gets a bounded number of further
//!   responses, and then its stream is closed.
//! - A step handles at most one batch or one bounded chunk of history, and visits only the watchers
//!   with events in it. Only a snapshot installation or the end of a sweep visits a whole group.
//! - A watcher receives no change applied after its client lost permission to read its keys.

mod actor;
mod audience;
mod backlog;
mod catchup;
mod events;
mod fetch;
mod group;
mod ids;
mod index;
mod input;
mod intervals;
mod lagging;
mod message;
mod permissions;
mod progress;
mod request;
mod stream;
mod synced;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub use self::actor::{Dispatch, StoreAccess, WatchActor};
pub use self::audience::Audience;
pub use self::backlog::{BACKLOG_BYTES, Backlog};
pub use self::fetch::Fetched;
pub use self::group::WatcherView;
pub use self::input::{
    CloseReason, Fetch, HistoryChunk, StreamId, WatchId, WatchInput, WatchOutput,
};
pub use self::intervals::{End, Interval};
pub use self::message::{Events, Message};
pub use self::request::{CreateRequest, Filter, Keys, WatchRejection};

use self::catchup::Sweep;
use self::group::Watcher;
pub(crate) use self::ids::Ids;
use self::index::Index;
use self::stream::Stream;
use crate::api::etcdserverpb::WatchResponse;
use crate::api::{Header, RequestError, Subject};
use crate::audit;
use crate::random::Random;
use crate::store::{Auth, OmittedPrevious};
use crate::types::{ClusterId, NodeId, Term, Ticks};

/// The configuration of a hub.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The cluster ID in response headers.
    pub cluster: ClusterId,
    /// The member ID in response headers.
    pub member: NodeId,
    /// The queue size in bytes at which a stream is full and its watchers lag. `all_queues` lowers
    /// it when there are many streams.
    pub queue: usize,
    /// The combined byte limit of all queues, subject to `least_queue`.
    pub all_queues: usize,
    /// The minimum share of `all_queues` that each stream gets.
    pub least_queue: usize,
    /// The number of requests served on a full stream before it is closed.
    pub unread_requests: usize,
    /// The size in bytes at which a message ends at the next revision boundary.
    pub message: usize,
    /// The size in bytes at which a message is fragmented, if the watcher allows it (WA-13).
    pub fragment: usize,
    /// The approximate limit on changes and KiB per history fetch.
    pub fetch: usize,
    /// The maximum number of unsynced watchers served per step.
    pub watchers_per_step: usize,
    /// The interval between progress notifications, plus up to 10% jitter (WA-15).
    pub progress: Ticks,
    /// How long a stream that requires a leader survives without one (NL-2: three election
    /// timeouts).
    pub leaderless: Ticks,
    /// Seeds the jitter of progress notifications.
    pub seed: u64,
}

/// The first revision that a change can have: an empty store is at 1.
const FIRST_REVISION: i64 = 2;

/// Identifies a watcher within the hub. Never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct WatcherId(u64);

/// The watch dispatcher: holds all watchers of a member, and routes each change to their streams.
#[derive(Debug)]
pub struct Hub {
    settings: Settings,
    term: Term,
    /// The newest revision that was published.
    published: i64,
    /// The last known compact revision. It may trail the store's, and may exceed `published`.
    compacted: i64,
    /// The revision of the last [`WatchInput::Now`], which was at least `published` at that time.
    store_revision: i64,
    /// Whether a CORRUPT alarm named this member at that time.
    is_corrupt: bool,
    clock: Ticks,
    /// Set at shutdown, after which new streams are closed immediately.
    stopped: bool,
    /// The latest auth state received, if any.
    auth: Option<Arc<Auth>>,
    /// When the leader was lost, or `None` while one is known.
    leaderless_since: Option<Ticks>,
    random: Random,
    streams: BTreeMap<StreamId, Stream>,
    watchers: BTreeMap<WatcherId, Watcher>,
    last_watcher_id: u64,
    synced: Index,
    /// These three are sorted by the next revision that a watcher needs.
    future: BTreeSet<(i64, WatcherId)>,
    unsynced: BTreeSet<(i64, WatcherId)>,
    lagging: BTreeSet<(i64, WatcherId)>,
    /// The round-robin queue of streams with lagging watchers to resume.
    resuming: VecDeque<StreamId>,
    /// The watchers that have joined the sweep.
    swept: Index,
    /// The swept watchers that requested `prev_kv`.
    swept_with_previous: Index,
    sweep: Sweep,
    /// When each stream's next progress notifications are due.
    progress_rounds: BTreeSet<(Ticks, StreamId)>,
    /// The previous values omitted from each batch that is about to be published, in order.
    omitted: VecDeque<OmittedPrevious>,
    /// The same for the next chunk of history.
    fetched_omitted: OmittedPrevious,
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
    /// Creates an empty hub for a store at `revision`, compacted at `compacted`.
    #[must_use]
    pub fn new(settings: Settings, revision: i64, compacted: i64) -> Self {
        Self {
            term: Term::default(),
            published: revision,
            compacted,
            store_revision: revision,
            clock: Ticks::default(),
            stopped: false,
            is_corrupt: false,
            auth: None,
            leaderless_since: Some(Ticks::default()),
            random: Random::new(settings.seed),
            streams: BTreeMap::new(),
            watchers: BTreeMap::new(),
            last_watcher_id: 0,
            synced: Index::default(),
            future: BTreeSet::new(),
            unsynced: BTreeSet::new(),
            lagging: BTreeSet::new(),
            resuming: VecDeque::new(),
            swept: Index::default(),
            swept_with_previous: Index::default(),
            sweep: Sweep::default(),
            progress_rounds: BTreeSet::new(),
            omitted: VecDeque::new(),
            fetched_omitted: OmittedPrevious::default(),
            out: Vec::new(),
            settings,
        }
    }

    /// Handles one input and appends the resulting actions to `out`, in order.
    pub fn step(&mut self, input: WatchInput, out: &mut Vec<WatchOutput>) {
        match input {
            WatchInput::Open { stream, needs_leader, subject } => {
                self.open(stream, needs_leader, subject);
            }
            WatchInput::Auth(auth) => self.update_auth(auth),
            WatchInput::Close(stream) => self.close(stream),
            WatchInput::Now { revision, compacted, corrupt } => {
                self.is_corrupt = corrupt.contains(&self.settings.member);
                self.update_store_revision(revision, compacted);
            }
            WatchInput::Create(stream, _) | WatchInput::Cancel(stream, _)
                if self.exceeds_request_limit(stream) =>
            {
                self.terminate(stream, CloseReason::TooManyRequests);
            }
            WatchInput::Create(stream, request) => {
                self.create(stream, CreateRequest::read(&request));
            }
            WatchInput::Cancel(stream, id) => self.cancel(stream, id),
            WatchInput::Progress(stream) => self.handle_progress_request(stream),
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

    /// Returns the current numbers of streams and watchers.
    #[must_use]
    pub fn counts(&self) -> WatchCounts {
        let slow = self.unsynced.len() + self.swept.len() + self.lagging.len();
        WatchCounts { streams: self.streams.len(), watchers: self.watchers.len(), slow }
    }

    /// Returns the latest published revision.
    #[must_use]
    pub fn published(&self) -> i64 {
        self.published
    }

    /// Returns the number of unread bytes on a stream, if it is open.
    #[must_use]
    pub fn queued(&self, stream: StreamId) -> Option<usize> {
        self.streams.get(&stream).map(Stream::queued)
    }

    fn open(&mut self, id: StreamId, needs_leader: bool, subject: Subject) {
        let before = self.streams.insert(id, Stream::new(needs_leader, subject));
        assert!(before.is_none(), "{id} was opened twice");
        if self.stopped {
            self.terminate(id, CloseReason::Stopped);
        } else if needs_leader && self.leaderless_since.is_some() {
            self.terminate(id, CloseReason::NoLeader);
        }
    }

    fn close(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let due = stream.progress_due.take();
        for watcher in core::mem::take(&mut stream.watchers).into_values() {
            self.remove_watcher(watcher);
        }
        self.cancel_round(id, due);
        self.streams.remove(&id);
    }

    fn terminate(&mut self, id: StreamId, reason: CloseReason) {
        self.close(id);
        self.out.push(WatchOutput::End(id, reason));
    }

    fn stop(&mut self) {
        self.stopped = true;
        let all: Vec<StreamId> = self.streams.keys().copied().collect();
        all.into_iter().for_each(|id| self.terminate(id, CloseReason::Stopped));
    }

    fn update_store_revision(&mut self, revision: i64, compacted: i64) {
        assert!(revision >= self.published, "the store is behind `published`");
        self.store_revision = revision;
        self.compact(compacted);
    }

    /// Returns the queue size in bytes at which a stream is full.
    fn queue_limit(&self) -> usize {
        let Settings { queue, all_queues, least_queue, .. } = self.settings;
        queue.min((all_queues / self.streams.len().max(1)).max(least_queue))
    }

    /// Returns the size in bytes at which a message ends at the next revision boundary.
    fn message_limit(&self) -> usize {
        self.settings.message.min(self.queue_limit())
    }

    fn exceeds_request_limit(&mut self, id: StreamId) -> bool {
        let (queue, unread_requests) = (self.queue_limit(), self.settings.unread_requests);
        self.streams
            .get_mut(&id)
            .is_some_and(|stream| stream.count_request(queue) > unread_requests)
    }

    fn create(&mut self, id: StreamId, request: Result<CreateRequest, WatchRejection>) {
        assert!(self.store_revision >= self.published, "`Now` comes before `Create`");
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let auth = self.auth.as_deref();
        let request = request.and_then(|request| {
            if self.is_corrupt {
                return Err(WatchRejection::Denied(RequestError::Corrupt));
            }
            let range = request.keys.range();
            let permitted = auth.map_or(Ok(()), |auth| auth.permit_watch(&stream.subject, range));
            permitted.map(|()| request).map_err(WatchRejection::Denied)
        });
        let accepted = request
            .and_then(|request| stream.allocate_id(request.id).map(|watch_id| (watch_id, request)));
        let (watch_id, rejection) = match &accepted {
            Ok((watch_id, _)) => (*watch_id, None),
            Err(rejection) => (WatchId(-1), Some(*rejection)),
        };
        let response = WatchResponse {
            watch_id: watch_id.0,
            created: true,
            canceled: rejection.is_some(),
            cancel_reason: rejection
                .map_or(Default::default(), |reason| reason.reason().to_string()),
            ..self.response(self.store_revision)
        };
        self.send(id, Message::without_events(response));
        if let Ok((watch_id, request)) = accepted {
            self.admit(id, watch_id, request);
        }
    }

    fn admit(&mut self, stream: StreamId, watch_id: WatchId, request: CreateRequest) {
        let start = request.start.unwrap_or(self.store_revision + 1);
        self.last_watcher_id += 1;
        let id = WatcherId(self.last_watcher_id);
        if request.progress {
            self.schedule_round(stream);
        }
        self.add_watcher(id, Watcher::new(stream, watch_id, request), start.max(FIRST_REVISION));
        // Check the requested revision, not the clamped one: revision 1 has no changes but can be
        // compacted. If the hub is lagging, even an unpublished revision can be compacted (WA-7).
        if start < self.compacted {
            self.cancel_as_compacted(id);
        }
    }

    fn cancel(&mut self, id: StreamId, watch_id: WatchId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(watcher) = stream.watchers.remove(&watch_id) else { return };
        self.remove_watcher(watcher);
        let newest = self.store_revision.max(self.published);
        let response =
            WatchResponse { watch_id: watch_id.0, canceled: true, ..self.response(newest) };
        self.send(id, Message::without_events(response));
    }

    /// Builds an empty response with a header at `revision`.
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
        assert_eq!(grouped, self.watchers.len(), "each watcher is in exactly one group");
        assert!(self.front() <= Some(self.published), "the sweep is ahead of the history");
        let soonest = self.future.first().map_or(i64::MAX, |(next, _)| *next);
        assert!(soonest > self.published + 1, "revision {soonest} is not in the future");
        for behind in [&self.unsynced, &self.lagging] {
            let newest = behind.last().map_or(0, |(next, _)| *next);
            assert!(newest <= self.published, "revision {newest} is not published yet");
        }
        if audit::is_due(self.clock.0 + self.published.unsigned_abs(), || self.watchers.len()) {
            self.audit_streams();
            self.synced.audit();
            self.swept.audit();
            self.swept_with_previous.audit();
        }
    }
}
