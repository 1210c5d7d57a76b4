//! One member with its store, an in-memory disk, and queues in place of threads.
//!
//! ```text
//!   Member --> writes --sync--> disk --receipt--> Member
//!          --> work   --apply--> Store --responses--> checker, --facts--> Member
//! ```
//! Snapshots and the backend are modeled as log positions, from which the checker rebuilds the
//! store.

use std::collections::VecDeque;
use std::fmt;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::wire::Command;
use quorate_core::member::{Config, Input, Member, Output, View};
use quorate_core::raft::{self, Custom, Entry, Envelope, InitialState, Message, RoleKind};
use quorate_core::request::{Request, RequestOutcome, requester_of};
use quorate_core::snap::{Chunk, ChunkOutcome, SnapshotTask};
use quorate_core::store::Store;
use quorate_core::types::{HardState, LeaseLife, LogId, NodeId, RequestId, Term, Ticks};
use quorate_core::wal::Write;

use crate::faults::Wire;
use crate::narration::brief;
use crate::requests::checker::Checker;
use crate::requests::contact::Contact;
use crate::requests::put;
use crate::wal::model::{Model, receipt};

/// The state that survives a restart.
#[derive(Clone)]
pub(crate) struct Disk {
    log: Model,
    /// The last entry persisted in the backend.
    stored: LogId,
}

/// A task for the store.
enum Work {
    Apply(Entry),
    Install(LogId),
}

/// A process, and its disk.
pub(crate) struct Node {
    pub member: Member,
    pub disk: Disk,
    /// Whether the process has exited after its removal.
    pub has_exited: bool,
    last_request: RequestId,
    last_tick: Ticks,
    /// The term that it leads, and the number of its last request before that term.
    led: Option<(Term, u64)>,
    election: Ticks,
    lease_checkpoint: Ticks,
    contact: Contact,
    store: Store,
    writes: VecDeque<Write>,
    work: VecDeque<Work>,
    snapshot_tasks: Vec<SnapshotTask>,
    /// The snapshot that will replace the backend.
    pending_install: Option<LogId>,
}

impl Disk {
    /// Returns the disk of an initial member.
    pub(crate) fn bootstrapped(checker: &Checker) -> Self {
        let log = Model { entries: vec![checker.bootstrap_entry()], ..Model::bootstrapped() };
        Self { log, stored: LogId::default() }
    }

    /// Returns the disk of a spare machine.
    pub(crate) fn empty() -> Self {
        let log =
            Model { hard: HardState::default(), entries: Vec::new(), ..Model::bootstrapped() };
        Self { log, stored: LogId::default() }
    }
}

impl Node {
    /// Starts the member, and submits the request that completes when it has caught up.
    pub(crate) fn start(config: Config, mut disk: Disk, checker: &mut Checker) -> Self {
        let Model { hard, base, entries } = disk.log.clone();
        if disk.stored.index < base.index {
            disk.stored = base;
        }
        let (applied, store) = (disk.stored, checker.store_at(disk.stored));
        let mut state = InitialState::new(store.configuration().clone());
        state.hard_state = hard;
        state.base = base;
        state.entries = entries;
        state.applied = applied;
        let mut member = Member::new(config, state).expect("the disk is consistent");
        member.handle(Input::Applied { id: applied, facts: store.facts() });
        checker.restarted(config.raft.id);
        let last_request =
            RequestId { member: config.raft.id, boot: config.raft.incarnation, n: 0 };
        let (has_exited, contact, writes, work, snapshot_tasks, pending_install) =
            Default::default();
        let mut node = Self {
            member,
            disk,
            has_exited,
            last_request,
            last_tick: checker.now,
            led: None,
            election: config.raft.election_timeout,
            lease_checkpoint: config.lease_checkpoint_interval,
            contact,
            store,
            writes,
            work,
            snapshot_tasks,
            pending_install,
        };
        let id = node.next_id();
        node.submit(id, Request::CatchUp, checker);
        node
    }

    pub(crate) fn next_id(&mut self) -> RequestId {
        self.last_request.n += 1;
        self.last_request
    }

    pub(crate) fn submit(&mut self, id: RequestId, request: Request, checker: &mut Checker) {
        if let Request::Propose(command) = &request {
            narrate!(
                "request {id}: {}",
                brief(&Command::decode(&command[..]).unwrap().action.unwrap())
            );
        } else {
            narrate!("request {id}: {request:?}");
        }
        checker.on_request(id, &request, self.leads());
        self.member.handle(Input::Request(id, request));
    }

    pub(crate) fn receive(&mut self, envelope: Envelope) {
        self.contact.received(&envelope);
        self.member.handle(Input::Receive(envelope));
    }

    /// Returns whether its own store has applied its removal.
    pub(crate) fn knows_its_removal(&self) -> bool {
        self.store.has_removed(self.last_request.member)
    }

    /// Returns its ID if it considers itself the leader.
    pub(crate) fn leads(&self) -> Option<NodeId> {
        (self.member.view().role == RoleKind::Leader).then_some(self.last_request.member)
    }

    /// Delivers the elapsed time after all other inputs, as the server does, and handles the
    /// outputs.
    pub(crate) fn flush(&mut self, wire: &mut Wire, checker: &mut Checker) {
        let before = std::mem::replace(&mut self.last_tick, checker.now);
        if before < checker.now {
            narrate!("n{} advances to tick {}", self.last_request.member, checker.now.0);
            self.member.handle(Input::Tick(Ticks(checker.now.0 - before.0)));
        }
        let mut out = Vec::new();
        self.member.flush(&mut out);
        narrate_state!(self.last_request.member.0 as usize, "  {self}");
        let (applied, term) = (self.store.applied().index, self.member.view().term);
        let since = self.led.filter(|(led, _)| *led == term).unwrap_or((term, self.last_request.n));
        self.led = self.leads().map(|_| since);
        for output in out {
            match output {
                Output::Raft(output) => self.handle_raft_output(output, wire, checker),
                Output::Readable(id) => checker.on_response(id, &RequestOutcome::Readable, applied),
                Output::Lease(id, life) => {
                    if self.led.is_some_and(|(_, before)| id.n > before) {
                        self.check_decision(id, life, checker);
                    }
                    checker.on_response(id, &RequestOutcome::Lease(life), applied);
                }
                Output::Reply(id, error) => {
                    checker.on_response(id, &RequestOutcome::Failed(error), applied);
                }
                Output::Moved(id) => checker.on_leader_moved(id, self.member.view().leader),
            }
        }
        self.contact.flushed(before);
        self.check_no_stale_requests();
    }

    /// Checks that timed-out requests are dropped immediately, not only once there is a leader
    /// again.
    fn check_no_stale_requests(&self) {
        let is_of_request = |(kind, _): &(&str, usize)| matches!(*kind, "reads" | "proposals");
        let kept: usize =
            self.member.in_flight().filter(is_of_request).map(|(_, count)| count).sum();
        assert!(kept <= self.member.view().pending, "{self} keeps more than its requests");
    }

    /// Checks a leader's response to a lease request received during its term.
    fn check_decision(&self, id: RequestId, life: Option<LeaseLife>, checker: &mut Checker) {
        let voters = self.member.configuration();
        let voters_unchanged = checker.counts.changes == 0 && !voters.is_joint();
        if checker.decided_now(id) && life.is_some() && voters_unchanged {
            let since = Ticks(checker.now.0.saturating_sub(self.election.0));
            self.contact.check_renewal((id.member, self.member.view().term), voters, since);
        }
    }

    fn handle_raft_output(&mut self, output: raft::Output, wire: &mut Wire, checker: &mut Checker) {
        match output {
            raft::Output::Persist(write) => {
                if let Some(leader) = self.leads() {
                    for entry in write.entries.iter().filter(|it| it.term == write.hard_state.term)
                    {
                        let writer = (leader, self.store.members());
                        self.contact.check(entry, writer, self.lease_checkpoint, checker);
                    }
                }
                self.writes.push_back(write);
            }
            raft::Output::Send(envelope) => {
                self.contact.sent(&envelope, checker.now);
                wire.queue.extend(self.returned_to_former_process(&envelope));
                wire.queue.push_back(envelope);
            }
            raft::Output::Apply(entries) => {
                entries.iter().for_each(|entry| checker.committed(entry));
                self.work.extend(entries.into_iter().map(Work::Apply));
            }
            raft::Output::Snapshot(SnapshotTask::Install(snapshot)) => {
                self.work.push_back(Work::Install(snapshot));
            }
            raft::Output::Snapshot(task) => self.snapshot_tasks.push(task),
        }
    }

    /// Checks that a forwarded command belongs to the current boot. Sometimes fabricates a returned
    /// forward from another boot, with the same request number.
    fn returned_to_former_process(&self, envelope: &Envelope) -> Option<Envelope> {
        let Envelope { from, to, term, message: Message::Custom(Custom::Forward { command }) } =
            envelope
        else {
            return None;
        };
        let id = requester_of(command).unwrap();
        expect_eq!(id.boot, self.last_request.boot, "{id} is forwarded by another process");
        let former = Some(RequestId { boot: id.boot + 1, ..id }).filter(|id| id.n % 4 == 0)?;
        let Request::Propose(command) = super::command(former, put(0)) else {
            panic!("a put is proposed")
        };
        Some(Envelope {
            from: *to,
            to: *from,
            term: *term,
            message: Message::Custom(Custom::Returned { term: *term, command }),
        })
    }

    /// Persists the oldest writes, with a single receipt.
    pub(crate) fn sync(&mut self, limit: usize, checker: &mut Checker) {
        let writes = self.writes.drain(..limit.min(self.writes.len()));
        if let Some(last) = writes.inspect(|write| self.disk.log.apply(write)).last() {
            narrate!(
                "n{} persists its log up to {}",
                self.last_request.member,
                self.disk.log.last()
            );
            checker.written(self.last_request.member, self.disk.log.last().index);
            self.member.handle(Input::Persisted(receipt(last.number)));
        }
    }

    pub(crate) fn apply(&mut self, limit: usize, checker: &mut Checker) {
        for work in self.work.drain(..limit.min(self.work.len())) {
            let input = match work {
                Work::Apply(entry) => {
                    narrate!("n{} applies {}", self.last_request.member, entry.id());
                    let effects = self.store.apply(std::slice::from_ref(&entry));
                    let is_own = |id: &RequestId| RequestId { n: id.n, ..self.last_request } == *id;
                    for (id, response) in effects.answers.iter().filter(|(id, _)| is_own(id)) {
                        checker.on_response(*id, response, entry.index);
                    }
                    Input::Applied { id: entry.id(), facts: effects.facts }
                }
                Work::Install(snapshot) => {
                    narrate!("n{} installs the snapshot {snapshot}", self.last_request.member);
                    self.pending_install = Some(snapshot);
                    checker.installed(self.last_request.member);
                    quorate_core::member::install(&mut self.store, checker.store_at(snapshot)).1
                }
            };
            self.member.handle(input);
        }
    }

    /// Syncs the backend.
    pub(crate) fn store(&mut self) {
        let pending_install = self.pending_install.take();
        self.disk.stored = pending_install.unwrap_or(self.store.applied());
        self.member.handle(
            pending_install.map_or(Input::Stored(self.disk.stored.index), Input::Installed),
        );
    }

    /// Runs all snapshot tasks. Each snapshot has one chunk.
    pub(crate) fn run_snapshot_tasks(&mut self, checker: &Checker) {
        for task in self.snapshot_tasks.drain(..) {
            let input = match task {
                SnapshotTask::Read { id: outgoing, offset, .. } => {
                    let (snapshot, bytes) = (self.store.applied(), Bytes::from_static(b"s"));
                    let chunk = Chunk { snapshot, offset, bytes, last: true, total: 1 };
                    Input::ChunkRead { id: outgoing, chunk }
                }
                SnapshotTask::Write { id: incoming, chunk, .. } => {
                    let kept = ChunkOutcome::Complete(
                        checker.store_at(chunk.snapshot).configuration().clone(),
                    );
                    Input::ChunkWritten { id: incoming, outcome: kept }
                }
                SnapshotTask::Release { .. } | SnapshotTask::Delete(_) => continue,
                SnapshotTask::Install(_) => unreachable!("the store installs a snapshot"),
            };
            self.member.handle(input);
        }
    }

    /// Returns whether any queue has work. The apply queue is ignored unless `applies` is set.
    pub(crate) fn has_work(&self, applies: bool) -> bool {
        let is_idle = self.writes.is_empty()
            && self.snapshot_tasks.is_empty()
            && (self.work.is_empty() || !applies);
        !is_idle && !self.has_exited
    }

    /// Returns whether it has applied the leader's whole log, and has nothing in progress.
    pub(crate) fn is_settled_with(&self, leader: &Self) -> bool {
        let (own, leader) = (self.member.view(), leader.member.view());
        (own.term, own.leader, self.store.applied()) == (leader.term, leader.leader, leader.last)
            && self.member.in_flight().next().is_none()
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let View { role, term, applied, last, .. } = self.member.view();
        write!(
            f,
            "n{} {role} term={term} last={last} applied={applied}",
            self.last_request.member
        )?;
        self.member.in_flight().try_for_each(|(kind, count)| write!(f, ", {count} {kind}"))
    }
}
