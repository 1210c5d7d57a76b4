//! The client side of watch streams.
//!
//! A slow reader exercises lagging watchers. When a stream breaks, each watcher resumes after the
//! last revision that it saw; after a compaction, it restarts at the compact revision. Each restart
//! is a separate watch in the history.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_checks::history;
use quorate_core::api::etcdserverpb::WatchResponse;
use quorate_core::api::{Failure, Login, Unavailable};
use quorate_core::router::{Call, Caller, Request, Response};
use quorate_core::watch::{StreamId, WatchId, WatchInput};
use quorate_timeline::{Category, Lane, Subject};

use super::watcher::{Watcher, WatcherStatus};
use super::{Client, identity};
use crate::base::counters::Counter;
use crate::base::subjects;
use crate::base::time::{Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::Checker;
use crate::cluster::event::Event;
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::{Cluster, watch_hub};
use crate::plan::Stream;

/// A watch ID that is never assigned.
const UNKNOWN_WATCH_ID: i64 = i64::MAX;

/// A stream, identified by its client and the number that the client gave it.
type StreamKey = (usize, Stream);

/// All streams of a run.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    streams: BTreeMap<StreamKey, ClientStream>,
    /// The streams by their server-side ID.
    by_id: BTreeMap<StreamId, StreamKey>,
    opened: u64,
    /// The number of the last watch that was requested.
    requested: u64,
    record: Vec<history::Watch>,
}

/// One stream of a client.
#[derive(Debug)]
struct ClientStream {
    link: Option<Link>,
    /// The identity with which the link was opened.
    login: Option<Login>,
    /// Whether a request to open the stream is pending.
    opening: bool,
    /// How long the client takes to read a message.
    read_delay: Micros,
    /// Whether the plan has ever changed the read delay.
    was_slow: bool,
    /// Unread messages, with their sizes.
    queue: VecDeque<(WatchResponse, usize)>,
    unread_bytes: usize,
    watchers: Vec<Watcher>,
    /// Watch IDs that the member must not assign again: those it assigned, and those of watchers it
    /// canceled itself.
    used_ids: BTreeSet<i64>,
}

/// A connection to one boot of a member.
#[derive(Clone, Copy, Debug)]
struct Link {
    id: StreamId,
    member: usize,
    boot: u64,
}

impl Streams {
    /// Returns whether every watcher has seen all events up to `revision`.
    pub(crate) fn have_seen(&self, revision: i64) -> bool {
        self.lagging_watcher(revision).is_none()
    }

    /// Returns the first watcher that has not seen all events up to `revision`.
    pub(crate) fn lagging_watcher(&self, revision: i64) -> Option<&Watcher> {
        self.streams.values().flat_map(|it| &it.watchers).find(|it| !it.has_seen(revision))
    }

    /// Returns the first watcher on `members` that requested progress notifications but has
    /// received nothing since `since`.
    pub(crate) fn overdue_progress(
        &self,
        members: &[usize],
        newest: i64,
        since: Micros,
    ) -> Option<&Watcher> {
        let is_there = |link: &Link| members.contains(&link.member);
        let streams = self.streams.values();
        let streams = streams.filter(|it| it.link.as_ref().is_some_and(is_there) && !it.was_slow);
        streams.flat_map(|it| &it.watchers).find(|it| it.is_progress_overdue(newest, since))
    }

    /// Returns the history of all watches, including those that are still running.
    pub(crate) fn close(&mut self) -> Vec<history::Watch> {
        let running = std::mem::take(&mut self.streams)
            .into_values()
            .flat_map(|client_stream| client_stream.watchers);
        let started = running.filter(|watcher| !watcher.is_new());
        self.record.extend(started.map(|watcher| watcher.into_record(history::WatchEnd::Running)));
        std::mem::take(&mut self.record)
    }

    /// Creates a watch, opening its stream if necessary.
    pub(crate) fn watch(
        &mut self,
        cluster: &mut Cluster,
        clients: &mut [Client],
        key: StreamKey,
        watcher: Watcher,
    ) {
        let read_delay = cluster.plan.settings.scheduling_delay;
        let client_stream = self.streams.entry(key);
        let client_stream = client_stream.or_insert_with(|| ClientStream {
            link: None,
            login: None,
            opening: false,
            read_delay,
            was_slow: false,
            queue: VecDeque::new(),
            unread_bytes: 0,
            watchers: Vec::new(),
            used_ids: BTreeSet::new(),
        });
        client_stream.watchers.push(watcher);
        if client_stream.link.is_none() {
            return self.open_stream(cluster, clients, key.0, key.1);
        }
        self.send_create_requests(cluster, key);
    }

    /// Sends a request to open a stream, and schedules a retry if the member is unreachable.
    pub(crate) fn open_stream(
        &mut self,
        cluster: &mut Cluster,
        clients: &mut [Client],
        client: usize,
        stream: Stream,
    ) {
        let key = (client, stream);
        let Some(client_stream) = self.streams.get_mut(&key) else { return };
        if client_stream.link.is_some()
            || client_stream.opening
            || client_stream.watchers.is_empty()
        {
            return;
        }
        client_stream.opening = true;
        let member = clients[client].member;
        let credentials = identity::credentials(cluster, clients, client, &Request::Stream);
        let caller = Caller::Client { needs_leader: needs_leader(cluster, key), credentials };
        let call = Call { caller, request: Request::Stream };
        if !cluster.submit(member, CallOrigin::Stream(client, stream), call) {
            clients[client].member = (member + 1) % cluster.hosts.len();
            self.retry_open(cluster, key);
        }
    }

    /// Schedules another attempt to open a stream, after a rejection or a connection failure.
    pub(crate) fn retry_open(&mut self, cluster: &mut Cluster, (client, stream): StreamKey) {
        if let Some(client_stream) = self.streams.get_mut(&(client, stream)) {
            client_stream.opening = false;
            cluster.schedule_after(
                cluster.plan.settings.heartbeat_interval,
                Event::OpenStream { client, stream },
            );
        }
    }

    /// Handles the response to a request to open a stream.
    pub(crate) fn on_open_response(
        &mut self,
        cluster: &mut Cluster,
        clients: &mut [Client],
        member: usize,
        key: StreamKey,
        response: &CallResult,
    ) {
        if !self.streams.get(&key).is_some_and(|client_stream| client_stream.opening) {
            return; // The client closed it meanwhile.
        }
        if let Err(Failure::Unavailable(Unavailable::Learner)) = response {
            clients[key.0].member = (member + 1) % cluster.hosts.len();
        }
        let (Some(boot), Ok(Response::Stream(subject))) = (cluster.hosts[member].boot(), response)
        else {
            return self.retry_open(cluster, key);
        };
        let (client, _) = key;
        self.opened += 1;
        let id = StreamId(self.opened);
        self.by_id.insert(id, key);
        if let Some(client_stream) = self.streams.get_mut(&key) {
            (client_stream.link, client_stream.opening) = (Some(Link { id, member, boot }), false);
            client_stream.login = subject.login().cloned();
        }
        let text = format_args!("opens {id} to n{}", member + 1);
        cluster.out.trace.log(cluster.now, Lane::Client(client), Category::Clients, text);
        watch_hub::send(
            cluster,
            member,
            WatchInput::Open {
                stream: id,
                needs_leader: needs_leader(cluster, key),
                subject: subject.clone(),
            },
        );
        self.send_create_requests(cluster, key);
    }

    /// Sends the request of each new watcher, if the stream is open.
    fn send_create_requests(&mut self, cluster: &mut Cluster, key: StreamKey) {
        let Some(client_stream) = self.streams.get_mut(&key) else { return };
        let Some(Link { id, member, boot }) = client_stream.link else { return };
        for watcher in client_stream.watchers.iter_mut().filter(|watcher| watcher.is_new()) {
            self.requested += 1;
            let request = watcher.begin(cluster, self.requested, id, (member, boot));
            cluster.out.count(Counter::Watches);
            cluster.out.fields.watch(&request);
            watch_hub::send(cluster, member, WatchInput::Create(id, request));
        }
    }

    /// Cancels the watch that operation `op` created.
    pub(crate) fn cancel(&mut self, cluster: &mut Cluster, client: usize, op: u32) {
        let now = cluster.now;
        let mut due = Vec::new();
        for ((owner, _), client_stream) in &mut self.streams {
            let Some(link) = client_stream.link.filter(|_| *owner == client) else { continue };
            let named = client_stream.cancel(|watcher| watcher.op() == op, now);
            due.extend(named.into_iter().map(|id| (link, id)));
        }
        if due.is_empty() {
            // The watch has ended already, or was never created, which a client may not know.
            let mut streams = self.streams.iter();
            let own = streams.find_map(|((owner, _), client_stream)| {
                client_stream.link.filter(|_| *owner == client)
            });
            due.extend(own.map(|link| (link, UNKNOWN_WATCH_ID)));
        }
        for (link, id) in due {
            watch_hub::send(cluster, link.member, WatchInput::Cancel(link.id, WatchId(id)));
        }
    }

    /// Sends a progress request on a stream.
    pub(crate) fn request_progress(
        &mut self,
        cluster: &mut Cluster,
        client: usize,
        stream: Stream,
    ) {
        let link = self.streams.get(&(client, stream)).and_then(|client_stream| client_stream.link);
        if let Some(Link { id, member, .. }) = link {
            watch_hub::send(cluster, member, WatchInput::Progress(id));
        }
    }

    /// Sets how long the client takes to read each message of a stream.
    pub(crate) fn set_read_delay(&mut self, client: usize, stream: Stream, delay: Micros) {
        if let Some(client_stream) = self.streams.get_mut(&(client, stream)) {
            (client_stream.read_delay, client_stream.was_slow) = (delay.max(1), true);
        }
    }

    /// Closes a stream from the client side.
    pub(crate) fn close_stream(&mut self, cluster: &mut Cluster, client: usize, stream: Stream) {
        let Some(client_stream) = self.streams.remove(&(client, stream)) else {
            return;
        };
        let at = history::Micros(cluster.now);
        for watcher in client_stream.watchers.into_iter().filter(|watcher| !watcher.is_new()) {
            watcher.trace(cluster, format_args!("closes its stream"));
            self.record.push(watcher.into_record(history::WatchEnd::Dropped { at }));
        }
        if let Some(Link { id, member, .. }) = client_stream.link {
            self.by_id.remove(&id);
            watch_hub::send(cluster, member, WatchInput::Close(id));
        }
    }

    /// Queues a watch response for the client to read.
    pub(crate) fn deliver(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        id: StreamId,
        (response, size): (WatchResponse, usize),
    ) {
        let Some((client, stream)) = self.by_id.get(&id).copied() else { return };
        let login = self.streams.get(&(client, stream)).and_then(|it| it.login.as_ref());
        cluster.report(checker.on_watch_response(cluster, member, client, login, &response));
        let Some(client_stream) = self.streams.get_mut(&(client, stream)) else {
            return;
        };
        let full = cluster.plan.settings.watch_queue_bytes as usize;
        let was_full = client_stream.unread_bytes >= full;
        client_stream.unread_bytes += size;
        cluster
            .out
            .add(Counter::StreamsFull, u64::from(!was_full && client_stream.unread_bytes >= full));
        client_stream.queue.push_back((response, size));
        if client_stream.queue.len() == 1 {
            let read_delay = client_stream.read_delay;
            cluster.schedule_after(read_delay, Event::ReadStream { client, stream });
        }
    }

    /// Reads and handles the next message of a stream.
    pub(crate) fn read_stream(&mut self, cluster: &mut Cluster, client: usize, stream: Stream) {
        let now = cluster.now;
        let key = (client, stream);
        let Some(client_stream) = self.streams.get_mut(&key) else { return };
        let Some((response, bytes)) = client_stream.queue.pop_front() else { return };
        client_stream.unread_bytes -= bytes;
        let (read_delay, more) = (client_stream.read_delay, !client_stream.queue.is_empty());
        let reused = client_stream.reuses_id(&response);
        let statuses = dispatch_response(&mut client_stream.watchers, &response, now);
        let Some(Link { id, member, .. }) = client_stream.link else { return };
        let subjects = [subjects::watcher(id, response.watch_id), Subject::Member(member)];
        if response.created || response.canceled {
            let what = if response.canceled {
                "learns of the cancellation"
            } else {
                "learns of the creation"
            };
            for (position, _) in &statuses {
                client_stream.watchers[*position].trace(cluster, format_args!("{what}"));
            }
        }
        if reused {
            let message = format!(
                "n{} reused watch ID {} on {id}; expected a new ID",
                member + 1,
                response.watch_id
            );
            return cluster.fail(Violation::new(Invariant::WatchIds, message).about(subjects));
        }
        // No watch would record this response, so check it here. Only progress notifications may
        // address the whole stream.
        if statuses.is_empty() && (response.created || response.canceled || response.watch_id != -1)
        {
            let invariant =
                if response.created { Invariant::WatchCreated } else { Invariant::WatchCancel };
            let message = format!(
                "n{} sent {id} a response for unknown watch {}; expected its creation first",
                member + 1,
                response.watch_id
            );
            return cluster.fail(Violation::new(invariant, message).about(subjects));
        }
        if more {
            cluster.schedule_after(read_delay, Event::ReadStream { client, stream });
        }
        watch_hub::send(cluster, member, WatchInput::Drained { stream: id, bytes });
        count_response(cluster, &response);
        self.apply_statuses(cluster, key, &statuses);
    }

    /// Removes canceled watchers, and restarts those that were canceled by a compaction.
    fn apply_statuses(
        &mut self,
        cluster: &mut Cluster,
        key: StreamKey,
        statuses: &[(usize, WatcherStatus)],
    ) {
        let Some(client_stream) = self.streams.get_mut(&key) else { return };
        let mut compacted = 0;
        for (at, status) in statuses.iter().rev() {
            match status {
                WatcherStatus::Running => {}
                WatcherStatus::Ended => {
                    self.record.push(client_stream.watchers.remove(*at).into_canceled_record());
                }
                WatcherStatus::Compacted(compact_revision) => {
                    compacted += 1;
                    // Append it, because the list is in request order.
                    let ended = client_stream.watchers.remove(*at);
                    client_stream.watchers.push(ended.restarted_at(*compact_revision));
                    self.record.push(ended.into_canceled_record());
                }
            }
        }
        cluster.out.add(Counter::WatchersCompacted, compacted);
        self.send_create_requests(cluster, key);
    }

    /// Handles a stream that the member has terminated.
    pub(crate) fn end_stream(&mut self, cluster: &mut Cluster, id: StreamId, reason: &str) {
        let Some(key) = self.by_id.remove(&id) else { return };
        self.break_stream(cluster, key, reason);
    }

    /// Terminates all streams to a member that has stopped.
    pub(crate) fn disconnect_member(&mut self, cluster: &mut Cluster, member: usize) {
        let links = self.streams.values().filter_map(|client_stream| client_stream.link);
        let broken: Vec<StreamId> =
            links.filter(|link| link.member == member).map(|link| link.id).collect();
        for id in broken {
            self.end_stream(cluster, id, "connection lost");
        }
    }

    fn break_stream(&mut self, cluster: &mut Cluster, (client, stream): StreamKey, reason: &str) {
        let at = history::Micros(cluster.now);
        let Some(client_stream) = self.streams.get_mut(&(client, stream)) else { return };
        (client_stream.link, client_stream.queue, client_stream.unread_bytes) =
            (None, VecDeque::new(), 0);
        client_stream.used_ids.clear();
        for watcher in std::mem::take(&mut client_stream.watchers) {
            if watcher.is_new() {
                client_stream.watchers.push(watcher);
                continue;
            }
            watcher.trace(cluster, format_args!("loses its stream ({reason})"));
            if !watcher.is_canceled() {
                cluster.out.count(Counter::WatchesResumed);
                client_stream.watchers.push(watcher.resumed());
            }
            self.record.push(
                watcher.into_record(history::WatchEnd::Broken { at, why: reason.to_owned() }),
            );
        }
        cluster.schedule_after(
            cluster.plan.settings.heartbeat_interval,
            Event::OpenStream { client, stream },
        );
    }

    /// Lets all streams catch up after the faults: requests progress, and cancels watches that wait
    /// for revisions that will never exist.
    pub(crate) fn catch_up(&mut self, cluster: &mut Cluster, revision: i64) {
        let read_delay = cluster.plan.settings.scheduling_delay;
        let mut due = Vec::new();
        for (&(client, stream), client_stream) in &mut self.streams {
            // The next read of a very slow client could come after the deadline.
            if std::mem::replace(&mut client_stream.read_delay, read_delay) > SECOND {
                cluster.schedule_after(read_delay, Event::ReadStream { client, stream });
            }
            let Some(Link { id, member, .. }) = client_stream.link else { continue };
            let early = client_stream.cancel(|watcher| watcher.starts_after(revision), cluster.now);
            due.extend(early.into_iter().map(|it| (member, WatchInput::Cancel(id, WatchId(it)))));
            if !client_stream.watchers.iter().all(|watcher| watcher.has_seen(revision)) {
                due.push((member, WatchInput::Progress(id)));
            }
        }
        due.into_iter().for_each(|(member, input)| watch_hub::send(cluster, member, input));
    }
}

impl ClientStream {
    /// Returns whether a new watcher was given an ID that is in use or must not be assigned again
    /// (WA-3).
    fn reuses_id(&mut self, response: &WatchResponse) -> bool {
        if response.compact_revision > 0 || !response.cancel_reason.is_empty() {
            self.used_ids.insert(response.watch_id);
        }
        if !response.created || response.canceled {
            return false;
        }
        let pending = self.watchers.iter().find(|watcher| watcher.waits_for_creation());
        let is_chosen = pending.is_some_and(Watcher::chooses_id);
        let is_taken = self.watchers.iter().any(|watcher| watcher.id() == Some(response.watch_id));
        is_taken || !(is_chosen || self.used_ids.insert(response.watch_id))
    }

    /// Cancels the matching watchers and returns their IDs. If the member has already canceled one,
    /// the request hits any later watcher that requested the same ID.
    fn cancel(&mut self, predicate: impl Fn(&Watcher) -> bool, now: Micros) -> Vec<i64> {
        let watchers = self.watchers.iter_mut().filter(|watcher| predicate(watcher));
        let ids: Vec<i64> = watchers.filter_map(|watcher| watcher.cancel(now)).collect();
        self.watchers.iter_mut().for_each(|watcher| watcher.cancel_if_requested_id(&ids, now));
        ids
    }
}

fn count_response(cluster: &mut Cluster, response: &WatchResponse) {
    cluster.out.add(Counter::WatchEvents, response.events.len() as u64);
    cluster.out.add(Counter::Fragments, u64::from(response.fragment));
    let progress = !response.created && !response.canceled && response.events.is_empty();
    cluster.out.add(Counter::ProgressMessages, u64::from(progress));
    cluster.out.add(Counter::WatchesRejected, u64::from(response.created && response.canceled));
    let denied = response.cancel_reason.starts_with("rpc error");
    cluster.out.add(Counter::WatchersDenied, u64::from(denied));
}

/// Returns whether the stream is opened with the require-leader option.
fn needs_leader(cluster: &Cluster, (client, stream): (usize, Stream)) -> bool {
    let one_in = cluster.plan.settings.require_leader_every;
    let rng = cluster.keyed_rng("require leader").of(client as u64).of(u64::from(stream.0));
    one_in > 0 && rng.below(one_in) == 0
}

/// Passes a response to the watchers that it addresses. Returns their indexes and new statuses.
fn dispatch_response(
    watchers: &mut [Watcher],
    response: &WatchResponse,
    now: Micros,
) -> Vec<(usize, WatcherStatus)> {
    let targets: Vec<usize> = if response.created {
        // Watches are created in the order of their requests.
        watchers.iter().position(Watcher::waits_for_creation).into_iter().collect()
    } else if response.watch_id == -1 {
        (0..watchers.len()).filter(|at| watchers[*at].id().is_some()).collect()
    } else {
        watchers.iter().position(|it| it.id() == Some(response.watch_id)).into_iter().collect()
    };
    targets.into_iter().map(|at| (at, watchers[at].on_response(response, now))).collect()
}
