//! The simulated cluster on the real clock, for programs that connect over TCP.
//!
//! This is the interface to `quorate-chaos`, and not a stable API. All tasks share one thread. Each
//! connection is a client, and a fault of client 0 applies to all of them.

mod faults;
mod findings;
mod lateness;
pub(crate) mod observed_call;
pub(crate) mod observer;
mod trace;
mod verdict;

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use std::{io, net, thread};

use quorate_sim::run::world::session::Session;
use quorate_timeline::{Category, Kind, Lane};
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Notify, Semaphore};
use tokio::task::JoinHandle;

use self::faults::Connections;
use self::findings::Finding;
use self::lateness::Lateness;
use self::observed_call::collect_applied;
use self::observer::Observer;
use self::trace::Tail;
use self::verdict::Records;
use crate::Sim;
use crate::aimed::leases;
use crate::cluster::{Cluster, POLL, lock};
use crate::connection::{Connection, Urls};
use crate::errors::Errors;
use crate::runner::{STACK_BYTES, STARTUP_LIMIT};
use crate::runtime::{Node, sleep};
use crate::sim::Options;

pub use self::findings::Mistake;
pub use self::verdict::{Doubt, Verdict};
pub use crate::cluster::MEMBERS;

/// Further connections to a member wait until one closes.
const MAX_CONNECTIONS: usize = 1000;
/// The invariants record the whole run, and slow down as it grows. They stop after this many bytes
/// of messages, of which each counts as at least `network::MIN_MESSAGE_BYTES`.
const CHECKED_BYTES: u64 = 4 << 20;
/// They also stop after this time.
const CHECKED_TIME: Duration = Duration::from_secs(600);
/// A cluster without a report compacts all but this many revisions, even without faults.
const RETAINED_REVISIONS: i64 = 10_000;
/// The time between those compactions.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(5);
/// The time in which the connections of a program that has exited can close.
const CLOSING_TIME: Duration = Duration::from_millis(500);

/// A running cluster. It has no faults before [`Self::begin_program`].
pub struct LiveCluster {
    runtime: Detached,
    handle: Handle,
    shared: Arc<Shared>,
    events: JoinHandle<()>,
    /// The task that starts and ends the faults.
    faults: Option<JoinHandle<()>>,
    tail: Tail,
    findings: Vec<Finding>,
}

struct Shared {
    sim: Sim,
    urls: Urls,
    connections: Connections,
    /// `None` if the cluster is endless.
    observer: Option<Arc<Mutex<Observer>>>,
    lateness: Mutex<Lateness>,
    /// Whether new connections are the program's, and not those of a command before or after it.
    is_program_running: AtomicBool,
    first_connection: OnceLock<Instant>,
    connected: Notify,
    have_faults_ended: AtomicBool,
}

/// A runtime that can be dropped in an asynchronous context, because that does not wait for it.
struct Detached(Option<Runtime>);

impl Drop for Detached {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl LiveCluster {
    /// Starts a healthy cluster. An endless one records nothing.
    pub fn new(
        seed: u64,
        listeners: [net::TcpListener; MEMBERS],
        is_endless: bool,
    ) -> io::Result<Self> {
        let mut urls = <[String; MEMBERS]>::default();
        for (url, listener) in urls.iter_mut().zip(&listeners) {
            *url = format!("http://{}", listener.local_addr()?);
        }
        let tail = Tail::default();
        let mut session = Session::new(seed, (!is_endless).then(|| tail.reader()));
        if is_endless {
            session.stop_checking();
        } else {
            session.follow_writes();
        }
        let cluster = elect_first_leader(session)?;
        let options = Options { is_live: true, records_calls: !is_endless, ..Options::default() };
        let sim = Sim::new(cluster, Errors::new(seed, String::new()), options);
        sim.0.injector.add_client(Node::new("all connections"));
        let shared = Arc::new(Shared {
            sim: sim.clone(),
            urls: Arc::new(urls),
            connections: Connections::default(),
            observer: (!is_endless).then(Arc::default),
            lateness: Mutex::new(Lateness::new(sim.0.cluster.elapsed())),
            is_program_running: AtomicBool::new(false),
            first_connection: OnceLock::new(),
            connected: Notify::new(),
            have_faults_ended: AtomicBool::new(false),
        });

        let mut builder = Builder::new_multi_thread();
        let runtime =
            builder.worker_threads(1).thread_stack_size(STACK_BYTES).enable_all().build()?;
        let handle = runtime.handle().clone();
        let runtime = Detached(Some(runtime));
        let context = handle.enter();
        for (member, listener) in listeners.into_iter().enumerate() {
            listener.set_nonblocking(true)?;
            tokio::spawn(accept(Arc::clone(&shared), member, TcpListener::from_std(listener)?));
        }
        if is_endless {
            tokio::spawn(limit_history(sim.clone()));
        } else {
            tokio::spawn(limit_checks(sim.clone()));
            tokio::spawn(observe(Arc::clone(&shared)));
        }
        let events = tokio::spawn(async move { sim.0.cluster.run(|| false).await });
        drop(context);
        Ok(Self { runtime, handle, shared, events, faults: None, tail, findings: Vec::new() })
    }

    /// Treats new connections as the program's, and starts faults that end after `fault_time`. With
    /// a `warm_up`, they start that long after its first connection.
    pub fn begin_program(&mut self, fault_time: Duration, warm_up: Option<Duration>) {
        let shared = Arc::clone(&self.shared);
        shared.is_program_running.store(true, Relaxed);
        shared.sim.plan_faults(fault_time);
        self.faults = Some(self.handle.spawn(async move {
            if let Some(warm_up) = warm_up {
                shared.connected.notified().await;
                tokio::time::sleep(warm_up).await;
            }
            if !fault_time.is_zero() {
                faults::start(&shared.sim, &shared.connections, fault_time);
                tokio::time::sleep(fault_time).await;
            }
            shared.heal().await;
        }));
    }

    /// Collects the findings of a program that has exited, and ends its faults.
    pub fn end_program(&mut self) {
        let shared = Arc::clone(&self.shared);
        if !shared.is_program_running.swap(false, Relaxed) {
            return;
        }
        if let Some(observer) = &shared.observer {
            self.findings = lock(observer).on_exit(shared.sim.0.cluster.elapsed());
        }
        self.faults.take().inspect(JoinHandle::abort);
        if !self.have_faults_ended() {
            self.handle.spawn(async move { shared.heal().await });
        }
    }

    /// Whether all faults have ended, and the cluster is stable again.
    #[must_use]
    pub fn have_faults_ended(&self) -> bool {
        self.shared.have_faults_ended.load(Relaxed)
    }

    /// Returns the time of the program's first connection.
    #[must_use]
    pub fn first_connection(&self) -> Option<Instant> {
        self.shared.first_connection.get().copied()
    }

    /// Returns the client URL of each member.
    #[must_use]
    pub fn urls(&self) -> &[String] {
        &*self.shared.urls
    }

    /// Whether the cluster has violated an invariant, and has stopped.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.events.is_finished()
    }

    /// Describes and forgets the faults since the last call.
    #[must_use]
    pub fn take_faults(&self) -> Vec<String> {
        self.shared.sim.take_journal().faults.into_iter().map(|(_, line)| line).collect()
    }

    /// Returns a function that adds a line of a command's output to the timeline.
    pub fn output_recorder(&self) -> impl Fn(&str) + Clone + Send + use<> {
        let (tail, cluster) = (self.tail.clone(), Arc::clone(&self.shared.sim.0.cluster));
        move |line| {
            tail.add(cluster.elapsed(), Kind::Other(Category::Output), format!("output: {line}"));
        }
    }

    /// Stops serving, and checks the cluster. Unless that fails, the program's `error` is the result.
    /// A finding is an error too, unless its kind is `allowed`.
    #[must_use]
    pub fn stop(
        mut self,
        error: Option<String>,
        allowed: &[Mistake],
        replay_command: &str,
    ) -> Verdict {
        self.end_program();
        let Self { mut runtime, shared, tail, findings, .. } = self;
        // The calls that the program has left end with its connections.
        let deadline = Instant::now() + CLOSING_TIME;
        while !lock(&shared.connections).is_empty() && Instant::now() < deadline {
            thread::sleep(POLL);
        }
        // Shutting down would look like the program giving up its calls.
        let records = shared.take_records(tail, findings);
        drop(runtime.0.take()); // This waits until the ports are closed.
        lock(&shared.connections).clear();
        records.verdict(error, allowed, replay_command)
    }
}

impl Shared {
    async fn heal(&self) {
        if self.sim.has_seeded_faults() || self.sim.0.aim.get().is_some() {
            self.sim.heal().await;
        }
        self.have_faults_ended.store(true, Relaxed);
    }

    fn poll(&self) {
        let cluster = &self.sim.0.cluster;
        let delay = lock(&self.lateness).on_run(cluster.elapsed());
        if let Some(delay) = delay {
            cluster.note(
                Lane::Outside,
                Category::Checks,
                format_args!("the simulator was late by {delay:.1?}"),
            );
        }
        self.observer.iter().for_each(|observer| collect_applied(cluster, observer));
    }

    fn take_records(&self, tail: Tail, findings: Vec<Finding>) -> Records {
        self.poll();
        if let Some(observer) = &self.observer {
            lock(observer).was_stable_at_end = self.have_faults_ended.load(Relaxed);
        }
        let observer = self.observer.as_ref().map(|observer| std::mem::take(&mut *lock(observer)));
        // The timeline opens at the first of these lines.
        for finding in &findings {
            tail.add(finding.time, Kind::Clue, format!("finding: {}", finding.summary));
        }
        let first_failure = observer.as_ref().and_then(|observer| observer.failed_calls.first());
        if let Some(call) = first_failure.filter(|_| findings.is_empty()) {
            tail.add(call.time, Kind::Clue, format!("first failed call: {}", call.text));
        }
        Records {
            sim: self.sim.clone(),
            time: self.sim.0.cluster.elapsed(),
            journal: self.sim.take_journal(),
            has_connected: self.first_connection.get().is_some(),
            is_checked: self.sim.0.cluster.with(|session| session.is_checked()) != Some(false),
            events: tail.take(),
            tail,
            lateness: observer.as_ref().and_then(|_| lock(&self.lateness).warning()),
            observer: observer.unwrap_or_default(),
            findings,
        }
    }
}

/// Runs the startup in simulated time, so that a seed does not wait for it.
fn elect_first_leader(mut session: Session) -> io::Result<Cluster> {
    let mut now = Duration::ZERO;
    while !session.is_healthy() {
        if now > STARTUP_LIMIT {
            return Err(io::Error::other("the simulated cluster elected no first leader"));
        }
        now += POLL;
        session.advance(now.as_micros() as u64, &mut drop);
    }
    Ok(Cluster::new(session, now))
}

async fn accept(shared: Arc<Shared>, member: usize, listener: TcpListener) {
    let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let Ok((socket, _)) = listener.accept().await else {
            sleep(POLL).await; // The process may be out of file descriptors.
            continue;
        };
        let (sim, connections) = (shared.sim.clone(), Arc::clone(&shared.connections));
        let client = sim.0.injector.add_client(sim.0.injector.background.clone());
        let mut connection = Connection::new(sim.clone(), client, member, Arc::clone(&shared.urls));
        if shared.is_program_running.load(Relaxed) {
            connection.observer.clone_from(&shared.observer);
            shared.first_connection.get_or_init(Instant::now);
            shared.connected.notify_one();
        }
        let connection = Arc::new(connection);
        lock(&connections).insert(client.0, Arc::clone(&connection));
        tokio::spawn(async move {
            sim.0.cluster.note(
                client.lane(),
                Category::Clients,
                format_args!("connects to n{}", member + 1),
            );
            connection.serve(socket).await;
            sim.0.cluster.note(client.lane(), Category::Clients, format_args!("is closed"));
            lock(&connections).remove(&client.0);
            leases::on_closed(&sim, client);
            sim.0.injector.kill(client);
            drop(slot);
        });
    }
}

async fn observe(shared: Arc<Shared>) {
    loop {
        sleep(POLL).await;
        shared.poll();
    }
}

async fn limit_checks(sim: Sim) {
    while sim.0.traffic.load(Relaxed) < CHECKED_BYTES && sim.0.cluster.elapsed() < CHECKED_TIME {
        sleep(POLL).await;
    }
    sim.0.cluster.note(
        Lane::Outside,
        Category::Checks,
        format_args!("the invariants are no longer checked"),
    );
    sim.0.cluster.with(Session::stop_checking);
}

async fn limit_history(sim: Sim) {
    loop {
        sleep(COMPACTION_INTERVAL).await;
        sim.try_compact(RETAINED_REVISIONS).await;
    }
}
