//! The schedule of one seed: clients, an operator and faults.

use std::collections::BTreeMap;

use quorate_raft::{LogId, Membership, NodeId, Quorum};

use crate::failure::call_user;
use crate::faults::Stalls;
use crate::machine::Model;
use crate::server::Server;
use crate::world::{ELECTION_TIMEOUT, NODES, World};
use crate::{Generator, Testable};

const TICKS_WITH_FAULTS: u64 = 100 * ELECTION_TIMEOUT;

pub(crate) struct Cluster<'a, S: Testable> {
    pub world: World,
    /// The nodes that are running.
    pub servers: BTreeMap<NodeId, Server<'a, S>>,
    model: &'a Model<'a, S>,
    command: &'a Generator<'a>,
}

impl<'a, S: Testable> Cluster<'a, S> {
    pub(crate) fn new(world: World, model: &'a Model<'a, S>, command: &'a Generator<'a>) -> Self {
        narrate!(world, "bootstrap {:?} with {:?}", world.checker.membership(), world.config);
        Self { world, servers: BTreeMap::new(), model, command }
    }

    pub(crate) fn run_with_faults(&mut self) {
        let fault_interval = [8, 20, 50][self.world.up_to(2)];
        for _ in 0..TICKS_WITH_FAULTS {
            for id in NODES {
                if self.world.one_in(ELECTION_TIMEOUT) {
                    self.start(id);
                }
                self.operate(id);
            }
            if self.world.one_in(fault_interval) {
                self.inject_fault();
            }
            self.tick();
        }
    }

    /// Starts a node unless it is running.
    pub(crate) fn start(&mut self, id: NodeId) {
        self.servers.entry(id).or_insert_with(|| Server::start(id, self.model, &mut self.world));
    }

    /// Returns the leader with the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let nodes = self.servers.values().map(|server| server.raft.node());
        let leader = nodes.filter(|node| node.is_leader()).max_by_key(|node| node.current_term());
        leader.map(|node| node.id())
    }

    pub(crate) fn tick(&mut self) {
        let world = &mut self.world;
        world.now += 1;
        for _ in 0..world.wire.queue.len() {
            let envelope = if world.has_faults {
                world.wire.next(&mut world.random)
            } else {
                world.wire.queue.pop_front()
            };
            let Some(envelope) = envelope else { continue };
            let (from, to, term) = (envelope.from, envelope.to, envelope.term);
            let Some(server) = self.servers.get_mut(&to) else { continue };
            narrate!(world, "{from} -> {to} in term {term}: {:?}", envelope.message);
            server.raft.step(envelope);
            if world.one_in(2) {
                server.flush(world);
            }
        }
        self.servers.values_mut().for_each(|server| server.tick(world));
    }

    pub(crate) fn propose(&mut self, id: NodeId) -> Option<LogId> {
        let raft = &mut self.servers.get_mut(&id)?.raft;
        let command = call_user("the command generator", || (self.command)(&mut self.world.random));
        let entry = raft.propose(command.clone().into()).ok()?;
        narrate!(self.world, "node {id} proposes {entry}: \"{}\"", command.escape_ascii());
        self.world.checker.record_proposal(entry, command);
        Some(entry)
    }

    /// Sometimes makes a call on a node, whatever its role.
    fn operate(&mut self, id: NodeId) {
        let Some(Server { raft, .. }) = self.servers.get_mut(&id) else { return };
        let world = &mut self.world;
        match world.random.below(1000) {
            0..250 => _ = self.propose(id),
            250..330 => raft.read_index(world.checker.start_read()),
            330..350 => {
                let target =
                    Membership::new(world.some_nodes(60)).with_learners(world.some_nodes(40));
                if let Ok(entry) = raft.change_membership(target.clone()) {
                    narrate!(world, "node {id} starts a change to {target:?} at {entry}");
                }
            }
            350..380 => {
                let current = raft.node().membership();
                let step = if current.is_joint() || !world.one_in(5) {
                    Membership::new(current.incoming().clone())
                } else {
                    Membership::joint(current.voters(), world.some_nodes(60))
                };
                if let Ok(entry) = raft.propose_membership(step.clone()) {
                    narrate!(world, "node {id} proposes {step:?} at {entry}");
                }
            }
            380..385 => raft.transfer_leadership(world.any_node()),
            385..387 => raft.set_members(world.some_nodes(30).into_iter().collect()),
            387..392 => raft.report_unreachable(world.any_node()),
            392..397 => raft.report_down(world.any_node()),
            397..402 => raft.retry_snapshot(world.any_node()),
            402..440 => raft.pause_appends(world.one_in(30)),
            440 => _ = raft.campaign(),
            _ => {}
        }
    }

    fn inject_fault(&mut self) {
        let leader = self.leader().filter(|_| self.world.one_in(2));
        let world = &mut self.world;
        let victim = leader.unwrap_or_else(|| world.any_node());
        match world.random.below(20) {
            0 => return NODES.into_iter().for_each(|id| self.crash(id)),
            1..6 => return self.crash(victim),
            6..10 => world.wire.disturb(&mut world.random, victim, NODES.len()),
            10..12 => {
                let (one, other) = (world.some_nodes(50), world.some_nodes(80));
                for to in other.into_iter().filter(|id| !one.contains(id)) {
                    one.iter().for_each(|from| world.wire.partition(*from, to));
                }
            }
            12..15 => world.stalls.disturb(&mut world.random, NODES.len()),
            _ => {
                world.wire.heal();
                world.stalls = Stalls::default();
            }
        }
        narrate!(world, "partitioned: [{}]; stalled: [{}]", world.wire, world.stalls);
    }

    fn crash(&mut self, id: NodeId) {
        let Some(server) = self.servers.remove(&id) else { return };
        server.crash(&mut self.world);
        if self.world.one_in(2) {
            self.servers.values_mut().for_each(|server| server.raft.report_down(id));
        }
    }
}
