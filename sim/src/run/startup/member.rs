//! A running member. Its disk is instantaneous, but its backend lags behind its WAL.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{AlarmRequest, AlarmType, Member as MemberInfo, PutRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Command, Publish};
use quorate_core::link::TimeoutScale;
use quorate_core::link::{ConnectionId, Link};
use quorate_core::maintenance::{StateCheck, StateCheckOutput, StateMessage};
use quorate_core::member::{Config, Consensus, DirectoryState, Input, PathCheck, Round};
use quorate_core::raft::{Entry, Envelope};
use quorate_core::request::{self, RequestLimits, RequestOutcome};
use quorate_core::snap::{SnapshotFiles, SnapshotSpace, SnapshotTask};
use quorate_core::snapshotter::Snapshotter;
use quorate_core::startup::{
    Admission, AdmissionState, Operation, PeerProcesses, SeparationCheck, Started,
};
use quorate_core::store::{FULL_BATCH_BYTES, Image, Store, Values};
use quorate_core::types::{NodeId, RequestId, Seconds, Ticks};
use quorate_core::wal::{Identity, Wal};

use super::machine::machine_of;
use crate::env::data_directory::DataDirectory;

/// Ticks between two writes to the backend.
pub(super) const BACKEND_LAG: u64 = 50;

/// Ticks between two checks of the directory's path.
pub(super) const DIRECTORY_CHECK: u64 = 30;

pub(super) struct Member {
    pub identity: Identity,
    /// Unique among all processes of a run.
    pub boot: u64,
    pub admission: Admission,
    pub separation: Option<SeparationCheck>,
    pub processes: PeerProcesses,
    pub connections: BTreeMap<(NodeId, ConnectionId), Remote>,
    pub consensus: Consensus,
    pub store: Store,
    pub peers: BTreeMap<NodeId, Peer>,
    pub inbox: Vec<Input>,
    pub outbox: Vec<Envelope>,
    pub state_check: StateCheck,
    pub state_outbox: Vec<(NodeId, StateMessage)>,
    /// Whether it skips the next put, as if another history had an entry with the same ID.
    pub will_diverge: bool,
    /// The keys whose puts were acknowledged since the cluster last took them.
    pub acknowledged: Vec<Bytes>,
    /// Whether its directory is no longer at its path.
    pub is_moved: bool,
    pub directory: DirectoryState,
    wal: Wal,
    image: Image,
    snapshotter: Snapshotter,
    requests: u64,
    puts: BTreeMap<RequestId, Bytes>,
    age: u64,
    /// Whether it learned the voters from a peer.
    was_added: bool,
}

/// A peer that the member dials.
pub(super) struct Peer {
    pub machine: usize,
    pub link: Link,
}

/// The other end of a connection.
#[derive(Clone, Copy)]
pub(super) struct Remote {
    pub machine: usize,
    pub boot: u64,
    /// Its ID for the connection.
    pub id: ConnectionId,
}

impl Member {
    pub(crate) fn new(
        mut started: Started,
        boot: u64,
        trailing_entries: u64,
        separation: Option<SeparationCheck>,
    ) -> Self {
        let identity = started.wal.identity;
        let admission = Admission::new(&started, TimeoutScale::default());
        let processes = PeerProcesses::new(&started, TimeoutScale::default());
        let mut config = Config::new(identity.cluster, identity.member, boot, boot);
        config.raft.heartbeat_interval = Ticks(5);
        config.raft.election_timeout = Ticks(20);
        config.raft.limits.compaction_batch = 4 * trailing_entries;
        config.raft.limits.trailing_entries = trailing_entries;
        let sources = started.keyspace_sources();
        let consensus =
            quorate_core::startup::start(config, &mut started.wal, &started.store, sources);
        let mut member = Self {
            identity,
            boot,
            admission,
            separation,
            processes,
            connections: BTreeMap::new(),
            consensus: Consensus::new(consensus.expect("the planner checked WAL and backend")),
            store: started.store,
            peers: BTreeMap::new(),
            inbox: Vec::new(),
            outbox: Vec::new(),
            state_check: StateCheck::default(),
            state_outbox: Vec::new(),
            will_diverge: false,
            is_moved: false,
            directory: DirectoryState::Present,
            acknowledged: Vec::new(),
            wal: started.wal.wal,
            image: Image::new(FULL_BATCH_BYTES),
            snapshotter: Snapshotter::new(identity, 4096, SnapshotFiles::default()),
            requests: 0,
            puts: BTreeMap::new(),
            age: 0,
            was_added: started.voters.is_some(),
        };
        member.admission.set_standing(member.consensus.standing());
        member.follow(&started.members);
        member
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.consensus.view().leader.is_some()
    }

    pub(crate) fn polls_voters(&self) -> bool {
        let is_joining = self.admission.state() == AdmissionState::Joining;
        self.was_added && is_joining && (self.age + 1).is_multiple_of(100)
    }

    pub(crate) fn propose(&mut self, action: Action) -> RequestId {
        self.requests += 1;
        let id = RequestId { member: self.identity.member, boot: self.boot, n: self.requests };
        let request = request::command(id.into(), action, Seconds(1), RequestLimits::USUAL);
        self.inbox.push(Input::Request(id, request.expect("the request is valid")));
        id
    }

    /// Lets one tick pass.
    pub(crate) fn tick(&mut self, data: &mut DataDirectory) {
        self.age += 1;
        if self.admission.state() == AdmissionState::Admitted {
            self.inbox.push(Input::Tick(Ticks(1)));
        }
        // The first put is sent at once, to be acknowledged at the earliest possible moment.
        if self.age == 1 || (self.age.is_multiple_of(20) && self.has_leader()) {
            self.send_requests();
        }
        if self.age.is_multiple_of(DIRECTORY_CHECK) {
            self.directory = self.consensus.report_directory(self.check_path());
        }
        if self.age.is_multiple_of(BACKEND_LAG) && self.directory == DirectoryState::Present {
            for batch in self.image.take(&self.store) {
                data.store.write(batch.rows);
                data.store.sync();
                self.inbox.push(Input::Stored(batch.applied.index));
            }
        }
        self.consensus.set_restarted_peers(self.admission.restarted_peers());
        while !self.inbox.is_empty() {
            let round = self.consensus.drain(mem::take(&mut self.inbox));
            if let Some(divergence) = self.consensus.divergence() {
                return self.admission.on_divergence(divergence.peer);
            }
            self.execute(round, data);
        }
        self.admission.set_standing(self.consensus.standing());
        self.check_state();
    }

    /// Every third check fails, as on a network file system with an outage.
    fn check_path(&self) -> PathCheck {
        if self.age.is_multiple_of(3 * DIRECTORY_CHECK) {
            PathCheck::Failed
        } else if self.is_moved {
            PathCheck::Lost
        } else {
            PathCheck::Same
        }
    }

    fn check_state(&mut self) {
        let node = self.consensus.raft_node();
        let store = self.state_check.needs_store(node).then_some(&self.store);
        for output in self.state_check.tick(Ticks(1), node, store) {
            match output {
                StateCheckOutput::Send(peer, message) => self.state_outbox.push((peer, message)),
                StateCheckOutput::Compared(_) => {}
                StateCheckOutput::Diverged { peer, .. } => self.admission.on_divergence(peer),
                StateCheckOutput::NoQuorum(voters) => {
                    for voter in voters {
                        self.propose(Action::Alarm(AlarmRequest {
                            action: AlarmAction::Activate.into(),
                            member_id: voter.0,
                            alarm: AlarmType::Corrupt.into(),
                        }));
                    }
                }
            }
        }
    }

    fn send_requests(&mut self) {
        let id = self.identity.member;
        if !self.store.has_published(id) {
            let client_urls = vec![format!("client://{id}")];
            self.propose(Action::Publish(Publish { id: id.0, name: id.to_string(), client_urls }));
        }
        let key = Bytes::from(format!("{:x}/{}", self.boot, self.age));
        let put = self.propose(Action::Put(PutRequest { key: key.clone(), ..Default::default() }));
        self.puts.insert(put, key);
    }

    fn execute(&mut self, mut round: Round, data: &mut DataDirectory) {
        self.outbox.extend(round.sends);
        if !round.writes.is_empty() {
            let mut ops = Vec::new();
            let unsynced = self.wal.plan(&round.writes, &mut ops);
            ops.iter().for_each(|op| data.log.execute(op));
            self.inbox.push(Input::Persisted(unsynced.synced()));
        }
        let mut members_changed = round.install.is_some();
        if let Some(snapshot) = round.install {
            let (_, applied) = quorate_core::member::install(
                &mut self.store,
                self.snapshotter.take_ready(snapshot),
            );
            self.image.clear();
            data.execute(Operation::InstallSnapshot(self.identity.cluster, snapshot));
            self.inbox.extend([applied, Input::Installed(snapshot)]);
        }
        if self.will_diverge
            && let Some(entry) = round.apply.iter_mut().find(|entry| is_put(entry))
        {
            entry.command = Bytes::new();
            self.will_diverge = false;
        }
        if !round.apply.is_empty() {
            let effects = self.store.apply(&round.apply);
            members_changed |= effects.members;
            self.image.push(effects.rows);
            self.image.note(&round.apply);
            let done =
                effects.answers.iter().filter(|it| matches!(it.1, RequestOutcome::Applied(Ok(_))));
            self.acknowledged.extend(done.filter_map(|(id, _)| self.puts.remove(id)));
            self.inbox.push(Input::Applied { id: self.store.applied(), facts: effects.facts });
        }
        if members_changed {
            let members = self.store.members().to_vec();
            self.follow(&members);
        }
        round.orders.into_iter().for_each(|order| self.execute_order(order, data));
    }

    fn execute_order(&mut self, order: SnapshotTask, data: &mut DataDirectory) {
        let mut ops = Vec::new();
        match order {
            SnapshotTask::Read { id: outgoing, offset, .. } => {
                self.inbox.extend(self.snapshotter.capture(
                    &self.store,
                    outgoing,
                    offset,
                    &mut Values::default(),
                ));
            }
            SnapshotTask::Release { id: outgoing, .. } => self.snapshotter.release(outgoing),
            SnapshotTask::Install(_) => unreachable!("a round lists its installation separately"),
            SnapshotTask::Write { id, chunk, .. } => {
                let (unkept, _) =
                    self.snapshotter.keep(id, &chunk, SnapshotSpace::ENDLESS, &mut ops);
                self.inbox.push(unkept.done());
            }
            SnapshotTask::Delete(snapshot) => self.snapshotter.forget(snapshot, &mut ops),
        }
        ops.iter().for_each(|op| data.snapshots.execute(op));
    }

    /// Dials these members from now on, and no removed ones.
    fn follow(&mut self, members: &[MemberInfo]) {
        for listed in members.iter().filter(|listed| listed.id != self.identity.member.0) {
            self.peers.entry(NodeId(listed.id)).or_insert_with(|| Peer {
                machine: machine_of(listed),
                link: Link::new(1, TimeoutScale::default()),
            });
        }
        for (peer, _) in self.peers.extract_if(.., |peer, _| self.store.has_removed(*peer)) {
            self.processes.remove(peer);
        }
    }
}

fn is_put(entry: &Entry) -> bool {
    Command::decode(entry.command.clone()).is_ok_and(|it| matches!(it.action, Some(Action::Put(_))))
}
