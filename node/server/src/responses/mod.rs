//! Drives the core's [`ResponseMemory`]: responses wait for memory, and stalled ones are canceled.
//!
//! ```text
//!   Reservation --reserve, wait--> Ticket --held by--> the body and its unsent frames
//!   every second: check each body for a stalled client --> cancel it, or release its pin
//! ```

mod body;
mod pieces;

use std::collections::{HashMap, HashSet};
use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_common::clock::TICK;
use quorate_common::logging::throttle::Throttle;
use quorate_common::metrics::values::Counter;
use quorate_common::net::remote::Remote;
use quorate_common::net::traffic::Flow;
use quorate_core::limits::SendProgress;
use quorate_core::router::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};
use quorate_core::types::Ticks;

use self::body::Sending;
pub use self::body::{
    FailureMode, Pinned, Supervision, hold, supervise, supervise_and_hold, supervise_if_marked,
};
pub use self::pieces::{LoadTime, Pieces, framed, into_body};
use crate::member::Member;

/// How often clients are checked for progress.
const CHECK_MILLIS: u64 = 1000;

/// The responses of one member that hold or wait for memory.
pub struct Responses {
    state: Mutex<State>,
    /// The value of `--response-memory-bytes`.
    pub capacity: usize,
    /// The responses that were canceled because their client had stalled.
    pub canceled: Counter,
    log: Throttle,
}

struct State {
    memory: ResponseMemory,
    entries: HashMap<ResponseId, Entry>,
}

struct Entry {
    address: Option<SocketAddr>,
    flow: Flow,
    progress: SendProgress,
    turn: Turn,
    body: Option<Arc<Sending>>,
}

enum Turn {
    Running,
    Waiting(Option<Waker>),
    Canceled,
}

/// The connection that a response goes to.
#[derive(Clone)]
pub struct Client {
    flow: Flow,
    connection: u64,
    address: Option<SocketAddr>,
}

/// A registered response. Dropping it releases its memory.
pub struct Ticket {
    responses: Arc<Responses>,
    id: ResponseId,
}

/// The memory of one response. A tiny response, or one for the member itself, is never registered.
#[derive(Default)]
pub struct Reservation {
    client: Option<Client>,
    ticket: Option<Arc<Ticket>>,
    is_waiting: bool,
}

/// The client stopped reading while others needed its memory.
#[derive(Clone, Copy, Debug)]
pub struct Canceled;

impl Client {
    pub fn new(remote: &Remote, flow: Flow) -> Self {
        Self { flow, connection: remote.number, address: remote.address }
    }
}

impl Responses {
    pub fn new(capacity: usize) -> Arc<Self> {
        let memory = ResponseMemory::new(ResponseLimits::new(capacity));
        let state = Mutex::new(State { memory, entries: HashMap::new() });
        Arc::new(Self { state, capacity, canceled: Counter::default(), log: Throttle::default() })
    }

    /// Returns the reserved bytes, and the number of responses that wait.
    pub fn usage(&self) -> (usize, usize) {
        let memory = &self.state.lock().memory;
        (memory.reserved(), memory.waiting())
    }

    /// See [`ResponseMemory::longest_delay`].
    pub fn longest_delay(&self) -> Duration {
        TICK * self.state.lock().memory.longest_delay().0 as u32
    }

    /// Registers a response that holds nothing yet.
    pub fn open(self: &Arc<Self>, client: Client) -> Arc<Ticket> {
        self.open_with(client, ResponseMemory::open)
    }

    /// See [`ResponseMemory::open_watch`].
    pub fn open_watch(self: &Arc<Self>, client: Client) -> Arc<Ticket> {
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
        let entry = Entry { address, flow, progress, turn: Turn::Running, body: None };
        state.entries.insert(id, entry);
        Arc::new(Ticket { responses: Arc::clone(self), id })
    }

    fn check_clients(&self, is_removal_blocked: bool) {
        self.update(|State { memory, entries }| {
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
        let mut due = Vec::new();
        for (id, action) in state.memory.take_actions() {
            let entry = state.entries.get_mut(&id).expect("a closed response has no actions");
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
        drop(state);
        for (action, waker, body, address) in due {
            if action == ResponseAction::Cancel {
                body.inspect(|body| body.cancel());
                self.canceled.add(1);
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

/// Checks for stalled clients, for as long as the runtime runs.
pub async fn watch_clients(member: Arc<Member>) {
    loop {
        tokio::time::sleep(Duration::from_millis(CHECK_MILLIS)).await;
        member.responses.check_clients(member.update_held(|held| held.is_history_pinned()));
    }
}

impl Ticket {
    /// Waits until the response holds at least `bytes`.
    pub async fn acquire(&self, bytes: usize) -> Result<(), Canceled> {
        if self.reserve(bytes) { Ok(()) } else { self.wait().await }
    }

    /// See [`ResponseMemory::shrink`].
    pub fn shrink(&self, bytes: usize) {
        self.responses.update(|state| state.memory.shrink(self.id, bytes));
    }

    fn reserve(&self, bytes: usize) -> bool {
        self.responses.update(|state| {
            let is_granted = state.memory.reserve(self.id, bytes);
            let turn = &mut state.entry(self.id).turn;
            if !is_granted && matches!(turn, Turn::Running) {
                *turn = Turn::Waiting(None);
            }
            is_granted
        })
    }

    async fn wait(&self) -> Result<(), Canceled> {
        poll_fn(|context| match &mut self.responses.state.lock().entry(self.id).turn {
            Turn::Running => Poll::Ready(Ok(())),
            Turn::Canceled => Poll::Ready(Err(Canceled)),
            Turn::Waiting(waker) => {
                *waker = Some(context.waker().clone());
                Poll::Pending
            }
        })
        .await
    }

    fn attach(&self, body: Arc<Sending>) {
        self.responses.state.lock().entry(self.id).body = Some(body);
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let _entry = self.responses.update(|state| {
            state.memory.close(self.id);
            state.entries.remove(&self.id)
        });
    }
}

impl State {
    fn entry(&mut self, id: ResponseId) -> &mut Entry {
        self.entries.get_mut(&id).expect("its ticket exists")
    }
}

impl Reservation {
    pub fn new(client: Option<Client>) -> Self {
        Self { client, ..Self::default() }
    }

    /// Grows to at least `bytes`. If this returns false, drop the response and [`Self::wait`].
    pub fn reserve(&mut self, responses: &Arc<Responses>, bytes: usize) -> bool {
        if bytes > ResponseLimits::EXEMPT {
            self.is_waiting = self.register(responses).is_some_and(|ticket| !ticket.reserve(bytes));
        }
        !self.is_waiting
    }

    pub fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Waits for the memory that [`Self::reserve`] did not get.
    pub async fn wait(&mut self) -> Result<(), Canceled> {
        self.is_waiting = false;
        match &self.ticket {
            Some(ticket) => ticket.wait().await,
            None => Ok(()),
        }
    }

    /// Returns the ticket, if the response is registered.
    pub fn ticket(&self) -> Option<&Arc<Ticket>> {
        self.ticket.as_ref()
    }

    /// Returns the ticket for a streamed body. Panics if the response has no client.
    pub fn into_ticket(mut self, responses: &Arc<Responses>) -> Arc<Ticket> {
        Arc::clone(self.register(responses).expect("the response is for a client"))
    }

    /// Returns the ticket of a response for a client, however small it is.
    fn register(&mut self, responses: &Arc<Responses>) -> Option<&Arc<Ticket>> {
        let client = self.client.as_ref()?;
        Some(self.ticket.get_or_insert_with(|| responses.open(client.clone())))
    }
}
