//! The clients, and the operator who changes the membership.
//!
//! A proposal is sent once. A *session* sends one request at a time, and retries it until it
//! succeeds. Clients reach every node, even across a partition, and prefer any that claims to lead.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_timeline::{CallOutcome, Event, Lane};

use super::host::{self, Host};
use crate::checks::logs::LogChecker;
use crate::checks::quorums::Quorums;
use crate::checks::reads::ReadChecker;
use crate::checks::{Check, Property};
use crate::keyed_rng::KeyedRng;
use crate::plan::{CLIENTS, KEYS, Plan, Request, RequestKind};
use crate::protocol::{Input, Millis, Moment, NodeId, Operation, Reply, excerpt};
use crate::stage::Stage;
use crate::trace::{Record, Trace};

const TIMEOUT: Millis = 200;
const RETRY_DELAY: Millis = 20;
/// The sessions of the operator, and the timeline's lane for requests that are sent only once.
const ADDER: u64 = CLIENTS;
const REMOVER: u64 = CLIENTS + 1;
const ONCE: u64 = CLIENTS + 2;
/// The numbers of the requests that the lab adds to the plan begin after this one.
const FIRST_EXTRA: u64 = 500;

#[derive(Debug)]
pub(crate) struct Clients {
    rng: KeyedRng,
    stage: Stage,
    is_calm: bool,
    planned: VecDeque<Request>,
    sessions: BTreeMap<u64, Session>,
    calls: BTreeMap<u64, Call>,
    /// The call of each request ID, counted from 1.
    attempts: Vec<u64>,
    last_extra: u64,
    reads: ReadChecker,
    /// The membership as far as the operator knows, and the last ID that was given to a node.
    members: BTreeSet<NodeId>,
    last_node: NodeId,
    pub quorums: Quorums,
    /// The number of appends that have succeeded.
    pub appends: u64,
    /// The requests that the run must deliver now.
    pub outbox: VecDeque<(NodeId, Input)>,
    /// When the latest call began that has succeeded.
    pub last_success: Option<Millis>,
}

#[derive(Debug, Default)]
struct Session {
    queue: VecDeque<Request>,
    current: Option<u64>,
    seq: u64,
    retry_at: Millis,
    /// It sends nothing before this time, even after a rejection.
    postponed_until: Millis,
}

#[derive(Debug)]
struct Call {
    client: u64,
    seq: u64,
    operation: Operation,
    began: (Millis, Moment),
    is_finished: bool,
}

impl Clients {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            rng: KeyedRng::new(plan.seed).named("clients"),
            stage: plan.stage,
            is_calm: plan.is_calm,
            planned: plan.requests.iter().copied().collect(),
            sessions: BTreeMap::new(),
            calls: BTreeMap::new(),
            attempts: Vec::new(),
            last_extra: FIRST_EXTRA,
            reads: ReadChecker::default(),
            members: (1..=plan.nodes).collect(),
            last_node: plan.nodes,
            quorums: Quorums::new(plan.nodes),
            appends: 0,
            outbox: VecDeque::new(),
            last_success: None,
        }
    }

    pub(crate) fn has_planned_requests(&self) -> bool {
        !self.planned.is_empty()
    }

    /// Describes a request that a session is still retrying.
    pub(crate) fn unfinished(&self) -> Option<String> {
        let number = self
            .sessions
            .values()
            .find_map(|it| it.current.or(it.queue.front().map(|it| it.number)))?;
        let operation = self.calls.get(&number).map(|call| format!(" ({})", call.operation));
        Some(format!("#{number}{}", operation.unwrap_or_default()))
    }

    /// Returns the number of nodes that the operator has started.
    pub(crate) fn machines(&self) -> NodeId {
        self.last_node
    }

    pub(crate) fn joining(&self) -> Option<NodeId> {
        self.changing(ADDER)
    }

    pub(crate) fn leaving(&self) -> Option<NodeId> {
        self.changing(REMOVER)
    }

    /// Whether a node's removal has succeeded.
    pub(crate) fn is_removed(&self, node: NodeId) -> bool {
        !self.members.contains(&node) && self.joining() != Some(node)
    }

    pub(crate) fn postpone_changes(&mut self, until: Millis) {
        for (_, session) in self.sessions.range_mut(ADDER..=REMOVER) {
            if session.current.is_some() {
                session.postponed_until = until;
            }
        }
    }

    fn changing(&self, client: u64) -> Option<NodeId> {
        match self.calls.get(&self.sessions.get(&client)?.current?)?.operation {
            Operation::Add(node) | Operation::Remove(node) => Some(node),
            Operation::Propose(_) | Operation::Append(..) | Operation::Get(_) => None,
        }
    }

    /// Drops the requests that have not begun.
    pub(crate) fn stop_plan(&mut self) {
        self.planned.clear();
        for session in self.sessions.values_mut() {
            session.queue.clear();
            session.postponed_until = 0;
        }
    }

    /// Reads every key, so that no lost or repeated append goes unseen.
    pub(crate) fn read_everything(&mut self) {
        for (client, key) in (0..).zip(KEYS).filter(|_| self.stage >= Stage::KeyValue) {
            self.last_extra += 1;
            let request =
                Request { number: self.last_extra, at: 0, kind: RequestKind::Get { client, key } };
            self.sessions.entry(client).or_default().queue.push_back(request);
        }
    }

    /// Sends a new write to one node, from a client that does not retry.
    pub(crate) fn write_once(&mut self, node: NodeId, trace: &mut Trace) {
        if self.stage > Stage::Elections {
            self.last_extra += 1;
            let number = self.last_extra;
            let is_proposal = self.stage < Stage::KeyValue;
            let operation = if is_proposal {
                Operation::Propose(number)
            } else {
                Operation::Append(KEYS[0], number)
            };
            self.begin(number, number, 1, operation, trace.now);
            self.send(number, node, trace);
        }
    }

    /// Sends a new read of each key to one node, from clients that do not retry.
    pub(crate) fn read_once(&mut self, node: NodeId, trace: &mut Trace) {
        for key in KEYS {
            self.last_extra += 1;
            self.begin(self.last_extra, self.last_extra, 1, Operation::Get(key), trace.now);
            self.send(self.last_extra, node, trace);
        }
    }

    /// Begins and retries requests. They go only to the nodes in `reachable`.
    pub(crate) fn poll(&mut self, hosts: &[Host], reachable: &[NodeId], trace: &mut Trace) {
        while let Some(request) = self.planned.pop_front_if(|request| request.at <= trace.now) {
            let client = match request.kind {
                RequestKind::Append { client, .. } | RequestKind::Get { client, .. } => client,
                RequestKind::Add => ADDER,
                RequestKind::Remove { .. } => REMOVER,
                RequestKind::Propose => {
                    self.begin(
                        request.number,
                        ONCE,
                        0,
                        Operation::Propose(request.number),
                        trace.now,
                    );
                    self.attempt(request.number, hosts, reachable, trace);
                    continue;
                }
            };
            self.sessions.entry(client).or_default().queue.push_back(request);
        }
        for client in Vec::from_iter(self.sessions.keys().copied()) {
            let mut session = self.sessions.remove(&client).unwrap_or_default();
            while let Some(request) = session.queue.pop_front_if(|_| session.current.is_none()) {
                let Some(operation) = self.operation(request, hosts) else { continue };
                session.seq += 1;
                (session.current, session.retry_at) = (Some(request.number), trace.now);
                self.begin(request.number, client, session.seq, operation, trace.now);
            }
            if let Some(number) = session
                .current
                .filter(|_| session.retry_at.max(session.postponed_until) <= trace.now)
            {
                session.retry_at = trace.now + TIMEOUT;
                self.attempt(number, hosts, reachable, trace);
            }
            self.sessions.insert(client, session);
        }
    }

    /// Returns `None` for a removal that would leave fewer than two members.
    fn operation(&mut self, request: Request, hosts: &[Host]) -> Option<Operation> {
        Some(match request.kind {
            RequestKind::Propose => Operation::Propose(request.number),
            RequestKind::Append { key, .. } => Operation::Append(key, request.number),
            RequestKind::Get { key, .. } => Operation::Get(key),
            RequestKind::Add => {
                self.last_node += 1;
                self.quorums.added.push(self.last_node);
                Operation::Add(self.last_node)
            }
            RequestKind::Remove { .. } if self.members.len() < 3 => return None,
            RequestKind::Remove { is_leader } => {
                let leader = host::latest_leader(hosts).filter(|id| self.members.contains(id));
                let others = self.members.iter().copied().filter(|id| Some(*id) != leader);
                let node = match leader {
                    Some(leader) if is_leader => leader,
                    Some(_) | None => self.rng.of(request.number).pick(&Vec::from_iter(others))?,
                };
                self.quorums.removed.push(node);
                Operation::Remove(node)
            }
        })
    }

    fn begin(&mut self, number: u64, client: u64, seq: u64, operation: Operation, now: Millis) {
        if let Operation::Append(key, _) = operation {
            self.reads.begin_append(key, number);
        }
        let began = (now, self.reads.now());
        self.calls.insert(number, Call { client, seq, operation, began, is_finished: false });
    }

    fn attempt(&mut self, number: u64, hosts: &[Host], reachable: &[NodeId], trace: &mut Trace) {
        let rng = self.rng.of(number).of(trace.now - self.calls[&number].began.0);
        let leaders = host::running(hosts, |host| host.leads() && reachable.contains(&host.id));
        let prefers_leader = self.is_calm || rng.named("leader").happens(90);
        let leader = rng.pick(&leaders).filter(|_| prefers_leader);
        if let Some(node) = leader.or(rng.pick(reachable)) {
            self.send(number, node, trace);
        }
    }

    fn send(&mut self, number: u64, node: NodeId, trace: &mut Trace) {
        let Call { client, seq, operation, .. } = self.calls[&number];
        self.attempts.push(number);
        let (lane, member) = (Lane::Client(client.min(ONCE) as usize), usize::from(node) - 1);
        trace.push(Record::Client(Event::call(lane, number, member, operation.to_string())));
        let id = self.attempts.len() as u64;
        self.outbox.push_back((node, Input::Request { id, number, client, seq, operation }));
    }

    pub(crate) fn on_reply(
        &mut self,
        node: NodeId,
        reply: &Reply,
        is_lost: bool,
        logs: &LogChecker,
        trace: &mut Trace,
    ) -> Check {
        let number =
            reply.id.checked_sub(1).and_then(|position| self.attempts.get(position as usize));
        let Some((&number, call)) = number.and_then(|it| Some((it, self.calls.get_mut(it)?)))
        else {
            return Property::Protocol.fails(format!(
                "n{node} replies to request {}, which no client has sent",
                reply.id
            ));
        };
        let (lane, session) =
            (Lane::Client(call.client.min(ONCE) as usize), self.sessions.get_mut(&call.client));
        let returned =
            |outcome, result| Record::Client(Event::returned(lane, number, outcome, result));
        let result = excerpt(reply.result.as_str(), 100);
        match (call.is_finished, is_lost, reply.is_ok) {
            (true, ..) => return Ok(()),
            (false, true, _) => {
                trace.push(Record::Node(
                    node,
                    format!("replies to #{number}, but the reply is lost"),
                ));
                return Ok(());
            }
            (false, false, false) => {
                trace.push(returned(CallOutcome::Rejected, format!("rejected by n{node}")));
                session
                    .into_iter()
                    .for_each(|it| it.retry_at = it.retry_at.min(trace.now + RETRY_DELAY));
                return Ok(());
            }
            (false, false, true) if result == "null" => {
                trace.push(returned(CallOutcome::Ok, format!("ok from n{node}")));
            }
            (false, false, true) => {
                trace.push(returned(CallOutcome::Ok, format!("ok from n{node}: {result}")));
            }
        }
        call.is_finished = true;
        session.into_iter().for_each(|session| session.current = None);
        self.last_success = self.last_success.max(Some(call.began.0));
        match call.operation {
            Operation::Propose(command) => return logs.check_reply(node, command, &reply.result),
            Operation::Get(key) => {
                return self.reads.finish_read(node, number, key, call.began.1, &reply.result);
            }
            Operation::Append(..) => {
                self.appends += 1;
                self.reads.finish_append(number);
            }
            Operation::Add(added) => _ = self.members.insert(added),
            Operation::Remove(removed) => _ = self.members.remove(&removed),
        }
        Ok(())
    }
}
