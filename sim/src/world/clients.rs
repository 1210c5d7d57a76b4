//! The clients, which record what they asked, what was answered, and when.
//!
//! ```text
//!   ask --> arrives at a member --> .. --> reply --> recorded --> thinks --> asks again
//!    |                                       |
//!    +-- no answer in time: outcome unknown -+    a later answer is ignored
//! ```
//! A client asks one thing after the other. When a call fails, it may go to the next member. In any
//! case it is a new session from then on, because no store promises that two connections see the
//! same past.
//!
//! Each client has a *keeper*, which renews leases while the client does other things, by single
//! calls or over a stream (`clients/keeper.rs`). After the faults there is one more client per
//! member, a *prober*, which demands answers.
//!
//! Invariants:
//! - C1. A call is recorded as refused only if it surely had no effect; in doubt its outcome is
//!   unknown.
//!
//! Not here: the steps (`clients/course.rs`), the messages (`clients/call.rs`), what a client knows
//! (`clients/known.rs`), how the record is judged (`judge.rs`).

mod call;
mod course;
mod identity;
mod keeper;
mod known;
mod reply;
mod streams;
mod tally;
mod users;
mod watcher;

use std::collections::VecDeque;

use quorate_checks::history::{Operation, Outcome, Record};
use quorate_core::api::Credentials;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::router::Request as ApiRequest;

use crate::clock::Micros;
use crate::plan::{Op, Plan, Request};
use crate::record::OpenCall;

pub use call::key_name;
pub use identity::token;
pub use keeper::KeepAliveStreams;
pub use reply::Reply;

use keeper::Keepers;
use known::{Known, KnownToAny};
use streams::Streams;

/// All clients.
#[derive(Debug)]
pub struct Clients {
    list: Vec<Client>,
    /// How many of them follow the plan. They come first, then their keepers, then the probers.
    planned: usize,
    record: Vec<Operation>,
    streams: Streams,
    keepers: Keepers,
    known_to_any: KnownToAny,
    probes: u32,
}

#[derive(Debug)]
struct Client {
    member: usize,
    sessions: u64,
    script: VecDeque<Op>,
    pending: Option<Pending>,
    reply: Option<Reply>,
    known: Known,
    /// What a prober must still ask.
    wants: VecDeque<Request>,
    /// What it asks again if there is no answer.
    insists_on: Option<Request>,
    /// The log-in whose token it uses.
    token: Option<u32>,
}

#[derive(Debug)]
struct Pending {
    asked: OpenCall,
    call: ApiRequest,
    /// What the client has shown to prove who it is.
    credentials: Credentials,
    /// The pages of a streamed range that it has taken.
    pages: Vec<Vec<KeyValue>>,
    /// Which member has accepted the call, and which process of it. The client may have moved since, for
    /// the sake of a stream.
    endpoint: Option<(usize, u64)>,
    /// The newest revision that any client had seen when it asked.
    newest: i64,
}

impl Clients {
    pub fn new(plan: &Plan) -> Self {
        let (members, machines) = (plan.settings.members as usize, plan.settings.machines());
        let planned = plan.settings.clients as usize;
        let places =
            (0..planned).chain(0..planned).map(|client| client % members).chain(0..machines);
        let mut list: Vec<Client> = places.map(Client::new).collect();
        for op in &plan.ops {
            list[usize::from(op.client)].script.push_back(op.clone());
        }
        Self {
            list,
            planned,
            record: Vec::new(),
            streams: Streams::default(),
            keepers: Keepers::default(),
            known_to_any: KnownToAny::default(),
            probes: 0,
        }
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// The member and the content of a call that is on its way.
    pub fn call(&self, client: usize, number: u32) -> Option<(usize, ApiRequest, Credentials)> {
        let pending = self.on_its_way(client, number)?;
        Some((self.list[client].member, pending.call.clone(), pending.credentials.clone()))
    }

    /// What a client has shown with such a call.
    pub fn credentials(&self, client: usize, number: u32) -> Option<&Credentials> {
        self.on_its_way(client, number).map(|pending| &pending.credentials)
    }

    fn on_its_way(&self, client: usize, number: u32) -> Option<&Pending> {
        self.list[client].pending.as_ref().filter(|pending| pending.asked.number == number)
    }

    /// A process of the member has accepted a call.
    pub fn connected(&mut self, client: usize, member: usize, boot: u64) {
        if let Some(pending) = &mut self.list[client].pending {
            pending.endpoint = Some((member, boot));
        }
    }

    /// Keeps a page of a streamed range. Returns how many there are; none if the client waits no more.
    pub fn take_page(&mut self, client: usize, number: u32, page: Vec<KeyValue>) -> Option<usize> {
        let pending = self.list[client].pending.as_mut();
        let pending = pending.filter(|pending| pending.asked.number == number)?;
        pending.pages.push(page);
        Some(pending.pages.len())
    }

    /// The pages of a streamed range that a client has taken.
    pub fn pages(&self, client: usize, number: u32) -> impl Iterator<Item = &KeyValue> {
        let pending = self.list[client].pending.as_ref();
        let pending = pending.filter(|pending| pending.asked.number == number);
        pending.into_iter().flat_map(|pending| pending.pages.iter().flatten())
    }

    /// Keeps an answer that is on its way. Returns whether the client still waits for it.
    pub fn post(&mut self, client: usize, number: u32, reply: Reply) -> bool {
        let client = &mut self.list[client];
        let waits = client.pending.as_ref().is_some_and(|pending| pending.asked.number == number);
        if waits && client.reply.is_none() {
            let pages = client.pending.as_mut().map(|it| std::mem::take(&mut it.pages));
            client.reply = Some(reply.behind(pages.unwrap_or_default()));
            return true;
        }
        false
    }

    /// Whether no client of the plan waits for an answer.
    pub fn are_idle(&self) -> bool {
        self.list[..self.probers()].iter().all(|client| client.pending.is_none())
    }

    /// Whether every prober got all its answers.
    pub fn are_content(&self) -> bool {
        self.list[self.all_probers()].iter().all(|prober| prober.wants.is_empty())
    }

    /// A member is down for good: nothing is asked of it any more.
    pub fn give_up_member(&mut self, member: usize) {
        let probers = self.all_probers();
        let theirs = self.list[probers].iter_mut().filter(|prober| prober.member == member);
        theirs.for_each(|prober| prober.wants.clear());
    }

    /// A renewal that was asked for over a stream and not answered.
    pub fn unanswered(&self) -> Option<String> {
        self.keepers.unanswered()
    }

    /// A watcher that should have been told of its progress by now, if there is one at these members.
    pub fn neglected(&self, members: &[usize], newest: i64, since: Micros) -> Option<String> {
        self.streams.neglected(members, newest, since)
    }

    /// Whether every watcher has seen everything up to a revision.
    pub fn have_seen(&self, revision: i64) -> bool {
        self.streams.have_seen(revision)
    }

    /// A watcher that has not seen everything up to a revision, if there is one.
    pub fn laggard(&self, revision: i64) -> Option<String> {
        self.streams.laggard(revision)
    }

    /// The records of all clients. Calls that are still open have an unknown outcome.
    pub fn close(&mut self) -> Vec<Record> {
        for client in &mut self.list {
            if let Some(pending) = client.pending.take() {
                let why = "the run ended".to_owned();
                self.record.extend(pending.asked.into_record(Outcome::Unknown { why }, None));
            }
        }
        self.record.extend(self.keepers.close());
        let operations = std::mem::take(&mut self.record).into_iter().map(Record::Operation);
        operations.chain(self.streams.close().into_iter().map(Record::Watch)).collect()
    }

    /// The clients that demand answers after the faults.
    pub fn all_probers(&self) -> std::ops::Range<usize> {
        self.probers()..self.list.len()
    }

    /// The member that a client talks to.
    pub fn member(&self, client: usize) -> usize {
        self.list[client].member
    }

    /// One more thing that a prober is to ask.
    pub fn want(&mut self, prober: usize, request: Request) {
        self.list[prober].wants.push_back(request);
    }

    fn probers(&self) -> usize {
        2 * self.planned
    }
}

impl Client {
    fn new(member: usize) -> Self {
        Self {
            member,
            sessions: 1,
            script: VecDeque::new(),
            pending: None,
            reply: None,
            known: Known::new(),
            wants: VecDeque::new(),
            insists_on: None,
            token: None,
        }
    }
}
