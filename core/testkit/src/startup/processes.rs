//! Connections, dials and probes between a member and the processes that claim one peer's ID, and
//! the reference model of which of those processes must wait.

use std::collections::BTreeMap;

use quorate_core::link::ConnectionId;
use quorate_core::random::Random;
use quorate_core::startup::{Deferral, Introduction, PeerProcesses, Start};
use quorate_core::types::{NodeId, Ticks};

use crate::store::harness::pick;

const TIMEOUT_TICKS: u64 = 300;
/// The maximum time counted for one tick, in case this member was paused.
const MAX_TICK: u64 = 100;
const MAX_DEFERRED: usize = 8;

/// What a member has observed of one peer.
#[derive(Default)]
pub(crate) struct Observations {
    connections: BTreeMap<ConnectionId, Start>,
    /// The last process that responded at a peer URL, and the failed dials since then.
    responder: Option<Start>,
    failed_dials: usize,
    is_absent: bool,
    silence: u64,
    stamp: u64,
    /// The deferred processes, by token.
    deferred: BTreeMap<u64, Deferred>,
}

#[derive(Clone, Copy, Default)]
struct Deferred {
    /// The stamp of the first probe after it appeared.
    probe: Option<u64>,
    /// Whether its rival has responded since.
    is_duplicate: bool,
}

impl Observations {
    /// Reports a random event of `process` to `real`, and checks the result.
    pub(crate) fn step(
        &mut self,
        real: &mut PeerProcesses,
        peer: NodeId,
        process: Start,
        random: &mut Random,
    ) {
        let id = *pick(random, &[ConnectionId::Dialled(1), ConnectionId::Accepted(1)]);
        match random.below(9) {
            0 => {
                narrate!("{id:?} opens to process {:x} of member {peer}", process.token);
                self.connections.insert(id, process);
                self.silence = 0;
                let replaced = self.connections.extract_if(.., |_, it| *it != process);
                let replaced: Vec<_> = replaced.map(|(id, _)| id).collect();
                expect_eq!(real.on_open(peer, id, process), replaced, "the connections to close");
            }
            1 => {
                narrate!("{id:?} to member {peer} closes");
                real.on_close(peer, id);
                self.connections.remove(&id);
            }
            2 => {
                narrate!("member {peer} sends bytes on {id:?}");
                real.on_received(peer, id);
                if self.connections.contains_key(&id) {
                    self.silence = 0;
                }
            }
            3 => {
                narrate!("process {:x} responds at a URL of member {peer}", process.token);
                real.on_dial_response(peer, process);
                (self.responder, self.failed_dials, self.is_absent) = (Some(process), 0, false);
                if !self.is_connected_to_rival(process) {
                    self.silence = 0;
                    self.deferred.values_mut().for_each(|it| it.is_duplicate = true);
                }
            }
            4 => {
                let urls = 1 + peer.0 as usize % 3;
                narrate!("a dial fails at one of the {urls} URLs of member {peer}");
                real.on_dial_failure(peer, urls);
                self.failed_dials += 1;
                self.is_absent = self.failed_dials >= urls;
            }
            5 => self.probe(real, peer),
            6 => self.echo(real, peer, self.stamp.saturating_sub(random.below(2))),
            _ => (0..=random.below(3)).for_each(|_| {
                let ticks = *pick(random, &[1, 99, 100, 500]);
                narrate!("{ticks} ticks pass for member {peer}");
                real.tick(peer, Ticks(ticks));
                self.silence += ticks.min(MAX_TICK);
            }),
        }
        expect_eq!(real.connected(peer), self.connected(), "the connected process of {peer}");
    }

    pub(crate) fn connected(&self) -> Option<Start> {
        self.connections.values().next().copied().filter(|_| self.silence < TIMEOUT_TICKS)
    }

    /// A process other than the `recorded` one waits while a rival may be running.
    pub(crate) fn screen(
        &mut self,
        from: &Introduction,
        recorded: Option<Start>,
    ) -> Result<(), Deferral> {
        let deferred = self.deferred.remove(&from.start.token).unwrap_or_default();
        let directory = recorded.unwrap_or(from.start).directory;
        let is_rival = |it: Start| it != from.start && it.directory == directory;
        let has_rival = self.is_connected_to_rival(from.start)
            || (!self.is_absent && self.responder.is_none_or(is_rival));
        let is_first = recorded.is_none() && !from.joined;
        if is_first || recorded == Some(from.start) || !has_rival || self.silence >= TIMEOUT_TICKS {
            return Ok(());
        }
        if self.deferred.len() == MAX_DEFERRED {
            self.deferred.pop_first();
        }
        self.deferred.insert(from.start.token, deferred);
        Err(if deferred.is_duplicate { Deferral::Duplicate } else { Deferral::Probing })
    }

    pub(crate) fn probe(&mut self, real: &mut PeerProcesses, peer: NodeId) {
        self.stamp += 1;
        narrate!("probe {} may be sent to member {peer}", self.stamp);
        let mut probed = Vec::new();
        for it in self.deferred.values_mut().filter(|it| !it.is_duplicate && it.probe.is_none()) {
            it.probe = Some(self.stamp);
            probed = self.connections.keys().copied().collect();
        }
        expect_eq!(real.take_probes(peer, self.stamp), probed, "the connections to probe");
    }

    pub(crate) fn echo(&mut self, real: &mut PeerProcesses, peer: NodeId, stamp: u64) {
        narrate!("member {peer} responds to probe {stamp}");
        let mut reveals = false;
        for it in self.deferred.values_mut().filter(|it| !it.is_duplicate) {
            it.is_duplicate = it.probe.is_some_and(|probe| probe <= stamp);
            reveals |= it.is_duplicate;
        }
        expect_eq!(real.on_probe_response(peer, stamp), reveals, "whether it reveals a duplicate");
    }

    fn is_connected_to_rival(&self, process: Start) -> bool {
        self.connections.values().any(|it| *it != process)
    }
}
