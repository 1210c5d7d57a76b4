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
use quorate_core::api::{Refusal, Response};
use quorate_core::member::{Config, Input, Member, Output};
use quorate_core::raft::{self, Bounds, Entry, Envelope, View};
use quorate_core::request::{self, Answer, MAX_REQUEST_BYTES, Request};
use quorate_core::router::{WaitLimits, Waiters};
use quorate_core::store::{Held, Row, Step, Store};
use quorate_core::types::{HardState, Index, LeaseCounts, LeaseId, NodeId, RequestId, Term, Ticks};
use quorate_core::wal::{Identity, Receipt, Recovered, Wal, Write};

use super::disk::{Disk, LAYOUT};
use super::snapshots::{self, Snapshots};
use super::watch::{self, Watches};
use super::{Words, number};

/// Large enough that no request is rejected.
const ROOM: WaitLimits = WaitLimits { calls: 1000, bytes: 1 << 30 };

/// A member, its disk and its store.
pub struct Node {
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
    held: Held,
    snapshots: Snapshots,
    /// The pending requests, each with its key.
    waiters: Waiters<Bytes>,
    /// Whether consensus has completed a request since this boot. After that, reads may be local.
    served: bool,
    watches: Watches,
}

impl Node {
    /// Creates an initial member of a new cluster.
    pub fn found(config: Config, voters: &BTreeSet<NodeId>) -> Self {
        let member = |id: &NodeId| etcdserverpb::Member { id: id.0, ..Default::default() };
        let command = request::found(voters.iter().map(member).collect());
        let founding = Entry { index: Index(1), term: Term(1), command };
        let (mut disk, mut plan) = (Disk::default(), Vec::new());
        let identity = Identity { cluster: config.cluster, member: config.id };
        Wal::create(identity, LAYOUT, founding, &mut plan);
        disk.execute(plan);
        Self::start(config, disk, (Store::new(), Vec::new()), Disk::default(), None)
    }

    /// Creates an empty member that joins an existing cluster.
    pub fn join(config: Config) -> Self {
        let (mut disk, mut plan) = (Disk::default(), Vec::new());
        let identity = Identity { cluster: config.cluster, member: config.id };
        Wal::create_empty(identity, LAYOUT, &mut plan);
        disk.execute(plan);
        Self::start(config, disk, (Store::new(), Vec::new()), Disk::default(), None)
    }

    /// Starts a member from its disks. A member that has lost its store gets the peers to fetch it
    /// from.
    fn start(
        config: Config,
        mut disk: Disk,
        copy: (Store, Vec<Row>),
        snap: Disk,
        others: Option<Vec<NodeId>>,
    ) -> Self {
        let (stored, rows) = copy;
        let mut recovered = disk.recover().expect("a sound log");
        disk.execute(take(&mut recovered.repairs));
        let store = if others.is_some() {
            stored
        } else {
            let opened = snapshots::open(config.cluster, &snap, recovered.base, stored);
            opened.expect("log, store and snapshots that fit together")
        };
        let member = quorate_core::startup::start(config, &mut recovered, &store, others)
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
            held: Held::default(),
            stored_rows: rows.len(),
            rows,
            snapshots: Snapshots::start(recovered.identity, snap),
            waiters: Waiters::new(config.id, config.boot, ROOM),
            served: false,
            config,
        }
    }

    /// Runs one command.
    pub fn run(&mut self, verb: &str, words: &mut Words<'_>) -> Result<(), String> {
        match verb {
            "given" => self.given(words)?,
            "tick" => (0..words.count(1)?).for_each(|_| self.tick()),
            "campaign" => self.campaign()?,
            "sync" => self.sync(words.count(usize::MAX)?),
            "apply" => self.apply(words.count(usize::MAX)?),
            "carry" => {
                let answers = self.snapshots.carry(&self.store);
                if !answers.is_empty() {
                    self.take_in(answers);
                }
            }
            "store" => self.keep_store(),
            "loaded" => {
                let bounds = Bounds { loaded: number(words.next()?)?, ..Bounds::REAL };
                self.member = self.member.clone().with_bounds(bounds);
            }
            "unapplied" => {
                let bounds = Bounds { unapplied: number(words.next()?)?, ..Bounds::REAL };
                self.member = self.member.clone().with_bounds(bounds);
            }
            "move" => {
                let to = words.next()? == "to";
                let target = words.node().filter(|_| to).ok_or("move n1 to which node?")?;
                let id = self.waiters.id();
                self.waiters.wait(id, 0, Bytes::new()).expect("there is room");
                self.take_in([Input::Request(id, Request::MoveLeader(target))]);
            }
            "refused" => {
                let by = words.next()? == "by";
                self.member
                    .report_down(words.node().filter(|_| by).ok_or("refused by which node?")?);
                self.take_in([]);
            }
            "crash" => self.crash()?,
            "lose-store" => {
                let others = words.next()? == "ask";
                let others = others.then(|| words.nodes()).ok_or("which nodes may it ask?")?;
                (self.stored, self.rows, self.stored_rows) = (Store::new(), Vec::new(), 0);
                self.restart(Some(others))?;
            }
            "tear" => self.tear(words)?,
            "rot" => self.disk.rot(words.count(1)?)?,
            "put" | "delete" | "get" => {
                let mut requests = Vec::new();
                while !words.0.is_empty() {
                    requests.push(self.request(verb, words)?);
                }
                self.take_in(requests);
            }
            "read" => {
                while !words.0.is_empty() {
                    if self.served {
                        self.lines.push(format!("read {}", self.read(&words.bytes()?)));
                    } else {
                        let request = self.request("get", words)?;
                        self.take_in([request]);
                    }
                }
            }
            "early" => {
                self.waiters.wait_until_ready(words.bytes()?).expect("there is room");
                let first = self.waiters.catch_up();
                self.take_in(first);
            }
            "together" => {
                let request = self.together(words)?;
                self.take_in([request]);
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
                Err(damage) => format!("log: {damage}"),
            }),
            "add" | "remove" | "promote" | "members" => self.run_members(verb, words)?,
            "hears" | "downgrade" | "version" => self.run_versions(verb, words)?,
            about_leases => self.run_lease(about_leases, words)?,
        }
        Ok(())
    }

    /// Initializes a new member with a term, and the term of each log entry.
    fn given(&mut self, words: &mut Words<'_>) -> Result<(), String> {
        let term = Term(number(words.after("term")?)?);
        let mut entries = Vec::new();
        for (text, index) in words.after("log")?.split(',').zip(1..) {
            let (index, term) = (Index(index), Term(number(text)?));
            entries.push(Entry { index, term, command: Bytes::new() });
        }
        entries.remove(0); // Every log already has the bootstrap entry, in term 1.
        let hard = HardState { term, vote: None };
        self.make_durable(&[Write { number: 1, hard, entries, discard: None }]);
        self.crash()
    }

    /// Simulates a power loss and a restart.
    fn crash(&mut self) -> Result<(), String> {
        self.restart(None)
    }

    fn restart(&mut self, others: Option<Vec<NodeId>>) -> Result<(), String> {
        let recovered = self.disk.recover().map_err(|damage| format!("no start: {damage}"))?;
        let config = Config { boot: self.config.boot + 1, ..self.config };
        let snap = self.snapshots.files();
        self.rows.truncate(self.stored_rows);
        let copy = (self.stored.clone(), take(&mut self.rows));
        *self = Self::start(config, take(&mut self.disk), copy, snap, others);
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
        let leads = self.member.view().leader == Some(self.config.id);
        for _ in 0..100 * self.config.election.0 {
            if leads || self.lines.iter().any(|line| !line.contains(" request-vote ")) {
                break;
            }
            self.lines.clear();
            self.tick();
        }
        let idle = leads || self.lines.is_empty();
        if idle { Err("it leads already, or waits for its disk".to_string()) } else { Ok(()) }
    }

    fn tick(&mut self) {
        self.take_in([Input::Tick(Ticks(1))]);
    }

    /// Handles a batch of inputs and their outputs.
    pub fn take_in(&mut self, inputs: impl IntoIterator<Item = Input>) {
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
                Output::Raft(raft::Output::Apply(group)) => self.committed.extend(group.entries),
                Output::Raft(raft::Output::Install(snapshot)) => {
                    self.snapshots.install = Some(snapshot);
                }
                Output::Raft(raft::Output::Snapshot(order)) => self.snapshots.order(order),
                Output::Readable(id) => self.answer([(id, Answer::Readable)]),
                Output::Lease(id, life) => self.answer([(id, Answer::Lease(life))]),
                Output::Reply(id, why) => self.answer([(id, Answer::Failed(why))]),
                Output::Moved(id) => self.answer([(id, Answer::Moved)]),
            }
        }
    }

    /// Persists the oldest pending writes with one fsync.
    fn sync(&mut self, most: usize) {
        let writes: Vec<Write> = self.writes.drain(..most.min(self.writes.len())).collect();
        if !writes.is_empty() {
            let receipt = self.make_durable(&writes);
            self.take_in([Input::Persisted(receipt)]);
        }
    }

    fn make_durable(&mut self, writes: &[Write]) -> Receipt {
        let mut plan = Vec::new();
        let unsynced = self.wal.plan(writes, &mut plan);
        self.disk.execute(plan);
        unsynced.synced()
    }

    /// Syncs the backend.
    fn keep_store(&mut self) {
        (self.stored, self.stored_rows) = (self.store.clone(), self.rows.len());
        self.removal_is_durable();
        match self.snapshots.refill.take() {
            Some(snapshot) => self.take_in([Input::Installed(snapshot)]),
            None => self.take_in([Input::Stored(self.stored.applied().index)]),
        }
    }

    /// Installs a pending snapshot, then applies a limited number of committed entries.
    fn apply(&mut self, most: usize) {
        if let Some(snapshot) = self.snapshots.install.take() {
            let ready = self.snapshots.take_ready(snapshot);
            let (_, told) = quorate_core::member::install(&mut self.store, ready);
            self.snapshots.refill = Some(snapshot);
            self.watches.installed(&self.store);
            self.take_in([told]);
        }
        let entries: Vec<_> = self.committed.drain(..most.min(self.committed.len())).collect();
        if !entries.is_empty() {
            let effects = self.store.apply(&entries);
            self.watches.applied(effects.events, &self.store);
            self.answer(effects.answers);
            self.rows.extend(effects.rows);
            self.held.append(effects.held);
            self.take_in([Input::Applied { id: self.store.applied(), facts: effects.facts }]);
        }
    }

    fn request(&mut self, verb: &str, words: &mut Words<'_>) -> Result<Input, String> {
        let (id, key) = (self.waiters.id(), words.bytes()?);
        self.waiters.wait(id, 0, key.clone()).expect("there is room");
        let request = match verb {
            "put" => {
                let put = PutRequest { key, value: words.bytes()?, ..Default::default() };
                request::put(id, put, MAX_REQUEST_BYTES)
            }
            "delete" => {
                let delete = DeleteRangeRequest { key, ..Default::default() };
                request::delete_range(id, delete, MAX_REQUEST_BYTES)
            }
            _ => Ok(Request::Read),
        };
        Ok(Input::Request(id, request.map_err(|refusal: Refusal| refusal.to_string())?))
    }

    /// Builds one transaction from several puts.
    fn together(&mut self, words: &mut Words<'_>) -> Result<Input, String> {
        let id = self.waiters.id();
        self.waiters.wait(id, 0, Bytes::new()).expect("there is room");
        let mut success = Vec::new();
        while !words.0.is_empty() {
            let (key, value) = (words.bytes()?, words.bytes()?);
            let put = PutRequest { key, value, ..Default::default() };
            success.push(RequestOp { request: Some(request_op::Request::RequestPut(put)) });
        }
        let txn = TxnRequest { success, ..Default::default() };
        let request = request::txn(id, txn, MAX_REQUEST_BYTES);
        Ok(Input::Request(id, request.map_err(|refusal| refusal.to_string())?))
    }

    /// Completes pending requests. Only the first response to each is delivered.
    fn answer(&mut self, answers: impl IntoIterator<Item = (RequestId, Answer)>) {
        let mut told = Vec::new();
        let answers = answers.into_iter().inspect(|(id, answer)| {
            let ours = (id.member, id.boot) == (self.config.id, self.config.boot);
            self.served |= ours && matches!(answer, Answer::Readable | Answer::Applied(_));
        });
        self.waiters.settle(answers, |id, key, answer| told.push((id, key, answer)));
        told.into_iter().for_each(|(id, key, answer)| self.tell(id, &key, &answer));
    }

    fn tell(&mut self, id: RequestId, key: &Bytes, answer: &Answer) {
        let told = match answer {
            Answer::Ready | Answer::Readable => self.read(key),
            Answer::Moved => "moved".to_string(),
            Answer::Applied(Ok(Response::Put(done))) => format!("put{}", at(&done.header)),
            Answer::Applied(Ok(Response::DeleteRange(done))) => {
                format!("deleted {}{}", done.deleted, at(&done.header))
            }
            Answer::Applied(Ok(Response::Txn(done))) => {
                format!("{}{}", history::told(done), at(&done.header))
            }
            Answer::Applied(Ok(Response::Compact(done))) => {
                format!("compacted{}", at(&done.header))
            }
            Answer::Applied(Ok(Response::LeaseGrant(done))) => {
                format!("granted {} for {}s", LeaseId(done.id), done.ttl)
            }
            Answer::Applied(Ok(Response::LeaseRevoke(done))) => {
                format!("revoked{}", at(&done.header))
            }
            Answer::Applied(Ok(
                Response::Done
                | Response::Auth(_)
                | Response::LoggedIn { .. }
                | Response::Alarm(_)
                | Response::V2(_),
            )) => "done".to_string(),
            Answer::Applied(Ok(Response::Downgrade(done))) => format!("version {}", done.version),
            Answer::Applied(Ok(Response::Members { members, .. })) => {
                format!("members {}", members::listed(members))
            }
            Answer::Applied(Err(refusal)) => refusal.to_string(),
            Answer::Lease(life) => {
                return self.lines.push(self.told_of_lease(id, key, *life));
            }
            Answer::Failed(_) => return, // The previous line already shows the error.
        };
        self.lines.push(format!("answer {id} {told}"));
    }

    fn read(&self, key: &Bytes) -> String {
        let word = str::from_utf8(key).expect("keys of scripts are words");
        let request = history::range(word).expect("a key, or a key and a revision");
        let found = match self.store.range(&request, None, 1) {
            Ok(Step::Done(found)) => found,
            Ok(Step::More(_)) => panic!("one key is read in one step"),
            Err(refusal) => return refusal.to_string(),
        };
        let key = request.key.escape_ascii();
        found.kvs.first().map_or(format!("no {key}"), pair) + &at(&found.header)
    }
}

fn pair(kv: &KeyValue) -> String {
    let KeyValue { key, value, create_revision, mod_revision, version, .. } = kv;
    let (key, value) = (key.escape_ascii(), value.escape_ascii());
    format!("{key}={value} create={create_revision} mod={mod_revision} version={version}")
}

fn at(header: &Option<ResponseHeader>) -> String {
    header.as_ref().map_or(String::new(), |header| format!(", revision {}", header.revision))
}

fn log(Recovered { hard, base, entries, .. }: &Recovered) -> String {
    let entries: String = entries.iter().map(|entry| format!(" {}", entry.id())).collect();
    format!("log {hard} behind {base}:{entries}").replace(" behind 0@0", "")
}

fn view(view: &View) -> String {
    let View { term, vote, role, leader, commit, applied, base, last, durable, .. } = view;
    let View { pending, leases, alone, .. } = view;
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
