//! The calls that wait for an answer: their limits, and the way of an answer to its call.
//!
//! ```text
//!   before the member is ready   wait_until_ready --> Answer::Ready, all at once, in order
//!   afterwards                   wait(id) --> settle(id, answer) --> the call that waits for it
//! ```
//! An answer removes its waiter, so the first answer counts, and later ones are dropped (M2 of
//! `member.rs`). When a client goes away, its waiter is removed; its request may still take effect,
//! as after any timeout.
//!
//! Until the member is ready, every call of a client waits here, even a serializable read, or one
//! that requires a leader. Only the client's own deadline or a pause (MA-11) ends that wait.
//!
//! Invariants:
//! - Q4. The number of waiting calls and the bytes of their commands are bounded.
//!
//! Not here: timeouts. Consensus counts the time.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::api::Unavailable;
use crate::member::{Input, SpaceState};
use crate::request::Answer;
use crate::request::Request;
use crate::types::{NodeId, RequestId};

/// The limits of what may wait at a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WaitLimits {
    /// Calls.
    pub calls: usize,
    /// Bytes of their commands, and of the values that these keep.
    pub bytes: usize,
}

impl WaitLimits {
    /// Those of a real member.
    pub const REAL: Self = Self { calls: 65_536, bytes: 512 << 20 };
}

/// The waiting calls of a member, from one start to its end.
#[derive(Debug)]
pub struct Waiters<T> {
    member: NodeId,
    boot: u64,
    next: u64,
    room: WaitLimits,
    /// Each with the bytes of its command.
    waiting: BTreeMap<u64, (usize, T)>,
    bytes: usize,
    stopped: bool,
    /// The request whose answer says that the member is ready.
    catching_up: Option<RequestId>,
    ready: bool,
    is_paused: bool,
    /// The calls that wait for nothing but that.
    until_ready: BTreeSet<u64>,
}

impl<T> Waiters<T> {
    /// No waiting calls.
    #[must_use]
    pub fn new(member: NodeId, boot: u64, room: WaitLimits) -> Self {
        Self {
            member,
            boot,
            next: 1,
            room,
            waiting: BTreeMap::new(),
            bytes: 0,
            stopped: false,
            catching_up: None,
            ready: false,
            is_paused: false,
            until_ready: BTreeSet::new(),
        }
    }

    /// The request to consensus whose answer makes the member ready, to be made before any other;
    /// none if it was made already.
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

    /// Whether a request came to this process.
    #[must_use]
    pub fn is_own(&self, id: RequestId) -> bool {
        (id.member, id.boot) == (self.member, self.boot)
    }

    /// A fresh request id.
    pub fn id(&mut self) -> RequestId {
        let n = self.next;
        self.next += 1;
        RequestId { member: self.member, boot: self.boot, n }
    }

    /// Adds a waiter for the answer to this request, whose command has so many bytes, if there is
    /// room (Q4).
    pub fn wait(&mut self, id: RequestId, bytes: usize, waiter: T) -> Result<(), Unavailable> {
        assert!(self.is_own(id), "{id} is not of this life");
        if self.stopped {
            return Err(Unavailable::Stopped);
        }
        if self.waiting.len() >= self.room.calls || self.bytes + bytes > self.room.bytes {
            return Err(Unavailable::TooManyRequests);
        }
        self.bytes += bytes;
        self.waiting.insert(id.n, (bytes, waiter));
        Ok(())
    }

    /// Adds a waiter for [`Answer::Ready`], if there is room.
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
    pub fn set_space_state(&mut self, state: SpaceState) -> Vec<(RequestId, Answer)> {
        self.is_paused = state == SpaceState::Paused;
        let (member, boot) = (self.member, self.boot);
        let reject = |&n| (RequestId { member, boot, n }, Answer::Failed(Unavailable::NoLeader));
        if self.is_paused { self.until_ready.iter().map(reject).collect() } else { Vec::new() }
    }

    /// Hands answers to their waiters. Those without one are dropped: they are for another member's
    /// client, or come too late.
    pub fn settle(
        &mut self,
        answers: impl IntoIterator<Item = (RequestId, Answer)>,
        mut tell: impl FnMut(RequestId, T, Answer),
    ) {
        for (id, answer) in answers {
            if self.catching_up == Some(id) {
                assert_eq!(answer, Answer::Readable, "{id} has no other answer");
                self.ready = true;
                for n in core::mem::take(&mut self.until_ready) {
                    let id = RequestId { n, ..id };
                    self.take(id).into_iter().for_each(|it| tell(id, it, Answer::Ready));
                }
            } else if let Some(waiter) = self.take(id) {
                tell(id, waiter, answer);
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

    /// Refuses new waiters from here on, and returns all that wait.
    pub fn stop(&mut self) -> impl Iterator<Item = T> + use<T> {
        self.stopped = true;
        self.bytes = 0;
        self.until_ready.clear();
        core::mem::take(&mut self.waiting).into_values().map(|(_, waiter)| waiter)
    }

    /// How many more calls may wait.
    #[must_use]
    pub fn room(&self) -> usize {
        self.room.calls - self.waiting.len()
    }

    /// How many calls wait.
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
