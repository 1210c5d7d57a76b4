//! Randomized test of Raft alone, in which the seed schedules every message, disk write and apply.
//!
//! ```text
//!   each phase: stall some queues, partition some links --> hundreds of random steps
//!   at the end: one node is down, then none             --> the others must converge
//! ```
//! There is no global clock, so elections, write backlogs and overlapping snapshots are far more
//! frequent than in a simulated cluster.

mod checker;
mod node;

use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Command, Voters};
use quorate_core::member::View;
use quorate_core::quorum::Configuration;
use quorate_core::raft::{Config, Envelope, Message, Output, ReadId};
use quorate_core::random::Random;
use quorate_core::snap::{Chunk, OutgoingId, SnapshotTask};
use quorate_core::types::{NodeId, Ticks};

use crate::faults::{PARTS, Part, Stalls, Wire, one_in};
use crate::raft::checker::{
    Checker, check_electable, check_rejects_own_log, check_retention, check_retransmissions,
    describe_nodes, receive_and_check, tick_and_check,
};
use crate::raft::node::{Disk, Node, Work};

const PHASES: u64 = 24;
const MAX_PHASE_STEPS: u64 = 400;
/// The time in which a cluster without faults must converge.
const SETTLE_TICKS: u64 = 500;

struct Cluster {
    random: Random,
    config: Config,
    /// The share of steps that are ticks.
    tick_percent: u64,
    snapshot_chunks: u64,
    /// All nodes receive the log, and at least three of them are voters.
    all: Vec<NodeId>,
    nodes: Vec<Node>,
    wire: Wire,
    stalls: Stalls,
    checker: Checker,
    installed: usize,
}

/// Runs one seed. Returns the number of committed entries, of terms, and of installed snapshots.
pub fn world(seed: u64) -> [u64; 3] {
    let mut cluster = Cluster::new(seed);
    for _ in 0..PHASES {
        cluster.disturb();
        (0..cluster.random.below(MAX_PHASE_STEPS)).for_each(|_| cluster.step());
    }
    let corrupt = cluster.nodes.iter().position(|node| !node.disk.is_intact());
    let down = corrupt.unwrap_or_else(|| cluster.pick_node());
    cluster.settle(Some(down));
    cluster.settle(None);
    cluster.lose_store_while_idle();
    [
        cluster.checker.committed() as u64,
        cluster.nodes[0].raft.node().current_term().0,
        cluster.installed as u64,
    ]
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let mut pick = |all: &[u64]| all[random.below(all.len() as u64) as usize];
        let mut config = Config::new(NodeId(1), seed);
        config.incarnation = 0;
        config.heartbeat_interval = Ticks(2);
        config.election_timeout = Ticks(6);
        config.retire_removed_nodes = false;
        config.strict = true;
        config.limits.compaction_batch = pick(&[1, 4]);
        config.limits.trailing_entries = pick(&[0, 2, 1000]);
        config.limits.max_inflight_bytes = pick(&[1, 4, 1000]) as usize;
        config.limits.catch_up_bytes = pick(&[1, 1000]) as usize;
        config.limits.max_applying_entries = pick(&[2, 1000]);
        config.limits.max_unapplied_bytes = pick(&[0, 2, 1000]);
        config.limits.max_inflight_appends = pick(&[1, 3, 100]) as usize;
        config.limits.max_inflight_chunks = pick(&[1, 3]) as usize;
        config.limits.max_chunk_timeouts = pick(&[2, 5]);
        config.limits.cached_entries = pick(&[0, 1000]);
        let (tick_percent, snapshot_chunks, count) =
            (pick(&[5, 10, 20]), pick(&[1, 1, 3]), pick(&[3, 3, 4, 5]));
        let checker = Checker::new(Configuration::of((1..=pick(&[3, count])).map(NodeId)));
        let (all, (nodes, wire, stalls)) = ((1..=count).map(NodeId).collect(), Default::default());
        let mut cluster = Self {
            random,
            config,
            tick_percent,
            snapshot_chunks,
            all,
            nodes,
            wire,
            stalls,
            checker,
            installed: 0,
        };
        for at in 0..cluster.all.len() {
            let node = cluster.start(at, Disk::bootstrapped());
            cluster.nodes.push(node);
        }
        cluster
    }

    fn start(&mut self, at: usize, disk: Disk) -> Node {
        self.config.incarnation += 1;
        let mut config = self.config;
        config.id = self.all[at];
        config.seed = self.random.below(u64::MAX);
        narrate!(
            "n{} starts: {} log={}..{} stored={}",
            config.id,
            disk.log.hard,
            disk.log.base,
            disk.log.last(),
            disk.stored
        );
        Node::start(config, &self.all, disk, &self.checker)
    }

    fn one_in(&mut self, count: u64) -> bool {
        one_in(&mut self.random, count)
    }

    /// Picks a random node, biased toward the leader.
    fn pick_node(&mut self) -> usize {
        let at = self.random.below(2 * self.nodes.len() as u64) as usize;
        let leader = self.nodes.iter().position(|node| node.raft.node().is_leader());
        leader.filter(|_| at > self.nodes.len()).unwrap_or(at % self.nodes.len())
    }

    /// Starts a phase with new faults. About half of the previous faults persist.
    fn disturb(&mut self) {
        self.stalls.disturb(&mut self.random, self.nodes.len());
        let one = self.pick_node();
        self.wire.disturb(&mut self.random, self.all[one], self.nodes.len());
        narrate!("new phase; stalled: [{}]; partitioned: [{}]", self.stalls, self.wire);
        if self.one_in(3) {
            self.crash();
        }
        // Sometimes a node must not be asked for a recovery snapshot.
        let (other, may) = (self.all[one], !self.one_in(3));
        self.nodes.iter_mut().for_each(|node| node.raft.allow_recovery_source(other, may));
    }

    /// Restarts a node. At most one node at a time may have lost entries or its store.
    fn crash(&mut self) {
        let at = self.random.below(self.nodes.len() as u64) as usize;
        let replaced = self.nodes.iter().position(|node| node.disk.former_log().is_some());
        let at = replaced.filter(|_| self.one_in(2)).unwrap_or(at);
        narrate!("n{} crashes", at + 1);
        let mut disk = self.nodes[at].disk.clone();
        let all_intact = self.nodes.iter().all(|node| node.disk.is_intact());
        match self.random.below(4) {
            0 if all_intact && disk.former_log().is_some() && !self.one_in(3) => {
                disk.lose_replacement();
            }
            0 if all_intact => disk.lose_entries(1 + self.random.below(6)),
            1 if all_intact => disk.lose_store(),
            _ => {}
        }
        self.nodes[at] = self.start(at, disk);
        check_rejects_own_log(&self.nodes[at], self.all[(at + 1) % self.all.len()]);
    }

    /// Processes one random input. The flush is sometimes skipped, so that inputs are batched.
    fn step(&mut self) {
        let mut at = self.random.below(self.nodes.len() as u64) as usize;
        let limit = 1 + self.random.below(3) as usize;
        match self.random.below(100) {
            roll if roll < self.tick_percent => self.run_part(at, Part::Clock, limit),
            0..55 => at = self.deliver().unwrap_or(at),
            55..72 => self.run_part(at, Part::Log, limit),
            72..80 => self.run_part(at, Part::Store, limit),
            80..85 => self.run_part(at, Part::Storage, limit),
            85..92 => self.run_part(at, Part::Snapshots, limit),
            92..96 => {
                at = self.pick_node();
                self.propose(at);
            }
            96..98 => self.read(at),
            98 => self.reconfigure(at),
            _ => {
                let (raft, target) =
                    (&mut self.nodes[at].raft, self.all[(at + limit) % self.all.len()]);
                if raft.node().membership().counts(target) {
                    narrate!("n{}: request a leadership transfer to n{target}", at + 1);
                    raft.transfer_leadership(target);
                }
            }
        }
        if !self.one_in(5) {
            self.flush(at);
        }
        match self.random.below(400) {
            0..20 => check_electable(&self.nodes),
            20 => self.send_needless_snapshot(at),
            _ => {}
        }
    }

    fn run_part(&mut self, at: usize, part: Part, limit: usize) {
        let node = &mut self.nodes[at];
        match part {
            _ if self.stalls.has(at, part) => {}
            Part::Clock => {
                narrate!("n{} tick", at + 1);
                tick_and_check(node, self.config.election_timeout);
            }
            Part::Log => node.sync(limit),
            Part::Store => node.apply(limit),
            Part::Storage => node.store(),
            Part::Snapshots => {
                (0..limit)
                    .for_each(|_| node.run_snapshot_task(self.snapshot_chunks, &self.checker));
            }
        }
    }

    /// Delivers the next or a delayed message, unless it is lost. Returns the recipient.
    fn deliver(&mut self) -> Option<usize> {
        self.wire.next(&mut self.random).map(|envelope| self.receive(envelope))
    }

    fn receive(&mut self, envelope: Envelope) -> usize {
        let at = envelope.to.0 as usize - 1;
        narrate!("deliver {envelope}");
        receive_and_check(&mut self.nodes[at], envelope, self.config.limits.max_unapplied_bytes);
        at
    }

    /// Sends a snapshot to a node that does not need it, as a leader may after a delayed rejection
    /// (§7).
    fn send_needless_snapshot(&mut self, at: usize) {
        let to = &self.nodes[at];
        let others = self.nodes.iter().filter(|it| it.raft.node().id() != to.raft.node().id());
        let others = others.filter(|it| self.checker.has_seen_lead(&it.raft));
        for leader in others.filter(|it| it.applied.index.0 > 0 && to.disk.log.covers(it.applied)) {
            let (snapshot, bytes) = (leader.applied, Bytes::from_static(b"s"));
            let chunk = Chunk { snapshot, offset: 0, bytes, last: true, total: 1 };
            let message = Message::InstallSnapshot { id: OutgoingId(0), chunk };
            let (from, to, term) =
                (leader.raft.node().id(), to.raft.node().id(), leader.raft.node().current_term());
            self.wire.queue.push_back(Envelope { from, to, term, message });
        }
    }

    /// Proposes a command, occasionally preceded by one that exceeds every batch limit.
    fn propose(&mut self, at: usize) {
        static HUGE: LazyLock<Bytes> = LazyLock::new(|| vec![0; 16 << 20].into());
        narrate!("n{}: propose a command", at + 1);
        if self.one_in(50) {
            _ = self.nodes[at].raft.propose(HUGE.clone());
        }
        _ = self.nodes[at].raft.propose(Bytes::from_static(b"c"));
    }

    fn read(&mut self, at: usize) {
        narrate!("n{}: request a read index", at + 1);
        self.nodes[at].raft.read_index(ReadId { session: 0, sequence: self.checker.read() });
    }

    /// Lets a leader enter or leave a joint configuration, following the rules of
    /// `member/membership.rs`.
    fn reconfigure(&mut self, at: usize) {
        let mut voters = self.all.clone();
        voters.retain(|_| !self.one_in(4));
        let raft = &mut self.nodes[at].raft;
        let current = raft.node().membership().clone();
        let next = match current.is_joint() {
            true => Configuration::of(current.voters),
            false => {
                Configuration { voters: voters.into_iter().collect(), outgoing: current.voters }
            }
        };
        let is_valid = next.voters.len() >= 3 && next.voters != next.outgoing;
        if is_valid && next.counts(raft.node().id()) && raft.node().can_change_membership() {
            narrate!("n{}: propose the configuration {next}", at + 1);
            let action = Some(Action::Voters(Voters::from(&next)));
            _ = raft.propose(Command { action, ..Command::default() }.encode_to_vec().into());
        }
    }

    fn flush(&mut self, at: usize) {
        let (node, checker) = (&mut self.nodes[at], &mut self.checker);
        let out = node.raft.flush();
        narrate_state!(at, "  {node}");
        for output in &out {
            if let Output::Persist(write) = output {
                node.written.apply(write);
            }
        }
        checker.observe(node);
        check_retention(node, &self.config, self.snapshot_chunks);
        check_retransmissions(node, &out, self.config.election_timeout);
        for output in out {
            match output {
                Output::Persist(write) => {
                    checker.check_voters(node);
                    node.writes.push_back(write);
                }
                Output::Send(envelope) => {
                    narrate!("  send {envelope}");
                    checker.sent(node, &envelope);
                    self.wire.queue.push_back(envelope);
                }
                Output::Apply(entries) => {
                    for id in entries.iter().map(|entry| entry.id()) {
                        checker.check_committed(id);
                        expect_eq!(
                            id.index,
                            node.queued.index.next(),
                            "entries are applied in order"
                        );
                        assert!(node.disk.log.covers(id), "{id} is applied before it is durable");
                        node.queued = id;
                        node.work.push_back(Work::Apply(id));
                    }
                }
                Output::Snapshot(SnapshotTask::Install(snapshot)) => {
                    checker.check_committed(snapshot);
                    expect_eq!(
                        node.disk.log.base,
                        snapshot,
                        "the log is reset before the snapshot is installed"
                    );
                    node.queued = snapshot;
                    node.work.push_back(Work::Install(snapshot));
                    self.installed += 1;
                }
                Output::Snapshot(task) => node.snapshot_tasks.push_back(task),
            }
        }
        for (id, index) in node.raft.confirmed_reads() {
            checker.check_read(id.sequence, index);
        }
    }

    /// Checks that a follower recovers a lost store in an idle cluster, even if its log starts
    /// where the leader's ends.
    fn lose_store_while_idle(&mut self) {
        let has_no_entries =
            |node: &Node| !node.raft.node().is_leader() && node.disk.log.entries.is_empty();
        let Some(at) = self.nodes.iter().position(has_no_entries) else { return };
        let mut disk = self.nodes[at].disk.clone();
        disk.lose_store();
        self.nodes[at] = self.start(at, disk);
        self.settle(None);
    }

    /// Runs without faults or new requests until all nodes except `down` converge.
    fn settle(&mut self, down: Option<usize>) {
        self.stalls = Stalls::default();
        for node in &mut self.nodes {
            self.all.iter().for_each(|other| node.raft.allow_recovery_source(*other, true));
        }
        let up: Vec<usize> = (0..self.nodes.len()).filter(|at| Some(*at) != down).collect();
        let down = down.map(|at| self.all[at]);
        narrate!("faults stop{}", down.map_or(String::new(), |id| format!(", but n{id} is down")));
        for _ in 0..SETTLE_TICKS {
            for part in PARTS.into_iter().chain(PARTS.into_iter().skip(1).cycle().take(8)) {
                for at in up.iter().copied() {
                    self.run_part(at, part, 100);
                    self.flush(at);
                }
                let wire = std::mem::take(&mut self.wire.queue).into_iter();
                wire.filter(|it| Some(it.to) != down).for_each(|it| _ = self.receive(it));
            }
            let nodes = || up.iter().map(|at| &self.nodes[*at]);
            let leader = nodes()
                .find(|node| node.raft.node().is_leader())
                .map(|it| View::of(it.raft.node()));
            let is_settled = |node: &Node| {
                leader.is_some_and(|it| {
                    it.term == node.raft.node().current_term() && it.last == node.disk.stored
                }) && node.is_idle()
            };
            if nodes().all(is_settled) {
                return;
            }
        }
        panic!("the nodes do not converge without {down:?}: {}", describe_nodes(&self.nodes));
    }
}
