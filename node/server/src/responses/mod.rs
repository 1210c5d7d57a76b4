//! Drives the core's [`ResponseMemory`]: responses wait for memory, and stalled ones are canceled.
//!
//! ```text
//!   Reservation --reserve, wait--> Ticket --held by--> the body and its unsent frames
//!   every second: check each body for a stalled client --> cancel it, or release its pin
//!   at its deadlines: take partly sent values from slow clients, for those that wait
//! ```

mod body;
mod holders;
mod pieces;
mod ticket;

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_common::clock::TICK;
use quorate_common::logging::throttle::Throttle;
use quorate_common::net::remote::Remote;
use quorate_common::net::traffic::Flow;
use quorate_core::limits::SendProgress;
use quorate_core::router::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};
use quorate_core::store::Values;
use quorate_core::types::Ticks;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use self::body::Sending;
pub(crate) use self::body::{
    FailureMode, Pinned, Supervision, hold, supervise, supervise_and_hold, supervise_if_marked,
};
pub(crate) use self::pieces::{LoadTime, Pieces, framed, into_body};
pub(crate) use self::ticket::{Reservation, Ticket};
use crate::member::Member;

/// How often clients are checked for progress.
const CHECK_MILLIS: u64 = 1000;
/// The delay of a response from which a warning names the holders of the memory, and how often.
const WARNING_DELAY: Duration = Duration::from_secs(2);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The responses of one member that hold or wait for memory.
pub(crate) struct Responses {
    state: Mutex<State>,
    /// The value of `--response-memory-bytes`.
    pub capacity: usize,
    /// The responses that were canceled because their client had stalled.
    pub canceled: AtomicU64,
    log: Throttle,
    created: Instant,
    has_earlier_deadline: Notify,
}

struct State {
    memory: ResponseMemory,
    entries: HashMap<ResponseId, Entry>,
    /// The deadline of the memory that the timer waits for.
    deadline: Option<Duration>,
}

struct Entry {
    address: Option<SocketAddr>,
    flow: Flow,
    progress: SendProgress,
    turn: Turn,
    body: Option<Arc<Sending>>,
    /// A partly sent value, between two pieces.
    values: Option<Values>,
}

enum Turn {
    Running,
    Waiting(Option<Waker>),
    Canceled,
}

/// The connection that a response goes to.
#[derive(Clone)]
pub(crate) struct Client {
    flow: Flow,
    connection: u64,
    address: Option<SocketAddr>,
}

/// The client stopped reading while others needed its memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Canceled;

impl Client {
    pub(crate) fn new(remote: &Remote, flow: Flow) -> Self {
        Self { flow, connection: remote.number, address: remote.address }
    }
}

impl Responses {
    pub(crate) fn new(capacity: usize) -> Arc<Self> {
        let memory = ResponseMemory::new(ResponseLimits::new(capacity));
        Arc::new(Self {
            state: Mutex::new(State { memory, entries: HashMap::new(), deadline: None }),
            capacity,
            canceled: AtomicU64::default(),
            log: Throttle::default(),
            created: Instant::now(),
            has_earlier_deadline: Notify::new(),
        })
    }

    /// Returns the reserved bytes, and the number of responses that wait.
    pub(crate) fn usage(&self) -> (usize, usize) {
        let memory = &self.state.lock().memory;
        (memory.reserved(), memory.waiting())
    }

    /// See [`ResponseMemory::longest_delay`].
    pub(crate) fn longest_delay(&self) -> Duration {
        TICK * self.state.lock().memory.longest_delay().0 as u32
    }

    /// Registers a response that holds nothing yet.
    pub(crate) fn open(self: &Arc<Self>, client: Client) -> Arc<Ticket> {
        self.open_with(client, ResponseMemory::open)
    }

    /// See [`ResponseMemory::open_watch`].
    pub(crate) fn open_watch(self: &Arc<Self>, client: Client) -> Arc<Ticket> {
        self.open_with(client, ResponseMemory::open_watch)
    }

    fn open_with(
        self: &Arc<Self>,
        client: Client,
        open: fn(&mut ResponseMemory, u64) -> ResponseId,
    ) -> Arc<Ticket> {
        let mut state = self.state.lock();
        let id = open(&mut state.memory, client.connection);
        let (Client { address, flow, .. }, progress) = (client, SendProgress::default());
        let entry =
            Entry { address, flow, progress, turn: Turn::Running, body: None, values: None };
        state.entries.insert(id, entry);
        Arc::new(Ticket::new(Arc::clone(self), id))
    }

    fn now(&self) -> Duration {
        self.created.elapsed()
    }

    /// Advances the memory at each of its deadlines.
    async fn share_values(&self) {
        loop {
            let deadline = self.update(|state| {
                state.memory.advance(self.now());
                state.deadline = state.memory.next_deadline();
                state.deadline
            });
            let earlier = self.has_earlier_deadline.notified();
            match deadline {
                Some(deadline) => _ = timeout(deadline.saturating_sub(self.now()), earlier).await,
                None => earlier.await,
            }
        }
    }

    fn warn_about_holders(&self) {
        let clients = {
            let State { memory, entries, .. } = &*self.state.lock();
            holders::describe(entries.iter().map(|(id, it)| (it.address, memory.large_bytes(*id))))
        };
        tracing::warn!(
            clients,
            "large responses are waiting, because unread responses fill --response-memory-bytes; \
             disconnect these clients, make them read pages, or raise that flag"
        );
    }

    fn check_clients(&self, is_removal_blocked: bool) {
        self.update(|State { memory, entries, .. }| {
            let mut stalled = HashSet::new();
            for (id, Entry { flow, progress, body, .. }) in entries {
                let is_blocked = body.as_ref().is_some_and(|body| body.is_stalled());
                if flow.is_advancing(progress) {
                    memory.note_progress(*id);
                } else if is_blocked {
                    stalled.insert(*id);
                }
            }
            let is_stalled = |id| stalled.contains(&id);
            memory.tick(Ticks::from_millis(CHECK_MILLIS), is_removal_blocked, is_stalled);
        });
    }

    /// Changes the state, and performs the resulting actions without the lock, because dropping a
    /// body may close other tickets.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.state.lock();
        let result = change(&mut state);
        let (mut due, mut released) = (Vec::new(), Vec::new());
        for (id, action) in state.memory.take_actions() {
            let entry = state.entries.get_mut(&id).expect("a closed response has no actions");
            if matches!(action, ResponseAction::ReleaseValue | ResponseAction::Cancel) {
                released.extend(entry.values.take());
            }
            let turn = match action {
                ResponseAction::Resume => Turn::Running,
                ResponseAction::Cancel => Turn::Canceled,
                _ => {
                    due.push((action, None, entry.body.clone(), entry.address));
                    continue;
                }
            };
            let waker = match std::mem::replace(&mut entry.turn, turn) {
                Turn::Waiting(waker) => waker,
                Turn::Running | Turn::Canceled => None,
            };
            due.push((action, waker, entry.body.clone(), entry.address));
        }
        if let Some(deadline) = state.memory.next_deadline()
            && state.deadline.is_none_or(|awaited| deadline < awaited)
        {
            state.deadline = Some(deadline);
            self.has_earlier_deadline.notify_one();
        }
        drop(state);
        for (action, waker, body, address) in due {
            if action == ResponseAction::Cancel {
                body.inspect(|body| body.cancel());
                self.canceled.fetch_add(1, Ordering::Relaxed);
                self.warn(address, "canceled a response, because others wait for its memory");
            } else if action == ResponseAction::Unpin && body.is_some_and(|body| body.unpin()) {
                self.warn(address, "stopped keeping compacted history for a response");
            }
            waker.into_iter().for_each(Waker::wake);
        }
        result
    }

    fn warn(&self, address: Option<SocketAddr>, what: &str) {
        if self.log.line().is_some() {
            let remote = address.map(tracing::field::display);
            tracing::warn!(remote, "a client has stopped reading: {what}");
        }
    }
}

/// Checks for slow and stalled clients, for as long as the runtime runs.
pub(crate) async fn watch_clients(member: Arc<Member>) {
    tokio::join!(member.responses.share_values(), check_periodically(&member));
}

async fn check_periodically(member: &Member) {
    let (responses, mut warned_at) = (&member.responses, None::<Instant>);
    loop {
        sleep(Duration::from_millis(CHECK_MILLIS)).await;
        responses.check_clients(member.update_held(|held| held.is_history_pinned()));
        if responses.longest_delay() >= WARNING_DELAY
            && warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
        {
            warned_at = Some(Instant::now());
            responses.warn_about_holders();
        }
    }
}

impl State {
    fn entry(&mut self, id: ResponseId) -> &mut Entry {
        self.entries.get_mut(&id).expect("its ticket exists")
    }
}
