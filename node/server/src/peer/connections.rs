//! Drives the core's link state machine for the connections to one peer.
//!
//! ```text
//!   dial.rs, acceptor.rs, reader.rs, clock --Input--> core's Link --Output--> dial, close ..
//! ```
//! The state machine has no task of its own. Whichever task has an input locks it, steps it and
//! executes its outputs. A separate task supplies ticks.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use hyper::upgrade::OnUpgrade;
use quorate_common::clock::{TICK, passed};
use quorate_common::net::tcp::{self, DialError};
use quorate_common::stream::Stream;
use quorate_core::link::{self, ConnectionId, Input, LinkNotice, Output};
use quorate_core::member;
use quorate_core::startup::{PeerProcesses, Start};
use quorate_core::types::Ticks;
use tokio::io::AsyncRead;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::dial::Established;
use super::handshake::OTHER_CLUSTER;
use super::reader::Reader;
use super::{acceptor, dial, dial_failure, probe};
use crate::link::frames::{self, Probe};
use crate::link::writer::{Sink, Writer};
use crate::link::{Link, Route};
use crate::member::Member;
use crate::supervisor::critical;

/// All connections to one member.
pub(crate) struct PeerConnections {
    link: Arc<Link>,
    member: Arc<Member>,
    state: Mutex<State>,
    /// Notified after a step, which may require an earlier tick.
    changed: Notify,
    /// The task that supplies ticks.
    clock: OnceLock<AbortHandle>,
}

struct State {
    machine: link::Link,
    open: BTreeMap<ConnectionId, Connection>,
    /// The number of connections accepted from the peer.
    accepted: u64,
    /// The time up to which ticks have been delivered.
    clock: Instant,
}

/// A connection, or an attempt to make one.
struct Connection {
    task: AbortHandle,
    /// None until the handshake is complete.
    route: Option<Route>,
    /// Whether data has arrived since the last tick.
    has_received: Arc<AtomicBool>,
}

impl PeerConnections {
    /// Starts maintaining connections to a peer. Must be called inside the runtime.
    pub(crate) fn start(link: Arc<Link>, member: Arc<Member>) -> Arc<Self> {
        let state = State {
            machine: link::Link::new(link.urls().len(), link.dialer.scale()),
            open: BTreeMap::new(),
            accepted: 0,
            clock: Instant::now(),
        };
        let (state, changed, clock) = (Mutex::new(state), Notify::new(), OnceLock::new());
        let connections = Arc::new(Self { link, member, state, changed, clock });
        let clock = tokio::spawn(critical(Arc::clone(&connections).run_clock()));
        connections.clock.get_or_init(|| clock.abort_handle());
        connections
    }

    /// Handles a change of the peer's URLs.
    pub(crate) fn readdress(self: &Arc<Self>) {
        self.step(Input::Addresses(self.link.urls().len()));
    }

    /// Closes all connections permanently.
    pub(crate) fn close(&self) {
        self.clock.get().inspect(|clock| clock.abort());
        for (_, connection) in std::mem::take(&mut self.lock().open) {
            connection.task.abort();
        }
        self.link.set_route(None);
        self.link.set_spare_route(None);
        self.processes().remove(self.link.peer);
    }

    /// Sends any probe that is due without waiting for the next tick.
    pub(crate) fn wake(&self) {
        self.changed.notify_one();
    }

    /// Takes over an incoming connection whose handshake was accepted.
    pub(crate) fn accept(self: &Arc<Self>, upgrade: OnUpgrade, protocol: u64, process: Start) {
        let mut state = self.lock();
        state.accepted += 1;
        let number = state.accepted;
        let task = tokio::spawn(critical(
            Arc::clone(self).serve_accepted(number, upgrade, protocol, process),
        ));
        state.open.insert(ConnectionId::Accepted(number), Connection::new(task.abort_handle()));
    }

    /// Steps the state machine and executes its outputs.
    pub(crate) fn step(self: &Arc<Self>, input: Input) {
        self.step_in(&mut self.lock(), input);
        self.changed.notify_one();
    }

    fn step_in(self: &Arc<Self>, state: &mut State, input: Input) {
        let mut outputs = Vec::new();
        state.machine.step(input, &mut outputs);
        outputs.into_iter().for_each(|output| self.execute(state, output));
        self.link
            .set_spare_route(state.machine.spare_route().and_then(|id| state.route(id)).cloned());
    }

    fn execute(self: &Arc<Self>, state: &mut State, output: Output) {
        match output {
            Output::Dial { attempt, address } => {
                let task = tokio::spawn(critical(Arc::clone(self).dial(attempt, address)));
                let connection = Connection::new(task.abort_handle());
                state.open.insert(ConnectionId::Dialled(attempt), connection);
            }
            Output::Route(id) => {
                tracing::debug!(peer = %self.link.peer, "routing messages over {id:?}");
                let route = id.and_then(|id| state.open.get(&id)?.route.clone());
                if route.is_some() && !self.link.is_active() {
                    let peer = self.link.peer;
                    tracing::info!(%peer, "established TCP streaming connection with remote peer");
                }
                self.link.set_route(route);
                if id.is_none() {
                    self.member.inbox.push(member::Input::Unreachable(self.link.peer));
                }
            }
            Output::Beat(id, beat) => {
                if let Some(Route { writer, .. }) = state.route(id) {
                    let mut bytes = frames::keepalive(&beat);
                    bytes.extend(frames::probe(Probe::Ping(probe::now())));
                    // A full backlog may drop this, but then the queued bytes show that the
                    // connection is alive.
                    let _ = writer.send(bytes);
                }
            }
            Output::Close(id) => {
                self.processes().on_close(self.link.peer, id);
                if let Some(connection) = state.open.remove(&id) {
                    connection.task.abort();
                }
            }
            Output::Tell(event) => self.log(event),
        }
    }

    fn log(&self, event: LinkNotice) {
        let (peer, name) = (self.link.peer, self.member.names.get(self.link.peer));
        match event {
            LinkNotice::Unreached { address, why: reason } => {
                let url = self.link.urls().get(address).cloned();
                let error = reason.contains(OTHER_CLUSTER).then_some("cluster ID mismatch");
                tracing::warn!(%peer, name, url, error, "cannot connect to peer: {reason}");
            }
            LinkNotice::Detour => {
                tracing::info!(%peer, "routing messages over the connection that the peer opened");
            }
            LinkNotice::Reached => tracing::info!(%peer, name, "peer became active"),
            LinkNotice::Lost(reason) => {
                tracing::info!(
                    %peer,
                    name,
                    "lost TCP streaming connection with remote peer: {reason}"
                );
            }
            LinkNotice::OneWay => tracing::warn!(
                %peer,
                name,
                "peer is reachable, but has not connected to this member for {} s: check that it \
                 can reach this member's --initial-advertise-peer-urls",
                self.link.dialer.scale().number(10)
            ),
        }
    }

    async fn run_clock(self: Arc<Self>) {
        loop {
            let idle = self.tick();
            tokio::select! {
                () = sleep(TICK * u32::try_from(idle.0.max(1)).unwrap_or(u32::MAX)) => {}
                () = self.changed.notified() => {}
            }
        }
    }

    /// Delivers the elapsed ticks, and returns the time until the next one is needed.
    fn tick(self: &Arc<Self>) -> Ticks {
        let mut state = self.lock();
        let ticks = passed(&mut state.clock);
        self.tick_processes(&state, ticks);
        // Report received data first, so that a connection cannot time out despite it.
        let has_received = |(id, connection): (&ConnectionId, &Connection)| {
            connection.has_received.swap(false, Ordering::Relaxed).then_some(*id)
        };
        for id in state.open.iter().filter_map(has_received).collect::<Vec<_>>() {
            self.processes().on_received(self.link.peer, id);
            self.step_in(&mut state, Input::Heard(id));
        }
        self.step_in(&mut state, Input::Tick(ticks));
        state.machine.next_wakeup()
    }

    fn tick_processes(&self, state: &State, ticks: Ticks) {
        let (peer, now) = (self.link.peer, probe::now());
        self.processes().tick(peer, ticks);
        if self.link.urls().is_empty() {
            self.processes().on_dial_failure(peer, 0);
        }
        let due = self.processes().take_probes(peer, now);
        for Route { writer, .. } in due.iter().filter_map(|id| state.route(*id)) {
            // If this probe is dropped, the one sent with the next keepalive replaces it.
            let _ = writer.send(frames::probe(Probe::Ping(now)));
        }
    }

    async fn dial(self: Arc<Self>, attempt: u64, address: usize) {
        let urls = self.link.urls();
        // The URLs may have just changed. The next attempt then uses a new one.
        let url = urls.get(address).map_or("", String::as_str);
        let reached = || self.step(Input::Reached(attempt));
        self.member.view.on_dial_start(self.link.peer);
        let result = dial::connect(url, &self.link, &self.member, reached).await;
        let failure = result.as_ref().err().map(dial_failure::classify);
        self.member.view.on_dial(self.link.peer, failure.unwrap_or_default());
        match result {
            Ok(established) => self.serve(ConnectionId::Dialled(attempt), established).await,
            Err(error) => self.fail_attempt(attempt, error),
        }
    }

    fn fail_attempt(self: &Arc<Self>, attempt: u64, error: DialError) {
        let is_refused = matches!(error, DialError::Refused(_));
        let reason = String::from(error);
        tracing::debug!(peer = %self.link.peer, "attempt {attempt}: {reason}");
        self.lock().open.remove(&ConnectionId::Dialled(attempt));
        if !is_refused {
            return self.step(Input::Failed(attempt, reason));
        }
        let (mut state, mut outputs) = (self.lock(), Vec::new());
        let is_down = state.machine.refused(attempt, reason, &mut outputs);
        outputs.into_iter().for_each(|output| self.execute(&mut state, output));
        drop(state);
        self.changed.notify_one();
        if is_down {
            self.member.report_down(self.link.peer);
        }
    }

    async fn serve_accepted(
        self: Arc<Self>,
        number: u64,
        upgrade: OnUpgrade,
        protocol: u64,
        process: Start,
    ) {
        let id = ConnectionId::Accepted(number);
        match acceptor::upgraded(upgrade, self.link.dialer.scale()).await {
            Ok((stream, received)) => {
                self.serve(id, Established { stream, received, protocol, process }).await;
            }
            Err(reason) => {
                tracing::debug!(peer = %self.link.peer, "closed after the handshake: {reason}");
                self.lock().open.remove(&id);
            }
        }
    }

    /// Sends and receives on a connection until it closes.
    async fn serve(self: &Arc<Self>, id: ConnectionId, established: Established) {
        let Established { stream, received, protocol, process } = established;
        let opened = match id {
            ConnectionId::Dialled(attempt) => Input::Dialled(attempt),
            ConnectionId::Accepted(number) => Input::Accepted(number),
        };
        if let Some(socket) = stream.tcp() {
            tcp::limit_unsent_data(socket);
        }
        let (read, writer, mut sink) = split(stream);
        let route = Route { writer: Arc::new(writer), process: process.token, protocol };
        let has_received = {
            let mut state = self.lock();
            // The state machine may have closed it meanwhile.
            let Some(connection) = state.open.get_mut(&id) else { return };
            connection.route = Some(route.clone());
            let has_received = Arc::clone(&connection.has_received);
            let replaced = self.processes().on_open(self.link.peer, id, process);
            for old in replaced {
                self.execute(&mut state, Output::Close(old));
                self.step_in(&mut state, Input::Broken(old, "the peer has restarted".to_owned()));
            }
            self.step_in(&mut state, opened);
            has_received
        };
        self.changed.notify_one();
        let peer = self.link.peer;
        tracing::debug!(%peer, "{id} is open, protocol {protocol}");
        let mut reader = Reader::new(&self.member, &self.link, &route, &received);
        let ended = reader.listen(read, &has_received, |input| self.step(input), id);
        let reason = tokio::select! {
            // Prefer the peer's reason, which is more informative than a failed write.
            biased;
            reason = ended => reason,
            Err(broken) = route.writer.drain(&mut sink, || self.link.send([])) => broken.to_string(),
        };
        tracing::debug!(%peer, "{id} closed: {reason}");
        self.lock().open.remove(&id);
        self.processes().on_close(peer, id);
        self.step(Input::Broken(id, reason));
    }

    fn processes(&self) -> MutexGuard<'_, PeerProcesses> {
        self.member.directory.processes()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Splits a connection into its read and write halves.
fn split(stream: Stream) -> (Box<dyn AsyncRead + Send + Unpin>, Writer, Sink) {
    match stream {
        Stream::Tcp(stream) => {
            let (read, write) = stream.into_split();
            (Box::new(read), Writer::direct(write), Sink::Socket)
        }
        other => {
            let (read, write) = tokio::io::split(other);
            (Box::new(read), Writer::queued(), Sink::Stream(write))
        }
    }
}

impl State {
    fn route(&self, id: ConnectionId) -> Option<&Route> {
        self.open.get(&id)?.route.as_ref()
    }
}

impl Connection {
    fn new(task: AbortHandle) -> Self {
        Self { task, route: None, has_received: Arc::default() }
    }
}
