//! Members whose disks and network work at once. It is the setting of worlds that test what a
//! member does beside Raft.

use std::collections::VecDeque;

use quorate_core::api::wire::command::Action;
use quorate_core::member::{Config, Consensus, Input, Member};
use quorate_core::raft::{Entry, Envelope, InitialState};
use quorate_core::request::{Request, RequestOutcome};
use quorate_core::store::Store;
use quorate_core::types::{ClusterId, NodeId, RequestId, Term, Ticks};
use quorate_core::wal::{Wal, Write};

use crate::narration::brief;
use crate::single_member::{bootstrap_member, propose};
use crate::store::harness::put;

pub(crate) const SECOND_BOOT: u64 = 2;

pub struct Process {
    pub consensus: Consensus,
    pub store: Store,
    /// Every entry that it has applied.
    pub applied: Vec<Entry>,
    pub responses: Vec<(RequestId, RequestOutcome)>,
    /// The work that waits for its disk, while that hangs.
    pub held_writes: Option<Vec<Write>>,
    pub held_entries: Option<Vec<Entry>>,
    wal: Wal,
}

/// Member 1, at position 0, is the leader.
pub struct PromptCluster {
    pub members: Vec<Process>,
    /// The messages that the network drops.
    pub loses: fn(&Envelope) -> bool,
    requests: u64,
}

impl Process {
    /// Handles an input and all that follows from it. Returns the messages to its peers.
    pub(crate) fn handle(&mut self, input: Input) -> Vec<Envelope> {
        let (mut inputs, mut sent) = (vec![input], Vec::new());
        while !inputs.is_empty() {
            let round = self.consensus.drain(inputs.drain(..));
            sent.extend(round.sends);
            self.responses.extend(round.answers);
            if let Some(held) = &mut self.held_writes {
                held.extend(round.writes);
            } else if !round.writes.is_empty() {
                let unsynced = self.wal.plan(&round.writes, &mut Vec::new());
                inputs.push(Input::Persisted(unsynced.synced()));
            }
            if let Some(held) = &mut self.held_entries {
                held.extend(round.apply);
            } else if !round.apply.is_empty() {
                let effects = self.store.apply(&round.apply);
                self.applied.extend(round.apply);
                self.responses.extend(effects.answers);
                inputs.push(Input::Applied { id: self.store.applied(), facts: effects.facts });
            }
        }
        sent
    }

    /// Replaces the process with one that has recovered the same entries, and this `term`.
    pub(crate) fn restart(&mut self, term: Term) {
        let id = self.consensus.raft_node().id();
        let mut state = InitialState::new(self.store.configuration().clone());
        state.hard_state.term = term;
        state.entries.clone_from(&self.applied);
        state.applied = self.store.applied();
        let member = Member::new(Config::new(ClusterId(1), id, SECOND_BOOT, id.0), state);
        self.consensus = Consensus::new(member.unwrap());
        // The WAL would not accept the numbers of another process's writes.
        self.held_writes = Some(Vec::new());
        self.handle(Input::Applied { id: self.store.applied(), facts: self.store.facts() });
    }

    /// Completes the held WAL writes. Returns the messages that this releases.
    pub(crate) fn resume_writes(&mut self) -> Vec<Envelope> {
        let writes = self.held_writes.take().expect("the WAL hangs");
        let unsynced = self.wal.plan(&writes, &mut Vec::new());
        self.handle(Input::Persisted(unsynced.synced()))
    }
}

impl PromptCluster {
    pub fn new(voters: u64) -> Self {
        let start = |id| {
            let (member, wal, store) = bootstrap_member(NodeId(id), voters);
            let consensus = Consensus::new(member);
            Process {
                consensus,
                store,
                applied: Vec::new(),
                responses: Vec::new(),
                held_writes: None,
                held_entries: None,
                wal,
            }
        };
        let mut cluster =
            Self { members: (1..=voters).map(start).collect(), loses: |_| false, requests: 0 };
        narrate!("n1 is elected by {voters} voters");
        cluster.members[0].consensus.campaign();
        cluster.pass(Ticks(1));
        assert!(cluster.members[0].consensus.raft_node().is_leader(), "n1 is not elected");
        cluster
    }

    pub(crate) fn pass(&mut self, ticks: Ticks) {
        for member in 0..self.members.len() {
            self.handle(member, Input::Tick(ticks));
        }
    }

    /// Makes a request at a member. Returns its result, unless it has to wait.
    pub fn request(
        &mut self,
        member: usize,
        request: impl FnOnce(RequestId) -> Request,
    ) -> Option<RequestOutcome> {
        self.requests += 1;
        let id = RequestId { member: NodeId(member as u64 + 1), boot: 1, n: self.requests };
        let input = Input::Request(id, request(id));
        narrate!("n{} receives {input}", member + 1);
        self.handle(member, input);
        let mut responses = self.members[member].responses.drain(..);
        let result = responses.find(|(other, _)| *other == id).map(|(_, outcome)| outcome);
        narrate!("  -> {}", brief(&result));
        result
    }

    pub(crate) fn put(&mut self, member: usize) -> Option<RequestOutcome> {
        self.request(member, |id| propose(id, Action::Put(put("key", "value"))).unwrap())
    }

    fn handle(&mut self, member: usize, input: Input) {
        let mut network = VecDeque::from(self.members[member].handle(input));
        while let Some(envelope) = network.pop_front() {
            if (self.loses)(&envelope) {
                continue;
            }
            let recipient = &mut self.members[envelope.to.0 as usize - 1];
            network.extend(recipient.handle(Input::Receive(envelope)));
        }
    }
}
