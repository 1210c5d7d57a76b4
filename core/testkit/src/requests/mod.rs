//! Randomized test of client requests in any interleaving: writes, reads, leases, leadership
//! transfers and membership changes.
//!
//! ```text
//!   each phase: stall some queues, partition some links --> random steps
//!   at the end: no faults  --> every call completes, every lease expires
//!               new leader --> new calls succeed on every member
//! ```
//! All clocks agree, but time can jump between any two events. So request timeouts, lease expiry,
//! and duplicates of forwarded proposals that arrive after their sender restarts are far more
//! frequent than in a simulated cluster.

pub mod checker;
mod contact;
mod losses;
mod node;
mod operator;

use quorate_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, PutRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::member::Config;
use quorate_core::raft::Envelope;
use quorate_core::random::Random;
use quorate_core::request::{self, Request, RequestLimits};
use quorate_core::types::{LeaseId, NodeId, RequestId, Seconds, Ticks};
use quorate_core::version::{ClusterVersion, Release};

use crate::faults::{PARTS, Part, Stalls, Wire, one_in};
use crate::requests::checker::{Checker, Counts};
use crate::requests::losses::is_request_message;
use crate::requests::node::{Disk, Node};
use crate::wal::model::IDENTITY;

const PHASES: u64 = 16;
const MAX_PHASE_STEPS: u64 = 500;
/// The number of lease IDs that clients choose from and reuse.
const LEASES: u64 = 3;
/// The number of time steps in which a cluster must converge, and the length of each.
const SETTLE_LIMIT: (u64, Ticks) = (400, Ticks(20));

/// The kind of a client request.
#[derive(Clone, Copy)]
enum Kind {
    Put,
    LargePut,
    Read,
    Grant,
    Revoke,
    Renew,
    TimeToLive,
    Move,
    Upgrade,
    ChangeMembers,
}

/// The maximum random weight of each kind. Every run adds one `Grant` to that, and membership
/// changes if there are spare machines.
const KINDS: [(Kind, u64); 8] = [
    (Kind::Put, 6),
    (Kind::Read, 3),
    (Kind::Grant, 4),
    (Kind::Revoke, 2),
    (Kind::Renew, 8),
    (Kind::TimeToLive, 2),
    (Kind::Move, 2),
    (Kind::Upgrade, 1),
];

struct Cluster {
    random: Random,
    config: Config,
    nodes: Vec<Node>,
    wire: Wire,
    stalls: Stalls,
    /// The request kinds of this run, repeated by weight.
    kinds: Vec<Kind>,
    /// Whether partitions and crashes occur. Without them, one leader may last the whole run.
    has_outages: bool,
    /// The largest time jump in this phase.
    max_time_step: u64,
    /// The release that all members run.
    release: Release,
    checker: Checker,
}

/// Runs one seed, and returns its statistics.
pub fn world(seed: u64) -> Counts {
    let mut cluster = Cluster::new(seed);
    for _ in 0..PHASES {
        cluster.inject_faults();
        (0..cluster.random.below(MAX_PHASE_STEPS)).for_each(|_| cluster.step());
    }
    cluster.settle();
    // Faults have stopped, so the checker now expects calls to succeed.
    cluster.checker.is_calm = true;
    cluster.change_leader();
    cluster.settle();
    cluster.upgrade(0);
    for at in cluster.members() {
        for kind in [Kind::Put, Kind::Read, Kind::Grant, Kind::Renew, Kind::TimeToLive] {
            cluster.call(at, kind);
        }
    }
    cluster.settle();
    cluster.call_under_message_loss();
    cluster.settle();
    cluster.remove_partitioned_follower();
    cluster.settle();
    cluster.checker.counts
}

/// Validates a command. The shortest TTL is 1 s, so that leases expire within a phase.
fn command(id: RequestId, action: Action) -> Request {
    request::command(id.into(), action, Seconds(1), RequestLimits::USUAL).unwrap()
}

fn put(bytes: usize) -> Action {
    let value = vec![0; bytes].into();
    Action::Put(PutRequest { key: "k".into(), value, ..PutRequest::default() })
}

/// Converts a zero-based machine index to a node ID.
fn id_of(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let mut pick = |all: &[u64]| all[random.below(all.len() as u64) as usize];
        let mut config = Config::new(IDENTITY.cluster, NodeId(1), 0, seed);
        config.raft.heartbeat_interval = Ticks(2);
        config.raft.election_timeout = Ticks(pick(&[8, 20]));
        config.lease_checkpoint_interval = Ticks(pick(&[20, 1000]));
        config.raft.limits.compaction_batch = 1;
        config.raft.limits.trailing_entries = pick(&[0, 1000]);
        config.raft.limits.max_inflight_bytes = 1000;
        config.raft.limits.catch_up_bytes = 1000;
        config.forward_dedup_window = pick(&[3, 1000, 1000]) as usize;
        config.raft.limits.max_unapplied_bytes = pick(&[0, 1 << 20, 1 << 20]);
        let (initial_members, spare) =
            [(3, 0), (3, 0), (3, 2), (1, 2)][pick(&[0, 1, 2, 3]) as usize];
        let has_outages = !one_in(&mut random, 4);
        let repeat_by_weight =
            |(kind, limit): (Kind, u64)| vec![kind; random.below(limit + 1) as usize];
        let mut kinds: Vec<Kind> =
            KINDS.into_iter().flat_map(repeat_by_weight).chain([Kind::Grant]).collect();
        kinds.extend(vec![Kind::ChangeMembers; 2 * spare]);
        let (checker, release) = (Checker::new(initial_members), ClusterVersion::FIRST.release);
        let (nodes, wire, stalls) = Default::default();
        let mut cluster = Self {
            random,
            config,
            nodes,
            wire,
            stalls,
            kinds,
            has_outages,
            max_time_step: 1,
            release,
            checker,
        };
        for at in 0..initial_members + spare {
            let disk = if at < initial_members {
                Disk::bootstrapped(&cluster.checker)
            } else {
                Disk::empty()
            };
            let node = cluster.start(at, disk);
            cluster.nodes.push(node);
        }
        cluster
    }

    /// Returns the machines that are members according to the committed log.
    fn members(&self) -> Vec<usize> {
        self.checker.store().members().iter().map(|member| member.id as usize - 1).collect()
    }

    /// Returns the leader of a converged cluster.
    fn leader(&self) -> usize {
        self.members().into_iter().find(|at| self.nodes[*at].leads().is_some()).unwrap()
    }

    /// Starts a process. Boot numbers are random, not increasing.
    fn start(&mut self, at: usize, disk: Disk) -> Node {
        let mut config = self.config;
        config.raft.id = id_of(at);
        config.raft.incarnation = 1 + self.random.below(1 << 40);
        config.raft.seed = self.random.below(u64::MAX);
        narrate!("n{} starts from its disk", config.raft.id);
        Node::start(config, disk, &mut self.checker)
    }

    fn below(&mut self, count: usize) -> usize {
        self.random.below(count as u64) as usize
    }

    fn inject_faults(&mut self) {
        let count = self.nodes.len();
        self.stop_removed();
        self.stalls.disturb(&mut self.random, count);
        narrate!("new phase; stalled: [{}]", self.stalls);
        self.max_time_step = [1, 2, 6, 20, 60][self.below(5)];
        if !self.has_outages {
            return;
        }
        let leader =
            self.nodes.iter().find_map(Node::leads).filter(|_| one_in(&mut self.random, 3));
        let one = leader.unwrap_or_else(|| id_of(self.below(count)));
        self.wire.disturb(&mut self.random, one, count);
        narrate!("partitioned: [{}]", self.wire);
        if one_in(&mut self.random, 3) {
            let at = self.below(count);
            self.nodes[at] = self.start(at, self.nodes[at].disk.clone());
        }
    }

    /// Processes one random input. The flush is sometimes skipped, so that inputs are batched. A
    /// member with a stalled clock is paused.
    fn step(&mut self) {
        let (mut at, limit) = (self.below(self.nodes.len()), 1 + self.below(3));
        match self.random.below(100) {
            0..8 => {
                self.checker.now.0 += 1 + self.random.below(self.max_time_step);
                return (0..self.nodes.len()).for_each(|at| self.flush(at));
            }
            8..62 => at = self.deliver().unwrap_or(at),
            62..76 => self.run_part(at, Part::Log, limit),
            76..88 => self.run_part(at, Part::Store, limit),
            88..90 => self.run_part(at, Part::Storage, limit),
            90..93 => self.run_part(at, Part::Snapshots, limit),
            _ => {
                let kind = self.below(self.kinds.len());
                self.call(at, self.kinds[kind]);
            }
        }
        if !one_in(&mut self.random, 5) {
            self.flush(at);
        }
    }

    /// Runs one of a member's threads: WAL (`Log`), apply (`Store`), backend (`Storage`) or
    /// snapshots.
    fn run_part(&mut self, at: usize, part: Part, limit: usize) {
        let node = &mut self.nodes[at];
        match part {
            _ if self.stalls.has(at, part) || node.has_exited => {}
            Part::Clock => {}
            Part::Log => node.sync(limit, &mut self.checker),
            Part::Store => node.apply(limit, &mut self.checker),
            Part::Storage => node.store(),
            Part::Snapshots => node.run_snapshot_tasks(&self.checker),
        }
    }

    /// Delivers a message and returns its recipient. Request-related messages are duplicated more
    /// often than others.
    fn deliver(&mut self) -> Option<usize> {
        let envelope = self.wire.next(&mut self.random)?;
        if is_request_message(&envelope.message) && one_in(&mut self.random, 3) {
            self.wire.hold(envelope.clone());
        }
        Some(self.receive(envelope))
    }

    fn receive(&mut self, envelope: Envelope) -> usize {
        let at = envelope.to.0 as usize - 1;
        narrate!("deliver {envelope}");
        self.nodes[at].receive(envelope);
        at
    }

    /// Sends a client request to a member.
    fn call(&mut self, at: usize, kind: Kind) {
        let lease = LeaseId(1 + self.random.below(LEASES).cast_signed());
        let (id, ttl) = (self.nodes[at].next_id(), 1 + self.random.below(3).cast_signed());
        let propose = |action| command(id, action);
        let request = match kind {
            Kind::Upgrade => return self.upgrade(at),
            Kind::ChangeMembers => propose(Action::MemberChange(self.any_change())),
            Kind::Put => propose(put(0)),
            Kind::LargePut => propose(put(70_000)),
            Kind::Read => Request::Read,
            Kind::Grant => {
                let id = if one_in(&mut self.random, 6) { 0 } else { lease.0 };
                propose(Action::LeaseGrant(LeaseGrantRequest { id, ttl }))
            }
            Kind::Revoke => propose(Action::LeaseRevoke(LeaseRevokeRequest { id: lease.0 })),
            Kind::Renew => Request::KeepAlive(lease),
            Kind::TimeToLive => Request::TimeToLive(lease),
            Kind::Move => Request::MoveLeader(id_of(self.below(self.nodes.len()))),
        };
        self.nodes[at].submit(id, request, &mut self.checker);
    }

    fn flush(&mut self, at: usize) {
        if !self.stalls.has(at, Part::Clock) && !self.nodes[at].has_exited {
            self.nodes[at].flush(&mut self.wire, &mut self.checker);
        }
    }

    /// Runs without faults or new requests until the cluster converges.
    fn settle(&mut self) {
        narrate!("faults stop until all requests complete");
        self.stalls = Stalls::default();
        (0..self.nodes.len()).for_each(|at| self.report_releases(at));
        for _ in 0..SETTLE_LIMIT.0 {
            while self.process_queues() {}
            self.stop_removed();
            let members = || self.members().into_iter().map(|at| &self.nodes[at]);
            let leader = members().find(|node| node.leads().is_some());
            let is_settled = |node: &Node| leader.is_some_and(|it| node.is_settled_with(it));
            if members().all(is_settled) && self.pending().is_none() {
                return;
            }
            self.checker.now.0 += SETTLE_LIMIT.1.0;
        }
        let nodes: Vec<String> = self.nodes.iter().map(Node::to_string).collect();
        panic!("no convergence: {}; {}", self.pending().unwrap_or_default(), nodes.join("; "));
    }

    /// Describes what a client or the operator is still waiting for.
    fn pending(&self) -> Option<String> {
        self.checker.pending().or_else(|| self.unsettled())
    }

    /// Processes each queue once. Returns whether any work remains.
    fn process_queues(&mut self) -> bool {
        for envelope in std::mem::take(&mut self.wire.queue) {
            self.receive(envelope);
        }
        for at in 0..self.nodes.len() {
            PARTS.into_iter().for_each(|part| self.run_part(at, part, usize::MAX));
            self.flush(at);
        }
        let has_work =
            |(at, node): (usize, &Node)| node.has_work(!self.stalls.has(at, Part::Store));
        !self.wire.queue.is_empty() || self.nodes.iter().enumerate().any(has_work)
    }
}
