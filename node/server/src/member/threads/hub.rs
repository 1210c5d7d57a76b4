//! The hub thread, which drives the core's `WatchActor` to deliver watch events.
//!
//! ```text
//!  watch service --requests--> inbox --> WatchActor --> messages --by stream--> queues --> clients
//!  apply thread --changes----->  ^                                                 |
//!                                +---- taken, closed ------------------------------+
//! ```
//! The thread takes new tasks only after finishing the previous ones, so the rest wait in the
//! bounded inbox.
//!
//! A round's messages for one stream are queued together, and wake its task once.
//!
//! Waking this thread, and then a runtime worker, takes longer than delivering a few small changes.
//! While the thread sleeps, the task that delivers responses (`queues/responses.rs`) does that inline.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Instant;

use quorate_common::clock::{TICK, passed};
use quorate_core::api::Subject;
use quorate_core::limits::Load;
use quorate_core::store::{OmittedPrevious, Values, Written};
use quorate_core::types::{Term, Ticks};
use quorate_core::wal::Identity;
use quorate_core::watch::{
    Audience, BACKLOG_BYTES, Backlog, CloseReason, Dispatch, Fetch, Fetched, Hub, Message,
    Settings, StoreAccess, StreamId, WatchActor, WatchInput,
};
use tonic::Status;

use super::loader::Loader;
use crate::member::Member;
use crate::member::queues::inbox::{Inbox, InboxState, WakeOn};
use crate::member::queues::stream::StreamQueue;
use crate::supervisor::PanicGuard;

/// The maximum number of client requests queued for the hub.
const INBOX_LIMIT: usize = 65_536;
/// The largest message that gRPC clients accept.
const MAX_GRPC_MESSAGE: usize = i32::MAX as usize;
/// The queue size at which the hub withholds a stream's events.
const STREAM_QUEUE_BYTES: usize = 2 << 20;
/// The combined limit of all stream queues.
const TOTAL_QUEUE_BYTES: usize = 64 << 20;
/// The minimum limit per stream, however many there are.
pub(crate) const MIN_QUEUE_BYTES: usize = 32 << 10;
/// The number of requests that a client may send without reading responses before its stream is
/// closed.
const MAX_UNREAD_REQUESTS: usize = 16_384;
/// The target size of a message with several revisions. Many clients accept at most 4 MiB.
const MESSAGE_BYTES: usize = 256 << 10;
/// The changes, and KiB, of history read per acquisition of the store's lock.
const FETCH_BUDGET: usize = 1000;
/// The bytes of previous values in one fetch. Each stream loads the others itself.
const FETCH_PREVIOUS: usize = 2 << 20;
/// The number of unsynced watchers served from one fetch.
const WATCHERS_PER_STEP: usize = 512;
/// The limits within which a round runs inline.
const MAX_INLINE_TASKS: usize = 4;
const MAX_INLINE_CHANGES: usize = 8;
const MAX_INLINE_BYTES: usize = 16 << 10;
const MAX_INLINE_WATCHERS: usize = 256;

/// A task for the hub thread.
#[derive(Clone)]
pub(crate) enum HubTask {
    /// Opens a stream with its queue, whether it requires a leader, and its client.
    Open(StreamId, Arc<StreamQueue>, bool, Subject),
    /// An input for the hub.
    Input(WatchInput),
    /// The previous values that the next published changes omit.
    Omitted(OmittedPrevious),
    /// Rechecks the leader and the store, which may have changed.
    Wake,
}

/// The hub's interface for other threads.
pub(crate) struct Watchers {
    pub inbox: Inbox<HubTask>,
    backlog: Mutex<Backlog>,
    /// The number of events sent.
    pub events: AtomicU64,
    /// The number of events that clients have not read yet.
    pub pending: Arc<AtomicU64>,
    /// The numbers of streams, watchers and slow watchers.
    pub counts: [AtomicUsize; 3],
    last_stream_id: AtomicU64,
    /// Weak, because the hub refers to the member.
    hub: OnceLock<Weak<Mutex<HubThread>>>,
}

impl Watchers {
    pub(crate) fn new() -> Self {
        Self {
            inbox: Inbox::new(INBOX_LIMIT),
            backlog: Mutex::new(Backlog::new(BACKLOG_BYTES)),
            events: AtomicU64::new(0),
            pending: Arc::default(),
            counts: Default::default(),
            last_stream_id: AtomicU64::new(0),
            hub: OnceLock::new(),
        }
    }

    /// Queues applied changes. If it returns true, the caller must wake the delivery task.
    #[must_use]
    pub(crate) fn publish(&self, changes: WatchInput, omitted: OmittedPrevious) -> bool {
        if !omitted.is_empty() {
            self.inbox.push(HubTask::Omitted(omitted));
        }
        if self.is_brief(&changes) {
            return self.inbox.push_without_wake(HubTask::Input(changes), MAX_INLINE_TASKS);
        }
        self.inbox.push(HubTask::Input(changes));
        false
    }

    /// Delivers the changes that [`Self::publish`] has left to the delivery task, if any.
    pub(crate) fn run_inline(&self) {
        let Some(thread) = self.inbox.try_claim() else { return };
        let hub = self.hub.get().and_then(Weak::upgrade);
        if !hub.is_some_and(|hub| hub.try_lock().is_ok_and(|mut hub| hub.run_inline())) {
            // Unlike a bare wakeup, this also reaches a thread that is about to sleep.
            self.inbox.push(HubTask::Wake);
        }
        thread.release();
    }

    /// Whether `input` publishes little, to few watchers, none of which reads history.
    fn is_brief(&self, input: &WatchInput) -> bool {
        let [_, watchers, slow] = self.counts.each_ref().map(|it| it.load(Ordering::Relaxed));
        let WatchInput::Published { changes, .. } = input else { return false };
        watchers <= MAX_INLINE_WATCHERS
            && slow == 0
            && changes.len() <= MAX_INLINE_CHANGES
            && changes.iter().map(Written::bytes).sum::<usize>() <= MAX_INLINE_BYTES
    }

    /// Allocates a stream ID.
    pub(crate) fn next_stream_id(&self) -> StreamId {
        StreamId(self.last_stream_id.fetch_add(1, Ordering::Relaxed) + 1)
    }

    /// Locks the backlog of applied changes. Lock order: the store first, then this.
    pub(crate) fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes all streams and rejects new ones.
    pub(crate) fn stop(&self) {
        self.inbox.push(HubTask::Input(WatchInput::Stop));
    }
}

/// Returns the hub's settings. Messages of at least `fragment` bytes may be fragmented (WA-13).
pub(crate) fn settings(
    identity: Identity,
    progress: Ticks,
    election: Ticks,
    fragment: usize,
    seed: u64,
) -> Settings {
    Settings {
        cluster: identity.cluster,
        member: identity.member,
        queue: STREAM_QUEUE_BYTES,
        all_queues: TOTAL_QUEUE_BYTES,
        least_queue: MIN_QUEUE_BYTES,
        unread_requests: MAX_UNREAD_REQUESTS,
        message: MESSAGE_BYTES,
        fragment,
        fetch: FETCH_BUDGET,
        watchers_per_step: WATCHERS_PER_STEP,
        progress,
        leaderless: Ticks(3 * election.0),
        seed,
    }
}

/// Runs until the inbox is closed and empty.
pub(crate) fn run(hub: HubThread) {
    let (watchers, hub) = (Arc::clone(&hub.member.watchers), Arc::new(Mutex::new(hub)));
    watchers.hub.get_or_init(|| Arc::downgrade(&hub));
    loop {
        let mut hub = hub.lock().unwrap_or_else(PoisonError::into_inner);
        // Only a drain's leftovers may delay new tasks, because watchers that catch up add
        // inputs with every chunk.
        if !hub.has_leftovers && watchers.inbox.try_take(&mut hub.tasks, true) == InboxState::Closed
        {
            return;
        }
        hub.accept_tasks();
        hub.dispatch();
        let until = hub.next_deadline();
        hub.deadline = until;
        drop(hub);
        watchers.inbox.wait(until, WakeOn::ANY);
    }
}

/// The state of the hub, which one thread at a time uses.
pub(crate) struct HubThread {
    actor: WatchActor,
    member: Arc<Member>,
    queues: HashMap<StreamId, Arc<StreamQueue>>,
    tasks: Vec<HubTask>,
    inputs: VecDeque<WatchInput>,
    /// Whether the last drain left inputs, and whether it left any work.
    has_leftovers: bool,
    has_more: bool,
    /// When the thread wakes without a task.
    deadline: Option<Instant>,
    leader: (Term, bool),
    /// When the last whole tick ended.
    clock: Instant,
    /// Loads old values for watchers that catch up.
    loader: Loader,
}

impl HubThread {
    pub(crate) fn new(settings: Settings, member: Arc<Member>) -> Self {
        let store = member.store();
        let hub = Hub::new(settings, store.revision(), store.compact_revision());
        drop(store);
        Self {
            actor: WatchActor::new(hub),
            member,
            queues: HashMap::new(),
            tasks: Vec::new(),
            inputs: VecDeque::new(),
            has_leftovers: false,
            has_more: false,
            deadline: None,
            leader: (Term::default(), false),
            clock: Instant::now(),
            loader: Loader::default(),
        }
    }

    /// Delivers a few small changes in place of the thread. Returns whether that may keep sleeping.
    fn run_inline(&mut self) -> bool {
        let _guard = PanicGuard;
        if self.has_work() {
            return false;
        }
        let watchers = &self.member.watchers;
        watchers.inbox.try_take(&mut self.tasks, true);
        let is_brief = |task: &HubTask| matches!(task, HubTask::Input(it) if watchers.is_brief(it));
        let is_brief = self.tasks.len() <= MAX_INLINE_TASKS && self.tasks.iter().all(is_brief);
        self.accept_tasks();
        if is_brief {
            self.dispatch();
            // Sending has revealed how much the clients have read.
            if !self.has_more && !self.inputs.is_empty() {
                self.dispatch();
            }
        }
        let is_awake_by = |due| self.deadline.is_some_and(|deadline| deadline <= due);
        is_brief && !self.has_work() && self.next_deadline().is_none_or(is_awake_by)
    }

    fn accept_tasks(&mut self) {
        // Update the leader first, because it decides whether a new stream may open.
        self.poll_time_and_leader();
        let mut tasks = std::mem::take(&mut self.tasks);
        tasks.drain(..).for_each(|task| self.accept(task));
        self.tasks = tasks;
    }

    /// Runs one drain of the actor, and passes on its outputs.
    fn dispatch(&mut self) {
        if let Some(values) = self.loader.take() {
            self.actor.loaded(values);
        }
        let Dispatch { messages, endings, taken, more } =
            self.actor.drain(&mut self.inputs, &*self.member);
        (self.has_more, self.has_leftovers) = (more, !self.inputs.is_empty());
        if let Some(values) = self.actor.take_load() {
            let watchers = Arc::clone(&self.member.watchers);
            self.loader.load(values, move || watchers.inbox.push(HubTask::Wake));
        }
        self.send(messages);
        endings.into_iter().for_each(|(stream, reason)| self.end(stream, reason));
        self.publish_counts();
        self.update_backlog(taken);
    }

    fn has_work(&self) -> bool {
        self.has_more || !self.inputs.is_empty()
    }

    /// Returns when to stop waiting for tasks.
    fn next_deadline(&self) -> Option<Instant> {
        if self.has_work() {
            return Some(Instant::now());
        }
        let ticks = u32::try_from(self.actor.hub().next_timeout()?.0).unwrap_or(u32::MAX);
        Some(self.clock + TICK * ticks.max(1))
    }

    /// Queues inputs for elapsed ticks and leader changes.
    fn poll_time_and_leader(&mut self) {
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
            HubTask::Omitted(omitted) => self.actor.add_omitted(omitted),
            HubTask::Wake => {}
        }
    }

    /// Makes the apply thread forward changes only while there are streams.
    fn update_backlog(&mut self, taken: Load) {
        let watchers = &self.member.watchers;
        let mut backlog = watchers.backlog();
        backlog.taken(taken);
        let opens = backlog.wants_to_open(self.actor.hub().counts().streams > 0);
        drop(backlog);
        if opens {
            let store = self.member.store();
            self.inputs.extend(watchers.backlog().open(&store));
        }
    }

    fn send(&mut self, mut messages: Vec<(StreamId, Message)>) {
        messages.sort_by_key(|(stream, _)| *stream);
        let mut events = 0;
        for batch in messages.chunk_by(|(a, _), (b, _)| a == b) {
            events += batch.iter().map(|(_, message)| message.event_count()).sum::<usize>();
            let stream = batch[0].0;
            // The client may have disconnected.
            let Some(queue) = self.queues.get(&stream) else { continue };
            let sent = batch.iter().map(|(_, message)| message);
            let too_long =
                sent.clone().position(|message| message.encoded_len() > MAX_GRPC_MESSAGE);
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

    fn end(&mut self, stream: StreamId, reason: CloseReason) {
        if let Some(queue) = self.queues.remove(&stream) {
            queue.end(Status::unavailable(reason.reason()));
        }
    }

    fn publish_counts(&self) {
        let counts = self.actor.hub().counts();
        let counts = [counts.streams, counts.watchers, counts.slow];
        for (gauge, count) in self.member.watchers.counts.iter().zip(counts) {
            gauge.store(count, Ordering::Relaxed);
        }
    }
}

impl StoreAccess for Member {
    fn now(&self) -> [WatchInput; 2] {
        (*self.store()).now()
    }

    fn read(&self, fetch: Fetch, audience: &Audience<'_>, values: &mut Values) -> Fetched {
        fetch.read(|| self.store(), audience, FETCH_PREVIOUS, values)
    }
}
