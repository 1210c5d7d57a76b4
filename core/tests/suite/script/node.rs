//! A scripted member. Commands replace the server's threads: `sync` is the WAL thread, `apply` the
//! apply thread, and `store` the storage thread. Snapshots are in `snapshots.rs`.
//!
//! ```text
//!   inputs --> Member --> writes  --sync--> Wal::plan --> Disk --> receipt --> Member
//!                     --> entries --apply--> Store --> responses, applied --> Member
//! ```
//! A write becomes durable only in `sync`. `crash` keeps only the disk, and the keyspace as of the
//! last `store`.

mod history;
mod lease;
mod members;
mod versions;

use std::collections::BTreeSet;
use std::mem::take;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::{
    self, DeleteRangeRequest, PutRequest, RequestOp, ResponseHeader, TxnRequest, request_op,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{RequestError, Response};
use quorate_core::member::{Config, Input, Member, Output, View};
use quorate_core::raft::{self, Entry, Envelope};
use quorate_core::request::{self, Request, RequestOutcome};
use quorate_core::router::{WaitLimits, Waiters};
use quorate_core::snap::SnapshotTask;
use quorate_core::store::{Held, Row, Step, Store};
use quorate_core::types::{HardState, Index, LeaseCounts, LeaseId, NodeId, RequestId, Term, Ticks};
use quorate_core::wal::{Identity, Receipt, Recovered, Wal, Write};
use quorate_testkit::single_member::propose;

use super::disk::Disk;
use super::snapshots::{self, Snapshots};
use super::watch::{self, Watches};
use super::{Words, number};

/// Large enough that no request is rejected.
const WAIT_LIMITS: WaitLimits = WaitLimits { calls: 1000, bytes: 1 << 30 };

/// A member, its disk and its store.
pub(crate) struct Node {
    /// Output for the transcript.
    pub lines: Vec<String>,
    /// Outgoing messages.
    pub sends: Vec<Envelope>,
    config: Config,
    member: Member,
    wal: Wal,
    disk: Disk,
    /// WAL writes that are not durable yet.
    writes: Vec<Write>,
    /// Committed entries that are not applied yet.
    committed: Vec<Entry>,
    store: Store,
    /// The state in the backend.
    stored: Store,
    /// All rows that the store has emitted, in order, and how many of them are in the backend.
    rows: Vec<Row>,
    stored_rows: usize,
    /// Responses that wait for a physical compaction to be durable.
    deferred_responses: Held,
    snapshots: Snapshots,
    /// The pending requests, each with its key.
    waiters: Waiters<Bytes>,
    /// Whether consensus has completed a request since this boot. After that, reads may be local.
    served: bool,
    watches: Watches,
}

impl Node {
    /// Creates an initial member of a new cluster.
    pub(crate) fn bootstrap(config: Config, voters: &BTreeSet<NodeId>) -> Self {
        let member = |id: &NodeId| etcdserverpb::Member { id: id.0, ..Default::default() };
        let command = request::bootstrap_command(voters.iter().map(member).collect());
        let first_entry = Entry { index: Index(1), term: Term(1), command };
        let (mut disk, mut plan) = (Disk::default(), Vec::new());
        let identity = Identity { cluster: config.cluster, member: config.raft.id };
        Wal::create(identity, first_entry, &mut plan);
        disk.execute(plan);
        Self::start(config, disk, (Store::new(), Vec::new()), Disk::default(), None)
    }

    /// Creates an empty member that joins an existing cluster.
    pub(crate) fn join(config: Config) -> Self {
        let (mut disk, mut plan) = (Disk::default(), Vec::new());
        let identity = Identity { cluster: config.cluster, member: config.raft.id };
        Wal::create_empty(identity, &mut plan);
        disk.execute(plan);
        Self::start(config, disk, (Store::new(), Vec::new()), Disk::default(), None)
    }

    /// Starts a member from its disks. A member that has lost its store gets the peers to fetch it
    /// from.
    fn start(
        config: Config,
        mut disk: Disk,
        backend: (Store, Vec<Row>),
        snap: Disk,
        recovery_peers: Option<Vec<NodeId>>,
    ) -> Self {
        let (stored, rows) = backend;
        let mut recovered = disk.recover().expect("a sound log");
        disk.execute(take(&mut recovered.repairs));
        let store = if recovery_peers.is_some() {
            stored
        } else {
            let opened = snapshots::open(config.cluster, &snap, recovered.base, stored);
            opened.expect("log, store and snapshots that fit together")
        };
        let member = quorate_core::startup::start(config, &mut recovered, &store, recovery_peers)
            .expect("a sound disk");
        Self {
            lines: Vec::new(),
            sends: Vec::new(),
            member,
            wal: recovered.wal,
            disk,
            writes: Vec::new(),
            committed: Vec::new(),
            stored: store.clone(),
            watches: Watches::new(&config, &store),
            store,
            deferred_responses: Held::default(),
            stored_rows: rows.len(),
            rows,
            snapshots: Snapshots::start(recovered.identity, snap),
            waiters: Waiters::new(config.raft.id, config.raft.incarnation, WAIT_LIMITS),
            served: false,
            config,
        }
    }

    /// Runs one command.
    pub(crate) fn run(&mut self, verb: &str, words: &mut Words<'_>) -> Result<(), String> {
        match verb {
            "given" => self.given(words)?,
            "tick" => (0..words.count(1)?).for_each(|_| self.tick()),
            "campaign" => self.campaign()?,
            "sync" => self.sync(words.count(usize::MAX)?),
            "apply" => self.apply(words.count(usize::MAX)?),
            "carry" => {
                let responses = self.snapshots.carry(&self.store);
                if !responses.is_empty() {
                    self.handle(responses);
                }
            }
            "store" => self.sync_backend(),
            "move" => {
                let to = words.next()? == "to";
                let target = words.node().filter(|_| to).ok_or("move n1 to which node?")?;
                let id = self.waiters.id();
                self.waiters.wait(id, 0, Bytes::new()).expect("the waiters have capacity");
                self.handle([Input::Request(id, Request::MoveLeader(target))]);
            }
            "refused" => {
                let by = words.next()? == "by";
                self.member
                    .report_down(words.node().filter(|_| by).ok_or("refused by which node?")?);
                self.handle([]);
            }
            "crash" => self.crash()?,
            "lose-store" => {
                let recovery_peers = words.next()? == "ask";
                let recovery_peers =
                    recovery_peers.then(|| words.nodes()).ok_or("which nodes may it ask?")?;
                (self.stored, self.rows, self.stored_rows) = (Store::new(), Vec::new(), 0);
                self.restart(Some(recovery_peers))?;
            }
            "tear" => self.tear(words)?,
            "rot" => self.disk.rot(words.count(1)?)?,
            "put" | "delete" | "get" => {
                let mut requests = Vec::new();
                while !words.0.is_empty() {
                    requests.push(self.request(verb, words)?);
                }
                self.handle(requests);
            }
            "read" => {
                while !words.0.is_empty() {
                    if self.served {
                        self.lines.push(format!("read {}", self.read(&words.bytes()?)));
                    } else {
                        let request = self.request("get", words)?;
                        self.handle([request]);
                    }
                }
            }
            "early" => {
                self.waiters.wait_until_ready(words.bytes()?).expect("the waiters have capacity");
                let first = self.waiters.catch_up();
                self.handle(first);
            }
            "together" => {
                let request = self.put_txn(words)?;
                self.handle([request]);
            }
            verb if watch::VERBS.contains(&verb) => {
                self.lines.extend(self.watches.run(verb, words, &self.store)?);
            }
            "txn" | "compact" | "sweep" | "past" | "changes" | "hash" => {
                self.run_history(verb, words)?;
            }
            "view" => self.lines.push(view(&self.member.view())),
            "log" => self.lines.push(match self.disk.recover() {
                Ok(recovered) => log(&recovered),
                Err(error) => format!("log: {error}"),
            }),
            "add" | "remove" | "promote" | "members" => self.run_members(verb, words)?,
            "hears" | "downgrade" | "version" => self.run_versions(verb, words)?,
            lease_verb => self.run_lease(lease_verb, words)?,
        }
        Ok(())
    }

    /// Initializes a new member with a term, and the term of each log entry.
    fn given(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        let term = Term(number(words.option("term")?)?);
        let mut entries = Vec::new();
        for (text, index) in words.option("log")?.split(',').zip(1..) {
            let (index, term) = (Index(index), Term(number(text)?));
            entries.push(Entry { index, term, command: Bytes::new() });
        }
        entries.remove(0); // Every log already has the bootstrap entry, in term 1.
        let hard = HardState { term, vote: None };
        self.make_durable(&[Write { number: 1, hard_state: hard, entries, compact_through: None }]);
        self.crash()
    }

    /// Simulates a power loss and a restart.
    fn crash(&mut self) -> Result<(), String> {
        self.restart(None)
    }

    fn restart(&mut self, recovery_peers: Option<Vec<NodeId>>) -> Result<(), String> {
        let recovered = self.disk.recover().map_err(|error| format!("no start: {error}"))?;
        let mut config = self.config;
        config.raft.incarnation += 1;
        let snap = self.snapshots.files();
        self.rows.truncate(self.stored_rows);
        let backend = (self.stored.clone(), take(&mut self.rows));
        *self = Self::start(config, take(&mut self.disk), backend, snap, recovery_peers);
        let last = self.member.view().last;
        self.lines.push(format!("restart {} last={last}", recovered.hard));
        Ok(())
    }

    /// Simulates a power loss while all pending writes are written as one batch, and restarts.
    fn tear(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        let kept = words.next()?.split(',').map(number).collect::<Result<Vec<usize>, _>>()?;
        let mut plan = Vec::new();
        let writes = take(&mut self.writes);
        if writes.is_empty() {
            return Err("nothing is being written".to_string());
        }
        let _never = self.wal.plan(&writes, &mut plan);
        self.disk.tear(plan, &kept)?;
        self.crash()
    }

    /// Ticks until the election timeout. A candidate that only resends its vote requests has not
    /// timed out yet.
    fn campaign(&mut self) -> Result<(), String> {
        let leads = self.member.view().leader == Some(self.config.raft.id);
        for _ in 0..100 * self.config.raft.election_timeout.0 {
            if leads || self.lines.iter().any(|line| !line.contains(" RequestVote ")) {
                break;
            }
            self.lines.clear();
            self.tick();
        }
        let idle = leads || self.lines.is_empty();
        if idle { Err("it leads already, or waits for its disk".to_string()) } else { Ok(()) }
    }

    fn tick(&mut self) {
        self.handle([Input::Tick(Ticks(1))]);
    }

    /// Handles a batch of inputs and their outputs.
    pub(crate) fn handle(&mut self, inputs: impl IntoIterator<Item = Input>) {
        for input in inputs {
            if !matches!(input, Input::Tick(_)) {
                self.lines.push(input.to_string()); // Ticks are evident from the command.
            }
            self.member.handle(input);
        }
        let mut outputs = Vec::new();
        self.member.flush(&mut outputs);
        for output in outputs {
            self.lines.push(output.to_string());
            match output {
                Output::Raft(raft::Output::Persist(write)) => self.writes.push(write),
                Output::Raft(raft::Output::Send(envelope)) => self.sends.push(envelope),
                Output::Raft(raft::Output::Apply(entries)) => self.committed.extend(entries),
                Output::Raft(raft::Output::Snapshot(SnapshotTask::Install(snapshot))) => {
                    self.snapshots.install = Some(snapshot);
                }
                Output::Raft(raft::Output::Snapshot(order)) => self.snapshots.order(order),
                Output::Readable(id) => self.respond([(id, RequestOutcome::Readable)]),
                Output::Lease(id, life) => self.respond([(id, RequestOutcome::Lease(life))]),
                Output::Reply(id, error) => self.respond([(id, RequestOutcome::Failed(error))]),
                Output::Moved(id) => self.respond([(id, RequestOutcome::Moved)]),
            }
        }
    }

    /// Persists the oldest pending writes with one fsync.
    fn sync(&mut self, limit: usize) {
        let writes: Vec<Write> = self.writes.drain(..limit.min(self.writes.len())).collect();
        if !writes.is_empty() {
            let receipt = self.make_durable(&writes);
            self.handle([Input::Persisted(receipt)]);
        }
    }

    fn make_durable(&mut self, writes: &[Write]) -> Receipt {
        let mut plan = Vec::new();
        let unsynced = self.wal.plan(writes, &mut plan);
        self.disk.execute(plan);
        unsynced.synced()
    }

    /// Syncs the backend.
    fn sync_backend(&mut self) {
        (self.stored, self.stored_rows) = (self.store.clone(), self.rows.len());
        self.on_compaction_durable();
        match self.snapshots.unpersisted.take() {
            Some(snapshot) => self.handle([Input::Installed(snapshot)]),
            None => self.handle([Input::Stored(self.stored.applied().index)]),
        }
    }

    /// Installs a pending snapshot, then applies a limited number of committed entries.
    fn apply(&mut self, limit: usize) {
        if let Some(snapshot) = self.snapshots.install.take() {
            let ready = self.snapshots.take_ready(snapshot);
            let (_, input) = quorate_core::member::install(&mut self.store, ready);
            self.snapshots.unpersisted = Some(snapshot);
            self.watches.installed(&self.store);
            self.handle([input]);
        }
        let entries: Vec<_> = self.committed.drain(..limit.min(self.committed.len())).collect();
        if !entries.is_empty() {
            let effects = self.store.apply(&entries);
            self.watches.applied(effects.events, &self.store);
            self.respond(effects.answers);
            self.rows.extend(effects.rows);
            self.deferred_responses.append(effects.held);
            self.handle([Input::Applied { id: self.store.applied(), facts: effects.facts }]);
        }
    }

    fn request(&mut self, verb: &str, words: &mut Words<'_>) -> Result<Input, String> {
        let (id, key) = (self.waiters.id(), words.bytes()?);
        self.waiters.wait(id, 0, key.clone()).expect("the waiters have capacity");
        let request = match verb {
            "put" => {
                let put = PutRequest { key, value: words.bytes()?, ..Default::default() };
                propose(id, Action::Put(put))
            }
            "delete" => {
                let delete = DeleteRangeRequest { key, ..Default::default() };
                propose(id, Action::DeleteRange(delete))
            }
            _ => Ok(Request::Read),
        };
        Ok(Input::Request(id, request.map_err(|error: RequestError| error.to_string())?))
    }

    /// Builds one transaction from several puts.
    fn put_txn(&mut self, words: &mut Words<'_>) -> Result<Input, String> {
        let id = self.waiters.id();
        self.waiters.wait(id, 0, Bytes::new()).expect("the waiters have capacity");
        let mut success = Vec::new();
        while !words.0.is_empty() {
            let (key, value) = (words.bytes()?, words.bytes()?);
            let put = PutRequest { key, value, ..Default::default() };
            success.push(RequestOp { request: Some(request_op::Request::RequestPut(put)) });
        }
        let txn = TxnRequest { success, ..Default::default() };
        let request = propose(id, Action::Txn(txn));
        Ok(Input::Request(id, request.map_err(|error| error.to_string())?))
    }

    /// Completes pending requests. Only the first response to each is delivered.
    fn respond(&mut self, responses: impl IntoIterator<Item = (RequestId, RequestOutcome)>) {
        let mut completed = Vec::new();
        let responses = responses.into_iter().inspect(|(id, response)| {
            let ours = (id.member, id.boot) == (self.config.raft.id, self.config.raft.incarnation);
            self.served |=
                ours && matches!(response, RequestOutcome::Readable | RequestOutcome::Applied(_));
        });
        self.waiters.settle(responses, |id, key, response| completed.push((id, key, response)));
        completed
            .into_iter()
            .for_each(|(id, key, response)| self.print_response(id, &key, &response));
    }

    fn print_response(&mut self, id: RequestId, key: &Bytes, response: &RequestOutcome) {
        let text = match response {
            RequestOutcome::Ready | RequestOutcome::Readable => self.read(key),
            RequestOutcome::Moved => "moved".to_string(),
            RequestOutcome::Applied(Ok(Response::Put(done))) => {
                format!("put{}", format_revision(&done.header))
            }
            RequestOutcome::Applied(Ok(Response::DeleteRange(done))) => {
                format!("deleted {}{}", done.deleted, format_revision(&done.header))
            }
            RequestOutcome::Applied(Ok(Response::Txn(done))) => {
                format!("{}{}", history::format_txn(done), format_revision(&done.header))
            }
            RequestOutcome::Applied(Ok(Response::Compact(done))) => {
                format!("compacted{}", format_revision(&done.header))
            }
            RequestOutcome::Applied(Ok(Response::LeaseGrant(done))) => {
                format!("granted {} for {}s", LeaseId(done.id), done.ttl)
            }
            RequestOutcome::Applied(Ok(Response::LeaseRevoke(done))) => {
                format!("revoked{}", format_revision(&done.header))
            }
            RequestOutcome::Applied(Ok(
                Response::Done
                | Response::Auth(_)
                | Response::LoggedIn { .. }
                | Response::Alarm(_)
                | Response::V2(_),
            )) => "done".to_string(),
            RequestOutcome::Applied(Ok(Response::Downgrade(done))) => {
                format!("version {}", done.version)
            }
            RequestOutcome::Applied(Ok(Response::Members { members, .. })) => {
                format!("members {}", members::format_members(members))
            }
            RequestOutcome::Applied(Err(error)) => error.to_string(),
            RequestOutcome::Lease(life) => {
                return self.lines.push(self.format_lease_response(id, key, *life));
            }
            RequestOutcome::Failed(_) => return, // The previous line already shows the error.
        };
        self.lines.push(format!("answer {id} {text}"));
    }

    fn read(&self, key: &Bytes) -> String {
        let word = str::from_utf8(key).expect("keys of scripts are words");
        let request = history::range(word).expect("a key, or a key and a revision");
        let found = match self.store.range(&request, None, 1) {
            Ok(Step::Done(found)) => found,
            Ok(Step::More(_)) => panic!("one key is read in one step"),
            Err(error) => return error.to_string(),
        };
        let key = request.key.escape_ascii();
        found.kvs.first().map_or(format!("no {key}"), format_kv) + &format_revision(&found.header)
    }
}

fn format_kv(kv: &KeyValue) -> String {
    let KeyValue { key, value, create_revision, mod_revision, version, .. } = kv;
    let (key, value) = (key.escape_ascii(), value.escape_ascii());
    format!("{key}={value} create={create_revision} mod={mod_revision} version={version}")
}

fn format_revision(header: &Option<ResponseHeader>) -> String {
    header.as_ref().map_or(String::new(), |header| format!(", revision {}", header.revision))
}

fn log(Recovered { hard, base, entries, .. }: &Recovered) -> String {
    let entries: String = entries.iter().map(|entry| format!(" {}", entry.id())).collect();
    format!("log {hard} behind {base}:{entries}").replace(" behind 0@0", "")
}

fn view(view: &View) -> String {
    let View { term, vote, role, leader, commit, applied, base, last, durable, .. } = view;
    let View { pending, leases, is_sole_voter: alone, .. } = view;
    let LeaseCounts { renewed, expired } = leases;
    let name = |node: &Option<NodeId>| node.map_or("-".to_string(), |node| node.to_string());
    let (vote, leader) = (name(vote), name(leader));
    format!(
        "view {role} term={term} vote={vote} leader={leader} log={base}..{last} durable={durable} \
         commit={commit} applied={applied} pending={pending} renewed={renewed} expired={expired}{}",
        if *alone { " alone" } else { "" }
    )
    .replace(" log=0@0..", " last=") // Omit default values.
    .replace(" pending=0", "")
    .replace(" renewed=0", "")
    .replace(" expired=0", "")
}
