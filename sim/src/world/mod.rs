//! A whole cluster with its clients, as one value that handles one event at a time.
//!
//! ```text
//!             +-------------------------- World --------------------------+
//!   engine    |  clients --calls--> hosts: actors, data directory, clock  |
//!   ------>   |     ^                  |    ^                             |
//!   turn(     |     +---- replies -----+    +---- network <--- messages   |
//!    event)   |                                                           |
//!   <------   |  faults disturb all of this, and the oracle checks it     |
//!   further   +-----------------------------------------------------------+
//!   events
//! ```
//! The world decides *what* happens. Each turn may schedule further events, and the engine decides
//! *when* they happen. So the same world runs on a plain queue of events and on an asynchronous
//! runtime with virtual time (`engine/`).
//!
//! Members are counted from 0 here. Each has a *host*, which is the machine with its data directory
//! and clock, and, while it runs, a *process*. A process consists of *actors*, which are threads in
//! the server. `boot` counts the starts of a process.
//!
//! Invariants:
//! - A1. What a turn does depends only on the world, the event and the time given with it.
//! - A2. Events for an earlier process of a member do nothing.
//!
//! Not here: the events (`event.rs`) and when they happen (`schedule.rs`), a machine and its process (`host.rs`), the actors
//! (`consensus.rs`, `log.rs`, `applier.rs`, `calls.rs` and others), faults (`faults.rs`,
//! `disks.rs`), clients (`clients.rs`), the end of a run (`liveness.rs`, `catch_up.rs`, `disturbance.rs`, `outcome.rs`).

mod alarms;
mod answers;
mod applied_history;
mod applier;
mod backups;
mod boot;
mod call_outcomes;
mod calls;
mod capacity;
mod catch_up;
mod clients;
mod comparisons;
mod consensus;
mod disks;
mod disturbance;
mod election_observers;
mod event;
mod faults;
mod fields;
mod headers;
mod host;
mod hub;
mod inputs;
mod kept_parts;
mod lease_grace;
mod lease_questions;
mod led_streams;
mod leftovers;
mod lifecycle;
mod links;
mod liveness;
mod lock_calls;
mod lock_clients;
mod log;
mod log_ins;
mod look;
mod losses;
mod lost_stores;
mod members;
mod new_tokens;
mod observer;
mod operations;
mod outages;
mod outcome;
mod patience;
mod peace;
mod planner;
mod preallocator;
mod promptness;
mod range_streams;
mod read_fields;
mod read_index;
mod read_quorum;
mod reference;
mod refusals;
mod reloads;
mod replies;
mod rest;
mod rights;
mod schedule;
mod snapshotter;
mod spare_files;
mod startup;
mod sweeper;
mod thrift;
mod told_commit;
mod v2_keys;
mod versions;

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_checks::history::Operation;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::{Login, TokenId};
use quorate_core::planted::Bug;
use quorate_core::raft::{Entry, RoleKind};
use quorate_core::request::found;
use quorate_core::types::{ClusterId, HardState, Index, Term};

use crate::clock::{Micros, SECOND};
use crate::counters::Counters;
use crate::fate::Fate;
use crate::ids::id;
use crate::network::Network;
use crate::oracle::Oracle;
use crate::plan::{Actor, Plan};
use crate::trace::{Reader, Trace};
use crate::verdict::{Invariant, Violation, panic_message};
use crate::watchdog;

pub(crate) use catch_up::WRITE_PAUSE;
pub use clients::Reply;
pub use event::{Event, Location, ProcessChange};

use answers::Questions;
use applied_history::AppliedHistory;
use call_outcomes::CallOutcomes;
use catch_up::CatchUp;
use clients::Clients;
use disturbance::Disturbance;
use faults::Faults;
pub use fields::Fields;
use host::Host;
use kept_parts::LastParts;
use lease_grace::LeaseGrace;
use lease_questions::LeaseQuestions;
use liveness::Phase;
use lock_calls::LockCalls;
pub use look::Look;
use members::Learners;
use outages::Steps;
use patience::Patience;
use peace::Peace;
use promptness::Promptness;
use read_fields::FieldRead;
use read_index::ReadIndexes;
use read_quorum::Heard;
use reference::Reference;
use rights::Rights;
use startup::{Introduced, Remembered};
use thrift::Thrift;
use v2_keys::V2Model;
use versions::Versions;

/// The id of the cluster in every run.
const CLUSTER: ClusterId = ClusterId(0xc1);
/// How long a run may take after its faults, in virtual time.
const GRACE: Micros = 120 * SECOND;

/// The whole of a run.
pub struct World {
    plan: Plan,
    planted: Option<Bug>,
    now: Micros,
    hosts: Vec<Host>,
    network: Network,
    clients: Clients,
    locks: LockCalls,
    faults: Faults,
    oracle: Oracle,
    call_outcomes: CallOutcomes,
    applied_history: AppliedHistory,
    learners: Learners,
    versions: Versions,
    phase: Phase,
    /// When the cluster was healthy for the first time after the faults.
    healthy_since: Option<Micros>,
    /// The revision at that time.
    revision_then: Option<i64>,
    /// When the faults last kept members from compacting, after that time.
    compacts_again_since: Option<Micros>,
    /// When the leader is to change again, after the faults.
    next_leader_change: Option<Micros>,
    /// The follower that must catch up after the faults.
    catch_up: Option<CatchUp>,
    /// When that follower was let back in.
    let_back_in: Option<Micros>,
    /// The follower that is disturbed after the faults.
    disturbance: Option<Disturbance>,
    peace: Peace,
    patience: Vec<Patience>,
    promptness: Promptness,
    thrift: Thrift,
    last_parts: LastParts,
    heard: Heard,
    lease_questions: LeaseQuestions,
    trace: Trace,
    counters: Counters,
    scheduled: Vec<(Micros, Event)>,
    changes: Vec<ProcessChange>,
    /// The hashes that members returned, by revision and compact revision.
    hashes: BTreeMap<(i64, i64), u32>,
    fields: Fields,
    /// Reads that use every field, until they are answered.
    field_reads: BTreeMap<u32, FieldRead>,
    questions: Questions,
    read_indexes: ReadIndexes,
    /// The steps on disks that have come.
    steps: Steps,
    remembered: Remembered,
    introduced: Introduced,
    lease_grace: LeaseGrace,
    /// What each entry must do.
    reference: Reference,
    /// Who may do what, by the log.
    rights: Rights,
    /// The tokens of all log-ins.
    tokens: BTreeMap<TokenId, Login>,
    /// What members did by themselves to history.
    own_compactions: Vec<Operation>,
    v2_model: V2Model,
    verdict: Option<Result<(), Violation>>,
}

impl World {
    /// The cluster of a plan, before its first event.
    #[must_use]
    pub fn new(plan: Plan, planted: Option<Bug>, reader: Option<Reader>) -> Self {
        let members = plan.settings.members as usize;
        let hard = HardState { term: Term(1), vote: None };
        let mut world = Self {
            planted,
            now: 0,
            hosts: (0..plan.settings.machines()).map(|host| Host::new(host >= members)).collect(),
            network: Network::new(&plan.settings),
            clients: Clients::new(&plan),
            locks: LockCalls::default(),
            faults: Faults::new(&plan),
            oracle: Oracle::new((members, plan.settings.machines()), hard, &founding(members)),
            call_outcomes: CallOutcomes::default(),
            applied_history: AppliedHistory::default(),
            learners: Learners::default(),
            versions: Versions::default(),
            phase: Phase::Safety,
            healthy_since: None,
            revision_then: None,
            compacts_again_since: None,
            next_leader_change: None,
            catch_up: None,
            let_back_in: None,
            disturbance: None,
            peace: Peace::default(),
            patience: vec![Patience::default(); plan.settings.machines()],
            promptness: Promptness::default(),
            thrift: Thrift::default(),
            last_parts: LastParts::new(),
            heard: Heard::default(),
            lease_questions: LeaseQuestions::default(),
            trace: Trace::new(reader),
            counters: Counters::default(),
            scheduled: Vec::new(),
            changes: Vec::new(),
            hashes: BTreeMap::new(),
            fields: Fields::default(),
            field_reads: BTreeMap::new(),
            questions: Questions::new(),
            read_indexes: ReadIndexes::default(),
            steps: Steps::default(),
            remembered: Remembered::new(),
            introduced: Introduced::new(),
            lease_grace: LeaseGrace::default(),
            reference: Reference::default(),
            rights: Rights::default(),
            tokens: BTreeMap::new(),
            own_compactions: Vec::new(),
            v2_model: V2Model::default(),
            verdict: None,
            plan,
        };
        world.open();
        world
    }

    fn open(&mut self) {
        for host in 0..self.hosts.len() {
            self.schedule_at(self.first_start(host), Event::Start { host });
        }
        self.introduce_all();
        self.schedule_faults();
        self.open_clients();
        self.open_lock_clients();
        self.open_election_observers();
        self.schedule_at(self.plan.settings.duration, Event::Inspect);
    }

    /// Handles an event.
    pub fn turn(&mut self, now: Micros, event: Event) {
        if self.verdict.is_some() {
            return;
        }
        watchdog::step();
        self.now = now.max(self.now);
        let result = catch_unwind(AssertUnwindSafe(|| self.handle(event)));
        let verdict = result.unwrap_or_else(|panic| Err(assertion(panic.as_ref())));
        if let Err(violation) = verdict {
            self.fail(violation);
        }
        if self.now > self.plan.settings.duration + GRACE {
            let what = format!("no end after {GRACE} us of peace");
            self.fail(Violation { invariant: Invariant::Liveness, what });
        }
    }

    fn handle(&mut self, event: Event) -> Result<(), Violation> {
        match event {
            Event::Start { host } => self.start(host)?,
            Event::Stopped { host, boot } if self.is_alive(host, boot) => self.crash(host, false),
            Event::Stopped { .. } => {}
            Event::Turn { host, boot, actor } => self.run_actor(host, boot, actor)?,
            Event::Tick { host, boot, timer } => self.tick(host, boot, timer)?,
            Event::Deliver(message) => self.deliver(message),
            Event::Signal(signal_id) => self.on_signal(signal_id),
            Event::JoinTick { host, boot } => self.pass_time_to_newcomer(host, boot)?,
            Event::JoinQuestion(question) => self.on_join_question(question),
            Event::JoinAnswer(question, response) => self.on_join_answer(question, response)?,
            Event::HashQuestion(question) => self.on_hash_question(question),
            Event::HashAnswer(question, hash) => {
                self.on_hash_answer(question, hash.map(|hash| *hash));
            }
            Event::Ask { client } => self.ask(client),
            Event::CallArrives { client, number } => self.arrive(client, number),
            Event::Reply { client, number } => self.take_reply(client, number),
            Event::GiveUp { client, number } => self.give_up(client, number),
            Event::OpenStream { client, stream } => self.open_stream(client, stream),
            Event::ReadStream { client, stream } => self.read_stream(client, stream),
            Event::ReadKeepAlive { client } => self.read_keeper(client),
            Event::LockClient { client } => self.lock_client(client),
            Event::LockPatienceOver { call } if self.waits_for_the_last(call) => {}
            Event::LockPatienceOver { call } => self.lock_patience_over(call),
            Event::LockClientGone { call } => self.lock_client_gone(call),
            Event::ObserveElection { observer } => self.observe_election(observer),
            Event::PageTaken { host, boot, number } => {
                if self.is_alive(host, boot) {
                    self.page_taken(host, number);
                }
            }
            Event::PasswordChecked { host, boot, attempt } => {
                if self.is_alive(host, boot) {
                    self.password_checked(host, attempt);
                }
            }
            Event::FaultBegins { index } => self.begin_fault(index, None),
            Event::FaultEnds { index } => self.end_fault(index),
            Event::Inspect => self.inspect()?,
        }
        Ok(())
    }

    /// The events that were scheduled since the last call.
    pub fn take_scheduled(&mut self) -> impl Iterator<Item = (Micros, Event)> + '_ {
        self.scheduled.drain(..)
    }

    /// Processes that were killed or started since the last call.
    pub fn take_changes(&mut self) -> impl Iterator<Item = ProcessChange> + '_ {
        self.changes.drain(..)
    }

    /// Whether there is a verdict.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.verdict.is_some()
    }

    /// How many members there are.
    #[must_use]
    pub fn members(&self) -> usize {
        self.hosts.len()
    }

    /// How many clients there are, including those that check the cluster after the faults.
    #[must_use]
    pub fn client_count(&self) -> usize {
        self.clients.len()
    }

    fn run_actor(&mut self, member: usize, boot: u64, actor: Actor) -> Result<(), Violation> {
        if !self.hosts[member].begin_turn(boot, actor, self.now) {
            return Ok(());
        }
        match actor {
            Actor::Consensus => self.run_consensus(member)?,
            Actor::Log => self.run_log(member)?,
            Actor::Applier => self.run_applier(member)?,
            Actor::Sweeper => self.run_sweeper(member),
            Actor::Storage => self.run_storage(member),
            Actor::Router => self.run_router(member),
            Actor::Snapshotter => self.run_snapshotter(member)?,
            Actor::Hub => self.run_hub(member)?,
            Actor::Preallocator => self.run_preallocator(member),
        }
        Ok(())
    }

    /// The member that believes to lead, in the newest such term.
    fn leader(&self) -> Option<usize> {
        let views =
            self.hosts.iter().enumerate().filter_map(|(member, host)| Some((member, host.view()?)));
        let leaders = views.filter(|(_, view)| view.role == RoleKind::Leader);
        leaders.max_by_key(|(_, view)| view.term).map(|(member, _)| member)
    }

    fn fate(&self, area: &str) -> Fate {
        Fate::new(self.plan.settings.seed, area)
    }

    fn fail(&mut self, violation: Violation) {
        self.verdict.get_or_insert(Err(violation));
    }

    fn is_alive(&self, member: usize, boot: u64) -> bool {
        self.hosts[member].boot() == Some(boot)
    }
}

/// The name of a member in lines: n1, n2, ..
struct Name(usize);

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "n{}", self.0 + 1)
    }
}

/// The first entry of every log.
fn founding(members: usize) -> Entry {
    Entry { index: Index(1), term: Term(1), command: found(initial_members(members)) }
}

fn initial_members(members: usize) -> Vec<Member> {
    let listed = |member: usize| Member {
        id: id(member).0,
        name: format!("n{}", member + 1),
        peer_ur_ls: vec![format!("sim://n{}", member + 1)],
        ..Default::default()
    };
    (0..members).map(listed).collect()
}

fn assertion(panic: &(dyn Any + Send)) -> Violation {
    Violation { invariant: Invariant::Assertion, what: panic_message(panic) }
}
