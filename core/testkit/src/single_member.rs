//! A newly bootstrapped member, with its WAL and store.

use bytes::Bytes;
use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::Member as MemberInfo;
use quorate_core::api::wire::command::Action;
use quorate_core::member::{Config, Input, Member, Output};
use quorate_core::raft::{self, Entry};
use quorate_core::request::{self, Request, RequestLimits};
use quorate_core::router::Limits;
use quorate_core::store::Store;
use quorate_core::types::{ClusterId, Index, NodeId, RequestId, Seconds, Term, Ticks};
use quorate_core::wal::{self, FileOp, Found, Identity, Layout, ReadDisk, Wal};

/// The usual limits of requests. Pages are tiny, so that a read takes several steps.
pub const LIMITS: Limits =
    Limits { lease_floor: Seconds(2), requests: RequestLimits::USUAL, page: 1 };
const LAYOUT: Layout = Layout { segment_size: 64 << 20 };

/// The first voter of a cluster whose other voters, if any, never respond. Disk writes complete
/// immediately, and the store applies on demand.
pub struct SingleMember {
    pub member: Member,
    pub store: Store,
    /// Committed, and not applied yet.
    pub committed: Vec<Vec<Entry>>,
    /// The responses to clients.
    pub told: Vec<Output>,
    /// The number of WAL writes, and of entries in them.
    pub written: (usize, usize),
    wal: Wal,
    voters: u64,
    calls: u64,
}

impl SingleMember {
    pub fn new(voters: u64) -> Self {
        let (member, wal, store) = bootstrap(voters);
        let (committed, responses, written) = (Vec::new(), Vec::new(), (0, 0));
        Self { member, store, committed, told: responses, written, wal, voters, calls: 0 }
    }

    /// Handles a batch of inputs and all resulting outputs, but applies no entries.
    pub fn handle(&mut self, inputs: impl IntoIterator<Item = Input>) {
        let mut inputs: Vec<Input> = inputs.into_iter().collect();
        while !inputs.is_empty() {
            inputs.drain(..).for_each(|input| self.member.handle(input));
            let mut outputs = Vec::new();
            self.member.flush(&mut outputs);
            let mut writes = Vec::new();
            for output in outputs {
                match output {
                    Output::Raft(raft::Output::Persist(write)) => writes.push(write),
                    Output::Raft(raft::Output::Apply(entries)) => self.committed.push(entries),
                    Output::Raft(raft::Output::Send(envelope)) => {
                        assert!(self.voters > 1, "there is no peer to send to: {envelope}");
                    }
                    Output::Raft(raft::Output::Snapshot(_)) => {
                        panic!("there is no peer to send a snapshot to")
                    }
                    response @ (Output::Readable(_)
                    | Output::Lease(..)
                    | Output::Reply(..)
                    | Output::Moved(_)) => self.told.push(response),
                }
            }
            if !writes.is_empty() {
                self.written.0 += writes.len();
                self.written.1 += writes.iter().map(|write| write.entries.len()).sum::<usize>();
                let unsynced = self.wal.plan(&writes, &mut Vec::new());
                inputs.push(Input::Persisted(unsynced.synced()));
            }
        }
    }

    /// Applies all committed entries, and notifies the member.
    pub fn apply(&mut self) {
        while !self.committed.is_empty() {
            for entries in std::mem::take(&mut self.committed) {
                let effects = self.store.apply(&entries);
                let id = self.store.applied();
                self.handle([Input::Applied { id, facts: effects.facts }]);
            }
        }
    }

    /// Handles a batch of inputs, and applies the committed entries.
    pub fn run(&mut self, inputs: impl IntoIterator<Item = Input>) {
        self.handle(inputs);
        self.apply();
    }

    /// Advances time, one 10 ms tick at a time.
    pub fn pass(&mut self, ticks: u64) {
        (0..ticks).for_each(|_| self.run([Input::Tick(Ticks(1))]));
    }

    /// Builds the next client request. Requests are numbered from 1.
    pub fn call(&mut self, request: impl FnOnce(RequestId) -> Request) -> Input {
        self.calls += 1;
        let id = id(self.calls);
        Input::Request(id, request(id))
    }
}

/// Validates a command, with the default limits.
pub fn propose(id: RequestId, action: Action) -> Result<Request, RequestError> {
    request::command(id.into(), action, LIMITS.lease_floor, LIMITS.requests)
}

/// Returns the ID of this member's `n`th request.
pub fn id(n: u64) -> RequestId {
    RequestId { member: NodeId(1), boot: 1, n }
}

/// Bootstraps the first of `voters` members, with its WAL and an empty store.
pub fn bootstrap(voters: u64) -> (Member, Wal, Store) {
    bootstrap_member(NodeId(1), voters)
}

pub(crate) fn bootstrap_member(own: NodeId, voters: u64) -> (Member, Wal, Store) {
    let mut config = Config::new(ClusterId(1), own, 1, own.0);
    config.raft.limits.trailing_entries = 1000;
    let members = (1..=voters).map(|id| MemberInfo { id, ..Default::default() });
    let command = request::bootstrap_command(members.collect());
    let first_entry = Entry { index: Index(1), term: Term(1), command };
    let identity = Identity { cluster: config.cluster, member: config.raft.id };
    let mut plan = Vec::new();
    Wal::create(identity, first_entry, &mut plan);
    let Found::Log(mut recovered) = wal::recover(&files(plan), LAYOUT).unwrap() else {
        panic!("no log")
    };
    let store = Store::new();
    let member = quorate_core::startup::start(config, &mut recovered, &store, None).unwrap();
    (member, recovered.wal, store)
}

/// The single WAL segment of a newly bootstrapped member.
struct InitialWal(String, Vec<u8>);

impl ReadDisk for InitialWal {
    type Error = String;

    fn list(&self) -> Result<Vec<String>, String> {
        Ok(vec![self.0.clone()])
    }

    fn read(&self, _: &str) -> Result<Bytes, String> {
        Ok(self.1.clone().into())
    }
}

fn files(plan: Vec<FileOp>) -> InitialWal {
    let (mut file, mut file_name) = (Vec::new(), String::new());
    for operation in plan {
        match operation {
            FileOp::Create { name, size, .. } => {
                (file, file_name) = (vec![0; usize::try_from(size).unwrap()], name);
            }
            FileOp::Write { offset, bytes, .. } => {
                let (start, end) = (offset as usize, offset as usize + bytes.len());
                file.resize(end.max(file.len()), 0);
                file[start..end].copy_from_slice(&bytes);
            }
            FileOp::Rename { to, .. } => file_name = to,
            FileOp::Sync { .. } | FileOp::SyncDir | FileOp::Remove { .. } => {}
        }
    }
    InitialWal(file_name, file)
}
