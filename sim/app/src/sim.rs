//! The handle through which a test starts processes and injects faults.

use std::collections::BTreeSet;
use std::error::Error;
use std::future::pending;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use std::{fmt, iter};

use quorate_core::api::etcdserverpb::CompactionRequest;
use quorate_core::api::{Failure, RequestError};
use quorate_core::router::Request;
use quorate_sim::base::keyed_rng::KeyedRng;
use quorate_timeline::{Category, Event, Lane};
use tokio::sync::{Notify, oneshot};

use crate::aimed::{Aim, time_left};
use crate::cluster::{Cluster, ELECTION_TIMEOUT, POLL, lock};
use crate::errors::Errors;
use crate::faults::Injector;
use crate::journal::{FaultKey, Journal};
use crate::runtime::{Node, sleep};
use crate::{Channel, ClientId, Fault, Result, seeded};

/// One run of a test, with its cluster.
#[derive(Clone)]
pub struct Sim(pub(crate) Arc<Shared>);

#[derive(Default)]
pub(crate) struct Options {
    /// Whether the cluster runs on the real clock, for a real program.
    pub is_live: bool,
    #[cfg(feature = "tokio-bridge")]
    pub is_on_tokio: bool,
    /// Whether the journal gets the calls, which are expensive to format.
    pub records_calls: bool,
    /// While a failure is shrunk, the only faults that the seed may inject.
    pub allowed_faults: Option<BTreeSet<FaultKey>>,
}

pub(crate) struct Shared {
    options: Options,
    journal: Mutex<Journal>,
    /// Set once aimed faults have started.
    pub aim: OnceLock<Aim>,
    pub cluster: Arc<Cluster>,
    pub injector: Arc<Injector>,
    /// Describes the last failed call, which often explains a hang.
    pub last_error: Mutex<Option<String>>,
    has_seeded_faults: AtomicBool,
    live: Mutex<LiveFaults>,
    pub calls: AtomicU64,
    /// The bytes of all messages.
    pub traffic: AtomicU64,
    pub errors: Arc<Errors>,
    /// Notified when a process has returned an error.
    pub failed: Notify,
}

/// The state of a real program's faults. In a test, all of these are zero.
#[derive(Default)]
struct LiveFaults {
    /// How long the faults will last, until they begin.
    planned: Duration,
    began_at: Duration,
    /// The latency that is added in each direction.
    latency: Duration,
}

impl Sim {
    /// Returns the seed of this run.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.0.errors.seed
    }

    /// Identifies the test itself as a client. The seed disturbs its network, but never pauses it.
    #[must_use]
    pub fn id(&self) -> ClientId {
        ClientId(0)
    }

    /// Returns a channel for the test's own requests.
    #[must_use]
    pub fn channel(&self) -> Channel {
        Channel::new(self.clone(), self.id())
    }

    /// Starts a process of the application, as a new client with its own channel. If `main` returns
    /// an error, the test fails. The tasks that it spawns are paused with it, and exit with it.
    pub fn spawn<T: Send + 'static>(
        &self,
        name: &str,
        main: impl AsyncFnOnce(Channel) -> Result<T> + Send + 'static,
    ) -> Process<T> {
        let node = Node::new(name);
        let id = self.0.injector.add_client(node.clone());
        self.0.cluster.note(id.lane(), Category::Clients, format_args!("starts as {name}"));
        lock(&self.0.journal).processes.push(format!("{id} is {name}"));
        self.0.injector.background.spawn(seeded::disturb_client(self.clone(), id));
        let (sim, name, (sender, result)) = (self.clone(), name.to_owned(), oneshot::channel());
        node.spawn_local(async move || {
            let main = async { main(Channel::new(sim.clone(), id)).await };
            #[cfg(feature = "tokio-bridge")]
            let main = async {
                if sim.0.options.is_on_tokio {
                    crate::bridge::run(&sim, id, main).await
                } else {
                    main.await
                }
            };
            match main.await {
                Ok(value) => drop(sender.send(value)),
                Err(error) => {
                    let error =
                        format!("{name} ({id}) returned an error: {}", with_causes(&*error));
                    sim.fail(error);
                }
            }
            sim.0.cluster.note(id.lane(), Category::Clients, format_args!("exits"));
            sim.0.injector.kill(id);
        });
        Process { sim: self.clone(), id, result }
    }

    /// Begins a fault, and returns at once. The fault ends after `lasts`, or at [`Self::heal`].
    ///
    /// # Panics
    /// If a member's number or a clock rate is out of range.
    #[track_caller]
    pub fn inject(&self, fault: Fault, lasts: Duration) {
        self.inject_as(None, fault, lasts);
    }

    /// Compacts the history up to the current revision, waiting for a leader if necessary.
    pub async fn compact(&self) {
        self.record_fault(None, format_args!("compact the history"));
        while !self.try_compact(0).await {
            sleep(POLL).await;
        }
    }

    /// Ends all faults, stops those from the seed for the rest of the run, and waits until the
    /// cluster is stable. Call this before a test's final assertions.
    pub async fn heal(&self) {
        self.0.has_seeded_faults.store(false, Relaxed);
        self.0.aim.get().inspect(|aim| aim.stop());
        self.0.injector.heal();
        // A fault that has just ended may still cause an election.
        self.stay_healthy(ELECTION_TIMEOUT).await;
    }

    /// Returns the number of the leader, from 1 to 3, if there is one.
    #[must_use]
    pub fn leader(&self) -> Option<u8> {
        self.0.cluster.with(|session| session.leader())?.map(|index| index as u8 + 1)
    }

    /// Creates a run that adds the errors of its processes to `errors`.
    pub(crate) fn new(cluster: Cluster, errors: Arc<Errors>, options: Options) -> Self {
        let cluster = Arc::new(cluster);
        let injector = Arc::new(Injector::new(Arc::clone(&cluster), options.is_live));
        let (journal, aim, last_error, has_seeded_faults, live, calls, traffic, failed) =
            Default::default();
        Self(Arc::new(Shared {
            options,
            journal,
            aim,
            cluster,
            injector,
            last_error,
            has_seeded_faults,
            live,
            calls,
            traffic,
            errors,
            failed,
        }))
    }

    /// Ends the run with an error of the application.
    pub(crate) fn fail(&self, error: String) {
        self.0.errors.add(error);
        self.0.failed.notify_one();
    }

    pub(crate) fn start_seeded_faults(&self) {
        self.0.has_seeded_faults.store(true, Relaxed);
        self.0.injector.background.spawn(seeded::disturb_members(self.clone()));
        self.0.injector.background.spawn(seeded::compact(self.clone()));
    }

    pub(crate) fn start_aimed_faults(&self, span: Duration) {
        let now = self.0.cluster.elapsed();
        self.0.aim.get_or_init(|| Aim::new(self.seed(), now, now.saturating_add(span)));
        if self.0.options.is_live {
            lock(&self.0.live).began_at = now;
        }
    }

    pub(crate) fn plan_faults(&self, span: Duration) {
        lock(&self.0.live).planned = span;
    }

    /// Returns the time for which faults can still last, even if they have not begun.
    pub(crate) fn fault_time_left(&self) -> Duration {
        if self.0.aim.get().is_some() { time_left(self) } else { lock(&self.0.live).planned }
    }

    /// Returns the time by which minutes with and without faults alternate.
    pub(crate) fn fault_clock(&self) -> Duration {
        self.0.cluster.elapsed().saturating_sub(lock(&self.0.live).began_at)
    }

    pub(crate) fn added_latency(&self) -> Duration {
        lock(&self.0.live).latency
    }

    pub(crate) fn set_added_latency(&self, latency: Duration) {
        lock(&self.0.live).latency = latency;
    }

    /// Whether the seed may inject the fault that `rng` identifies.
    pub(crate) fn allows(&self, rng: KeyedRng) -> bool {
        self.0.options.allowed_faults.as_ref().is_none_or(|keys| keys.contains(&rng.number()))
    }

    /// Begins a fault. `rng` identifies it, if the seed has drawn it.
    #[track_caller]
    pub(crate) fn inject_as(&self, rng: Option<KeyedRng>, fault: Fault, lasts: Duration) {
        self.0.injector.inject(fault, lasts);
        self.record_fault(rng, format_args!("{} for {lasts:?}", fault.describe()));
    }

    pub(crate) fn record_fault(&self, rng: Option<KeyedRng>, text: fmt::Arguments<'_>) {
        let origin = if rng.is_some() { "" } else { " (by the test)" };
        let (time, key) = (self.0.cluster.elapsed(), rng.map(KeyedRng::number));
        lock(&self.0.journal).add_fault(time, key, format_args!("{text}{origin}"));
    }

    /// Adds a request or a response to the timeline and, unless it is routine, to the journal.
    pub(crate) fn record_call(&self, digest: u64, is_routine: bool, event: impl FnOnce() -> Event) {
        if is_routine || !self.0.options.records_calls {
            return self.0.cluster.log(digest, event);
        }
        let event = event();
        let line = format!("{} {}", event.lane, event.text);
        self.0.cluster.log(digest, || event);
        lock(&self.0.journal).add_call(self.0.cluster.elapsed(), &line);
    }

    pub(crate) fn take_journal(&self) -> Journal {
        std::mem::take(&mut lock(&self.0.journal))
    }

    pub(crate) fn has_seeded_faults(&self) -> bool {
        self.0.has_seeded_faults.load(Relaxed)
    }

    pub(crate) fn next_call(&self) -> u64 {
        self.0.calls.fetch_add(1, Relaxed) + 1
    }

    /// Waits until the cluster has been healthy for `span`.
    pub(crate) async fn stay_healthy(&self, span: Duration) {
        let mut since = Instant::now();
        loop {
            sleep(POLL).await;
            if self.0.cluster.with(|session| session.is_healthy()) != Some(true) {
                since = Instant::now();
            } else if since.elapsed() >= span {
                return;
            }
        }
    }

    /// Sends the leader one compaction of all but `retained` earlier revisions. Returns whether the
    /// history is now compacted.
    pub(crate) async fn try_compact(&self, retained: i64) -> bool {
        let cluster = &self.0.cluster;
        let state = cluster.with(|session| (session.leader(), session.revision() - retained));
        let Some((Some(leader), revision @ 1..)) = state else { return false };
        let Some(server) = cluster.connect(leader) else { return false };
        cluster.note(
            Lane::Outside,
            Category::Faults,
            format_args!("compact up to revision {revision}"),
        );
        let request = Request::Compact(CompactionRequest { revision, physical: false });
        tokio::select! {
            biased;
            () = server.crashed() => false,
            result = server.call(request, false) => {
                matches!(result, Ok(_) | Err(Failure::Refused(RequestError::Compacted)))
            }
        }
    }
}

fn with_causes(error: &(dyn Error + 'static)) -> String {
    let chain = iter::successors(Some(error), |error| (*error).source());
    chain.map(ToString::to_string).collect::<Vec<_>>().join(": ")
}

impl fmt::Debug for Sim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sim").field("seed", &self.seed()).finish_non_exhaustive()
    }
}

/// A process of the application. If this is dropped, the process runs until the test ends.
#[derive(Debug)]
pub struct Process<T> {
    sim: Sim,
    id: ClientId,
    result: oneshot::Receiver<T>,
}

impl<T> Process<T> {
    /// Identifies the process in a [`Fault`].
    #[must_use]
    pub fn id(&self) -> ClientId {
        self.id
    }

    /// Waits for the process to exit, and returns its value.
    pub async fn join(self) -> T {
        match self.result.await {
            Ok(value) => value,
            Err(_) => pending().await, // It has failed, which ends the run.
        }
    }

    /// Kills the process. Its calls and streams are canceled, and its leases are left to expire.
    pub fn kill(self) {
        self.sim.0.cluster.note(self.id.lane(), Category::Clients, format_args!("is killed"));
        self.sim.0.injector.kill(self.id);
    }
}
