//! Renews leases over keep-alive streams, without waiting for responses.
//!
//! A renewal is timed from its request. If a member mistakes an earlier response for a later one,
//! the lease appears to expire early, and the history checker reports it.

use std::collections::{BTreeMap, VecDeque};

use quorate_checks::history::{Operation, Outcome};
use quorate_core::api::etcdserverpb::{LeaseKeepAliveResponse, ResponseHeader};
use quorate_core::member::Input;
use quorate_core::request::{Request, RequestOutcome};
use quorate_core::router::{KeepAliveLimits, KeepAlives, KeptAlive};
use quorate_core::types::{LeaseId, RequestId};
use quorate_timeline::Lane;

use super::Client;
use crate::base::counters::Counter;
use crate::base::time::Micros;
use crate::cluster::Cluster;
use crate::cluster::event::Event;
use crate::cluster::events;
use crate::cluster::record::{self, OpenCall};
use crate::cluster::reply::Reply;
use crate::plan::Actor;

/// Small limits, so that some requests must wait.
const LIMITS: KeepAliveLimits = KeepAliveLimits { asked: 1, leases: 8 };

/// The client side of the keep-alive streams, by client index.
#[derive(Debug, Default)]
pub(crate) struct Keepers {
    streams: BTreeMap<usize, Stream>,
    opened: u64,
}

/// The client side of one keep-alive stream.
#[derive(Debug)]
struct Stream {
    number: u64,
    member: usize,
    boot: u64,
    /// Requests awaiting a response.
    pending: VecDeque<(LeaseId, OpenCall)>,
    read_scheduled: bool,
}

impl Stream {
    fn into_record(self, reason: &str) -> impl Iterator<Item = Operation> {
        let endpoint = Some((self.member, self.boot));
        let unknown = Outcome::Unknown { why: reason.to_owned() };
        let open = self.pending.into_iter();
        open.filter_map(move |(_, call)| call.into_record(unknown.clone(), endpoint))
    }
}

impl Keepers {
    /// Describes a request that is still awaiting a response on an open stream, if any.
    pub(crate) fn unanswered(&self) -> Option<String> {
        let mut streams = self.streams.iter();
        streams.find_map(|(client, stream)| {
            let (lease, _) = stream.pending.front()?;
            Some(format!("client {client} waits for the renewal of lease {lease}"))
        })
    }

    /// Closes all streams, and returns their pending requests with an unknown outcome.
    pub(crate) fn close(&mut self) -> Vec<Operation> {
        let streams = std::mem::take(&mut self.streams).into_values();
        streams.flat_map(|stream| stream.into_record("the run ended")).collect()
    }

    /// Sends a renewal, opening a stream if the client has none.
    pub(crate) fn renew(
        &mut self,
        cluster: &mut Cluster,
        clients: &mut [Client],
        client: usize,
        lease: LeaseId,
        call: OpenCall,
    ) {
        let member = clients[client].member;
        if !self.streams.contains_key(&client) && !self.open_stream(cluster, client, member) {
            // The member was not reached, so nothing was sent.
            let outcome = Outcome::Unknown { why: "connection refused".to_owned() };
            events::calls::returned(cluster, Lane::Client(client), &call, Some(&outcome));
            clients[client].member = (member + 1) % cluster.hosts.len();
            return;
        }
        let Some(stream) = self.streams.get_mut(&client) else { return };
        stream.pending.push_back((lease, call));
        let (member, number) = (stream.member, stream.number);
        let Some(running) = cluster.hosts[member].running() else { return };
        running.keep_alives.unread.entry(number).or_default().push_back(lease);
        submit_renewals(cluster, member, number);
    }

    fn open_stream(&mut self, cluster: &mut Cluster, client: usize, member: usize) -> bool {
        let Some(boot) = cluster.hosts[member].boot() else { return false };
        let running = cluster.hosts[member].running().filter(|running| running.waiters.is_ready());
        let Some(running) = running else { return false };
        self.opened += 1;
        let number = self.opened;
        running.keep_alives.open.insert(number, KeepAlives::new(LIMITS));
        let stream =
            Stream { number, member, boot, pending: VecDeque::new(), read_scheduled: false };
        self.streams.insert(client, stream);
        cluster.out.count(Counter::KeepAliveStreams);
        true
    }

    /// Handles a response from the consensus actor. Returns whether it was for a keep-alive stream.
    pub(crate) fn on_response(
        &mut self,
        cluster: &mut Cluster,
        operations: &mut Vec<Operation>,
        member: usize,
        id: RequestId,
        response: &RequestOutcome,
    ) -> bool {
        let Some(running) = cluster.hosts[member].running() else { return false };
        let Some((number, lease)) = running.keep_alives.pending.remove(&id) else { return false };
        let mut streams = self.streams.iter_mut();
        let Some((client, stream)) = streams.find(|(_, it)| it.number == number) else {
            return true; // The stream was closed.
        };
        let client = *client;
        let RequestOutcome::Lease(lifetime) = response else {
            self.close_stream(cluster, operations, client, "no answer of the leader");
            return true;
        };
        if let Some(keep_alives) = running.keep_alives.open.get_mut(&number) {
            keep_alives.on_renewed(lease, *lifetime);
        }
        if !std::mem::replace(&mut stream.read_scheduled, true) {
            let delay = read_delay(cluster);
            cluster.schedule_after(delay, Event::ReadKeepAlive { client });
        }
        submit_renewals(cluster, member, number);
        true
    }

    /// Reads the next response on the client's stream and records it.
    pub(crate) fn read_response(
        &mut self,
        cluster: &mut Cluster,
        operations: &mut Vec<Operation>,
        client: usize,
    ) {
        let Some(stream) = self.streams.get_mut(&client) else { return };
        let Stream { number, member, boot, .. } = *stream;
        let Some(running) = cluster.hosts[member].running() else { return };
        let Some(keep_alives) = running.keep_alives.open.get_mut(&number) else { return };
        let response = keep_alives.next_response();
        stream.read_scheduled = keep_alives.has_response();
        if let Some(KeptAlive { lease, life: lifetime, revision }) = response {
            let position = stream.pending.iter().position(|(id, _)| *id == lease);
            let (_, renewal) = position
                .and_then(|index| stream.pending.remove(index))
                .expect("one response per request");
            let header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
            let ttl = lifetime.map_or(0, |lifetime| lifetime.granted.0);
            let reply = Reply::KeepAlive(LeaseKeepAliveResponse { header, id: lease.0, ttl });
            cluster.out.count(Counter::StreamedRenewals);
            let outcome = record::outcome(&reply, cluster.now);
            events::calls::returned(cluster, Lane::Client(client), &renewal, outcome.as_ref());
            let operation =
                outcome.and_then(|outcome| renewal.into_record(outcome, Some((member, boot))));
            operations.extend(operation);
        }
        if stream.read_scheduled {
            let delay = read_delay(cluster);
            cluster.schedule_after(delay, Event::ReadKeepAlive { client });
        }
        submit_renewals(cluster, member, number);
    }

    fn close_stream(
        &mut self,
        cluster: &mut Cluster,
        operations: &mut Vec<Operation>,
        client: usize,
        reason: &str,
    ) {
        let Some(stream) = self.streams.remove(&client) else { return };
        if let Some(running) = cluster.hosts[stream.member].running() {
            running.keep_alives.open.remove(&stream.number);
            running.keep_alives.unread.remove(&stream.number);
        }
        let outcome = Outcome::Unknown { why: reason.to_owned() };
        for (_, call) in &stream.pending {
            events::calls::returned(cluster, Lane::Client(client), call, Some(&outcome));
        }
        operations.extend(stream.into_record(reason));
    }

    /// Closes all streams to a member that has stopped.
    pub(crate) fn disconnect_member(
        &mut self,
        cluster: &mut Cluster,
        operations: &mut Vec<Operation>,
        member: usize,
    ) {
        let streams = self.streams.iter();
        let broken: Vec<usize> = streams
            .filter(|(_, stream)| stream.member == member)
            .map(|(client, _)| *client)
            .collect();
        broken
            .into_iter()
            .for_each(|client| self.close_stream(cluster, operations, client, "connection lost"));
    }
}

fn submit_renewals(cluster: &mut Cluster, member: usize, number: u64) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(stream) = running.keep_alives.open.get_mut(&number) else { return };
    let unread = running.keep_alives.unread.entry(number).or_default();
    while let Some(lease) = unread.pop_front_if(|_| stream.has_capacity()) {
        stream.request(lease);
    }
    let mut submitted = false;
    while let Some(lease) =
        stream.next_renewal(|| running.store.revision(), || running.waiters.remaining_capacity())
    {
        submitted = true;
        let id = running.waiters.id();
        cluster.ledger.lease_requests.insert(id, (cluster.now, cluster.raft_model.committed()));
        running.keep_alives.pending.insert(id, (number, lease));
        running.inbox.push(Input::Request(id, Request::KeepAlive(lease)));
    }
    cluster.ledger.requests += u64::from(submitted);
    cluster.wake(member, Actor::Consensus);
}

/// Returns how long a client takes to read a response. After the faults, all clients are fast.
fn read_delay(cluster: &Cluster) -> Micros {
    let settings = &cluster.plan.settings;
    if cluster.timeline.healthy_since.is_some() {
        settings.scheduling_delay
    } else {
        settings.keep_alive_read_delay
    }
}
