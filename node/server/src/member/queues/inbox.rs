//! A multi-producer queue whose single receiver takes all items at once.
//!
//! A sender wakes the receiver only if it is asleep, so a burst costs one wakeup and arrives as one
//! batch. This is what produces group commit and batched apply.
//!
//! ```text
//!   offer  rejected while `limit` items wait   (client requests)
//!   push   never rejected                      (completions, peer messages)
//! ```
//!
//! Pushed items need no limit here. Completions result from offered items, and the core's `Inbox`
//! bounds peer messages.
//!
//! A wakeup often costs more than the work, so the receiver selects which items wake it
//! ([`WakeOn`]):
//!
//! | Urgency | Wakes the receiver |
//! |---|---|
//! | immediate | always |
//! | batched | unless it is collecting a batch while the disk writes the previous one |
//! | deferred | only if it waits for such items; otherwise they join the next batch |
//!
//! For the same reason, a sender may do the work inline ([`Sleeper`]). The receiver stays asleep,
//! but other senders treat it as awake.
//!
//! ```text
//!               a sender takes over                      no work is left
//!   Asleep ------------------------------> Inline --------------------------------> Asleep
//!     \            woken normally             |  timeout, or the sender hands over
//!      +---------> Awake <--------------------+
//! ```

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::member::Urgency;

/// A bounded queue with one receiver.
pub(crate) struct Inbox<T> {
    state: Mutex<State<T>>,
    arrived: Condvar,
    limit: usize,
}

struct State<T> {
    /// Immediate and deferred items together, in the order in which they were sent.
    immediate: Vec<T>,
    deferred: usize,
    batched: Vec<T>,
    offered: Offered,
    receiver: Receiver,
    closed: bool,
}

/// How many items in each of the two lists count towards the limit.
#[derive(Debug, Default)]
struct Offered {
    immediate: usize,
    batched: usize,
}

/// The state of the receiver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Receiver {
    /// It will check for items before it sleeps again.
    Awake,
    /// It sleeps until a matching item arrives or the deadline passes.
    Asleep(WakeOn, Option<Instant>),
    /// It sleeps while a sender does its work.
    Inline(Option<Instant>),
}

/// Which items wake the receiver, in addition to immediate ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WakeOn {
    /// If false, batched items stay queued until [`Inbox::take`] times out.
    pub batched: bool,
    pub deferred: bool,
}

impl WakeOn {
    /// Wakes on every item.
    pub(crate) const ANY: Self = Self { batched: true, deferred: true };
}

/// The duty to do a sleeping receiver's work. The holder must finish with [`Sleeper::leave`],
/// [`Sleeper::release`] or [`Sleeper::wake`].
#[must_use]
pub(crate) struct Sleeper<'a, T>(&'a Inbox<T>);

impl<T> Sleeper<'_, T> {
    /// Lets the receiver keep sleeping until `until` or an item in `wake_on`. Returns false if
    /// there is already more work.
    #[must_use]
    pub(crate) fn leave(&self, until: Instant, wake_on: WakeOn) -> bool {
        let mut state = self.0.lock();
        // It may have timed out meanwhile.
        let Receiver::Inline(deadline) = state.receiver else { return true };
        if state.should_wake(wake_on) {
            return false;
        }
        if deadline.is_some_and(|deadline| deadline <= until) {
            state.receiver = Receiver::Asleep(wake_on, deadline);
        } else {
            self.0.wake(state);
        }
        true
    }

    /// Lets the receiver keep sleeping until its own deadline, or wakes it if there is more work.
    pub(crate) fn release(self) {
        let mut state = self.0.lock();
        match state.receiver {
            Receiver::Inline(deadline) if !state.should_wake(WakeOn::ANY) => {
                state.receiver = Receiver::Asleep(WakeOn::ANY, deadline);
            }
            Receiver::Inline(_) => self.0.wake(state),
            Receiver::Awake | Receiver::Asleep(..) => {}
        }
    }

    /// Wakes the receiver to do the remaining work.
    pub(crate) fn wake(self) {
        self.0.wake(self.0.lock());
    }
}

impl<T> State<T> {
    fn add(&mut self, item: T, urgency: Urgency) {
        match urgency {
            Urgency::Immediate => self.immediate.push(item),
            Urgency::Batched => self.batched.push(item),
            Urgency::Deferred => {
                self.immediate.push(item);
                self.deferred += 1;
            }
        }
    }

    /// Whether the receiver has a reason to wake up.
    fn should_wake(&self, wake_on: WakeOn) -> bool {
        self.closed
            || self.immediate.len() > self.deferred
            || (wake_on.deferred && self.deferred > 0)
            || (wake_on.batched && !self.batched.is_empty())
    }
}

/// Whether the receiver can expect more items.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InboxState {
    Open,
    /// The inbox was closed, and all items are taken.
    Closed,
}

/// The inbox is full, or closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Rejected;

impl<T> Inbox<T> {
    /// Creates an inbox that rejects offers while `limit` offered items are queued.
    pub(crate) fn new(limit: usize) -> Self {
        let (immediate, batched) = (Vec::new(), Vec::new());
        let receiver = Receiver::Awake;
        let state = State {
            immediate,
            deferred: 0,
            batched,
            offered: Offered::default(),
            receiver,
            closed: false,
        };
        Self { state: Mutex::new(state), arrived: Condvar::new(), limit }
    }

    /// Queues a client's item, unless the inbox is full or closed.
    pub(crate) fn offer(&self, item: T, urgency: Urgency) -> Result<(), Rejected> {
        if self.offer_without_wake(item, urgency)? {
            self.try_claim().into_iter().for_each(Sleeper::wake);
        }
        Ok(())
    }

    /// Like `offer`, but without a wakeup. If it returns true, the sender must call
    /// [`Inbox::try_claim`].
    pub(crate) fn offer_without_wake(&self, item: T, urgency: Urgency) -> Result<bool, Rejected> {
        let mut state = self.lock();
        if state.closed || state.offered.immediate + state.offered.batched >= self.limit {
            return Err(Rejected);
        }
        match urgency {
            Urgency::Immediate | Urgency::Deferred => state.offered.immediate += 1,
            Urgency::Batched => state.offered.batched += 1,
        }
        state.add(item, urgency);
        Ok(matches!(state.receiver, Receiver::Asleep(wake_on, _) if state.should_wake(wake_on)))
    }

    /// Claims the receiver's work, if it is asleep despite items that should wake it.
    pub(crate) fn try_claim(&self) -> Option<Sleeper<'_, T>> {
        self.claim(self.lock())
    }

    /// Queues an immediate item regardless of the limit. Drops it if the inbox is closed.
    pub(crate) fn push(&self, item: T) {
        let mut state = self.lock();
        if !state.closed {
            state.add(item, Urgency::Immediate);
            self.wake(state);
        }
    }

    /// Like `push`, but the first `max` items of a sleeping receiver do not wake it. If it returns
    /// true, the sender must arrange a call of [`Inbox::try_claim`].
    #[must_use]
    pub(crate) fn push_without_wake(&self, item: T, max: usize) -> bool {
        let mut state = self.lock();
        if state.closed {
            return false;
        }
        let waits = matches!(state.receiver, Receiver::Asleep(..)) && state.immediate.len() < max;
        state.add(item, Urgency::Immediate);
        if !waits {
            self.wake(state);
        }
        waits
    }

    /// Queues items, and claims the receiver's work instead of waking it.
    pub(crate) fn push_and_claim(
        &self,
        items: impl IntoIterator<Item = (T, Urgency)>,
    ) -> Option<Sleeper<'_, T>> {
        let mut state = self.lock();
        if state.closed {
            return None;
        }
        items.into_iter().for_each(|(item, urgency)| state.add(item, urgency));
        self.claim(state)
    }

    /// Queues several immediate items with one wakeup.
    pub(crate) fn push_all(&self, mut items: Vec<T>) {
        if items.is_empty() {
            return;
        }
        let mut state = self.lock();
        if !state.closed {
            state.immediate.append(&mut items);
            self.wake(state);
        }
    }

    /// Stops accepting items. Queued ones can still be taken.
    pub(crate) fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        self.wake(state);
    }

    /// Sleeps until an item in `wake_on` arrives, the inbox closes or `until` passes, and takes all
    /// items. Batched items stay queued unless `wake_on` includes them or the wait timed out.
    /// `into` must be empty; its allocation is reused for the next batch.
    pub(crate) fn take(
        &self,
        into: &mut Vec<T>,
        until: Option<Instant>,
        wake_on: WakeOn,
    ) -> InboxState {
        let (state, timed_out) = self.sleep(until, wake_on);
        Self::drain(state, into, wake_on.batched || timed_out)
    }

    /// Sleeps like [`Inbox::take`], and takes nothing.
    pub(crate) fn wait(&self, until: Option<Instant>, wake_on: WakeOn) {
        drop(self.sleep(until, wake_on));
    }

    /// Takes the queued items without waiting, including batched ones if `batched` is set.
    pub(crate) fn try_take(&self, into: &mut Vec<T>, batched: bool) -> InboxState {
        Self::drain(self.lock(), into, batched)
    }

    fn drain(mut state: MutexGuard<'_, State<T>>, into: &mut Vec<T>, batched: bool) -> InboxState {
        assert!(into.is_empty(), "the previous batch was not consumed");
        std::mem::swap(into, &mut state.immediate);
        (state.deferred, state.offered.immediate) = (0, 0);
        if batched || state.closed {
            state.offered.batched = 0;
            into.append(&mut state.batched);
        }
        if state.closed && into.is_empty() { InboxState::Closed } else { InboxState::Open }
    }

    /// Waits for a wakeup. Also returns whether the wait timed out.
    fn sleep(&self, until: Option<Instant>, wake_on: WakeOn) -> (MutexGuard<'_, State<T>>, bool) {
        let mut state = self.lock();
        if state.should_wake(wake_on) {
            return (state, false);
        }
        state.receiver = Receiver::Asleep(wake_on, until);
        while state.receiver != Receiver::Awake {
            let left = until.map(|until| until.saturating_duration_since(Instant::now()));
            state = match left {
                None => self.arrived.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(Duration::ZERO) => {
                    state.receiver = Receiver::Awake;
                    return (state, true);
                }
                Some(left) => {
                    let woken = self.arrived.wait_timeout(state, left);
                    woken.unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
        (state, false)
    }

    /// Wakes the receiver only if it is asleep, because notifying a condition variable is a system
    /// call even without waiters.
    fn wake(&self, mut state: MutexGuard<'_, State<T>>) {
        if state.receiver != Receiver::Awake {
            state.receiver = Receiver::Awake;
            drop(state);
            self.arrived.notify_one();
        }
    }

    fn claim(&self, mut state: MutexGuard<'_, State<T>>) -> Option<Sleeper<'_, T>> {
        let Receiver::Asleep(wake_on, until) = state.receiver else { return None };
        state.should_wake(wake_on).then(|| {
            state.receiver = Receiver::Inline(until);
            Sleeper(self)
        })
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
