//! One member on an abstract disk: the real [`Member`], its store, and its durable state.
//!
//! ```text
//!   event --> Member --> writes ---- persist: the oldest one ----> disk --receipt--> Member
//!                    --> messages                                   |
//!                    --> entries --> Store --> Member               +--crash--> another Member
//!                    <-> snapshots
//! ```
//! Committed entries are applied immediately. The store becomes durable only through an explicit
//! event, after which the log may be truncated. A restarted member applies the rest of its log
//! again.
//!
//! A snapshot is a single chunk that contains all the entries that it covers. Its recipient
//! persists it immediately, and applies the entries to an empty store. So each disk model holds the
//! whole log, including the truncated part.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_core::api::etcdserverpb::{self, PutRequest};
use quorate_core::api::wire::MemberChange;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::member_change::Change;
use quorate_core::member::{Config, Input, Member, Output, View};
use quorate_core::raft::{self, AppendEntries, Entry, Envelope, InitialState, Message};
use quorate_core::request::{self, Request, RequestLimits};
use quorate_core::snap::{Chunk, ChunkOutcome, SnapshotTask};
use quorate_core::store::Store;
use quorate_core::types::{
    ClusterId, HardState, Index, LogId, NodeId, RequestId, Seconds, Term, Ticks,
};
use quorate_core::wal::{self, Found, Identity, Layout, Receipt, Wal, Write};

use crate::env::disk::Disk;

/// The shortest valid election timeout. It has no random part, so a timeout is one event.
const TIMEOUT: Ticks = Ticks(2);

/// Something that happens to a member.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// A message arrives.
    Receive(Envelope),
    /// An election timeout passes. A leader's heartbeat is due, too.
    Timeout,
    /// Its oldest write is durable.
    Persist,
    /// It crashes, loses all writes that are not durable, and restarts.
    Crash,
    /// Its backend is synced, so that its log may be truncated.
    CompactLog,
    /// A client requests a linearizable read.
    Read,
    /// A client puts a key.
    Put,
    /// A client adds a member.
    Add(NodeId),
    /// A client removes a member.
    Remove(NodeId),
}

/// The externally visible effects of an event.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Effects {
    /// The outgoing messages.
    pub sends: Vec<Envelope>,
    /// The applied index at which a read was served, if any.
    pub read_index: Option<u64>,
}

/// A member, and what its disk holds.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    config: Config,
    member: Member,
    requests: u64,
    /// The pending read.
    read: Option<RequestId>,
    store: Arc<Store>,
    disk: Durable,
    writes: VecDeque<Write>,
    /// The received snapshot.
    snapshot: Vec<Entry>,
    /// With `--lying-disks`, the state to which its disk reverts in each crash.
    reverts_to: Option<Durable>,
}

/// What a restart reads back.
#[derive(Clone, Debug, Default)]
struct Durable {
    hard: HardState,
    /// All entries since the first one.
    log: Vec<Entry>,
    /// The number of entries that were truncated from the log.
    base: usize,
    /// The number of entries that the backend covers.
    stored: usize,
}

impl Node {
    /// Creates a member. An initial member has the bootstrap entry, and any other has an empty
    /// disk. A lying disk reverts to this state in each crash.
    pub(crate) fn new(id: NodeId, initial: &[NodeId], has_lying_disk: bool) -> Self {
        let mut config = Config::new(ClusterId(1), id, 0, 0);
        config.raft.heartbeat_interval = Ticks(1);
        config.raft.election_timeout = TIMEOUT;
        config.raft.elections.max_timeout = Some(TIMEOUT);
        config.raft.limits.compaction_batch = 1;
        config.raft.limits.trailing_entries = 0; // Only entries in the backend are discarded.
        config.lease_checkpoint_interval = Ticks(u64::MAX);
        let members =
            initial.iter().map(|id| etcdserverpb::Member { id: id.0, ..Default::default() });
        let command = request::bootstrap_command(members.collect());
        let bootstrap = Entry { index: Index(1), term: Term(1), command };
        let hard = HardState { term: Term(1), vote: None };
        let bootstrapped = Durable { hard, log: vec![bootstrap], ..Durable::default() };
        let disk = if initial.contains(&id) { bootstrapped } else { Durable::default() };
        Self::start(config, disk.clone(), has_lying_disk.then_some(disk))
    }

    fn start(mut config: Config, disk: Durable, reverts_to: Option<Durable>) -> Self {
        config.raft.incarnation += 1;
        let mut store = Store::new();
        store.apply(&disk.log[..disk.stored]);
        let mut state = InitialState::new(store.configuration().clone());
        state.hard_state = disk.hard;
        state.base = disk.base();
        state.entries = disk.log[disk.base..].to_vec();
        state.applied = store.applied();
        let mut member = Member::new(config, state).expect("the disk is consistent");
        member.handle(Input::Applied { id: store.applied(), facts: store.facts() });
        let store = Arc::new(store);
        let (requests, read, writes, snapshot) = (0, None, VecDeque::new(), Vec::new());
        Self { config, member, requests, read, store, disk, writes, snapshot, reverts_to }
    }

    /// Handles an event.
    pub(crate) fn step(&mut self, event: Event) -> Effects {
        match event {
            Event::Receive(envelope) => self.member.handle(Input::Receive(envelope)),
            Event::Timeout => {
                (0..TIMEOUT.0).for_each(|_| self.member.handle(Input::Tick(Ticks(1))));
            }
            Event::Persist => {
                if let Some(write) = self.writes.pop_front() {
                    self.disk.put(&write, &self.snapshot);
                    self.member.handle(Input::Persisted(receipt(write.number)));
                }
            }
            Event::Crash => {
                let disk = self.reverts_to.as_ref().unwrap_or(&self.disk).clone();
                *self = Self::start(self.config, disk, self.reverts_to.take());
            }
            Event::CompactLog => {
                let applied = self.store.applied().index;
                self.disk.stored = applied.0 as usize;
                self.member.handle(Input::Stored(applied));
            }
            Event::Read => {
                let id = self.next_request();
                self.read = Some(id);
                self.member.handle(Input::Request(id, Request::Read));
            }
            Event::Put => {
                let key = Bytes::from_static(b"k");
                self.request(Action::Put(PutRequest { key, ..PutRequest::default() }));
            }
            Event::Add(id) => {
                let name = id.to_string(); // It has started.
                let peer_ur_ls = vec![name.clone()];
                let member =
                    etcdserverpb::Member { id: id.0, name, peer_ur_ls, ..Default::default() };
                self.change(Change::Add(member));
            }
            Event::Remove(id) => self.change(Change::Remove(id.0)),
        }
        self.flush()
    }

    fn change(&mut self, change: Change) {
        let change = Some(change);
        self.request(Action::MemberChange(MemberChange { change, ..MemberChange::default() }));
    }

    fn next_request(&mut self) -> RequestId {
        self.requests += 1;
        RequestId {
            member: self.config.raft.id,
            boot: self.config.raft.incarnation,
            n: self.requests,
        }
    }

    fn request(&mut self, action: Action) {
        let id = self.next_request();
        let request = request::command(id.into(), action, Seconds(1), RequestLimits::USUAL);
        self.member.handle(Input::Request(id, request.expect("the request is valid")));
    }

    fn flush(&mut self) -> Effects {
        let (mut outputs, mut effects) = (Vec::new(), Effects::default());
        self.member.flush(&mut outputs);
        while !outputs.is_empty() {
            let mut inputs = Vec::new();
            for output in outputs.drain(..) {
                match output {
                    Output::Raft(output) => self.handle_output(output, &mut effects, &mut inputs),
                    Output::Readable(_) => {
                        self.read = None;
                        effects.read_index = Some(self.store.applied().index.0);
                    }
                    Output::Reply(id, _) => self.read = self.read.filter(|read| *read != id),
                    Output::Lease(..) | Output::Moved(_) => {}
                }
            }
            if !inputs.is_empty() {
                inputs.into_iter().for_each(|input| self.member.handle(input));
                self.member.flush(&mut outputs);
            }
        }
        effects
    }

    fn handle_output(
        &mut self,
        output: raft::Output,
        effects: &mut Effects,
        inputs: &mut Vec<Input>,
    ) {
        match output {
            raft::Output::Persist(write) => self.writes.push_back(write),
            raft::Output::Send(envelope) => effects.sends.push(envelope),
            raft::Output::Apply(entries) => {
                let store = Arc::make_mut(&mut self.store);
                let facts = store.apply(&entries).facts;
                inputs.push(Input::Applied { id: store.applied(), facts });
            }
            raft::Output::Snapshot(SnapshotTask::Read { id: outgoing, .. }) => {
                let snapshot = self.store.applied();
                let entries = &self.disk.log[..snapshot.index.0 as usize];
                let (offset, bytes, last) = (0, to_bytes(entries), true);
                let total = bytes.len() as u64;
                let chunk = Chunk { snapshot, offset, bytes, last, total };
                inputs.push(Input::ChunkRead { id: outgoing, chunk });
            }
            raft::Output::Snapshot(SnapshotTask::Write { id: incoming, chunk, .. }) => {
                self.snapshot = from_bytes(&chunk.bytes);
                let configuration = self.restored().configuration().clone();
                inputs.push(Input::ChunkWritten {
                    id: incoming,
                    outcome: ChunkOutcome::Complete(configuration),
                });
            }
            raft::Output::Snapshot(SnapshotTask::Install(snapshot)) => {
                let store = self.restored();
                inputs.push(Input::Applied { id: store.applied(), facts: store.facts() });
                inputs.push(Input::Installed(snapshot));
                self.store = Arc::new(store);
            }
            raft::Output::Snapshot(SnapshotTask::Release { .. } | SnapshotTask::Delete(_)) => {}
        }
    }

    /// The store that the received snapshot holds.
    fn restored(&self) -> Store {
        let mut store = Store::new();
        store.apply(&self.snapshot);
        store
    }

    /// Returns the member's Raft state.
    pub(crate) fn view(&self) -> View {
        self.member.view()
    }

    /// Whether it has writes that are not durable yet.
    pub(crate) fn is_writing(&self) -> bool {
        !self.writes.is_empty()
    }

    /// Whether it has a pending read.
    pub(crate) fn is_reading(&self) -> bool {
        self.read.is_some()
    }

    /// All entries since the first one, durable or not.
    pub(crate) fn log(&self) -> Vec<Entry> {
        let mut disk = self.disk.clone();
        self.writes.iter().for_each(|write| disk.put(write, &self.snapshot));
        disk.log
    }
}

impl Durable {
    /// Makes a write durable. Its entries replace the log from their first index onward.
    fn put(&mut self, write: &Write, snapshot: &[Entry]) {
        self.hard = write.hard_state;
        if let Some(discard) =
            write.compact_through.filter(|discard| discard.index > self.base().index)
        {
            let base = discard.index.0 as usize;
            if self.log.get(base - 1).is_none_or(|entry| entry.term != discard.term) {
                // The log restarts after a snapshot, which a restart would install.
                self.log = snapshot.to_vec();
                self.stored = base;
            }
            self.base = base;
        }
        if let Some(first) = write.entries.first() {
            self.log.truncate(first.index.0 as usize - 1);
            self.log.extend(write.entries.iter().cloned());
        }
    }

    /// The entry before the first one in the log.
    fn base(&self) -> LogId {
        self.log[..self.base].last().map_or(LogId::default(), Entry::id)
    }
}

/// Encodes entries as the bytes of a chunk, using the format of AppendEntries.
fn to_bytes(entries: &[Entry]) -> Bytes {
    let (prev, commit, commit_only) = (LogId::default(), Index(0), false);
    let message = Message::AppendEntries(AppendEntries {
        prev_log: prev,
        entries: entries.to_vec(),
        leader_commit: commit,
        commit_only,
    });
    let term = entries.last().map_or(Term(1), |last| last.term);
    let envelope = Envelope { from: NodeId(1), to: NodeId(1), term, message };
    let mut bytes = Vec::new();
    raft::encode(&envelope, &mut bytes);
    bytes.into()
}

fn from_bytes(bytes: &[u8]) -> Vec<Entry> {
    match raft::decode(bytes).map(|envelope| envelope.message) {
        Ok(Message::AppendEntries(AppendEntries { entries, .. })) => entries,
        other => panic!("no entries: {other:?}"),
    }
}

/// Returns the receipt for a write. Only a WAL can create receipts, and those with the same number
/// are equal, so they come from a dummy WAL.
fn receipt(number: u64) -> Receipt {
    static RECEIPTS: OnceLock<Vec<Receipt>> = OnceLock::new();
    let receipts = RECEIPTS.get_or_init(|| {
        let layout = Layout { segment_size: 1 << 16 };
        let identity = Identity { cluster: ClusterId(1), member: NodeId(1) };
        let (mut disk, mut plan) = (Disk::default(), Vec::new());
        Wal::create_empty(identity, &mut plan);
        plan.drain(..).for_each(|operation| disk.execute(&operation));
        let Ok(Found::Log(mut found)) = wal::recover(&disk, layout) else { panic!("no log") };
        let write = |number| Write {
            number,
            hard_state: HardState::default(),
            entries: Vec::new(),
            compact_through: None,
        };
        (1..=100).map(|number| found.wal.plan(&[write(number)], &mut plan).synced()).collect()
    });
    receipts[number as usize - 1]
}
