//! Drives the watch hub: each drain consumes queued inputs, reads at most one chunk of history, and
//! returns the messages to send.
//!
//! ```text
//!   published, requests, drained, ticks --drain--> Hub --> messages, endings --> streams
//!                                           ^       |
//!                                           +-store-+  one bounded read, then `more`
//! ```
//!
//! New changes come first, so a watcher that replays the whole history delays the others by at most
//! one chunk. A drain stops consuming inputs at a message limit, which bounds its memory. Changes
//! count against the backlog until they are consumed here, whichever queue they are in
//! (`backlog.rs`). The driver owns the threads and sockets, and reports what clients have read.
//!
//! While the values of a chunk are loaded from the backend, synced watchers keep receiving events.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::limits::Load;
use crate::store::{OmittedPrevious, Store, Values};
use crate::watch::{
    Audience, CloseReason, Fetch, Fetched, Hub, Message, StreamId, WatchInput, WatchOutput,
};

/// The default number of messages at which a drain stops consuming inputs.
const MAX_MESSAGES: usize = 2048;

/// The actor's access to the store. Each call locks it for a short time.
pub trait StoreAccess {
    /// Returns the current revision and auth state ([`WatchInput::Now`], [`WatchInput::Auth`]).
    fn now(&self) -> [WatchInput; 2];
    /// Reads the changes in a chunk of history that `audience` needs, with [`Fetch::read`]. It may
    /// have to wait for `values`, so call [`WatchActor::take_load`] after each drain.
    fn read(&self, fetch: Fetch, audience: &Audience<'_>, values: &mut Values) -> Fetched;
}

/// Access without a lock, which blocks on the backend.
impl StoreAccess for Store {
    fn now(&self) -> [WatchInput; 2] {
        [WatchInput::now(self), WatchInput::auth(self)]
    }

    fn read(&self, fetch: Fetch, audience: &Audience<'_>, _: &mut Values) -> Fetched {
        fetch.read(|| self, audience, usize::MAX, &mut Values::default())
    }
}

/// The actor that drives a member's watch hub.
#[derive(Debug)]
pub struct WatchActor {
    hub: Hub,
    max_messages: usize,
    pending_fetch: Option<Fetch>,
    /// The values for `pending_fetch`, or `None` while the driver loads them.
    values: Option<Values>,
    outputs: Vec<WatchOutput>,
}

/// The outputs of one drain of the actor.
#[derive(PartialEq, Debug, Default)]
pub struct Dispatch {
    /// Messages to send, in order.
    pub messages: Vec<(StreamId, Message)>,
    /// Streams to close after their messages are sent.
    pub endings: Vec<(StreamId, CloseReason)>,
    /// The consumed load, to release from the [`Backlog`](super::Backlog).
    pub taken: Load,
    /// Whether work remains, so that the driver should drain again soon.
    pub more: bool,
}

impl WatchActor {
    /// Wraps a hub.
    #[must_use]
    pub fn new(hub: Hub) -> Self {
        let values = Some(Values::deferred());
        Self { hub, max_messages: MAX_MESSAGES, pending_fetch: None, values, outputs: Vec::new() }
    }

    /// Sets the number of messages at which a drain stops consuming inputs.
    #[must_use]
    pub fn with_max_messages(self, messages: usize) -> Self {
        Self { max_messages: messages, ..self }
    }

    /// Consumes inputs in order up to the message limit, then reads one chunk of history. Leftover
    /// inputs must come first in the next call. All inputs must have arrived before this call, so
    /// that the store's revision is recent enough for new watchers.
    pub fn drain(
        &mut self,
        inputs: &mut VecDeque<WatchInput>,
        store: &impl StoreAccess,
    ) -> Dispatch {
        let mut dispatch = Dispatch::default();
        let mut refreshed = false;
        while dispatch.messages.len() < self.max_messages
            && let Some(input) = inputs.pop_front()
        {
            if matches!(input, WatchInput::Create(..)) && !refreshed {
                store.now().into_iter().for_each(|input| self.step(input, &mut dispatch));
                refreshed = true;
            }
            dispatch.taken.add(Load::of(&input));
            self.step(input, &mut dispatch);
        }
        if self.can_fetch() {
            self.fetch(store, &mut dispatch);
        }
        dispatch.more = self.can_fetch() || !inputs.is_empty();
        dispatch
    }

    /// Supplies the previous values that the changes of a [`WatchInput::Published`] omit. Call it in
    /// the order of those inputs, before each is drained.
    pub fn add_omitted(&mut self, omitted: OmittedPrevious) {
        if !omitted.is_empty() {
            self.hub.omitted.push_back(omitted);
        }
    }

    /// Takes the values that a fetch waits for. Load them, and return them to [`Self::loaded`].
    pub fn take_load(&mut self) -> Option<Values> {
        self.values.take_if(|values| values.is_waiting())
    }

    /// Lets the next drain continue its fetch.
    pub fn loaded(&mut self, values: Values) {
        self.values = Some(values);
    }

    fn can_fetch(&self) -> bool {
        self.pending_fetch.is_some()
            && self.values.as_ref().is_some_and(|values| !values.is_waiting())
    }

    fn fetch(&mut self, store: &impl StoreAccess, dispatch: &mut Dispatch) {
        let fetch = self.pending_fetch.expect("a fetch is pending");
        let values = self.values.as_mut().expect("no load has the values");
        match store.read(fetch, &self.hub.audience(fetch), values) {
            Fetched::Ready(history) => self.deliver(history, dispatch),
            Fetched::Omitting(history, omitted) => {
                self.hub.fetched_omitted = omitted;
                self.deliver(history, dispatch);
            }
            Fetched::Waiting => {}
        }
    }

    fn deliver(&mut self, history: WatchInput, dispatch: &mut Dispatch) {
        self.values.iter_mut().for_each(Values::clear);
        self.pending_fetch = None;
        self.step(history, dispatch);
    }

    /// Returns the hub, for metrics and invariant checks.
    #[must_use]
    pub fn hub(&self) -> &Hub {
        &self.hub
    }

    fn step(&mut self, input: WatchInput, dispatch: &mut Dispatch) {
        self.hub.step(input, &mut self.outputs);
        for output in self.outputs.drain(..) {
            match output {
                WatchOutput::Send(stream, message) => dispatch.messages.push((stream, message)),
                WatchOutput::End(stream, reason) => dispatch.endings.push((stream, reason)),
                WatchOutput::Fetch(fetch) => {
                    let before = self.pending_fetch.replace(fetch);
                    assert!(before.is_none(), "a second fetch before the first is served");
                }
            }
        }
    }
}
