//! A run whose calls and faults come from outside while it is in progress, instead of from a plan.
//!
//! This is the interface to `quorate-sim-app`, and not a stable API. All invariants apply. When the
//! application has finished, the cluster must recover as it must after the faults of a plan.
//! A long session can give up these checks, because their records grow without limit.

mod operations;
mod unchecked;
mod watches;

use std::collections::BTreeMap;

use quorate_checks::history::Record;
use quorate_core::api::Header;
use quorate_core::router::Call;
use quorate_core::types::{LeaseId, Seconds};
use quorate_core::version::ClusterVersion;
use quorate_core::watch::WatchInput;

use self::operations::OpenOperation;
use self::unchecked::Unchecked;
use self::watches::Watches;
use super::{Event, World};
use crate::base::ids::id;
use crate::base::time::{Micros, SECOND};
use crate::base::trace::Reader;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::application_writes::ApplicationWrites;
use crate::cluster::origin::CallOrigin;
use crate::cluster::{CLUSTER, Cluster, links, watch_hub};
use crate::plan::domain::MAX_TIME;
use crate::plan::{Fault, FaultKind, Plan, Trigger};
use crate::run::Outcome;
use crate::run::engine::raw::Steps;
use crate::workloads::application::Application;
use crate::workloads::clients::Clients;

pub use crate::base::ddmin::ddmin;
pub use crate::base::panics::catch;
pub use crate::base::wording::compact as describe;
pub use crate::cluster::application_writes::Applied;
pub use crate::workloads::application::Output;

/// Lower operation numbers belong to the clients that probe the cluster at the end.
const OPERATION_BASE: u32 = 10_000_000;
/// Clients cannot observe this size, and the invariants would spend most of a run scanning the
/// default one.
const WAL_SEGMENT_BYTES: u64 = 32 << 10;
/// Each packet is an event, and an application may write megabytes.
const PACKET_BYTES: u64 = 16 << 10;

/// A cluster with the default settings.
pub struct Session {
    steps: Steps,
    last_operation: u32,
    open: BTreeMap<u32, OpenOperation>,
    watches: Watches,
    records: Vec<Record>,
    /// When the records of the past are next dropped, if the session is no longer checked.
    forget_at: Option<Micros>,
}

impl Session {
    /// The time by which a checked session must finish.
    pub const MAX_TIME: Micros = MAX_TIME;

    /// Creates a cluster whose members are about to start.
    #[must_use]
    pub fn new(seed: u64, reader: Option<Box<dyn Reader>>) -> Self {
        let mut plan = Plan::default();
        plan.settings.packet_bytes = PACKET_BYTES;
        // The world heals itself after this duration. `finish` sets the real one.
        (plan.settings.seed, plan.settings.duration) = (seed, Micros::MAX / 2);
        plan.settings.jitter = plan.settings.latency;
        plan.settings.wal_segment_bytes = WAL_SEGMENT_BYTES;
        let mut world = World::new(plan, None, reader);
        world.workloads.application = Some(Application::default());
        let (open, watches, records, forget_at) = Default::default();
        let steps = Steps::new(world);
        Self { steps, last_operation: OPERATION_BASE, open, watches, records, forget_at }
    }

    /// Gives up the invariants and the history. Only the core's assertions remain.
    pub fn stop_checking(&mut self) {
        let world = self.steps.world_mut();
        world.invariants = Box::new(Unchecked);
        world.cluster.raft_model = Box::new(Unchecked);
        (self.open, self.watches, self.records) = Default::default();
        self.forget_at = Some(0);
    }

    /// Records the labeled writes and the expiries of leases, for [`Self::take_applied`].
    pub fn follow_writes(&mut self) {
        self.cluster_mut().ledger.application_writes = Some(ApplicationWrites::default());
    }

    /// Returns the labeled writes and the expiries that were applied since the last call.
    pub fn take_applied(&mut self) -> Vec<(Micros, Applied)> {
        let writes = self.cluster_mut().ledger.application_writes.as_mut();
        writes.map(|writes| std::mem::take(&mut writes.applied)).unwrap_or_default()
    }

    /// Whether the invariants apply.
    #[must_use]
    pub fn is_checked(&self) -> bool {
        self.forget_at.is_none()
    }

    /// Returns the time of the next event, or `None` after a violation.
    pub fn due(&mut self) -> Option<Micros> {
        self.steps.due()
    }

    /// Handles all events up to `now`, and passes on what they send to the application.
    pub fn advance(&mut self, now: Micros, deliver: &mut dyn FnMut(Output)) {
        while self.due().is_some_and(|due| due <= now) {
            self.step().into_iter().for_each(&mut *deliver);
        }
        if !self.steps.world().is_over() {
            self.cluster_mut().now = now.max(self.cluster().now);
        }
        if self.forget_at.is_some_and(|due| due <= now) {
            self.forget_at = Some(now + SECOND);
            unchecked::forget_past(self.cluster_mut());
        }
    }

    fn step(&mut self) -> Vec<Output> {
        self.steps.step();
        let outputs = std::mem::take(&mut self.application().outputs);
        for output in &outputs {
            if let Err(panic) = catch(|| self.record(output)) {
                self.fail(panic);
            }
        }
        outputs
    }

    fn record(&mut self, output: &Output) {
        let World { cluster, invariants, .. } = self.steps.world_mut();
        match output {
            Output::Response(number, result) => {
                if let Some(writes) = &mut cluster.ledger.application_writes {
                    writes.submitted.remove(number);
                }
                let Some(open) = self.open.remove(number) else { return };
                self.records.extend(open.complete(cluster, invariants.as_mut(), result));
            }
            Output::Watch(stream, response, _) => {
                self.watches.on_response(*stream, response, cluster.now);
            }
            Output::Page(..) | Output::WatchEnd(..) | Output::Crash => {}
        }
    }

    /// Hands a request to a running member, and returns the call's number.
    pub fn submit(&mut self, member: usize, call: Call) -> u32 {
        self.submit_labeled(member, call, None)
    }

    /// Like [`Self::submit`], with a label for [`Self::take_applied`].
    pub fn submit_labeled(&mut self, member: usize, call: Call, label: Option<u64>) -> u32 {
        self.last_operation = self.last_operation.wrapping_add(1);
        let (number, is_checked) = (self.last_operation, self.is_checked());
        let World { cluster, invariants, .. } = self.steps.world_mut();
        if is_checked {
            let open =
                OpenOperation::begin(cluster, invariants.as_mut(), member, number, &call.request);
            self.open.extend(open.map(|open| (number, open)));
        }
        if let (Some(writes), Some(label)) = (&mut cluster.ledger.application_writes, label) {
            writes.submitted.insert(number, label);
        }
        cluster.submit(member, CallOrigin::Application(number), call);
        number
    }

    /// Withdraws a call if its member is not ready yet. Any other call may still take effect.
    pub fn cancel(&mut self, member: usize, number: u32) {
        if !self.is_ready(member) {
            self.application().canceled.insert(number);
        }
    }

    /// Passes an input to a member's watch hub.
    pub fn watch(&mut self, member: usize, input: WatchInput) {
        if self.is_checked() {
            self.watches.on_input(&self.steps.world().cluster, member, &input);
        }
        watch_hub::send(self.cluster_mut(), member, input);
    }

    /// Begins a fault now.
    pub fn inject(&mut self, id: u32, what: FaultKind, lasts: Micros) {
        let cluster = self.cluster_mut();
        let index = cluster.plan.faults.len();
        cluster.plan.faults.push(Fault { id, when: Trigger::At(cluster.now), lasts, what });
        cluster.schedule_after(0, Event::FaultBegins { index });
    }

    /// Ends all faults now.
    pub fn heal(&mut self) {
        for index in 0..self.cluster().plan.faults.len() {
            self.cluster_mut().schedule_after(0, Event::FaultEnds { index });
        }
    }

    /// Reports a panic in code that runs on behalf of a member.
    pub fn fail(&mut self, panic: String) {
        self.cluster_mut().fail(Violation::new(Invariant::Assertion, panic));
    }

    /// Adds an event to the trace. Only `digest` is hashed, and the event is built only for a reader.
    pub fn log(&mut self, digest: u64, event: impl FnOnce() -> quorate_timeline::Event) {
        let cluster = self.cluster_mut();
        // The application acts between the cluster's steps.
        cluster.out.trace.begin_step(None);
        cluster.out.trace.add(cluster.now, &[digest], event);
    }

    /// Returns the hash of the trace so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.cluster().out.trace.hash()
    }

    /// Returns the boot number of a member, if it accepts connections.
    #[must_use]
    pub fn boot(&self, member: usize) -> Option<u64> {
        let host = &self.cluster().hosts[member];
        host.as_running().and(host.boot())
    }

    /// Returns the fields that a member adds to a response header.
    #[must_use]
    pub fn header(&self, member: usize) -> Header {
        let term = self.cluster().hosts[member].view().map(|view| view.term).unwrap_or_default();
        Header { cluster: CLUSTER, member: id(member), term }
    }

    /// Returns the cluster version in a running member's store.
    #[must_use]
    pub fn cluster_version(&self, member: usize) -> Option<ClusterVersion> {
        self.cluster().hosts[member].store().map(|store| store.version())
    }

    /// Returns the leader of the highest term.
    #[must_use]
    pub fn leader(&self) -> Option<usize> {
        self.cluster().leader()
    }

    /// Whether a member knows a leader.
    #[must_use]
    pub fn has_leader(&self, member: usize) -> bool {
        self.cluster().hosts[member].view().is_some_and(|view| view.leader.is_some())
    }

    /// Returns the highest revision of any running member.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.cluster().newest_revision()
    }

    /// Returns the granted TTL of a lease, if it has keys on any running member.
    #[must_use]
    pub fn ttl_of_used_lease(&self, id: LeaseId) -> Option<Seconds> {
        let mut stores = self.cluster().hosts.iter().filter_map(|host| host.store());
        Some(stores.find(|store| store.keys_of(id).next().is_some())?.lease(id)?.ttl)
    }

    /// Whether all members are connected, agree on the leader and serve clients.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        let cluster = self.cluster();
        cluster.agrees_on_leader()
            && links::are_connected(cluster)
            && (0..cluster.hosts.len()).all(|member| self.is_ready(member))
    }

    /// Ends the run of an application with this many clients, and returns its plan and outcome.
    /// Unless `failure` is to be the verdict, a checked cluster must first recover.
    #[must_use]
    pub fn finish(mut self, clients: usize, failure: Option<String>) -> (Plan, Outcome) {
        let is_checked = self.is_checked();
        let World { cluster, workloads, .. } = self.steps.world_mut();
        cluster.plan.settings.duration = cluster.now;
        // The probers are numbered after the application's clients.
        cluster.plan.settings.clients = clients as u64;
        workloads.clients = Clients::new(&cluster.plan);
        match failure {
            Some(what) => cluster.fail(Violation::new(Invariant::Application, what)),
            None if is_checked => cluster.schedule_after(0, Event::Inspect),
            None => {
                unchecked::forget_past(cluster);
                cluster.out.verdict.get_or_insert(Ok(()));
            }
        }
        while self.due().is_some() {
            self.step();
        }
        let mut records = std::mem::take(&mut self.records);
        records.extend(self.open.values().filter_map(OpenOperation::unanswered));
        records.extend(self.watches.take_records());
        self.application().records = records;
        (self.cluster().plan.clone(), self.steps.close())
    }

    fn is_ready(&self, member: usize) -> bool {
        self.cluster().hosts[member].as_running().is_some_and(|it| it.waiters.is_ready())
    }

    fn cluster(&self) -> &Cluster {
        &self.steps.world().cluster
    }

    fn cluster_mut(&mut self) -> &mut Cluster {
        &mut self.steps.world_mut().cluster
    }

    fn application(&mut self) -> &mut Application {
        self.steps.world_mut().workloads.application.as_mut().expect("`new` has set it")
    }
}
