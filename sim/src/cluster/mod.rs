//! The simulated machines, their processes and the network between them.
//!
//! Members are indexed from 0. Each has a [`Host`] with a data directory and a clock and, while it
//! runs, a process. A process consists of actors, which are threads in the server. `boot` counts
//! the starts of a process; events for an earlier boot do nothing.
//!
//! Each actor has a module. A fault can kill the process in the middle of an actor's turn, so a
//! turn is a function that looks up the actor's state again after each step, not a method of that
//! state.
//!
//! The cluster does not depend on faults, workloads or invariants. It calls them through [`Hooks`].

mod activities;
pub(crate) mod admission;
pub(crate) mod application_writes;
pub(crate) mod applied_history;
mod applier;
pub(crate) mod archive_faults;
pub(crate) mod archiver;
mod backend_reads;
pub(crate) mod backups;
mod body;
pub(crate) mod boot;
pub(crate) mod cache;
pub(crate) mod call_outcomes;
pub(crate) mod checker;
pub(crate) mod compactor;
pub(crate) mod consensus;
pub(crate) mod corruption_check;
pub(crate) mod disk_reports;
pub(crate) mod disk_space;
pub(crate) mod event;
pub(crate) mod events;
pub(crate) mod feature_levels;
pub(crate) mod fields;
pub(crate) mod hooks;
pub(crate) mod host;
mod inbox;
pub(crate) mod labels;
mod late_responses;
mod lazy_responses;
mod ledger;
pub(crate) mod lifecycle;
pub(crate) mod links;
pub(crate) mod loader;
pub(crate) mod log_model;
mod lost_backend;
pub(crate) mod member_time;
pub(crate) mod membership;
pub(crate) mod observations;
pub(crate) mod origin;
mod output;
pub(crate) mod passwords;
mod planner;
mod preallocator;
pub(crate) mod process;
mod queries;
pub(crate) mod raft_model;
pub(crate) mod record;
pub(crate) mod releases;
pub(crate) mod reply;
pub(crate) mod response_memory;
mod responses;
pub(crate) mod router;
pub(crate) mod slow_readers;
mod snapshotter;
mod state_check;
mod stream_queues;
pub(crate) mod streams;
pub(crate) mod sweeper;
pub(crate) mod symptoms;
pub(crate) mod timeline;
pub(crate) mod v2_expiry;
pub(crate) mod values;
pub(crate) mod wal_writer;
pub(crate) mod watch_hub;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::raft::Entry;
use quorate_core::request::bootstrap_command;
use quorate_core::router::Call;
use quorate_core::types::{ClusterId, HardState, Index, Term};
use quorate_timeline::{Category, Lane};

use self::admission::AcceptedStarts;
use self::checker::Check;
use self::event::{Event, Step};
use self::feature_levels::ProcessLevels;
use self::hooks::Hooks;
use self::host::Host;
use self::late_responses::LateResponses;
use self::ledger::Ledger;
use self::member_time::MemberTime;
use self::origin::CallOrigin;
use self::output::Output;
use self::raft_model::RaftModel;
use self::releases::Releases;
use self::router::PendingCall;
use self::timeline::{Phase, Timeline};
use crate::base::audits;
use crate::base::ids::id;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::Micros;
use crate::base::trace::{Reader, Trace};
use crate::base::violation::Violation;
use crate::env::network::Network;
use crate::env::network::streams::Streams;
use crate::plan::{Actor, FaultKind, Plan};

/// The id of the cluster in every run.
pub(crate) const CLUSTER: ClusterId = ClusterId(0xc1);

/// The system under test, and the records of what it has done.
pub(crate) struct Cluster {
    pub plan: Plan,
    /// Whether the plan can change the membership.
    pub may_reconfigure: bool,
    pub now: Micros,
    pub hosts: Vec<Host>,
    member_times: Vec<MemberTime>,
    pub network: Network,
    pub releases: Releases,
    levels: Vec<ProcessLevels>,
    pub introduced: AcceptedStarts,
    late_responses: LateResponses,
    pub streams: Streams<streams::Frame>,
    /// The model of every Raft log. It checks Raft's safety properties as it is updated.
    pub raft_model: Box<dyn RaftModel>,
    pub ledger: Ledger,
    pub destination: archiver::Destination,
    pub timeline: Timeline,
    pub out: Output,
}

impl Cluster {
    /// Creates the machines of a plan. No process runs yet.
    pub(crate) fn new<M: RaftModel + 'static>(
        plan: Plan,
        new_model: fn((usize, usize), HardState, &Entry) -> M,
        reader: Option<Box<dyn Reader>>,
    ) -> Self {
        audits::enable();
        let (members, machines) = (plan.settings.members as usize, plan.settings.machines());
        let hard = HardState { term: Term(1), vote: None };
        let (bootstrap, mut out) = (bootstrap_entry(members), Output::new(Trace::new(reader)));
        let mut raft_model = Box::new(new_model((members, machines), hard, &bootstrap));
        raft_model.configure(&plan.settings);
        out.label_entries(std::slice::from_ref(&bootstrap));
        Self {
            may_reconfigure: machines > members
                || plan.faults.iter().any(|it| matches!(it.what, FaultKind::Members(..))),
            now: 0,
            hosts: (0..machines).map(|host| Host::new(host >= members)).collect(),
            network: Network::new(&plan.settings, &plan.latencies),
            member_times: vec![MemberTime::default(); machines],
            releases: Releases::default(),
            levels: vec![ProcessLevels::default(); machines],
            introduced: AcceptedStarts::new(),
            streams: Streams::new(&plan.settings),
            late_responses: LateResponses::default(),
            raft_model,
            ledger: Ledger::default(),
            destination: archiver::Destination::default(),
            timeline: Timeline::default(),
            out,
            plan,
        }
    }

    /// The current instant for a member. It includes the tick of a turn from `on_round` onward.
    pub(crate) fn time_of(&self, member: usize) -> MemberTime {
        self.member_times[member].at(self.now)
    }

    /// Adds an event of a member to the trace. Those that a report follows are in [`events`].
    pub(crate) fn log(&mut self, member: usize, category: Category, text: std::fmt::Arguments<'_>) {
        self.out.trace.log(self.now, Lane::Member(member), category, text);
    }

    /// Adds an event of no member or client.
    pub(crate) fn log_outside(&mut self, category: Category, text: std::fmt::Arguments<'_>) {
        self.out.trace.log(self.now, Lane::Outside, category, text);
    }

    /// Fails the run if a check failed. The current turn continues.
    #[inline]
    pub(crate) fn report(&mut self, check: Check) {
        if let Err(violation) = check {
            self.fail(violation);
        }
    }

    /// Hands a call to a member. Returns whether its process runs.
    pub(crate) fn submit(&mut self, member: usize, origin: CallOrigin, call: Call) -> bool {
        let Some(running) = self.hosts[member].running() else { return false };
        self.out.fields.sent(&call.request);
        running.calls.push_back(PendingCall::New(origin, call));
        self.ledger.requests += 1;
        self.wake(member, Actor::Router);
        true
    }

    pub(crate) fn run_actor(
        &mut self,
        hooks: &mut Hooks,
        member: usize,
        boot: u64,
        actor: Actor,
    ) -> Check {
        if self.is_alive(member, boot) {
            self.out.symptoms.note(member, symptoms::Symptom::Runs);
            self.out.symptoms.note(member, symptoms::Symptom::Works(actor));
        }
        if !self.hosts[member].begin_turn(boot, actor, self.now) {
            return Ok(());
        }
        self.out.trace.note_input(format_args!("a step of {} at {}", actor.word(), Name(member)));
        match actor {
            Actor::Consensus => consensus::run(self, hooks, member)?,
            Actor::Wal => wal_writer::run(self, hooks, member)?,
            Actor::Applier => applier::run(self, hooks, member)?,
            Actor::Sweeper => sweeper::run(self, hooks, member),
            Actor::Storage => applier::run_storage(self, hooks, member),
            Actor::Router => router::run(self, hooks, member),
            Actor::Snapshotter => snapshotter::run(self, hooks, member)?,
            Actor::Hub => watch_hub::run(self, hooks, member)?,
            Actor::Preallocator => preallocator::run(self, hooks, member),
        }
        Ok(())
    }

    /// Returns the randomness for one kind of decision. Equal keys give equal values. `area` is
    /// hashed, so rewording it changes the run of every seed.
    pub(crate) fn keyed_rng(&self, area: &str) -> KeyedRng {
        KeyedRng::new(self.plan.settings.seed, area)
    }

    pub(crate) fn fail(&mut self, violation: Violation) {
        if self.out.verdict.is_none() {
            self.out.context = self.out.trace.context_of(&violation);
            self.out.last_event = Some(self.out.trace.last_number());
            self.out.verdict = Some(Err(violation));
        }
    }

    pub(crate) fn schedule_at(&mut self, time: Micros, event: Event) {
        self.out.scheduled.push((time, Step { event, cause: self.out.trace.current_cause() }));
    }

    pub(crate) fn schedule_after(&mut self, span: Micros, event: Event) {
        self.schedule_at(self.now + span, event);
    }

    /// Schedules a turn of an actor after the scheduling delay, unless one is already scheduled.
    pub(crate) fn wake(&mut self, member: usize, actor: Actor) {
        self.wake_after(member, actor, self.plan.settings.scheduling_delay);
    }

    pub(crate) fn wake_after(&mut self, member: usize, actor: Actor, span: Micros) {
        let time = self.now + span + self.thread_stall(member, actor);
        if let Some(boot) = self.hosts[member].schedule_turn(actor, time) {
            self.schedule_at(time, Event::Turn { host: member, boot, actor });
        }
    }

    /// Returns a random extra delay for an actor's next turn. Stalls are rare. Most are shorter
    /// than a heartbeat interval, but a few exceed the election timeout.
    fn thread_stall(&self, member: usize, actor: Actor) -> Micros {
        let rate = self.plan.settings.thread_stall_rate as u32;
        if rate == 0 || self.timeline.phase != Phase::Safety {
            return 0;
        }
        let rng = self.keyed_rng("thread stall").of(member as u64).of(actor as u64).of(self.now);
        if rng.happens(rate) { 100 << rng.named("long").below(13) } else { 0 }
    }
}

/// Displays a member index as its name in the trace: n1, n2, and so on.
pub(crate) struct Name(pub usize);

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "n{}", self.0 + 1)
    }
}

/// Returns the first entry of every Raft log, which lists the initial members.
fn bootstrap_entry(members: usize) -> Entry {
    Entry { index: Index(1), term: Term(1), command: bootstrap_command(initial_members(members)) }
}

pub(crate) fn initial_members(members: usize) -> Vec<Member> {
    let listed = |member: usize| Member {
        id: id(member).0,
        name: format!("n{}", member + 1),
        peer_ur_ls: vec![format!("sim://n{}", member + 1)],
        ..Default::default()
    };
    (0..members).map(listed).collect()
}
