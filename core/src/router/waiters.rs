//! Tracks the calls that wait for consensus, and delivers their results.
//!
//! ```text
//!   before the member is ready   wait_until_ready --> Ready, for all waiters, in order
//!   afterwards                   wait(id) --> settle(id, result) --> the waiting call
//! ```
//! A result removes its waiter, so the first one wins. When a client disconnects, its waiter is
//! removed, but its request may still take effect, as after a timeout. Consensus enforces the
//! timeouts.
//!
//! Until the member is ready, every client call waits here, even a serializable read or one that
//! requires a leader. Only the client's deadline or a pause (MA-11) ends that wait.
//!
//! The number of waiting calls and the size of their commands are bounded.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::api::Unavailable;
use crate::member::{Input, SpaceState};
use crate::request::Request;
use crate::request::RequestOutcome;
use crate::types::{NodeId, RequestId};

/// Limits on waiting calls.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WaitLimits {
    /// The maximum number of calls.
    pub calls: usize,
    /// The maximum total size of their commands, including values kept by `ignore_value`.
    pub bytes: usize,
}

impl WaitLimits {
    /// The production limits.
    pub const DEFAULT: Self = Self { calls: 65_536, bytes: 512 << 20 };
}

/// The waiting calls of one member process.
#[derive(Debug)]
pub struct Waiters<T> {
    member: NodeId,
    boot: u64,
    next: u64,
    limits: WaitLimits,
    /// The size of the command and the waiter, by request number.
    waiting: BTreeMap<u64, (usize, T)>,
    bytes: usize,
    stopped: bool,
    /// The request whose completion makes the member ready.
    catching_up: Option<RequestId>,
    ready: bool,
    is_paused: bool,
    /// The calls that only wait for readiness.
    until_ready: BTreeSet<u64>,
}

impl<T> Waiters<T> {
    /// Creates an empty set of waiters.
    #[must_use]
    pub fn new(member: NodeId, boot: u64, limits: WaitLimits) -> Self {
        Self {
            member,
            boot,
            next: 1,
            limits,
            waiting: BTreeMap::new(),
            bytes: 0,
            stopped: false,
            catching_up: None,
            ready: false,
            is_paused: false,
            until_ready: BTreeSet::new(),
        }
    }

    /// Returns the request that makes the member ready, which must precede all others. Later calls
    /// return `None`.
    pub fn catch_up(&mut self) -> Option<Input> {
        if self.catching_up.is_some() {
            return None;
        }
        let id = self.id();
        self.catching_up = Some(id);
        Some(Input::Request(id, Request::CatchUp))
    }

    /// Whether the member is ready to serve clients.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.ready
    }

    /// Whether this process issued `id`.
    #[must_use]
    pub fn is_own(&self, id: RequestId) -> bool {
        (id.member, id.boot) == (self.member, self.boot)
    }

    /// Allocates a request ID.
    pub fn id(&mut self) -> RequestId {
        let n = self.next;
        self.next += 1;
        RequestId { member: self.member, boot: self.boot, n }
    }

    /// Registers a waiter for request `id`, whose command has size `bytes`. Fails if a limit is
    /// reached or the member is stopping.
    pub fn wait(&mut self, id: RequestId, bytes: usize, waiter: T) -> Result<(), Unavailable> {
        assert!(self.is_own(id), "{id} belongs to another process");
        if self.stopped {
            return Err(Unavailable::Stopped);
        }
        if self.waiting.len() >= self.limits.calls || self.bytes + bytes > self.limits.bytes {
            return Err(Unavailable::TooManyRequests);
        }
        self.bytes += bytes;
        self.waiting.insert(id.n, (bytes, waiter));
        Ok(())
    }

    /// Registers a waiter for [`RequestOutcome::Ready`], subject to the same limits.
    pub fn wait_until_ready(&mut self, waiter: T) -> Result<RequestId, Unavailable> {
        assert!(!self.ready, "the member is ready already");
        if self.is_paused {
            return Err(Unavailable::NoLeader);
        }
        let id = self.id();
        self.wait(id, 0, waiter)?;
        self.until_ready.insert(id.n);
        Ok(id)
    }

    /// Records how disk space affects the member, and returns the responses that follow from it.
    /// A paused member cannot become ready, so no call waits for that.
    #[must_use]
    pub fn set_space_state(&mut self, state: SpaceState) -> Vec<(RequestId, RequestOutcome)> {
        self.is_paused = state == SpaceState::Paused;
        let (member, boot) = (self.member, self.boot);
        let reject =
            |&n| (RequestId { member, boot, n }, RequestOutcome::Failed(Unavailable::NoLeader));
        if self.is_paused { self.until_ready.iter().map(reject).collect() } else { Vec::new() }
    }

    /// Delivers results to their waiters. Results without one are late or belong to another
    /// member's client, and are dropped.
    pub fn settle(
        &mut self,
        outcomes: impl IntoIterator<Item = (RequestId, RequestOutcome)>,
        mut notify: impl FnMut(RequestId, T, RequestOutcome),
    ) {
        for (id, outcome) in outcomes {
            if self.catching_up == Some(id) {
                assert_eq!(outcome, RequestOutcome::Readable, "{id} cannot fail");
                self.ready = true;
                for n in core::mem::take(&mut self.until_ready) {
                    let id = RequestId { n, ..id };
                    self.take(id).into_iter().for_each(|it| notify(id, it, RequestOutcome::Ready));
                }
            } else if let Some(waiter) = self.take(id) {
                notify(id, waiter, outcome);
            }
        }
    }

    /// Removes the waiter for `id`, if there is one.
    pub fn take(&mut self, id: RequestId) -> Option<T> {
        if (id.member, id.boot) != (self.member, self.boot) {
            return None;
        }
        if !self.ready {
            self.until_ready.remove(&id.n);
        }
        let (bytes, waiter) = self.waiting.remove(&id.n)?;
        self.bytes -= bytes;
        Some(waiter)
    }

    /// Rejects new waiters from now on, and returns the current ones.
    pub fn stop(&mut self) -> impl Iterator<Item = T> + use<T> {
        self.stopped = true;
        self.bytes = 0;
        self.until_ready.clear();
        core::mem::take(&mut self.waiting).into_values().map(|(_, waiter)| waiter)
    }

    /// Returns the waiting calls, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (RequestId, &T)> {
        let id = |n: u64| RequestId { member: self.member, boot: self.boot, n };
        self.waiting.iter().map(move |(n, (_, waiter))| (id(*n), waiter))
    }

    /// Returns how many more calls may wait.
    #[must_use]
    pub fn remaining_capacity(&self) -> usize {
        self.limits.calls - self.waiting.len()
    }

    /// Returns the number of waiting calls.
    #[must_use]
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether no call waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
