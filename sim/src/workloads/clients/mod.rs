//! The clients of a plan, which record each request, its response and their times.
//!
//! A client sends one call at a time. After a failure it starts a new session, possibly at the next
//! member. Each client has a *keeper*, which renews its leases in the background. After the faults,
//! one *prober* per member retries its requests until they succeed.
//!
//! A call is recorded as rejected only if it certainly had no effect. Otherwise its outcome is
//! unknown.

pub(crate) mod driver;
pub(crate) mod identity;
mod keep_alive;
mod observed;
pub(crate) mod range_streams;
mod repeated_keys;
pub(crate) mod requests;
mod statistics;
mod users;
mod watch_streams;
pub(crate) mod watcher;

use std::collections::VecDeque;

use quorate_checks::history::{Operation, Outcome, Record};
use quorate_core::api::Credentials;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::router::Request as ApiRequest;

use self::keep_alive::Keepers;
use self::observed::{Observed, ObservedByAny};
use self::watch_streams::Streams;
use crate::base::time::Micros;
use crate::cluster::checker::ClientCall;
use crate::cluster::record::OpenCall;
use crate::cluster::reply::Reply;
use crate::plan::{Op, Plan, Request};

/// All clients.
#[derive(Debug)]
pub(crate) struct Clients {
    pub list: Vec<Client>,
    /// The number of clients that follow the plan. They come first in `list`, followed by their
    /// keepers and then the probers.
    planned: usize,
    pub record: Vec<Operation>,
    pub streams: Streams,
    pub keepers: Keepers,
    observed_by_any: ObservedByAny,
    probes: u32,
}

#[derive(Debug)]
pub(crate) struct Client {
    member: usize,
    sessions: u64,
    script: VecDeque<Op>,
    pending: Option<Pending>,
    reply: Option<Reply>,
    observed: Observed,
    /// The requests that a prober has yet to complete.
    probe_queue: VecDeque<Request>,
    /// The request to retry if there is no response.
    retry_request: Option<Request>,
    /// The number of the Authenticate call that issued the client's token.
    token: Option<u32>,
}

#[derive(Debug)]
pub(crate) struct Pending {
    open_call: OpenCall,
    call: ApiRequest,
    credentials: Credentials,
    /// The pages of a streamed range received so far.
    pages: Vec<Vec<KeyValue>>,
    /// The member that accepted the call, and its boot number. The client may have switched members
    /// since then to reopen a stream.
    endpoint: Option<(usize, u64)>,
    /// The newest revision that any client had seen when the call was sent.
    newest: i64,
    sent_at: Micros,
}

impl Clients {
    pub(crate) fn new(plan: &Plan) -> Self {
        let (members, machines) = (plan.settings.members as usize, plan.settings.machines());
        let planned = plan.settings.clients as usize;
        let initial_members =
            (0..planned).chain(0..planned).map(|client| client % members).chain(0..machines);
        let mut list: Vec<Client> = initial_members.map(Client::new).collect();
        for op in &plan.ops {
            list[usize::from(op.client)].script.push_back(op.clone());
        }
        Self {
            list,
            planned,
            record: Vec::new(),
            streams: Streams::default(),
            keepers: Keepers::default(),
            observed_by_any: ObservedByAny::default(),
            probes: 0,
        }
    }

    /// Returns the target member, request and credentials of a pending call.
    pub(crate) fn call(
        &self,
        client: usize,
        number: u32,
    ) -> Option<(usize, ApiRequest, Credentials)> {
        let pending = self.pending_call(client, number)?;
        Some((self.list[client].member, pending.call.clone(), pending.credentials.clone()))
    }

    /// Returns a borrowed view of a call, for the checker.
    pub(crate) fn client_call(&self, client: usize, number: u32) -> ClientCall<'_> {
        let pending = self.pending_call(client, number).map(|it| (&it.call, &it.credentials));
        ClientCall { number, pending }
    }

    fn pending_call(&self, client: usize, number: u32) -> Option<&Pending> {
        self.list[client].pending.as_ref().filter(|pending| pending.open_call.number == number)
    }

    /// Records which member process accepted the pending call.
    pub(crate) fn connected(&mut self, client: usize, member: usize, boot: u64) {
        if let Some(pending) = &mut self.list[client].pending {
            pending.endpoint = Some((member, boot));
        }
    }

    /// Stores a page of a streamed range. Returns the page count, or `None` if the call is no
    /// longer pending.
    pub(crate) fn receive_page(
        &mut self,
        client: usize,
        number: u32,
        page: Vec<KeyValue>,
    ) -> Option<usize> {
        let pending = self.list[client].pending.as_mut();
        let pending = pending.filter(|pending| pending.open_call.number == number)?;
        pending.pages.push(page);
        Some(pending.pages.len())
    }

    /// Returns the key-values of a streamed range that the client has received so far.
    pub(crate) fn pages(&self, client: usize, number: u32) -> impl Iterator<Item = &KeyValue> {
        let pending = self.list[client].pending.as_ref();
        let pending = pending.filter(|pending| pending.open_call.number == number);
        pending.into_iter().flat_map(|pending| pending.pages.iter().flatten())
    }

    /// Stores a reply for delivery. Returns whether the client is still waiting for it.
    pub(crate) fn queue_reply(&mut self, client: usize, number: u32, reply: Reply) -> bool {
        let client = &mut self.list[client];
        let is_waiting =
            client.pending.as_ref().is_some_and(|pending| pending.open_call.number == number);
        if is_waiting && client.reply.is_none() {
            let pages = client.pending.as_mut().map(|it| std::mem::take(&mut it.pages));
            client.reply = Some(reply.behind(pages.unwrap_or_default()));
            return true;
        }
        false
    }

    /// Returns whether no planned client or keeper has a pending call.
    pub(crate) fn are_idle(&self) -> bool {
        self.list[..self.first_prober()].iter().all(|client| client.pending.is_none())
    }

    /// Returns whether every prober has completed all its requests.
    pub(crate) fn probers_done(&self) -> bool {
        self.list[self.all_probers()].iter().all(|prober| prober.probe_queue.is_empty())
    }

    /// Drops the queued probes for a member that is permanently down.
    pub(crate) fn stop_probing_member(&mut self, member: usize) {
        let probers = self.all_probers();
        let connected = self.list[probers].iter_mut().filter(|prober| prober.member == member);
        connected.for_each(|prober| prober.probe_queue.clear());
    }

    /// Returns the numbers of the plan's operations that have not been sent.
    pub(crate) fn unsent(&self) -> Vec<u32> {
        self.list.iter().flat_map(|client| &client.script).map(|op| op.number).collect()
    }

    /// Returns the history of all clients. Pending calls get an unknown outcome.
    pub(crate) fn close(&mut self) -> Vec<Record> {
        for client in &mut self.list {
            if let Some(pending) = client.pending.take() {
                let why = "the run ended".to_owned();
                self.record.extend(pending.open_call.into_record(Outcome::Unknown { why }, None));
            }
        }
        self.record.extend(self.keepers.close());
        let operations = std::mem::take(&mut self.record).into_iter().map(Record::Operation);
        operations.chain(self.streams.close().into_iter().map(Record::Watch)).collect()
    }

    /// Returns the indexes of the probers.
    pub(crate) fn all_probers(&self) -> std::ops::Range<usize> {
        self.first_prober()..self.list.len()
    }

    /// Returns the member that a client is connected to.
    pub(crate) fn member(&self, client: usize) -> usize {
        self.list[client].member
    }

    /// Appends a request to a prober's queue.
    pub(crate) fn queue_probe(&mut self, prober: usize, request: Request) {
        self.list[prober].probe_queue.push_back(request);
    }

    fn first_prober(&self) -> usize {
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
            observed: Observed::new(),
            probe_queue: VecDeque::new(),
            retry_request: None,
            token: None,
        }
    }
}
