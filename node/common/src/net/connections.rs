//! Bounds the open connections of a port. Each holds a slot for as long as its socket is open.
//!
//! Not here: how many there may be, which ones are refused or closed (core's `Connections`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_core::actors;
use quorate_core::types::Ticks;
use tokio::task::AbortHandle;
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
    open: actors::Connections,
    /// The task that serves each of them.
    tasks: BTreeMap<u64, AbortHandle>,
}

/// The slot of one connection. It stays with the socket, and is released when dropped.
pub struct Slot {
    all: Arc<Connections>,
    number: u64,
}

impl Connections {
    /// No connections yet. `of` is their name in the log.
    pub fn new(of: &'static str, open: actors::Connections) -> Arc<Self> {
        Arc::new(Self { of, state: Mutex::new(State { open, tasks: BTreeMap::new() }) })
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
        numbers.into_iter().filter_map(|number| self.tasks.remove(&number)).collect()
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
