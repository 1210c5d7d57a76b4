//! How threads hand each other work: many senders, one receiver that takes everything at once.
//!
//! A sender wakes the receiver only if it sleeps, so a burst costs one wake, and the receiver gets
//! the burst as one batch: that is what makes group commit and batched apply happen by themselves.
//!
//! ```text
//!   offer  refused when `limit` items wait   (clients)
//!   push   never refused                     (answers to what the receiver asked, other members)
//! ```
//! Pushed items need no limit of their own: each answers something that the receiver has asked for,
//! and what it asks for comes from offered items. Messages of other members are bounded by core's
//! `Inbox`.
//!
//! Waking a thread often costs more than the work that it is woken for, so the receiver says which
//! items shall wake it ([`WakeOn`]):
//!
//! | urgency | wakes the receiver |
//! |---|---|
//! | immediate | always |
//! | batched | unless it gathers a larger batch, while the disk is busy with the one before |
//! | deferred | only if it waits for such items; else they are taken with the next ones |
//!
//! Often the sender could do the receiver's work itself in less time than it takes to wake it. So a
//! sender may stand in ([`Sleeper`]): the receiver goes on sleeping, and the others find it awake.
//!
//! ```text
//!                 an item that wakes it            done, and there is nothing more
//!   Asleep ------------------------------> StoodIn --------------------------------> Asleep
//!     \            without a stand-in         |  time is up, there is more, it is to wake
//!      +---------> Awake <-------------------+
//! ```
//!
//! Not here: priorities. A receiver that needs an order makes it itself.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::member::Urgency;

/// A bounded queue with one receiver.
pub struct Inbox<T> {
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

/// What the receiver does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Receiver {
    /// It looks for items before it sleeps again.
    Awake,
    /// It sleeps, until that moment at the latest, and this wakes it.
    Asleep(WakeOn, Option<Instant>),
    /// The same, but a sender does its work.
    StoodIn(Option<Instant>),
}

/// Which items wake the receiver, beside immediate ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WakeOn {
    /// Batched ones. If not, they stay in the inbox until the time of [`Inbox::take`] is up.
    pub batched: bool,
    /// Deferred ones.
    pub deferred: bool,
}

impl WakeOn {
    /// Any item does.
    pub const ANY: Self = Self { batched: true, deferred: true };
}

/// A receiver that sleeps although there is work for it. Whoever holds this does the work, and then
/// calls [`Sleeper::leave`], or [`Sleeper::wake`].
#[must_use]
pub struct Sleeper<'a, T>(&'a Inbox<T>);

impl<T> Sleeper<'_, T> {
    /// Lets it sleep on until then, or until something of `wake_on` comes. Returns false if there
    /// already is more to do.
    #[must_use]
    pub fn leave(&self, until: Instant, wake_on: WakeOn) -> bool {
        let mut state = self.0.lock();
        // It may have woken by itself.
        let Receiver::StoodIn(present) = state.receiver else { return true };
        if state.wakes(wake_on) {
            return false;
        }
        if present.is_some_and(|present| present <= until) {
            state.receiver = Receiver::Asleep(wake_on, present);
        } else {
            self.0.wake(state);
        }
        true
    }

    /// Wakes it.
    pub fn wake(self) {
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

    /// Whether there is something for which the receiver is to wake.
    fn wakes(&self, wake_on: WakeOn) -> bool {
        self.closed
            || self.immediate.len() > self.deferred
            || (wake_on.deferred && self.deferred > 0)
            || (wake_on.batched && !self.batched.is_empty())
    }
}

/// Whether the receiver can expect more items.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InboxState {
    /// It can.
    Open,
    /// The inbox was closed, and all items are taken.
    Closed,
}

/// The inbox is full, or closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Refused;

impl<T> Inbox<T> {
    /// An empty inbox that refuses offers while `limit` offered items wait.
    pub fn new(limit: usize) -> Self {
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

    /// Sends an item for a client. It may be refused.
    pub fn offer(&self, item: T, urgency: Urgency) -> Result<(), Refused> {
        if self.offer_quietly(item, urgency)? {
            self.overdue().into_iter().for_each(Sleeper::wake);
        }
        Ok(())
    }

    /// The same without a wakeup. Returns whether one is due: then the sender must call [`Inbox::overdue`].
    pub fn offer_quietly(&self, item: T, urgency: Urgency) -> Result<bool, Refused> {
        let mut state = self.lock();
        if state.closed || state.offered.immediate + state.offered.batched >= self.limit {
            return Err(Refused);
        }
        match urgency {
            Urgency::Immediate | Urgency::Deferred => state.offered.immediate += 1,
            Urgency::Batched => state.offered.batched += 1,
        }
        state.add(item, urgency);
        Ok(matches!(state.receiver, Receiver::Asleep(wake_on, _) if state.wakes(wake_on)))
    }

    /// The receiver, if it sleeps although there are items that wake it.
    pub fn overdue(&self) -> Option<Sleeper<'_, T>> {
        self.stand_in(self.lock())
    }

    /// Sends an immediate item. It is never refused, but dropped if the inbox is closed.
    pub fn push(&self, item: T) {
        let mut state = self.lock();
        if !state.closed {
            state.add(item, Urgency::Immediate);
            self.wake(state);
        }
    }

    /// Sends several items at once, by a sender that can stand in for the receiver.
    pub fn push_awake(
        &self,
        items: impl IntoIterator<Item = (T, Urgency)>,
    ) -> Option<Sleeper<'_, T>> {
        let mut state = self.lock();
        if state.closed {
            return None;
        }
        items.into_iter().for_each(|(item, urgency)| state.add(item, urgency));
        self.stand_in(state)
    }

    /// Sends several immediate items with one wake.
    pub fn push_all(&self, mut items: Vec<T>) {
        if items.is_empty() {
            return;
        }
        let mut state = self.lock();
        if !state.closed {
            state.immediate.append(&mut items);
            self.wake(state);
        }
    }

    /// Takes no more items. Those that wait can still be taken out.
    pub fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        self.wake(state);
    }

    /// Sleeps until an item of `wake_on` comes, the inbox is closed or it is `until`; then takes
    /// all items. Batched ones stay if they were not to wake the receiver and there is time left.
    /// `into` must be empty; its memory is used for the next batch.
    pub fn take(&self, into: &mut Vec<T>, until: Option<Instant>, wake_on: WakeOn) -> InboxState {
        let (state, timed_out) = self.sleep(until, wake_on);
        Self::empty(state, into, wake_on.batched || timed_out)
    }

    /// Sleeps like [`Inbox::take`], and takes nothing.
    pub fn wait(&self, until: Option<Instant>, wake_on: WakeOn) {
        drop(self.sleep(until, wake_on));
    }

    /// Takes what is there, batched items only if they are asked for.
    pub fn take_present(&self, into: &mut Vec<T>, batched: bool) -> InboxState {
        Self::empty(self.lock(), into, batched)
    }

    fn empty(mut state: MutexGuard<'_, State<T>>, into: &mut Vec<T>, batched: bool) -> InboxState {
        assert!(into.is_empty(), "a batch was not worked off");
        std::mem::swap(into, &mut state.immediate);
        (state.deferred, state.offered.immediate) = (0, 0);
        if batched || state.closed {
            state.offered.batched = 0;
            into.append(&mut state.batched);
        }
        if state.closed && into.is_empty() { InboxState::Closed } else { InboxState::Open }
    }

    /// Returns also whether it was woken by the time alone.
    fn sleep(&self, until: Option<Instant>, wake_on: WakeOn) -> (MutexGuard<'_, State<T>>, bool) {
        let mut state = self.lock();
        if state.wakes(wake_on) {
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

    /// Notifying a condition variable is a system call even if nobody waits. So only who finds the
    /// receiver asleep notifies it.
    fn wake(&self, mut state: MutexGuard<'_, State<T>>) {
        if state.receiver != Receiver::Awake {
            state.receiver = Receiver::Awake;
            drop(state);
            self.arrived.notify_one();
        }
    }

    fn stand_in(&self, mut state: MutexGuard<'_, State<T>>) -> Option<Sleeper<'_, T>> {
        let Receiver::Asleep(wake_on, until) = state.receiver else { return None };
        state.wakes(wake_on).then(|| {
            state.receiver = Receiver::StoodIn(until);
            Sleeper(self)
        })
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests;
