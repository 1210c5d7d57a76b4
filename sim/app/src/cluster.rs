//! Runs the simulated cluster on the runtime's clock, and gives async access to its members.
//!
//! One task handles the cluster's events as they become due. Timers have a resolution of
//! one millisecond, so every access also catches up with the clock first.

use std::collections::BTreeMap;
use std::fmt;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::api::etcdserverpb::{RangeResponse, WatchResponse};
use quorate_core::api::{Credentials, Failure, Header, Subject};
use quorate_core::router::{Call, Caller, Request, Response};
use quorate_core::watch::{CloseReason, StreamId, WatchInput};
use quorate_sim::plan::Settings;
use quorate_sim::run::world::session::{Output, Session};
use quorate_timeline::{Category, Event, Kind, Lane};
use tokio::sync::{Notify, mpsc, oneshot};

use crate::runtime::timeout;

/// The number of members.
pub const MEMBERS: usize = Settings::DEFAULT.members as usize;
pub(crate) const ELECTION_TIMEOUT: Duration =
    Duration::from_micros(Settings::DEFAULT.election_timeout);
/// The interval at which tasks poll the state of the cluster.
pub(crate) const POLL: Duration = Duration::from_millis(50);
/// While no call is pending, events are handled in batches, which delays a watch by up to this.
const IDLE_INTERVAL: Duration = Duration::from_millis(20);

/// The result of a call, after the earlier pages of a streamed range.
type Paged = (Vec<RangeResponse>, Result<Response, Failure>);
/// A watch response with its size, or the end of its stream.
type Watched = Result<(WatchResponse, usize), CloseReason>;

pub(crate) struct Cluster {
    started: Instant,
    /// `None` once the run has ended.
    session: Mutex<Option<Session>>,
    waiters: Mutex<Waiters>,
    called: Notify,
    crashed: Notify,
}

#[derive(Default)]
struct Waiters {
    calls: BTreeMap<u32, (Vec<RangeResponse>, oneshot::Sender<Paged>)>,
    streams: BTreeMap<StreamId, mpsc::UnboundedSender<Watched>>,
    last_stream: u64,
}

impl Cluster {
    /// Takes over a session that has run for `elapsed`.
    pub(crate) fn new(session: Session, elapsed: Duration) -> Self {
        let (waiters, called, crashed) = Default::default();
        let session = Mutex::new(Some(session));
        Self { started: Instant::now() - elapsed, session, waiters, called, crashed }
    }

    /// Handles events until there is a violation, or the run is abandoned.
    pub(crate) async fn run(&self, is_abandoned: impl Fn() -> bool) {
        while let Some(due) = self.with(Session::due).flatten().filter(|_| !is_abandoned()) {
            let rest = Duration::from_micros(due).saturating_sub(self.elapsed());
            let is_idle = lock(&self.waiters).calls.is_empty();
            let rest = if is_idle { IDLE_INTERVAL } else { rest.min(IDLE_INTERVAL) };
            timeout(rest, self.called.notified()).await;
        }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Accesses the session at the current time, unless the run has ended.
    pub(crate) fn with<T>(&self, access: impl FnOnce(&mut Session) -> T) -> Option<T> {
        let mut session = lock(&self.session);
        let session = session.as_mut()?;
        session.advance(self.elapsed().as_micros() as u64, &mut |output| self.deliver(output));
        Some(access(session))
    }

    /// Ends the run.
    pub(crate) fn finish<T>(&self, finish: impl FnOnce(Session) -> T) -> T {
        let mut session = lock(&self.session);
        finish(session.take().expect("a run ends once"))
    }

    /// Whether the simulation's thread is executing the cluster's code.
    pub(crate) fn is_busy(&self) -> bool {
        self.session.try_lock().is_err()
    }

    /// Adds an event to the timeline. `digest` stands for it when two runs are compared.
    pub(crate) fn log(&self, digest: u64, event: impl FnOnce() -> Event) {
        self.with(|session| session.log(digest, event));
    }

    /// Adds an event that only a person reads.
    pub(crate) fn note(&self, lane: Lane, category: Category, text: fmt::Arguments<'_>) {
        self.log(0, || Event::new(lane, Kind::Other(category), text.to_string()));
    }

    /// Returns a member's current process, if it accepts connections.
    pub(crate) fn connect(self: &Arc<Self>, member: usize) -> Option<Server> {
        let boot = self.with(|session| session.boot(member))??;
        Some(Server { cluster: Arc::clone(self), member, boot, label: None })
    }

    /// Sending fails only if the receiver has stopped waiting.
    fn deliver(&self, output: Output) {
        let Waiters { calls, streams, .. } = &mut *lock(&self.waiters);
        match output {
            Output::Response(number, result) => {
                let Some((pages, caller)) = calls.remove(&number) else { return };
                let _ = caller.send((pages, result));
            }
            Output::Page(number, page) => {
                calls.entry(number).and_modify(|(pages, _)| pages.push(page));
            }
            Output::Watch(id, response, bytes) => {
                let Some(stream) = streams.get(&id) else { return };
                let _ = stream.send(Ok((response, bytes)));
            }
            Output::WatchEnd(id, reason) => {
                let Some(stream) = streams.remove(&id) else { return };
                let _ = stream.send(Err(reason));
            }
            Output::Crash => self.crashed.notify_waiters(),
        }
    }
}

/// One process of a member. After it has crashed, its calls never complete.
pub(crate) struct Server {
    cluster: Arc<Cluster>,
    member: usize,
    boot: u64,
    /// The label under which the session follows the writes.
    label: Option<u64>,
}

impl Server {
    pub(crate) fn with_label(self, label: u64) -> Self {
        Self { label: Some(label), ..self }
    }

    fn with<T>(&self, access: impl FnOnce(&mut Session) -> T) -> Option<T> {
        self.cluster.with(|it| (it.boot(self.member) == Some(self.boot)).then(|| access(it)))?
    }

    /// Waits until the process has crashed.
    pub(crate) async fn crashed(&self) {
        while self.with(|_| ()).is_some() {
            self.cluster.crashed.notified().await;
        }
    }

    pub(crate) fn header(&self) -> Option<Header> {
        self.cluster.with(|session| session.header(self.member))
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.with(|session| session.has_leader(self.member)) == Some(true)
    }

    /// Executes a request in the router. Dropping the future cancels it, if that is still possible.
    pub(crate) async fn call(
        &self,
        request: Request,
        needs_leader: bool,
    ) -> Result<Response, Failure> {
        self.call_paged(request, needs_leader).await.1
    }

    /// Like [`Self::call`], but also returns the earlier pages of a streamed range.
    pub(crate) async fn call_paged(&self, request: Request, needs_leader: bool) -> Paged {
        let caller = Caller::Client { needs_leader, credentials: Credentials::None };
        let call = Call { caller, request };
        let number = self.with(|session| session.submit_labeled(self.member, call, self.label));
        let Some(number) = number else { return pending().await };
        let (sender, result) = oneshot::channel();
        lock(&self.cluster.waiters).calls.insert(number, (Vec::new(), sender));
        self.cluster.called.notify_one();
        let _cancel = CancelOnDrop { server: self, number };
        result.await.expect("the sender stays until it is used")
    }

    /// Waits until the member admits a stream, and opens it at the watch hub.
    pub(crate) async fn open_watches(&self, needs_leader: bool) -> Result<HubStream<'_>, Failure> {
        self.call(Request::Stream, needs_leader).await?;
        let (sender, responses) = mpsc::unbounded_channel();
        let mut waiters = lock(&self.cluster.waiters);
        waiters.last_stream += 1;
        let id = StreamId(waiters.last_stream);
        waiters.streams.insert(id, sender);
        drop(waiters);
        self.send_to_hub(WatchInput::Open {
            stream: id,
            needs_leader,
            subject: Subject::Anonymous,
        });
        Ok(HubStream { server: self, id, responses })
    }

    pub(crate) fn send_to_hub(&self, input: WatchInput) {
        self.with(|session| session.watch(self.member, input));
    }
}

struct CancelOnDrop<'a> {
    server: &'a Server,
    number: u32,
}

impl Drop for CancelOnDrop<'_> {
    fn drop(&mut self) {
        if lock(&self.server.cluster.waiters).calls.remove(&self.number).is_some() {
            self.server.with(|session| session.cancel(self.server.member, self.number));
        }
    }
}

/// A stream at a member's watch hub. Dropping it closes the stream.
pub(crate) struct HubStream<'a> {
    server: &'a Server,
    pub id: StreamId,
    responses: mpsc::UnboundedReceiver<Watched>,
}

impl HubStream<'_> {
    /// Takes the next response, which frees its space in the hub's queue.
    pub(crate) async fn next(&mut self) -> Result<WatchResponse, CloseReason> {
        let (response, bytes) = self.responses.recv().await.ok_or(CloseReason::Stopped)??;
        self.server.send_to_hub(WatchInput::Drained { stream: self.id, bytes });
        Ok(response)
    }
}

impl Drop for HubStream<'_> {
    fn drop(&mut self) {
        lock(&self.server.cluster.waiters).streams.remove(&self.id);
        self.server.send_to_hub(WatchInput::Close(self.id));
    }
}

/// Locks a mutex even after a panic, which the run still has to report.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
