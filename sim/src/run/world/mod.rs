//! A whole run, as one value that handles one event at a time.
//!
//! ```text
//!   engine --event--> World --+--> workloads --requests--+
//!                             +--> faults ---------------+--> cluster --observations--> invariants
//!                             +--> liveness -------------+
//! ```
//! The world decides *what* happens. Each turn may schedule further events, and the engine decides
//! *when* they happen. So the same world runs on a plain event queue and on an asynchronous runtime
//! with virtual time. A turn depends only on the world, the event and the given time.

#[cfg(not(target_family = "wasm"))]
pub(crate) mod inspection;
mod log_history;
mod member_state;
#[cfg(not(target_family = "wasm"))]
pub mod session;

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_checks::history::{self, Healthy, History, Operation, Record};
use quorate_timeline::{Category, InFlight, Kind, Lane};

use crate::base::bug::Bug;
use crate::base::counters::{Counter, Counters};
use crate::base::panics;
use crate::base::time::{Micros, SECOND};
use crate::base::trace::Reader;
use crate::base::violation::{Invariant, Violation};
use crate::base::watchdog;
use crate::cluster::checker::{Check, Checker};
use crate::cluster::events::waiting;
use crate::cluster::hooks::Hooks;
use crate::cluster::streams::Frame;
use crate::cluster::timeline::Phase;
use crate::cluster::{
    Cluster, admission, archiver, boot, consensus, corruption_check, links, passwords, process,
    router, streams,
};
use crate::faults::Faults;
use crate::invariants;
use crate::invariants::liveness::Liveness;
use crate::invariants::raft::RaftChecker;
use crate::plan::{Moment, Plan};
use crate::run::{Outcome, Unused};
use crate::workloads::{self, Workloads};

pub use crate::cluster::event::{Event, Location, ProcessChange, Step};
pub use crate::cluster::fields::Fields;
pub use crate::cluster::reply::Reply;
pub(crate) use log_history::LogHistory;
pub use member_state::{ElectionTimer, Look, RaftState};

/// How long a run may take after its faults, in virtual time.
const GRACE: Micros = 120 * SECOND;
/// A run that takes this many steps without any time passing is in a loop.
const MAX_STEPS_PER_INSTANT: u64 = 200_000;

/// A cluster, and everything that drives and checks it.
pub struct World {
    cluster: Cluster,
    faults: Faults,
    workloads: Workloads,
    liveness: Liveness,
    invariants: Box<dyn Checker + Send>,
    logs: LogHistory,
    steps: u64,
    /// The number of steps when the current instant began.
    steps_before_now: u64,
    #[cfg(not(target_family = "wasm"))]
    inspector: Option<inspection::Inspector>,
}

impl World {
    /// The cluster of a plan, before its first event.
    #[must_use]
    pub fn new(mut plan: Plan, planted: Option<Bug>, reader: Option<Box<dyn Reader>>) -> Self {
        Bug::activate(planted);
        let faults = Faults::new(&mut plan);
        let mut invariants = Box::new(invariants::all(plan.settings.machines()));
        let mut cluster = Cluster::new(plan, RaftChecker::new, reader);
        admission::start_all(&mut cluster, invariants.as_mut());
        crate::faults::schedule_faults(&mut cluster);
        let workloads = Workloads::start(&mut cluster);
        cluster.schedule_at(cluster.plan.settings.duration, Event::Inspect);
        Self {
            cluster,
            faults,
            workloads,
            liveness: Liveness::default(),
            invariants,
            logs: LogHistory::default(),
            steps: 0,
            steps_before_now: 0,
            #[cfg(not(target_family = "wasm"))]
            inspector: None,
        }
    }

    /// Takes a step.
    pub fn turn(&mut self, now: Micros, Step { event, cause }: Step) {
        if self.is_over() {
            return;
        }
        watchdog::step();
        if now > self.cluster.now {
            self.cluster.now = now;
            self.steps_before_now = self.steps;
        }
        self.steps += 1;
        let earlier_events = self.cluster.out.trace.last_number();
        if self.cluster.out.trace.has_reader() {
            self.before_recorded_step(&event, cause);
        }
        let result = catch_unwind(AssertUnwindSafe(|| self.dispatch(event)));
        let has_panicked = result.is_err();
        self.cluster.report(result.unwrap_or_else(|panic| Err(panics::violation(panic.as_ref()))));
        if self.cluster.now > self.cluster.plan.settings.duration + GRACE {
            let what = format!("the run has not ended {GRACE} us after the faults");
            self.cluster.fail(Violation::new(Invariant::Liveness, what));
        }
        // An application's session takes no time for its calls.
        let is_looping = self.steps - self.steps_before_now > MAX_STEPS_PER_INSTANT;
        if is_looping && self.workloads.application.is_none() {
            let what = "steps keep scheduling each other, and no time passes".to_owned();
            self.cluster.fail(Violation::new(Invariant::Termination, what));
        }
        if self.cluster.out.trace.has_reader() {
            self.after_recorded_step(earlier_events, has_panicked);
        }
    }

    fn before_recorded_step(&mut self, event: &Event, cause: Option<u64>) {
        #[cfg(not(target_family = "wasm"))]
        if let Some(inspector) = &self.inspector {
            inspector.before_step(self.steps);
        }
        self.cluster.out.trace.begin_step(cause.filter(|_| !event.is_timer()));
    }

    fn after_recorded_step(&mut self, earlier_events: u64, has_panicked: bool) {
        if !has_panicked {
            self.cluster.out.trace.note_input(format_args!(""));
        }
        // An application's session may drop the model of the logs, and keeps only parts of its trace.
        if self.workloads.application.is_none() {
            self.logs.observe(&self.cluster, earlier_events);
        }
        #[cfg(not(target_family = "wasm"))]
        if let Some(inspector) = &mut self.inspector {
            inspector.after_step(&mut self.cluster, self.steps, earlier_events);
        }
    }

    fn dispatch(&mut self, event: Event) -> Check {
        let Self { cluster, faults, workloads, liveness, invariants, .. } = self;
        let checker = invariants.as_mut();
        let hooks = &mut Hooks { callers: workloads, checker, injector: Some(faults) };
        match event {
            Event::Start { host } => boot::start(cluster, hooks, host)?,
            Event::Stopped { host, boot }
            | Event::PageRead { host, boot, .. }
            | Event::Read { host, boot, .. }
            | Event::PasswordChecked { host, boot, .. }
                if !cluster.is_alive(host, boot) => {}
            Event::Stopped { host, .. } => {
                archiver::stop(cluster, hooks, host);
                process::crash(cluster, hooks, host, false);
            }
            Event::PageRead { host, number, .. } => {
                router::page_taken(cluster, hooks, host, number);
            }
            Event::PasswordChecked { host, attempt, .. } => {
                passwords::password_checked(cluster, hooks, host, attempt);
            }
            Event::Read { host, event, .. } => router::on_read_event(cluster, hooks, host, event),
            Event::Turn { host, boot, actor } => cluster.run_actor(hooks, host, boot, actor)?,
            Event::Tick { host, boot, timer } => {
                consensus::tick(cluster, hooks, host, boot, timer)?;
            }
            Event::Deliver(message) => consensus::deliver(cluster, hooks, message),
            Event::Stream(end) => streams::on_event(cluster, hooks, end),
            Event::Signal(end) => links::on_signal(cluster, hooks, end),
            Event::JoinTick { host, boot } => {
                admission::on_join_tick(cluster, hooks, host, boot)?;
            }
            Event::JoinRequest(request) => admission::on_join_request(cluster, hooks, request),
            Event::JoinResponse(request, response) => {
                admission::on_join_response(cluster, hooks, request, response)?;
            }
            Event::HashRequest(request) => corruption_check::on_hash_request(cluster, request),
            Event::HashResponse(request, hash) => {
                corruption_check::on_hash_response(cluster, request, hash.map(|hash| *hash));
            }

            Event::SendRequest { client } => workloads.clients.send_next(cluster, client),
            Event::CallArrives { client, number } => {
                if let Some(member) = workloads.arrive(cluster, checker, client, number) {
                    faults.trigger(
                        cluster,
                        &mut Hooks::new(workloads, checker),
                        member,
                        Moment::Reads,
                    );
                }
            }
            Event::Reply { client, number } => {
                workloads.clients.on_reply(cluster, client, number);
            }
            Event::CallTimeout { client, number } => {
                workloads.clients.on_timeout(cluster, client, number);
            }
            Event::OpenStream { client, stream } => {
                let clients = &mut workloads.clients;
                clients.streams.open_stream(cluster, &mut clients.list, client, stream);
            }
            Event::ReadStream { client, stream } => {
                workloads.clients.streams.read_stream(cluster, client, stream);
            }
            Event::ReadKeepAlive { client } => workloads.clients.keepers.read_response(
                cluster,
                &mut workloads.clients.record,
                client,
            ),
            Event::LockClient { client } => workloads.locks.step_client(cluster, client),
            Event::LockTimeout { call } if workloads.locks.awaits_final_leader(cluster, call) => {}
            Event::LockTimeout { call } => workloads.locks.on_timeout(cluster, call),
            Event::LockClientGone { call } => workloads.locks.on_disconnect(cluster, call),
            Event::ObserveElection { observer } => {
                workloads.locks.observe_election(cluster, observer);
            }

            Event::FaultBegins { index } => {
                faults.begin_fault(cluster, &mut Hooks::new(workloads, checker), index, None);
            }
            Event::FaultEnds { index } => {
                faults.end_fault(cluster, &mut Hooks::new(workloads, checker), index);
            }
            Event::Inspect if !cluster.plan.settings.recovery_check => {
                cluster.out.verdict = Some(Ok(()));
            }
            Event::Inspect => {
                if cluster.timeline.phase == Phase::Safety {
                    cluster.log_outside(Category::Faults, format_args!("heal"));
                    faults.end_all_faults(cluster, &mut Hooks::new(workloads, checker));
                }
                liveness.inspect(cluster, workloads, checker)?;
            }
        }
        Ok(())
    }

    /// The events that were scheduled since the last call.
    pub fn take_scheduled(&mut self) -> impl Iterator<Item = (Micros, Step)> + '_ {
        self.cluster.out.scheduled.drain(..)
    }

    /// Processes that were killed or started since the last call.
    pub fn take_changes(&mut self) -> impl Iterator<Item = ProcessChange> + '_ {
        self.cluster.out.changes.drain(..)
    }

    /// Whether there is a verdict.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.cluster.out.verdict.is_some()
    }

    /// How many members there are.
    #[must_use]
    pub fn members(&self) -> usize {
        self.cluster.hosts.len()
    }

    /// How many clients there are, including those that check the cluster after the faults.
    #[must_use]
    pub fn client_count(&self) -> usize {
        workloads::client_count(&self.cluster)
    }

    /// The time of the last event.
    #[must_use]
    pub fn now(&self) -> Micros {
        self.cluster.now
    }

    /// How often things have happened. The [`Outcome`] also includes what the checkers counted.
    #[must_use]
    pub fn counters(&self) -> &Counters {
        &self.cluster.out.counters
    }

    /// The cluster, for measurements between events.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The current state of a member.
    #[must_use]
    pub fn look(&self, member: usize) -> Look {
        member_state::summary(&self.cluster, member)
    }

    /// Returns a member's votes, log and replication progress.
    #[must_use]
    pub fn raft_state(&self, member: usize) -> RaftState {
        member_state::raft_state(&self.cluster, member)
    }

    /// Returns a member's election timer, unless the member is down or the leader.
    #[must_use]
    pub fn election_timer(&self, member: usize) -> Option<ElectionTimer> {
        member_state::election_timer(&self.cluster, member)
    }

    /// Returns the numbers of the plan's operations that have not been sent yet.
    #[must_use]
    pub fn unsent_ops(&self) -> Vec<u32> {
        self.workloads.clients.unsent()
    }

    /// Ends the run. If no invariant was violated, checks the history of the clients.
    #[must_use]
    pub fn close(self) -> Outcome {
        let Self { mut cluster, faults, workloads, mut invariants, logs, .. } = self;
        let unused =
            Unused { faults: faults.effects.close(&cluster), ops: workloads.clients.unsent() };
        let verdict = cluster.out.verdict.take().unwrap_or_else(|| {
            let what = "the run stalled: no event is scheduled".to_owned();
            Violation::of(Invariant::Liveness, what)
        });
        let verdict =
            verdict.and_then(|()| workloads.locks.observers.check(&cluster.ledger.applied));
        let check = if workloads.application.is_some() { check_application } else { check_history };
        let history = take_history(&mut cluster, workloads);
        let verdict = verdict
            .map_err(|violation| match &history {
                Ok(history) => invariants::history::cause_of_delay(history, violation),
                Err(_) => violation,
            })
            .and_then(|()| check(&mut cluster, history.as_ref().map_err(Clone::clone)?))
            .and_then(|()| invariants.on_close(&cluster));
        let in_flight =
            if cluster.out.trace.has_reader() { in_flight(&cluster) } else { Vec::new() };
        if let Err(violation) = &verdict {
            trace_violation(&mut cluster, violation);
        }
        let Cluster { hosts, raft_model, out, now, .. } = cluster;
        let mut counters = out.counters;
        counters.merge(&out.tallies.into_inner());
        counters.add(Counter::Committed, raft_model.committed());
        counters.add(Counter::VotersChanged, raft_model.voters_changed());
        let newest = hosts.iter().filter_map(|host| host.view()).map(|view| view.term.0).max();
        let leaderless = newest.unwrap_or(1).saturating_sub(1 + raft_model.terms_led());
        counters.add(Counter::LeaderlessTerms, leaderless);
        Outcome {
            history: history.ok(),
            verdict,
            counters,
            hash: out.trace.hash(),
            length: out.trace.length(),
            simulated: now,
            fields: out.fields,
            unused,
            logs,
            in_flight,
        }
    }

    /// Like [`Self::close`], for a run that has not finished: liveness is not required.
    #[must_use]
    pub fn close_early(mut self) -> Outcome {
        self.cluster.out.verdict.get_or_insert(Ok(()));
        self.close()
    }
}

/// Combines the records of the workloads and the cluster.
fn take_history(cluster: &mut Cluster, mut workloads: Workloads) -> Result<History, Violation> {
    let mut records = workloads.clients.close();
    records.extend(workloads.application.into_iter().flat_map(|application| application.records));
    records.extend(cluster.ledger.applied.take_records());
    records.extend(cluster.ledger.compactions.drain(..).map(Record::Operation));
    if let Some(from) = cluster.timeline.healthy_since.map(history::Micros) {
        records.push(Record::Healthy(Healthy { from, until: history::Micros(cluster.now) }));
    }
    records.extend(workloads.locks.record.into_iter().map(Record::Operation));
    records.extend(workloads.locks.clients.held.into_iter().map(Record::Lock));
    invariants::history::history(records)
}

fn check_history(cluster: &mut Cluster, history: &History) -> Check {
    let reveal =
        |record: &[Operation]| cluster.ledger.outcomes.resolve_unknown(record, cluster.now);
    let check =
        || invariants::history::check(history, &cluster.plan, &mut cluster.out.counters, reveal);
    catch_unwind(AssertUnwindSafe(check))
        .unwrap_or_else(|panic| Err(panics::violation(panic.as_ref())))
}

fn check_application(cluster: &mut Cluster, history: &History) -> Check {
    invariants::history::check_application(history, &cluster.plan, &mut cluster.out.counters)
}

/// Ends the trace with the violation. Its event also has the subjects of the step that failed.
fn trace_violation(cluster: &mut Cluster, violation: &Violation) {
    use Invariant::{Availability, Latency, LeaseExpires, Liveness, NoLeak, WatchReliable};
    cluster.out.trace.begin_step(None);
    let mut subjects = violation.subjects.clone();
    let is_about_progress = matches!(
        violation.invariant,
        Liveness | NoLeak | LeaseExpires | WatchReliable | Availability | Latency
    );
    // A violation that a history shows may lie long before the end.
    if is_about_progress && cluster.out.last_event.is_some() && cluster.out.trace.has_reader() {
        subjects.extend(waiting::show_all(cluster));
    }
    subjects.append(&mut cluster.out.context);
    let cause = cluster.out.last_event.filter(|number| *number > 0);
    cluster.out.trace.add(cluster.now, &[violation.invariant as u64], || {
        let text = format!("violation of {violation}");
        let event = quorate_timeline::Event::new(Lane::Outside, Kind::Violation, text);
        event.about(subjects).caused_by(cause)
    });
}

/// Lists the messages that are still in transit.
fn in_flight(cluster: &Cluster) -> Vec<InFlight> {
    let single = |((from, to), sent)| InFlight { from, to, sent: sent..=sent };
    let mut all = Vec::from_iter(cluster.network.in_transit().map(single));
    for ((from, to), written) in cluster.streams.frames() {
        if let Frame::Message(..) = written.frame {
            all.push(single(((from, to), written.at)));
        } else if let Frame::Fragment { .. } = written.frame {
            // Later messages wait behind it.
            all.push(InFlight { from, to, sent: written.at..=cluster.now });
        }
    }
    all
}
