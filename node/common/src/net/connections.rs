//! Bounds the open connections of a port. Each holds a slot for as long as its socket is open.
//!
//! Not here: how many there may be, which ones are refused or closed (core's `Connections`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_core::limits;
use quorate_core::types::Ticks;
use tokio::task::{AbortHandle, yield_now};
use tokio::time::interval;

use crate::clock::TICK;

/// How often core is told the time, in ticks. It may want connections closed then.
const TIME_STEP: u32 = 50;

/// The connections of a port.
pub struct Connections {
    /// Whose they are, for the log: clients or members.
    of: &'static str,
    state: Mutex<State>,
}

struct State {
    open: limits::Connections,
    /// The task that serves each of them.
    tasks: BTreeMap<u64, AbortHandle>,
    /// The tasks that were aborted. Each still has its socket until the runtime has dropped it.
    closing: Vec<AbortHandle>,
}

/// The slot of one connection. It stays with the socket, and is released when dropped.
pub struct Slot {
    all: Arc<Connections>,
    number: u64,
}

impl Connections {
    /// No connections yet. `of` is their name in the log.
    pub fn new(of: &'static str, open: limits::Connections) -> Arc<Self> {
        let state = Mutex::new(State { open, tasks: BTreeMap::new(), closing: Vec::new() });
        Arc::new(Self { of, state })
    }

    /// Takes a slot for a new connection, if there is room. A silent connection may be closed for
    /// it.
    pub fn enter(self: &Arc<Self>) -> Option<Slot> {
        let mut state = self.lock();
        match state.open.enter() {
            Ok(entered) => {
                let silent = state.take(entered.instead_of);
                drop(state);
                close(silent);
                Some(Slot { all: Arc::clone(self), number: entered.number })
            }
            Err(full) => {
                let count = state.open.open();
                drop(state);
                if full.news {
                    self.warn(count);
                }
                None
            }
        }
    }

    /// Waits until the connections that lost their slots have released their descriptors. Without
    /// that, a burst of connections would exceed the share.
    pub(super) async fn wait_for_closing(&self) {
        while self.lock().has_closing() {
            yield_now().await;
        }
    }

    /// Begins to serve a connection. Under the lock, so that its task cannot end before it is
    /// noted.
    pub fn serve(&self, number: u64, begin: impl FnOnce() -> AbortHandle) {
        let mut state = self.lock();
        let task = begin();
        state.tasks.insert(number, task);
    }

    /// Keeps a connection from being closed for its silence.
    pub fn stay(&self, number: u64) {
        self.lock().open.stay(number);
    }

    /// Closes connections on which no member greets in time, for as long as the runtime runs.
    pub async fn close_silent(self: Arc<Self>) {
        let mut clock = interval(TICK * TIME_STEP);
        loop {
            clock.tick().await;
            let mut state = self.lock();
            let late = state.open.tick(Ticks(u64::from(TIME_STEP)));
            let silent = state.take(late);
            drop(state);
            close(silent);
        }
    }

    fn warn(&self, count: usize) {
        let of = self.of;
        tracing::warn!(
            "rejecting new connections for {of}: {count} are open, and the remaining file \
             descriptors are reserved for internal use; close connections, or raise the limit \
             (ulimit -n, or LimitNOFILE= in systemd)"
        );
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn take(&mut self, numbers: impl IntoIterator<Item = u64>) -> Vec<AbortHandle> {
        let tasks: Vec<_> = numbers.into_iter().filter_map(|it| self.tasks.remove(&it)).collect();
        self.closing.extend_from_slice(&tasks);
        tasks
    }

    fn has_closing(&mut self) -> bool {
        self.closing.retain(|task| !task.is_finished());
        !self.closing.is_empty()
    }
}

/// Not to be called with the lock held: a task that is aborted releases its slot, which takes the
/// lock.
fn close(silent: Vec<AbortHandle>) {
    for task in silent {
        tracing::debug!("closing a peer connection that sent no handshake");
        task.abort();
    }
}

impl Slot {
    /// The connection's number.
    pub fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.all.lock();
        state.open.leave(self.number);
        state.tasks.remove(&self.number);
    }
}
