//! Watch streams, as their clients see them.
//!
//! ```text
//!   watch --Create--> hub ..> created, events, progress ..> read one by one, at the client's pace
//!                                                             each read --Drained--> hub
//!   the stream breaks: every watcher starts again, from the revision after the last one it saw
//!   compacted:         it starts again at the compact revision
//! ```
//! A client that reads slowly tests lagging watchers, and one that reconnects tests resuming. Each
//! time that a watcher starts, it is a watch of its own in the record.
//!
//! Not here: one watcher and what it has seen (`watcher.rs`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_checks::history;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::api::{Failure, Unavailable};
use quorate_core::router::{Call, Caller, Request, Response};
use quorate_core::watch::{StreamId, WatchId, WatchInput};

use super::super::calls::CallOrigin;
use super::super::{Event, World};
use super::call::watch_request;
use super::watcher::{Watcher, WatcherStatus};
use crate::clock::Micros;
use crate::counters::Counter;
use crate::plan::{Stream, Watch};
use crate::verdict::{Invariant, Violation};

/// A watch id that nobody has, however many watches a stream has had.
const UNKNOWN: i64 = i64::MAX;

/// A stream, identified by its client and the number that the client gave it.
type StreamKey = (usize, Stream);

/// All streams of a run.
#[derive(Debug, Default)]
pub struct Streams {
    streams: BTreeMap<StreamKey, ClientStream>,
    /// The same streams by the id that their member knows them by.
    by_id: BTreeMap<StreamId, StreamKey>,
    opened: u64,
    record: Vec<history::Watch>,
}

/// One stream of a client.
#[derive(Debug)]
struct ClientStream {
    link: Option<Link>,
    /// Whether a member was asked to open the stream, and has not answered yet.
    opening: bool,
    /// How long the client takes to read a message.
    pace: Micros,
    /// Whether it ever took longer than necessary.
    was_slow: bool,
    /// Messages that have arrived and were not read yet, each with its size.
    queue: VecDeque<(WatchResponse, usize)>,
    /// Bytes of these.
    unread: usize,
    watchers: Vec<Watcher>,
    /// The watch ids that its member has chosen, and those of watchers that it has ended by itself.
    ids: BTreeSet<i64>,
}

/// A connection to a process of a member.
#[derive(Clone, Copy, Debug)]
struct Link {
    id: StreamId,
    member: usize,
    boot: u64,
}

impl Streams {
    /// Whether every watcher has seen everything up to a revision.
    pub fn have_seen(&self, revision: i64) -> bool {
        self.streams
            .values()
            .flat_map(|client_stream| &client_stream.watchers)
            .all(|watcher| watcher.has_seen(revision))
    }

    /// The first watcher that has not seen everything up to a revision, and how far it is.
    pub fn laggard(&self, revision: i64) -> Option<String> {
        let late = |client_stream: &ClientStream| {
            client_stream.watchers.iter().find(|it| !it.has_seen(revision)).map(Watcher::to_string)
        };
        self.streams.iter().find_map(|((client, _), client_stream)| {
            Some(format!("c{client}: {}", late(client_stream)?))
        })
    }

    /// The first watcher at these members that wants to be told of its progress, and has heard nothing since some time.
    pub fn neglected(&self, members: &[usize], newest: i64, since: Micros) -> Option<String> {
        let is_there = |link: &Link| members.contains(&link.member);
        let streams = self.streams.iter();
        let mut streams =
            streams.filter(|(_, it)| it.link.as_ref().is_some_and(is_there) && !it.was_slow);
        streams.find_map(|((client, _), client_stream)| {
            let mut watchers = client_stream.watchers.iter();
            let neglected = watchers.find(|it| it.is_neglected(newest, since))?;
            Some(format!("c{client}: {neglected}"))
        })
    }

    /// The records of all watches. Those that still run have no end.
    pub fn close(&mut self) -> Vec<history::Watch> {
        let running = std::mem::take(&mut self.streams)
            .into_values()
            .flat_map(|client_stream| client_stream.watchers);
        let asked = running.filter(|watcher| !watcher.is_new());
        self.record.extend(asked.map(|watcher| watcher.into_record(history::WatchEnd::Running)));
        std::mem::take(&mut self.record)
    }
}

impl ClientStream {
    /// Whether a new watcher gets an id that another one has, or that the member may not choose any more (WA-3).
    fn reuses_id(&mut self, told: &WatchResponse) -> bool {
        if told.compact_revision > 0 || !told.cancel_reason.is_empty() {
            self.ids.insert(told.watch_id);
        }
        if !told.created || told.canceled {
            return false;
        }
        let asked = self.watchers.iter().find(|watcher| watcher.waits_for_creation());
        let is_chosen = asked.is_some_and(Watcher::chooses_id);
        let is_taken = self.watchers.iter().any(|watcher| watcher.id() == Some(told.watch_id));
        is_taken || !(is_chosen || self.ids.insert(told.watch_id))
    }

    /// The client cancels the watchers that are `meant`. Returns their ids. If the member has ended one of them
    /// already, the request hits the watcher for which the client has asked for the same id since.
    fn cancel(&mut self, meant: impl Fn(&Watcher) -> bool, now: Micros) -> Vec<i64> {
        let watchers = self.watchers.iter_mut().filter(|watcher| meant(watcher));
        let ids: Vec<i64> = watchers.filter_map(|watcher| watcher.cancel(now)).collect();
        self.watchers.iter_mut().for_each(|watcher| watcher.cancel_if_asking_for(&ids, now));
        ids
    }
}

impl World {
    /// A client creates a watch.
    pub(super) fn watch(&mut self, client: usize, number: u32, watch: &Watch) {
        let caller = &self.clients.list[client];
        let start =
            watch.from.map_or(0, |point| caller.known.revision(point, &self.clients.known_to_any));
        let request = watch_request(watch, start);
        let key = (client, watch.stream);
        let pace = self.plan.settings.service;
        let client_stream = self.clients.streams.streams.entry(key);
        let client_stream = client_stream.or_insert_with(|| ClientStream {
            link: None,
            opening: false,
            pace,
            was_slow: false,
            queue: VecDeque::new(),
            unread: 0,
            watchers: Vec::new(),
            ids: BTreeSet::new(),
        });
        client_stream.watchers.push(Watcher::new(client, number, request));
        if client_stream.link.is_none() {
            return self.open_stream(client, watch.stream);
        }
        self.begin_watchers(key);
    }

    /// Asks a member to open a stream; if it cannot be asked, tries again later.
    pub(in crate::world) fn open_stream(&mut self, client: usize, stream: Stream) {
        let key = (client, stream);
        let Some(client_stream) = self.clients.streams.streams.get_mut(&key) else { return };
        if client_stream.link.is_some()
            || client_stream.opening
            || client_stream.watchers.is_empty()
        {
            return;
        }
        client_stream.opening = true;
        let member = self.clients.list[client].member;
        let credentials = self.credentials(client, &Request::Stream);
        let caller = Caller::Client { needs_leader: self.needs_leader(key), credentials };
        let call = Call { caller, request: Request::Stream };
        if !self.put_call(member, CallOrigin::Stream(client, stream), call) {
            self.clients.list[client].member = (member + 1) % self.hosts.len();
            self.refuse_stream(key);
        }
    }

    /// A member does not open a stream, or is down: the client tries again.
    pub(in crate::world) fn refuse_stream(&mut self, (client, stream): StreamKey) {
        if let Some(client_stream) = self.clients.streams.streams.get_mut(&(client, stream)) {
            client_stream.opening = false;
            self.schedule_after(self.plan.settings.heartbeat, Event::OpenStream { client, stream });
        }
    }

    /// A member answers whether it opens a stream.
    pub(in crate::world) fn stream_opened(
        &mut self,
        member: usize,
        key: StreamKey,
        told: &Result<Response, Failure>,
    ) {
        if !self
            .clients
            .streams
            .streams
            .get(&key)
            .is_some_and(|client_stream| client_stream.opening)
        {
            return; // The client closed it meanwhile.
        }
        if let Err(Failure::Unavailable(Unavailable::Learner)) = told {
            self.clients.list[key.0].member = (member + 1) % self.hosts.len();
        }
        let (Some(boot), Ok(Response::Stream(subject))) = (self.hosts[member].boot(), told) else {
            return self.refuse_stream(key);
        };
        let (client, _) = key;
        let streams = &mut self.clients.streams;
        streams.opened += 1;
        let id = StreamId(streams.opened);
        streams.by_id.insert(id, key);
        if let Some(client_stream) = streams.streams.get_mut(&key) {
            (client_stream.link, client_stream.opening) = (Some(Link { id, member, boot }), false);
        }
        self.trace.event(self.now, format_args!("c{client} opens {id} to n{}", member + 1));
        self.tell_hub(
            member,
            WatchInput::Open {
                stream: id,
                needs_leader: self.needs_leader(key),
                subject: subject.clone(),
            },
        );
        self.begin_watchers(key);
    }

    /// Sends the request of each new watcher, if the stream is open.
    fn begin_watchers(&mut self, key: StreamKey) {
        let now = self.now;
        let Some(client_stream) = self.clients.streams.streams.get_mut(&key) else { return };
        let Some(Link { id, member, boot }) = client_stream.link else { return };
        let fresh = client_stream.watchers.iter_mut().filter(|watcher| watcher.is_new());
        let asked: Vec<WatchCreateRequest> =
            fresh.map(|watcher| watcher.begin(now, id, member, boot)).collect();
        for request in asked {
            self.counters.count(Counter::Watches);
            self.fields.watch(&request);
            self.tell_hub(member, WatchInput::Create(id, request));
        }
    }

    /// A client cancels the watch that an operation has created.
    pub(super) fn cancel(&mut self, client: usize, op: u32) {
        let now = self.now;
        let mut due = Vec::new();
        for ((owner, _), client_stream) in &mut self.clients.streams.streams {
            let Some(link) = client_stream.link.filter(|_| *owner == client) else { continue };
            let named = client_stream.cancel(|watcher| watcher.op() == op, now);
            due.extend(named.into_iter().map(|id| (link, id)));
        }
        if due.is_empty() {
            // The watch has ended already, or was never created, which a client may not know.
            let mut streams = self.clients.streams.streams.iter();
            let own = streams.find_map(|((owner, _), client_stream)| {
                client_stream.link.filter(|_| *owner == client)
            });
            due.extend(own.map(|link| (link, UNKNOWN)));
        }
        for (link, id) in due {
            self.tell_hub(link.member, WatchInput::Cancel(link.id, WatchId(id)));
        }
    }

    /// A client requests progress messages on a stream.
    pub(super) fn ask_progress(&mut self, client: usize, stream: Stream) {
        let link = self
            .clients
            .streams
            .streams
            .get(&(client, stream))
            .and_then(|client_stream| client_stream.link);
        if let Some(Link { id, member, .. }) = link {
            self.tell_hub(member, WatchInput::Progress(id));
        }
    }

    /// A client reads a stream at another pace.
    pub(super) fn pace(&mut self, client: usize, stream: Stream, every: Micros) {
        if let Some(client_stream) = self.clients.streams.streams.get_mut(&(client, stream)) {
            (client_stream.pace, client_stream.was_slow) = (every.max(1), true);
        }
    }

    /// A client closes a stream.
    pub(super) fn close_stream(&mut self, client: usize, stream: Stream) {
        let Some(client_stream) = self.clients.streams.streams.remove(&(client, stream)) else {
            return;
        };
        let at = history::Micros(self.now);
        let dropped = client_stream.watchers.into_iter().filter(|watcher| !watcher.is_new());
        let dropped = dropped.map(|watcher| watcher.into_record(history::WatchEnd::Dropped { at }));
        self.clients.streams.record.extend(dropped);
        if let Some(Link { id, member, .. }) = client_stream.link {
            self.clients.streams.by_id.remove(&id);
            self.tell_hub(member, WatchInput::Close(id));
        }
    }

    /// A message arrives at a client.
    pub(in crate::world) fn put_into_stream(
        &mut self,
        id: StreamId,
        told: WatchResponse,
        size: usize,
    ) {
        let Some((client, stream)) = self.clients.streams.by_id.get(&id).copied() else { return };
        if self.plan.settings.users > 0 {
            self.judge_events(self.clients.list[client].member, client, &told);
        }
        let Some(client_stream) = self.clients.streams.streams.get_mut(&(client, stream)) else {
            return;
        };
        let full = self.plan.settings.watch_queue as usize;
        let was_full = client_stream.unread >= full;
        client_stream.unread += size;
        self.counters
            .add(Counter::StreamsFull, u64::from(!was_full && client_stream.unread >= full));
        client_stream.queue.push_back((told, size));
        if client_stream.queue.len() == 1 {
            let pace = client_stream.pace;
            self.schedule_after(pace, Event::ReadStream { client, stream });
        }
    }

    /// A client reads the next message of a stream.
    pub(in crate::world) fn read_stream(&mut self, client: usize, stream: Stream) {
        let now = self.now;
        let key = (client, stream);
        let Some(client_stream) = self.clients.streams.streams.get_mut(&key) else { return };
        let Some((told, bytes)) = client_stream.queue.pop_front() else { return };
        client_stream.unread -= bytes;
        let (pace, more) = (client_stream.pace, !client_stream.queue.is_empty());
        let reused = client_stream.reuses_id(&told);
        let statuses = take_in(&mut client_stream.watchers, &told, now);
        let Some(Link { id, member, .. }) = client_stream.link else { return };
        if reused {
            let what = format!("n{} gives {id} the watch id {} again", member + 1, told.watch_id);
            return self.fail(Violation { invariant: Invariant::WatchIds, what });
        }
        // No record would have it. Only progress is told to a stream as a whole.
        if statuses.is_empty() && (told.created || told.canceled || told.watch_id != -1) {
            let invariant =
                if told.created { Invariant::WatchCreated } else { Invariant::WatchCancel };
            let what = format!(
                "n{} tells {id} of watch {}, which it does not have",
                member + 1,
                told.watch_id
            );
            return self.fail(Violation { invariant, what });
        }
        if more {
            self.schedule_after(pace, Event::ReadStream { client, stream });
        }
        self.tell_hub(member, WatchInput::Drained { stream: id, bytes });
        self.count_told(&told);
        self.settle(key, &statuses);
    }

    /// Removes the watchers that have ended, and starts those again that have ended because of a
    /// compaction.
    fn settle(&mut self, key: StreamKey, statuses: &[(usize, WatcherStatus)]) {
        let streams = &mut self.clients.streams;
        let Some(client_stream) = streams.streams.get_mut(&key) else { return };
        let mut overtaken = 0;
        for (at, status) in statuses.iter().rev() {
            match status {
                WatcherStatus::Runs => {}
                WatcherStatus::Ended => {
                    streams.record.push(client_stream.watchers.remove(*at).canceled());
                }
                WatcherStatus::Compacted(mark) => {
                    overtaken += 1;
                    // At the end of the list, which is in the order of the requests.
                    let ended = client_stream.watchers.remove(*at);
                    client_stream.watchers.push(ended.again(*mark));
                    streams.record.push(ended.canceled());
                }
            }
        }
        self.counters.add(Counter::WatchersCompacted, overtaken);
        self.begin_watchers(key);
    }

    /// A member has ended a stream.
    pub(in crate::world) fn end_stream(&mut self, id: StreamId, why: &str) {
        let Some(key) = self.clients.streams.by_id.remove(&id) else { return };
        self.break_stream(key, why);
    }

    /// A member is gone, and all streams to it.
    pub(in crate::world) fn break_streams(&mut self, member: usize) {
        let links =
            self.clients.streams.streams.values().filter_map(|client_stream| client_stream.link);
        let broken: Vec<StreamId> =
            links.filter(|link| link.member == member).map(|link| link.id).collect();
        for id in broken {
            self.end_stream(id, "connection lost");
        }
    }

    fn break_stream(&mut self, (client, stream): StreamKey, why: &str) {
        let at = history::Micros(self.now);
        let streams = &mut self.clients.streams;
        let Some(client_stream) = streams.streams.get_mut(&(client, stream)) else { return };
        (client_stream.link, client_stream.queue, client_stream.unread) =
            (None, VecDeque::new(), 0);
        client_stream.ids.clear();
        for watcher in std::mem::take(&mut client_stream.watchers) {
            if watcher.is_new() {
                client_stream.watchers.push(watcher);
                continue;
            }
            if !watcher.is_canceled() {
                self.counters.count(Counter::WatchesResumed);
                client_stream.watchers.push(watcher.resumed());
            }
            streams
                .record
                .push(watcher.into_record(history::WatchEnd::Broken { at, why: why.to_owned() }));
        }
        self.schedule_after(self.plan.settings.heartbeat, Event::OpenStream { client, stream });
    }

    /// After the faults: requests progress on every stream, and cancels watches that wait for
    /// revisions which will not come.
    pub(in crate::world) fn hurry_streams(&mut self, revision: i64) {
        let pace = self.plan.settings.service;
        let mut due = Vec::new();
        for client_stream in self.clients.streams.streams.values_mut() {
            client_stream.pace = pace;
            let Some(Link { id, member, .. }) = client_stream.link else { continue };
            let early = client_stream.cancel(|watcher| watcher.waits_for_later(revision), self.now);
            due.extend(early.into_iter().map(|it| (member, WatchInput::Cancel(id, WatchId(it)))));
            if !client_stream.watchers.iter().all(|watcher| watcher.has_seen(revision)) {
                due.push((member, WatchInput::Progress(id)));
            }
        }
        due.into_iter().for_each(|(member, input)| self.tell_hub(member, input));
    }

    fn count_told(&mut self, told: &WatchResponse) {
        self.counters.add(Counter::WatchEvents, told.events.len() as u64);
        self.counters.add(Counter::Fragments, u64::from(told.fragment));
        let progress = !told.created && !told.canceled && told.events.is_empty();
        self.counters.add(Counter::ProgressMessages, u64::from(progress));
        self.counters.add(Counter::WatchesRefused, u64::from(told.created && told.canceled));
        let denied = told.cancel_reason.starts_with("rpc error");
        self.counters.add(Counter::WatchersDenied, u64::from(denied));
    }
}

/// Hands a message to the watchers that it concerns. Returns the new status of each of them.
fn take_in(
    watchers: &mut [Watcher],
    told: &WatchResponse,
    now: Micros,
) -> Vec<(usize, WatcherStatus)> {
    let concerned: Vec<usize> = if told.created {
        // Watches are created in the order of their requests.
        watchers.iter().position(Watcher::waits_for_creation).into_iter().collect()
    } else if told.watch_id == -1 {
        (0..watchers.len()).filter(|at| watchers[*at].id().is_some()).collect()
    } else {
        watchers.iter().position(|it| it.id() == Some(told.watch_id)).into_iter().collect()
    };
    concerned.into_iter().map(|at| (at, watchers[at].take_in(told, now))).collect()
}
