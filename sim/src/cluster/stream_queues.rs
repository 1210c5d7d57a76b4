//! The unsent messages of watch streams.
//!
//! As in the server, a message that omits previous values waits until its client has read the
//! earlier ones. It then reserves memory and loads them. Only its pin keeps them from compaction.

use std::collections::{BTreeMap, VecDeque};
use std::task::Poll;

use prost::Message as _;
use quorate_core::api::etcdserverpb::WatchResponse;
use quorate_core::store::{Pin, Values};
use quorate_core::watch::{CloseReason, Message, StreamId, WatchInput};
use quorate_timeline::Category;

use super::body::Body;
use super::event::ReadEvent;
use super::events;
use super::hooks::Hooks;
use super::loader::{self, Waiter};
use super::response_memory::{self, Owner};
use super::{Cluster, Name, backend_reads, router, watch_hub};
use crate::base::counters::Counter;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};

/// The open streams of one process.
#[derive(Debug, Default)]
pub(crate) struct StreamQueues {
    all: BTreeMap<StreamId, Queue>,
    /// Whether the hub may still have changes whose pins belong to a replaced store.
    pub has_replaced_changes: bool,
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<Queued>,
    /// The first message, while its values are loaded.
    body: Option<Body>,
    /// The messages that the client has not read, and since when it has read none.
    unread: usize,
    unread_since: Option<Micros>,
}

#[derive(Debug)]
struct Queued {
    message: Message,
    pin: Option<Pin>,
    /// Whether a timeout or a snapshot install has ended the protection of its values.
    is_unpinned: bool,
}

impl StreamQueues {
    pub(crate) fn on_install(&mut self) {
        self.has_replaced_changes = true;
        let all = self.all.values_mut().flat_map(|queue| &mut queue.messages);
        all.for_each(|queued| queued.is_unpinned = true);
    }

    /// Returns the length of each message that holds a pin.
    pub(crate) fn pinned(&self) -> impl Iterator<Item = usize> {
        let all = self.all.values().flat_map(|queue| &queue.messages);
        all.filter(|it| it.pin.is_some() && !it.is_unpinned).map(|it| it.message.encoded_len())
    }

    /// Lets compaction remove the values of a stream's messages. Returns whether any were pinned.
    pub(crate) fn unpin(&mut self, stream: StreamId) -> bool {
        let all = self.all.get_mut(&stream).into_iter().flat_map(|queue| &mut queue.messages);
        let mut was_pinned = false;
        for queued in all.filter(|queued| queued.pin.is_some()) {
            (queued.pin, queued.is_unpinned, was_pinned) = (None, true, true);
        }
        was_pinned
    }
}

/// Follows what a client does with its stream.
pub(crate) fn on_input(cluster: &mut Cluster, member: usize, input: &WatchInput) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let queues = &mut running.streams.all;
    let stream = if let WatchInput::Drained { stream, .. } = *input {
        let Some(queue) = queues.get_mut(&stream) else { return };
        queue.unread = queue.unread.saturating_sub(1);
        queue.unread_since = (queue.unread > 0).then_some(cluster.now);
        running.budget.set_unread_since(Owner::Stream(stream), queue.unread_since);
        stream
    } else if let WatchInput::Close(stream) = *input {
        queues.remove(&stream);
        stream
    } else if let WatchInput::Open { stream, .. } = *input {
        queues.insert(stream, Queue::default());
        return;
    } else {
        return;
    };
    if running.budget.tickets.contains_key(&Owner::Stream(stream)) {
        router::schedule(cluster, member, 1, ReadEvent::StreamContinues(stream));
    }
}

/// Queues a message of the hub, unless its stream is closed.
pub(crate) fn push(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    stream: StreamId,
    mut message: Message,
) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(queue) = running.streams.all.get_mut(&stream) else { return };
    let (pin, is_unpinned) = (message.take_pin(), running.streams.has_replaced_changes);
    cluster.out.add(Counter::ValuesOmitted, message.omits_values().into());
    queue.messages.push_back(Queued { message, pin, is_unpinned });
    if queue.messages.len() == 1 {
        flush(cluster, hooks, member, stream);
    }
}

/// Sends messages until one waits for its client, for memory or for a load.
pub(crate) fn flush(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, stream: StreamId) {
    let owner = Owner::Stream(stream);
    while let Some(running) = cluster.hosts[member].running() {
        let Some(queue) = running.streams.all.get_mut(&stream) else {
            return response_memory::close(cluster, hooks, member, owner);
        };
        match queue.messages.front() {
            None if queue.unread > 0 => return,
            None => return response_memory::close(cluster, hooks, member, owner),
            Some(_) if queue.body.is_some() || running.budget.is_waiting(owner) => return,
            Some(Queued { message, .. }) if !message.omits_values() => {
                let response = message.response();
                deliver(cluster, hooks, member, stream, response);
            }
            Some(Queued { message, .. }) => {
                let (bytes, unread_since) = (message.lazy_memory(), queue.unread_since);
                if !reserve(cluster, hooks, member, owner, (bytes, unread_since)) {
                    return;
                }
                load(cluster, hooks, member, stream, Values::deferred());
            }
        }
    }
}

/// Replaces the memory of the previous message, once the client has read it.
fn reserve(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    owner: Owner,
    (bytes, unread_since): (usize, Option<Micros>),
) -> bool {
    response_memory::open(cluster, member, owner);
    let budget = &mut cluster.hosts[member].running().expect("it has a stream").budget;
    budget.set_unread_since(owner, unread_since);
    if unread_since.is_some() {
        return false;
    }
    // A message that has waited holds its memory already.
    if budget.tickets[&owner].bytes != bytes {
        budget.shrink(owner, 0);
        response_memory::perform_actions(cluster, hooks, member);
    }
    let budget = &mut cluster.hosts[member].running().expect("it has a stream").budget;
    let is_granted = budget.reserve(owner, bytes, cluster.now);
    if !is_granted {
        response_memory::report_wait(cluster, hooks, member, owner);
    }
    response_memory::perform_actions(cluster, hooks, member);
    is_granted
}

/// Continues the first message with these values. Call [`flush`] afterwards.
pub(crate) fn load(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    stream: StreamId,
    mut values: Values,
) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(Queue { messages, body, .. }) = running.streams.all.get_mut(&stream) else { return };
    let (Queued { message, is_unpinned, .. }, name) = (&messages[0], Name(member));
    let body = body.get_or_insert_with(|| Body::new(message.to_lazy(), &cluster.plan.settings));
    match backend_reads::step(|| body.send(&running.store, &mut values)) {
        Err(error) => backend_reads::exit(cluster, hooks, member, error),
        Ok(Poll::Pending) => loader::push(cluster, hooks, member, Waiter::Stream(stream), values),
        Ok(Poll::Ready(Ok(bytes))) => {
            let response = WatchResponse::decode(bytes).expect("a watch response is valid");
            let mut changes = response.events.iter().filter_map(|event| event.kv.as_ref());
            let is_late = changes.any(|kv| kv.mod_revision <= running.store.compact_revision());
            cluster.out.add(Counter::EventsAcrossCompactions, is_late.into());
            deliver(cluster, hooks, member, stream, response);
        }
        Ok(Poll::Ready(Err(reason))) => {
            if !is_unpinned {
                let what = format!(
                    "{name} lost the previous value of an event that was queued for {stream}, \
                     without a timeout or a snapshot; expected its pin to keep it"
                );
                cluster.fail(Violation::new(Invariant::WatchPrevKv, what));
            }
            cluster.log(member, Category::Clients, format_args!("fails {stream}: {reason}"));
            fail(cluster, hooks, member, stream);
        }
    }
}

/// Passes the first message to the client.
fn deliver(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    stream: StreamId,
    response: WatchResponse,
) {
    let running = cluster.hosts[member].running().expect("it has a stream");
    let queue = running.streams.all.get_mut(&stream).expect("it has a message");
    let Queued { message, .. } = queue.messages.pop_front().expect("it has a message");
    (queue.body, queue.unread) = (None, queue.unread + 1);
    queue.unread_since.get_or_insert(cluster.now);
    running.budget.set_unread_since(Owner::Stream(stream), queue.unread_since);
    events::watches::delivered(cluster, member, stream, &message, &response);
    let response = (response, message.encoded_len());
    hooks.callers.on_watch_response(cluster, hooks.checker, member, stream, response);
}

/// Closes a stream whose next message is lost, because no later one may follow the gap.
pub(crate) fn fail(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, stream: StreamId) {
    watch_hub::send(cluster, member, WatchInput::Close(stream));
    end(cluster, hooks, member, stream, CloseReason::Stopped);
}

/// Drops the unsent messages of a stream, and informs its client.
pub(crate) fn end(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    stream: StreamId,
    reason: CloseReason,
) {
    if let Some(running) = cluster.hosts[member].running() {
        running.streams.all.remove(&stream);
    }
    response_memory::close(cluster, hooks, member, Owner::Stream(stream));
    hooks.callers.on_watch_end(cluster, stream, reason);
}
