//! The hub thread: it drives core's `Watching`, which tells watchers what has changed.
//!
//! ```text
//!   watch service --requests--> inbox --> Watching --> messages --by stream--> queues --> clients
//!   apply thread --changes----->  ^                                               |
//!                                 +---- taken, closed ----------------------------+
//! ```
//! The thread takes new tasks only after it has finished the ones before: the rest waits in the
//! inbox, which is bounded.
//!
//! All messages of a round for one stream go into its queue together, and wake its task once.
//!
//! Not here: what is sent to whom (core's `watch/`), and as which bytes (`member/queues/frames.rs`).

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use quorate_common::clock::{TICK, passed};
use quorate_common::metrics::values::Gauge;
use quorate_core::api::Subject;
use quorate_core::limits::Load;
use quorate_core::store::{OmittedPrevious, Values};
use quorate_core::types::{Term, Ticks};
use quorate_core::wal::Identity;
use quorate_core::watch::{
    Audience, BACKLOG_BYTES, Backlog, Dispatch, Ending, Fetch, Fetched, Hub, Message, Settings,
    StoreAccess, StreamId, WatchInput, Watching,
};
use tonic::Status;

use super::loader::Loader;
use crate::member::Member;
use crate::member::queues::inbox::{Inbox, InboxState, WakeOn};
use crate::member::queues::stream::StreamQueue;

/// Requests of clients that may wait for the hub.
const INBOX: usize = 65_536;
/// Bytes of the longest message that clients of gRPC take.
const LONGEST: usize = i32::MAX as usize;
/// Bytes that may wait in a stream before the hub holds back its events.
const QUEUE: usize = 2 << 20;
/// The same for all streams together.
const ALL_QUEUES: usize = 64 << 20;
/// The smallest part of that for one stream, however many there are.
pub const LEAST_QUEUE: usize = 32 << 10;
/// Requests that a client may send without reading the answers. Then its stream ends.
const REQUESTS: usize = 16_384;
/// Bytes of a message with events of several revisions. Many clients take no more than 4 MiB.
const MESSAGE: usize = 256 << 10;
/// Changes, and KiB, that are read while the store is locked once, for watchers that catch up.
const FETCH: usize = 1000;
/// Bytes of previous values that such a read holds. Each stream loads the others for itself.
const FETCH_PREVIOUS: usize = 2 << 20;
/// Watchers that catch up together, with the same changes.
const WATCHERS_PER_STEP: usize = 512;

/// What the hub thread is to do.
#[derive(Clone)]
pub enum HubTask {
    /// Open a stream, whose messages go into this queue. The flag: its client needs a leader.
    Open(StreamId, Arc<StreamQueue>, bool, Subject),
    /// Hand this to the hub.
    Input(WatchInput),
    /// The previous values that the next published changes omit.
    Omitted(OmittedPrevious),
    /// Look at leader and store: they may have changed.
    Wake,
}

/// The side of the hub that other threads use.
pub struct Watchers {
    /// To the hub thread.
    pub inbox: Inbox<HubTask>,
    backlog: Mutex<Backlog>,
    /// Events that were sent.
    pub events: AtomicU64,
    /// Events that wait for clients to read.
    pub pending: Arc<Gauge>,
    /// How many streams and watchers there are, and how many watchers are behind.
    pub counts: [AtomicUsize; 3],
    last: AtomicU64,
}

impl Watchers {
    /// Before the first stream.
    pub fn new() -> Self {
        Self {
            inbox: Inbox::new(INBOX),
            backlog: Mutex::new(Backlog::new(BACKLOG_BYTES, None)),
            events: AtomicU64::new(0),
            pending: Arc::default(),
            counts: Default::default(),
            last: AtomicU64::new(0),
        }
    }

    /// A number for a new stream.
    pub fn number(&self) -> StreamId {
        StreamId(self.last.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// The applied changes that wait for the hub. Lock order: first the store, then this.
    pub fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends all streams and refuses new ones.
    pub fn stop(&self) {
        self.inbox.push(HubTask::Input(WatchInput::Stop));
    }
}

/// The limits of the hub. Messages of `fragment` bytes and more are sent in fragments (WA-13).
pub fn settings(
    identity: Identity,
    progress: Ticks,
    election: Ticks,
    fragment: usize,
    seed: u64,
) -> Settings {
    Settings {
        cluster: identity.cluster,
        member: identity.member,
        queue: QUEUE,
        all_queues: ALL_QUEUES,
        least_queue: LEAST_QUEUE,
        unread_requests: REQUESTS,
        message: MESSAGE,
        fragment,
        fetch: FETCH,
        watchers_per_step: WATCHERS_PER_STEP,
        progress,
        leaderless: Ticks(3 * election.0),
        seed,
        planted: None,
    }
}

/// What the thread owns.
pub struct HubThread {
    watching: Watching,
    member: Arc<Member>,
    queues: HashMap<StreamId, Arc<StreamQueue>>,
    inputs: VecDeque<WatchInput>,
    leader: (Term, bool),
    /// When the last whole tick ended.
    clock: Instant,
    /// Loads old values for watchers that catch up.
    loader: Loader,
}

impl HubThread {
    /// A hub without streams.
    pub fn new(settings: Settings, member: Arc<Member>) -> Self {
        let store = member.store();
        let hub = Hub::new(settings, store.revision(), store.compact_revision());
        drop(store);
        Self {
            watching: Watching::new(hub),
            member,
            queues: HashMap::new(),
            inputs: VecDeque::new(),
            leader: (Term::default(), false),
            clock: Instant::now(),
            loader: Loader::default(),
        }
    }

    /// Runs until the inbox is closed and empty.
    pub fn run(mut self) {
        let member = Arc::clone(&self.member);
        let inbox = &member.watchers.inbox;
        let (mut tasks, mut more, mut has_rest) = (Vec::new(), false, false);
        loop {
            // Only what a drain has left keeps tasks waiting. Watchers that catch up cause new inputs with each piece.
            let until = self.until(more || !self.inputs.is_empty());
            if !has_rest && inbox.take(&mut tasks, until, WakeOn::ANY) == InboxState::Closed {
                break;
            }
            // First, for whether a stream that needs a leader may open depends on the present one.
            self.note_time_and_leader();
            tasks.drain(..).for_each(|task| self.accept(task));
            if let Some(values) = self.loader.take() {
                self.watching.loaded(values);
            }
            let Dispatch { messages, endings, taken, more: left } =
                self.watching.drain(&mut self.inputs, &*member);
            (more, has_rest) = (left, !self.inputs.is_empty());
            if let Some(values) = self.watching.take_load() {
                let watchers = Arc::clone(&member.watchers);
                self.loader.load(values, move || watchers.inbox.push(HubTask::Wake));
            }
            self.send(messages);
            endings.into_iter().for_each(|(stream, why)| self.end(stream, why));
            self.publish_counts();
            self.update_backlog(taken);
        }
    }

    /// How long to wait for tasks: not at all if there is `more` to do.
    fn until(&self, more: bool) -> Option<Instant> {
        if more {
            return Some(Instant::now());
        }
        let rest = u32::try_from(self.watching.hub().rest()?.0).unwrap_or(u32::MAX);
        Some(self.clock + TICK * rest.max(1))
    }

    /// Tells the hub the time and the leader, if they have changed.
    fn note_time_and_leader(&mut self) {
        let ticks = passed(&mut self.clock);
        if ticks > Ticks(0) {
            self.inputs.push_back(WatchInput::Tick(ticks));
        }
        let leader = (self.member.status.term(), self.member.status.follows_leader());
        if leader != self.leader {
            self.leader = leader;
            self.inputs.push_back(WatchInput::Leader { term: leader.0, known: leader.1 });
        }
    }

    fn accept(&mut self, task: HubTask) {
        match task {
            HubTask::Open(stream, queue, needs_leader, subject) => {
                self.queues.insert(stream, queue);
                self.inputs.push_back(WatchInput::Open { stream, needs_leader, subject });
            }
            HubTask::Input(input) => {
                if let WatchInput::Close(stream) = input {
                    self.queues.remove(&stream);
                }
                self.inputs.push_back(input);
            }
            HubTask::Omitted(omitted) => self.watching.add_omitted(omitted),
            HubTask::Wake => {}
        }
    }

    /// Has the apply thread hand over changes while there are streams, and only then.
    fn update_backlog(&mut self, taken: Load) {
        let watchers = &self.member.watchers;
        let mut backlog = watchers.backlog();
        backlog.taken(taken);
        let opens = backlog.wants_to_open(self.watching.hub().counts().streams > 0);
        drop(backlog);
        if opens {
            let store = self.member.store();
            self.inputs.extend(watchers.backlog().open(&store));
        }
    }

    fn send(&mut self, mut messages: Vec<(StreamId, Message)>) {
        messages.sort_by_key(|(stream, _)| *stream);
        let mut events = 0;
        for of_stream in messages.chunk_by(|(a, _), (b, _)| a == b) {
            events += of_stream.iter().map(|(_, message)| message.event_count()).sum::<usize>();
            let stream = of_stream[0].0;
            // None: the client has gone in the meantime.
            let Some(queue) = self.queues.get(&stream) else { continue };
            let sent = of_stream.iter().map(|(_, message)| message);
            let too_long = sent.clone().position(|message| message.encoded_len() > LONGEST);
            let bytes = queue.put(sent.take(too_long.unwrap_or(usize::MAX)));
            if too_long.is_some() {
                queue.end(Status::resource_exhausted(
                    "the events of one revision exceed 2 GiB: watch with `fragment`",
                ));
                self.accept(HubTask::Input(WatchInput::Close(stream)));
            } else if bytes > 0 {
                self.inputs.push_back(WatchInput::Drained { stream, bytes });
            }
        }
        self.member.watchers.events.fetch_add(events as u64, Ordering::Relaxed);
    }

    fn end(&mut self, stream: StreamId, why: Ending) {
        if let Some(queue) = self.queues.remove(&stream) {
            queue.end(Status::unavailable(why.reason()));
        }
    }

    fn publish_counts(&self) {
        let counts = self.watching.hub().counts();
        let counts = [counts.streams, counts.watchers, counts.slow];
        for (shown, count) in self.member.watchers.counts.iter().zip(counts) {
            shown.store(count, Ordering::Relaxed);
        }
    }
}

impl StoreAccess for Member {
    fn now(&self) -> [WatchInput; 2] {
        (*self.store()).now()
    }

    fn read(&self, fetch: Fetch, audience: &Audience<'_>) -> WatchInput {
        fetch.read(&self.store(), audience)
    }

    fn read_with(&self, fetch: Fetch, audience: &Audience<'_>, values: &mut Values) -> Fetched {
        fetch.read_omitting(|| self.store(), audience, FETCH_PREVIOUS, values)
    }
}
