//! Limits the open connections of a port. Each holds a slot until its socket closes. The policy is
//! in the core's `Connections`.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_core::limits;
use quorate_core::types::Ticks;
use tokio::task::{AbortHandle, yield_now};
use tokio::time::interval;

use crate::clock::TICK;

/// The interval between checks for handshake timeouts, in ticks.
const TIME_STEP: u32 = 50;

/// The connections of a port.
pub struct Connections {
    /// Names the kind of connection in log lines.
    kind: &'static str,
    state: Mutex<State>,
}

struct State {
    open: limits::Connections,
    /// The task that serves each connection.
    tasks: BTreeMap<u64, AbortHandle>,
    /// The tasks that were aborted. Each still has its socket until the runtime has dropped it.
    closing: Vec<AbortHandle>,
}

/// The slot of one connection. It stays with the socket, and is released when dropped.
pub struct Slot {
    connections: Arc<Connections>,
    number: u64,
}

impl Connections {
    /// Creates an empty set of connections, with the name to use in log lines.
    pub fn new(kind: &'static str, open: limits::Connections) -> Arc<Self> {
        let state = Mutex::new(State { open, tasks: BTreeMap::new(), closing: Vec::new() });
        Arc::new(Self { kind, state })
    }

    /// Acquires a slot for a new connection, or returns `None` at the limit. May evict a connection
    /// that has sent no handshake.
    pub fn enter(self: &Arc<Self>) -> Option<Slot> {
        let mut state = self.lock();
        match state.open.enter() {
            Ok(entered) => {
                let silent = state.take(entered.instead_of);
                drop(state);
                close(silent);
                Some(Slot { connections: Arc::clone(self), number: entered.number })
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

    /// Spawns a connection's task. Holds the lock, so that the task cannot finish before it is
    /// registered.
    pub fn serve(&self, number: u64, spawn: impl FnOnce() -> AbortHandle) {
        let mut state = self.lock();
        let task = spawn();
        state.tasks.insert(number, task);
    }

    /// Exempts a connection from being closed for a missing handshake.
    pub fn stay(&self, number: u64) {
        self.lock().open.exempt_from_timeout(number);
    }

    /// Closes connections whose peer handshake has timed out. Runs forever.
    pub async fn close_silent(self: Arc<Self>) {
        let mut clock = interval(TICK * TIME_STEP);
        loop {
            clock.tick().await;
            let mut state = self.lock();
            let expired = state.open.tick(Ticks(u64::from(TIME_STEP)));
            let silent = state.take(expired);
            drop(state);
            close(silent);
        }
    }

    fn warn(&self, count: usize) {
        let kind = self.kind;
        tracing::warn!(
            "rejecting new connections for {kind}: {count} are open, and the remaining file \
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

/// Aborts the tasks. The caller must not hold the lock, because an aborted task takes it to release
/// its slot.
fn close(silent: Vec<AbortHandle>) {
    for task in silent {
        tracing::debug!("closing a peer connection that sent no handshake");
        task.abort();
    }
}

impl Slot {
    /// Returns the connection's number.
    pub fn number(&self) -> u64 {
        self.number
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.connections.lock();
        state.open.leave(self.number);
        state.tasks.remove(&self.number);
    }
}
