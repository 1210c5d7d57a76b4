//! Keepers that renew leases over a stream: every so often, without waiting for answers.
//!
//! ```text
//!   keeper --a request every so often--> KeepAlives --questions--> consensus
//!     ^---- reads, at its own pace -----------  ^------ answers --------+
//! ```
//! The time of a renewal counts from when its request was sent, however late the client reads the
//! answer. So if the answer to an earlier request is taken for that to a later one, the lease seems
//! to end too early, and the judge finds it.
//!
//! Not here: how often a keeper renews, and what (`clients.rs`).

use std::collections::{BTreeMap, VecDeque};

use quorate_checks::history::{Operation, Outcome};
use quorate_core::actors::{KeepAliveLimits, KeepAlives, KeptAlive};
use quorate_core::api::etcdserverpb::{LeaseKeepAliveResponse, ResponseHeader};
use quorate_core::member::Input;
use quorate_core::request::{Answer, Request};
use quorate_core::types::{LeaseId, RequestId};

use super::super::{Event, World};
use super::Reply;
use crate::clock::Micros;
use crate::counters::Counter;
use crate::plan::Actor;
use crate::record::{self, OpenCall};

/// Small limits, so that some requests must wait.
const LIMITS: KeepAliveLimits = KeepAliveLimits { asked: 1, leases: 8 };

/// The keep-alive streams of a member, by number.
#[derive(Debug, Default)]
pub struct KeepAliveStreams {
    open: BTreeMap<u64, KeepAlives>,
    /// The requests that each has not read yet.
    unread: BTreeMap<u64, VecDeque<LeaseId>>,
    /// Which stream asked about which lease.
    asked: BTreeMap<RequestId, (u64, LeaseId)>,
}

/// The same streams as the clients see them, by client.
#[derive(Debug, Default)]
pub struct Keepers {
    streams: BTreeMap<usize, Stream>,
    opened: u64,
}

/// A stream as its client sees it.
#[derive(Debug)]
struct Stream {
    number: u64,
    member: usize,
    boot: u64,
    /// Requests without an answer.
    open: VecDeque<(LeaseId, OpenCall)>,
    /// Whether the client will read an answer soon.
    reads: bool,
}

impl Stream {
    fn into_record(self, why: &str) -> impl Iterator<Item = Operation> {
        let endpoint = Some((self.member, self.boot));
        let unknown = Outcome::Unknown { why: why.to_owned() };
        let open = self.open.into_iter();
        open.filter_map(move |(_, asked)| asked.into_record(unknown.clone(), endpoint))
    }
}

impl Keepers {
    /// A request that a member has not answered, though the stream is open.
    pub fn unanswered(&self) -> Option<String> {
        let mut streams = self.streams.iter();
        streams.find_map(|(client, stream)| {
            let (lease, _) = stream.open.front()?;
            Some(format!("client {client} waits for the renewal of lease {lease}"))
        })
    }

    /// What is still open when the run ends.
    pub fn close(&mut self) -> Vec<Operation> {
        let streams = std::mem::take(&mut self.streams).into_values();
        streams.flat_map(|stream| stream.into_record("the run ended")).collect()
    }
}

impl World {
    /// A keeper sends a request, over a new stream if it has none.
    pub(super) fn renew(&mut self, client: usize, lease: LeaseId, asked: OpenCall) {
        let member = self.clients.list[client].member;
        if !self.clients.keepers.streams.contains_key(&client) && !self.open_keeper(client, member)
        {
            // The member was not reached, so nothing was sent.
            self.clients.list[client].member = (member + 1) % self.hosts.len();
            return;
        }
        let Some(stream) = self.clients.keepers.streams.get_mut(&client) else { return };
        stream.open.push_back((lease, asked));
        let (member, number) = (stream.member, stream.number);
        let Some(running) = self.hosts[member].running() else { return };
        running.keep_alives.unread.entry(number).or_default().push_back(lease);
        self.put_questions(member, number);
    }

    fn open_keeper(&mut self, client: usize, member: usize) -> bool {
        let Some(boot) = self.hosts[member].boot() else { return false };
        let running = self.hosts[member].running().filter(|running| running.waiters.is_ready());
        let Some(running) = running else { return false };
        let keepers = &mut self.clients.keepers;
        keepers.opened += 1;
        let number = keepers.opened;
        running.keep_alives.open.insert(number, KeepAlives::new(LIMITS, self.planted));
        let stream = Stream { number, member, boot, open: VecDeque::new(), reads: false };
        keepers.streams.insert(client, stream);
        self.counters.count(Counter::KeepAliveStreams);
        true
    }

    fn put_questions(&mut self, member: usize, number: u64) {
        let Some(running) = self.hosts[member].running() else { return };
        let Some(stream) = running.keep_alives.open.get_mut(&number) else { return };
        let unread = running.keep_alives.unread.entry(number).or_default();
        while let Some(lease) = unread.pop_front_if(|_| stream.has_room()) {
            stream.request(lease);
        }
        let mut asks = false;
        while let Some(lease) =
            stream.question(|| running.store.revision(), || running.waiters.room())
        {
            asks = true;
            let id = running.waiters.id();
            self.lease_questions.asked(id, self.now, self.oracle.committed());
            running.keep_alives.asked.insert(id, (number, lease));
            running.inbox.push(Input::Request(id, Request::KeepAlive(lease)));
        }
        if asks {
            self.note_work();
        }
        self.wake(member, Actor::Consensus);
    }

    /// Takes an answer of consensus, if a stream waits for it. Returns whether one does.
    pub(in crate::world) fn answer_keeper(
        &mut self,
        member: usize,
        id: RequestId,
        answer: &Answer,
    ) -> bool {
        let Some(running) = self.hosts[member].running() else { return false };
        let Some((number, lease)) = running.keep_alives.asked.remove(&id) else { return false };
        let mut streams = self.clients.keepers.streams.iter_mut();
        let Some((client, stream)) = streams.find(|(_, it)| it.number == number) else {
            return true; // The client has gone.
        };
        let client = *client;
        let Answer::Lease(life) = answer else {
            self.end_keeper(client, "no answer of the leader");
            return true;
        };
        if let Some(keep_alives) = running.keep_alives.open.get_mut(&number) {
            keep_alives.answered(lease, *life);
        }
        if !std::mem::replace(&mut stream.reads, true) {
            let pace = self.keeper_pace();
            self.schedule_after(pace, Event::ReadKeepAlive { client });
        }
        self.put_questions(member, number);
        true
    }

    /// A keeper reads an answer.
    pub(in crate::world) fn read_keeper(&mut self, client: usize) {
        let Some(stream) = self.clients.keepers.streams.get_mut(&client) else { return };
        let Stream { number, member, boot, .. } = *stream;
        let Some(running) = self.hosts[member].running() else { return };
        let Some(keep_alives) = running.keep_alives.open.get_mut(&number) else { return };
        let answer = keep_alives.answer();
        stream.reads = keep_alives.has_answer();
        if let Some(KeptAlive { lease, life, revision }) = answer {
            let place = stream.open.iter().position(|(asked, _)| *asked == lease);
            let (_, asked) =
                place.and_then(|index| stream.open.remove(index)).expect("S2: one answer");
            let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
            let ttl = life.map_or(0, |life| life.granted.0);
            let reply = Reply::KeepAlive(LeaseKeepAliveResponse { header, id: lease.0, ttl });
            self.counters.count(Counter::StreamedRenewals);
            let outcome = record::outcome(&reply, self.now);
            let operation =
                outcome.and_then(|outcome| asked.into_record(outcome, Some((member, boot))));
            self.clients.record.extend(operation);
        }
        if stream.reads {
            let pace = self.keeper_pace();
            self.schedule_after(pace, Event::ReadKeepAlive { client });
        }
        self.put_questions(member, number);
    }

    /// How long a client takes to read an answer. After the faults all are fast.
    fn keeper_pace(&self) -> Micros {
        let settings = &self.plan.settings;
        if self.healthy_since.is_some() { settings.service } else { settings.keeper_pace }
    }

    fn end_keeper(&mut self, client: usize, why: &str) {
        let Some(stream) = self.clients.keepers.streams.remove(&client) else { return };
        if let Some(running) = self.hosts[stream.member].running() {
            running.keep_alives.open.remove(&stream.number);
            running.keep_alives.unread.remove(&stream.number);
        }
        self.clients.record.extend(stream.into_record(why));
    }

    /// A member is gone, and all streams to it.
    pub(in crate::world) fn break_keepers(&mut self, member: usize) {
        let streams = self.clients.keepers.streams.iter();
        let broken: Vec<usize> = streams
            .filter(|(_, stream)| stream.member == member)
            .map(|(client, _)| *client)
            .collect();
        broken.into_iter().for_each(|client| self.end_keeper(client, "connection lost"));
    }
}
