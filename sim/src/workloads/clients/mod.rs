//! The clients of a plan, which record each request, its response and their times.
//!
//! A client sends one call at a time. After a failure it starts a new session, possibly at the next
//! member. Each client has a *keeper*, which renews its leases in the background. After the faults,
//! one *prober* per member retries its requests until they succeed.
//!
//! C1. A call is recorded as rejected only if it certainly had no effect. Otherwise its outcome is
//! unknown.

pub mod driver;
pub mod identity;
mod keep_alive;
mod known;
pub mod range_streams;
mod repeated_keys;
pub mod requests;
mod statistics;
mod users;
mod watch_streams;
mod watcher;

use std::collections::VecDeque;

use quorate_checks::history::{Operation, Outcome, Record};
use quorate_core::api::Credentials;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::router::Request as ApiRequest;

use self::keep_alive::Keepers;
use self::known::{Known, KnownToAny};
use self::watch_streams::Streams;
use crate::cluster::checker::ClientCall;
use crate::cluster::record::OpenCall;
use crate::cluster::reply::Reply;
use crate::plan::types::{Op, Plan, Request};

/// All clients.
#[derive(Debug)]
pub struct Clients {
    pub list: Vec<Client>,
    /// How many of them follow the plan. They come first, then their keepers, then the probers.
    planned: usize,
    pub record: Vec<Operation>,
    pub streams: Streams,
    pub keepers: Keepers,
    known_to_any: KnownToAny,
    probes: u32,
}

#[derive(Debug)]
pub struct Client {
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
pub struct Pending {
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

    /// The member and the content of a call that is on its way.
    pub fn call(&self, client: usize, number: u32) -> Option<(usize, ApiRequest, Credentials)> {
        let pending = self.on_its_way(client, number)?;
        Some((self.list[client].member, pending.call.clone(), pending.credentials.clone()))
    }

    /// The same call, borrowed.
    pub fn client_call(&self, client: usize, number: u32) -> ClientCall<'_> {
        let pending = self.on_its_way(client, number).map(|it| (&it.call, &it.credentials));
        ClientCall { number, pending }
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
