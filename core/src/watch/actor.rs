//! The hub of the watchers as an actor: consumes all waiting inputs, reads at most one piece of
//! history, and returns the messages for the streams.
//!
//! ```text
//!   published, requests, drained, ticks --drain--> Hub --> messages, endings --> streams
//!                                           ^       |
//!                                           +-store-+  one bounded read, then `more`
//! ```
//! New changes go first, and then one piece of history for watchers that catch up: so a watcher
//! that reads the whole history delays the events of the others by one piece at most. Once a drain
//! has enough messages it consumes no more inputs, so that its memory is bounded, too. Changes
//! count as waiting until they are consumed here, not until they leave some queue (`backlog.rs`).
//!
//! Not here: threads, sockets, and the count of what a client has read.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::limits::Load;
use crate::store::Store;
use crate::watch::{Audience, Ending, Fetch, Hub, Message, StreamId, WatchInput, WatchOutput};

/// With so many messages, a drain of a real member consumes no more inputs.
const ENOUGH: usize = 2048;

/// The actor's access to the store. Each call locks it for a short time.
pub trait StoreAccess {
    /// Its present revision, and its users and roles ([`WatchInput::Now`], [`WatchInput::Auth`]).
    fn now(&self) -> [WatchInput; 2];
    /// What some watchers need of a piece of its history.
    fn read(&self, fetch: Fetch, audience: &Audience<'_>) -> WatchInput;
}

impl StoreAccess for Store {
    fn now(&self) -> [WatchInput; 2] {
        [WatchInput::now(self), WatchInput::auth(self)]
    }

    fn read(&self, fetch: Fetch, audience: &Audience<'_>) -> WatchInput {
        fetch.read(self, audience)
    }
}

/// The watchers of one member, as an actor.
#[derive(Debug)]
pub struct Watching {
    hub: Hub,
    enough: usize,
    wanted: Option<Fetch>,
    outputs: Vec<WatchOutput>,
}

/// The outputs of one drain of the actor.
#[derive(PartialEq, Debug, Default)]
pub struct Dispatch {
    /// For the streams, in order.
    pub messages: Vec<(StreamId, Message)>,
    /// Streams to end, behind their messages.
    pub endings: Vec<(StreamId, Ending)>,
    /// Changes that were consumed, for the [`Backlog`](super::Backlog).
    pub taken: Load,
    /// There is more to do: drain again soon, with whatever has come by then.
    pub more: bool,
}

impl Watching {
    /// Wraps a hub.
    #[must_use]
    pub fn new(hub: Hub) -> Self {
        Self { hub, enough: ENOUGH, wanted: None, outputs: Vec::new() }
    }

    /// The same, but a drain consumes no more inputs once it has so many messages.
    #[must_use]
    pub fn with_enough(self, messages: usize) -> Self {
        Self { enough: messages, ..self }
    }

    /// Consumes inputs, in order, until there are enough messages; those left over must come first
    /// the next time. Then reads one piece of history. All inputs must have arrived before the
    /// call: only then is the revision that `store` shows recent enough for watchers that begin
    /// now.
    pub fn drain(
        &mut self,
        inputs: &mut VecDeque<WatchInput>,
        store: &impl StoreAccess,
    ) -> Dispatch {
        let mut dispatch = Dispatch::default();
        let mut glanced = false;
        while dispatch.messages.len() < self.enough
            && let Some(input) = inputs.pop_front()
        {
            if matches!(input, WatchInput::Create(..)) && !glanced {
                store.now().into_iter().for_each(|input| self.step(input, &mut dispatch));
                glanced = true;
            }
            dispatch.taken.add(Load::of(&input));
            self.step(input, &mut dispatch);
        }
        if let Some(fetch) = self.wanted.take() {
            let past = store.read(fetch, &self.hub.audience(fetch));
            self.step(past, &mut dispatch);
        }
        dispatch.more = self.wanted.is_some() || !inputs.is_empty();
        dispatch
    }

    /// The hub, for metrics and invariants.
    #[must_use]
    pub fn hub(&self) -> &Hub {
        &self.hub
    }

    fn step(&mut self, input: WatchInput, dispatch: &mut Dispatch) {
        self.hub.step(input, &mut self.outputs);
        for output in self.outputs.drain(..) {
            match output {
                WatchOutput::Send(stream, message) => dispatch.messages.push((stream, message)),
                WatchOutput::End(stream, why) => dispatch.endings.push((stream, why)),
                WatchOutput::Fetch(fetch) => {
                    let before = self.wanted.replace(fetch);
                    assert!(
                        before.is_none(),
                        "watch C1: a second fetch before the first is served"
                    );
                }
            }
        }
    }
}
