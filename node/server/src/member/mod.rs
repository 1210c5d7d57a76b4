//! The member as its services see it: a call goes in, its answer comes out.
//!
//! ```text
//!   Call --> admitted? --> Route: Ask ---> waiters, inbox --> consensus --> answer --+
//!                            ^    Look --> the store, under its lock, for one page --+
//!                            |    Verify --> passwords ------------------------------+
//!                            +-------------------- until it is done -----------------+
//! ```
//! Not here: any decision. Core's router says what a call needs next.

pub mod delivery;
mod disk_health;
pub mod etcd_log;
mod loads;
pub mod queues;
mod releases;
mod store_mut;
mod streams;
pub mod threads;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::Poll;
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use quorate_common::clock::TICK;
use quorate_common::net::executor;
use quorate_core::api::{Failure, Header, Response as Applied, TokenId, Unavailable};
use quorate_core::limits::Load;
use quorate_core::member::{self, Config, INBOX_BYTES, Input, LastCalls, Urgency};
use quorate_core::raft::Envelope;
use quorate_core::request::{Answer, Request as ConsensusRequest};
use quorate_core::router::{
    Admission, Call, Caller, Limits, MemberState, Next, Request, Response, Route,
};
use quorate_core::store::{Held, OmittedPairs, PIECE_BYTES, Store, Values};
use quorate_core::types::{NodeId, Ticks};
use quorate_core::wal::Identity;
use tokio::sync::{Notify, watch};

use self::delivery::{Delivery, EAGER_BYTES, is_streamed};
use self::disk_health::PeerReports;
use self::loads::Loads;
use self::queues::inbox::{Inbox, Sleeper};
use self::queues::waiters::{By, PendingRequest, Waiters};
use self::releases::KnownReleases;
use self::threads::consensus::{self, Driver, DueRound};
use self::threads::hub::Watchers;
use crate::auth::{Authenticator, PasswordCheck};
use crate::backend::space::Space;
use crate::config::membership::MemberChanges;
use crate::config::{self, Compared};
use crate::datadir::identity::DirectoryIdentity;
use crate::datadir::rejection;
use crate::diagnostics::catching_up::CatchingUp;
use crate::diagnostics::requests::{self, LogRequests};
use crate::diagnostics::slow::{Part, Report, SlowLog, Stopwatch, Summary};
use crate::diagnostics::status::MemberStatus;
use crate::metrics::v2::Counts;
use crate::metrics::{Asked, Metrics};
use crate::responses::Responses;
use crate::supervisor;

pub use self::store_mut::StoreMut;
pub use self::streams::Renewal;

/// Requests of clients that may wait for consensus.
const INBOX: usize = 65_536;
/// How long a removed member still serves its clients.
const FAREWELL: Duration = Duration::from_millis(500);
/// A step of the store that takes longer is a long one.
const BRIEF: Duration = Duration::from_millis(1);
/// Keys that are read while the store is locked once.
const KEYS_PER_STEP: usize = 1000;

/// One member, shared by all its threads and services.
pub struct Member {
    /// Which member of which cluster.
    pub identity: Identity,
    /// Its data directory, as other members know it.
    pub directory: Arc<DirectoryIdentity>,
    /// What goes into consensus.
    pub inbox: Inbox<Input>,
    /// Consensus, once it runs.
    driver: OnceLock<Mutex<Driver>>,
    /// The requests that wait for an answer.
    pub waiters: Waiters,
    /// The state of consensus, after its last round.
    pub status: MemberStatus,
    /// The hub of the watchers.
    pub watchers: Arc<Watchers>,
    /// Which releases the members run.
    pub releases: KnownReleases,
    /// Who clients are, and how they log in.
    pub auth: Authenticator,
    /// The room that its store takes.
    pub space: Space,
    /// What the peers have reported about their disks.
    pub peer_disks: PeerReports,
    /// What it makes of changes of the members.
    pub member_changes: MemberChanges,
    /// When it compares its keys with those of others.
    pub compared: Compared,
    /// The state that another member is sending to this one.
    pub catching_up: CatchingUp,
    /// Told whenever the list of members has changed.
    pub members_changed: Notify,
    /// Whether this member is a learner.
    is_learner: AtomicBool,
    /// Whether new calls are for other members, since this one is about to stop.
    turns_away: AtomicBool,
    /// Told when this member has been removed.
    removed: Notify,
    /// What takes too long, for the log.
    pub slow: SlowLog,
    /// The client requests that are logged at any level.
    pub log_requests: LogRequests,
    /// Told whenever keys of API version 2 may have changed; true: they will not any more.
    pub v2_changes: watch::Sender<bool>,
    /// What was done to these keys.
    pub v2_counts: Arc<Counts>,
    /// Counters for the metrics page.
    pub metrics: Arc<Metrics>,
    /// How long a stream outlives the leader, if its client asks for one (NL-2).
    pub leader_timeout: Duration,
    /// Reads evicted values for clients.
    pub loads: Loads,
    /// The memory of unsent responses.
    pub responses: Arc<Responses>,
    /// Set by each step of a large entry, and cleared by consensus.
    apply_progress: Arc<AtomicBool>,
    limits: Limits,
    /// Bounds the messages of other members that wait in the inbox.
    received: Mutex<member::Inbox>,
    /// Not the standard library's lock: a long read would take that again for page after page, before the apply
    /// thread has woken up.
    store: RwLock<Store>,
    /// Answers to physical compactions: they wait until what was removed is gone from the disk,
    /// too.
    held: Mutex<Held>,
}

impl Member {
    /// A member whose threads are still to be started.
    pub fn new(
        (config, flags): (&Config, &config::Config),
        directory: Arc<DirectoryIdentity>,
        waiters: Waiters,
        status: MemberStatus,
        (auth, space, slow): (Authenticator, Space, SlowLog),
        (store, metrics, lacks_store): (Store, Arc<Metrics>, bool),
    ) -> Self {
        auth.note(&store);
        let mut held = Held::default();
        held.synced(store.removed());
        let is_learner = AtomicBool::new(store.is_learner(config.id));
        Self {
            identity: directory.identity,
            directory,
            inbox: Inbox::new(INBOX),
            driver: OnceLock::new(),
            waiters,
            status,
            watchers: Arc::new(Watchers::new()),
            releases: KnownReleases::new(config.id),
            auth,
            space,
            peer_disks: PeerReports::default(),
            slow,
            log_requests: flags.log_requests,
            member_changes: flags.member_changes,
            compared: flags.compared,
            catching_up: CatchingUp::new(lacks_store),
            members_changed: Notify::new(),
            is_learner,
            turns_away: AtomicBool::new(false),
            removed: Notify::new(),
            v2_changes: watch::Sender::new(false),
            v2_counts: Counts::new(),
            metrics,
            leader_timeout: TICK * 3 * u32::try_from(config.election.0).unwrap_or(u32::MAX / 3),
            loads: Loads::default(),
            responses: Responses::new(flags.space.response_bytes),
            apply_progress: Arc::default(),
            limits: Limits {
                lease_floor: config.lease_floor(),
                requests: flags.requests,
                page: KEYS_PER_STEP,
            },
            received: Mutex::new(member::Inbox::new(INBOX_BYTES, None)),
            store: RwLock::new(store),
            held: Mutex::new(held),
        }
    }

    /// The store, for a short look.
    pub fn store(&self) -> RwLockReadGuard<'_, Store> {
        let store = self.store.read();
        supervisor::check();
        store
    }

    /// Waits for the end of a long step of the store. The one thread that hears all other members must not block on it.
    pub async fn store_is_free(&self) {
        while self.store.try_read_for(BRIEF).is_none() {
            tokio::time::sleep(TICK).await;
        }
    }

    /// The store, for whoever applies entries.
    pub fn store_mut(&self) -> StoreMut<'_> {
        StoreMut::new(self.store.write())
    }

    /// The same, if nobody has it at this moment.
    pub fn try_store_mut(&self) -> Option<StoreMut<'_>> {
        self.store.try_write().map(StoreMut::new)
    }

    /// Drives consensus until the member stops.
    pub fn run_consensus(&self, driver: Driver) {
        consensus::run(self, self.driver.get_or_init(|| Mutex::new(driver)));
    }

    /// Hands consensus an input, and has it consumed at once if need be.
    pub fn tell(&self, input: Input) {
        let urgency = Urgency::of(&input);
        self.stand_in(self.inbox.push_awake([(input, urgency)]), By::Thread);
    }

    /// Tells consensus that a peer appears to be down.
    pub fn report_down(&self, peer: NodeId) {
        if let Some(driver) = self.driver.get() {
            consensus::report_down(driver, peer);
        }
    }

    /// Does a round of consensus if its thread sleeps through one.
    pub fn stand_in(&self, thread: Option<Sleeper<'_, Input>>, by: By) {
        match (thread, self.driver.get()) {
            (Some(thread), Some(driver)) => consensus::stand_in(self, driver, thread, by),
            (Some(thread), None) => thread.wake(),
            (None, _) => {}
        }
    }

    /// Hands consensus the messages of another member. Those that have no room are dropped. Returns
    /// how many these are.
    pub fn receive(&self, from: NodeId, envelopes: &mut Vec<Envelope>) -> usize {
        let all = envelopes.len();
        let mut received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        let mut news = false;
        envelopes.retain(|envelope| {
            let admitted = received.admit(envelope);
            news |= admitted.is_err_and(|dropped| dropped.news);
            admitted.is_ok()
        });
        drop(received);
        if news {
            tracing::warn!(
                %from,
                "dropping peer messages: the receive queue is full"
            );
        }
        let dropped = all - envelopes.len();
        let thread = self.inbox.push_awake(envelopes.drain(..).map(|envelope| {
            let input = Input::Receive(envelope);
            let urgency = Urgency::of(&input);
            (input, urgency)
        }));
        self.stand_in(thread, By::Thread);
        dropped
    }

    /// Makes room for messages of other members: consensus has processed so much of them.
    pub fn release_received(&self, load: Load) {
        if load != Load::default() {
            self.received.lock().unwrap_or_else(PoisonError::into_inner).taken(load);
        }
    }

    /// Changes the answers that wait for removal to be durable, and sends those that need not wait
    /// any longer.
    pub fn update_held<T>(&self, change: impl FnOnce(&mut Held) -> T) -> T {
        let mut held = self.held.lock().unwrap_or_else(PoisonError::into_inner);
        let result = change(&mut held);
        let due = held.release();
        drop(held);
        self.waiters.answer(due);
        result
    }

    /// The response header of this moment, but for the revision.
    pub fn header(&self) -> Header {
        let Identity { cluster, member } = self.identity;
        Header { cluster, member, term: self.status.term() }
    }

    /// Carries out a call, and returns its whole response.
    pub async fn call(&self, call: Call) -> Result<Response, Failure> {
        let mut delivery = Delivery::new(None);
        let response = self.carry_out(call, None, Values::deferred(), &mut delivery).await?;
        delivery.report.inspect(|report| self.note_call(report));
        match (delivery.omitted, response) {
            (Some(omitted), Response::Applied(partial)) => {
                Ok(Response::Applied(Box::pin(self.load_omitted(*omitted, partial)).await?))
            }
            (_, response) => Ok(response),
        }
    }

    /// Like [`Member::call`], but a large response leaves its values to be loaded while it is sent.
    pub fn call_for(
        &self,
        call: Call,
        delivery: &mut Delivery,
    ) -> impl Future<Output = Result<Response, Failure>> {
        self.carry_out(call, None, Values::deferred().streaming_after(EAGER_BYTES), delivery)
    }

    /// Carries out a log-in with this password.
    pub async fn log_in(&self, call: Call, password: PasswordCheck) -> Result<Response, Failure> {
        self.carry_out(call, Some(password), Values::deferred(), &mut Delivery::new(None)).await
    }

    async fn carry_out(
        &self,
        call: Call,
        password: Option<PasswordCheck>,
        values: Values,
        delivery: &mut Delivery,
    ) -> Result<Response, Failure> {
        let is_own = matches!(call.caller, Caller::System | Caller::Health);
        let is_range = matches!(call.request, Request::Range(_));
        let summary = Summary::of_call(&call.request);
        self.admit(&call).await?;
        let mut route = self.route(call, values)?;
        let mut watch = Stopwatch::new();
        let done = self.advance(&mut route, password.as_ref(), delivery, &mut watch).await;
        let outcome = done.map(|()| self.finish(&mut route));
        let report = || Report::new(watch, summary, &outcome, delivery.omitted.as_deref());
        if !is_own && (delivery.omitted.is_some() || outcome.as_ref().is_ok_and(is_streamed)) {
            delivery.report = Some(Box::new(report()));
        } else if !is_own && self.slow.may_be_slow(&watch) {
            self.note_call(&report());
        } else if is_range {
            self.note_range(&watch, outcome.is_ok());
        }
        outcome
    }

    /// Logs a client's call if it was slow, and times it if it is a range.
    pub fn note_call(&self, report: &Report) {
        if let Some((watch, is_ok)) = report.of_range() {
            self.note_range(watch, is_ok);
        }
        self.slow.note_call(report);
    }

    fn note_range(&self, watch: &Stopwatch, is_ok: bool) {
        let read = watch.part(Part::Store);
        if !read.is_zero() {
            self.metrics.server.ranges.of(is_ok).observe(read);
        }
    }

    /// Completes the response to a write. It has been applied, so a failure is a timeout.
    async fn load_omitted(
        &self,
        omitted: OmittedPairs,
        partial: Applied,
    ) -> Result<Applied, Unavailable> {
        let (mut message, mut values) = (omitted.into_message(&partial), Values::deferred());
        let mut encoded = Vec::with_capacity(message.len());
        while !message.is_empty() {
            match message.next_piece(|| self.store(), PIECE_BYTES, &mut values) {
                Poll::Ready(piece) => {
                    encoded.extend_from_slice(&piece.or(Err(Unavailable::Timeout))?);
                }
                Poll::Pending => self.load_and_cache(&mut values).await?,
            }
        }
        Ok(OmittedPairs::decode(&partial, encoded.into()))
    }

    /// Admits a call. [`Member::advance`] carries it out.
    pub async fn begin(&self, call: Call) -> Result<Route, Failure> {
        self.admit(&call).await?;
        self.route(call, Values::deferred())
    }

    fn route(&self, call: Call, values: Values) -> Result<Route, Failure> {
        let mut route = Route::new(call, self.auth.is_enabled(), &self.limits)?;
        *route.values() = values;
        if route.may_need_features() {
            route.enable_features(&self.store(), &self.releases.levels())?;
        }
        Ok(route.at_lone_member(self.status.is_alone()))
    }

    /// Takes a call to its next page, or to its end.
    pub async fn advance(
        &self,
        route: &mut Route,
        password: Option<&PasswordCheck>,
        delivery: &mut Delivery,
        watch: &mut Stopwatch,
    ) -> Result<(), Failure> {
        loop {
            match route.next() {
                Next::Ask => {
                    let (mut pending, asked, round) = self.ask(route)?;
                    let unanswered = self.metrics.server.ask(asked);
                    round.run().await;
                    let answer = pending.answer().await;
                    unanswered.answered(&answer, watch.lap(Part::Consensus));
                    delivery.omitted = pending.omitted.take();
                    route.answered(answer)?;
                }
                Next::Look if delivery.reservation.is_waiting() => {
                    let granted = Box::pin(delivery.reservation.wait()).await;
                    watch.lap(Part::Memory);
                    granted.or(Err(Unavailable::Timeout))?;
                }
                Next::Look if route.values().is_waiting() => {
                    // Boxed, to keep the future of every other call small.
                    Box::pin(self.load_and_cache(route.values())).await?;
                }
                Next::Look => {
                    let looked = self.look(route, delivery);
                    watch.lap(Part::Store);
                    self.loads.count_hits(route.values());
                    looked?;
                    if route.next() == Next::Look && !route.values().is_waiting() {
                        executor::leave_connection().await;
                    }
                }
                Next::Verify => {
                    let Some(password) = password else { panic!("{route:?} has no password") };
                    let check = self.auth.passwords.check(password, route.password());
                    // Boxed, or each call would have room for it.
                    let right = Box::pin(check).await?;
                    watch.lap(Part::Password);
                    route.verified(right)?;
                }
                Next::Send | Next::Done => return Ok(()),
            }
        }
    }

    /// Loads the values that a client's read has requested, and offers them to the cache.
    pub async fn load_and_cache(&self, values: &mut Values) -> Result<(), Unavailable> {
        self.loads.misses.add(values.requested().count() as u64);
        self.loads.load(values).await?;
        self.loads.offer(values, || self.try_store_mut());
        Ok(())
    }

    /// The response to a call that is done.
    pub fn finish(&self, route: &mut Route) -> Response {
        let response = route.finish().complete(&self.header());
        requests::note_response(&response);
        response
    }

    /// Whether this member is a learner.
    pub fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    /// The members in the store have changed.
    pub fn note_members(&self, store: &Store) {
        self.is_learner.store(store.is_learner(self.identity.member), Ordering::Relaxed);
        self.members_changed.notify_one();
        self.releases.forget_removed(store);
        if store.has_removed(self.identity.member) {
            self.removed.notify_one();
        }
    }

    /// Waits until this member is removed from its cluster, and a little longer: what its clients have
    /// asked for is still answered.
    pub async fn removed(&self) {
        self.removed.notified().await;
        rejection::log_removal();
        tokio::time::sleep(FAREWELL).await;
    }

    /// Waits until all compacted history is gone from the disk, as a physical compaction does, unless
    /// readers block its removal.
    pub async fn removal_of_history(&self) -> Result<(), Unavailable> {
        let mark = self.store().compact_revision();
        if mark > 0 {
            let mut pending = self.waiters.begin(0)?;
            let id = pending.id();
            self.update_held(|held| held.hold(mark, id, Answer::Readable));
            if let Answer::Failed(why) = pending.answer().await {
                return Err(why);
            }
        }
        Ok(())
    }

    /// Whether new calls are to go to other members.
    pub fn turns_away(&self) -> bool {
        self.turns_away.load(Ordering::Relaxed)
    }

    /// Serves the requests that clients sent before they received GOAWAY, then rejects new ones and
    /// waits for the last responses.
    pub async fn finish_calls(&self) {
        Self::wait_for_calls(|| 0).await;
        self.turns_away.store(true, Ordering::Relaxed);
        Self::wait_for_calls(|| self.waiters.count()).await;
    }

    /// Waits for requests in transit, and for a bounded time until none is `pending`.
    async fn wait_for_calls(pending: impl Fn() -> usize) {
        let (mut calls, mut passed) = (LastCalls::new(), Ticks(0));
        while calls.wait(passed, pending()) {
            passed = Ticks(1);
            tokio::time::sleep(TICK).await;
        }
    }

    /// Waits until a call may begin, or is refused.
    pub async fn admit(&self, call: &Call) -> Result<(), Unavailable> {
        requests::note_call(call);
        loop {
            match call.admission(self.standing(call)) {
                Admission::Enter => return Ok(()),
                Admission::Refuse(why) => return Err(why),
                Admission::Wait => self.waiters.ready().await?,
            }
        }
    }

    /// It takes a lock to learn whether there is a leader, so only a caller that needs one has it
    /// looked up.
    fn standing(&self, call: &Call) -> MemberState {
        let asks = matches!(call.caller, Caller::Client { needs_leader: true, .. });
        let led = !asks || self.status.follows_leader();
        let outdated = self.releases.has_old_members();
        let versions = match call.request.needs_versions() {
            true => self.releases.can_read_versions(&self.store()),
            false => Ok(()),
        };
        let (ready, learner) = (self.waiters.is_ready(), self.is_learner());
        MemberState { ready, led, outdated, learner, versions }
    }

    /// Sends consensus the request that the call needs next. Returns also what it is, for the
    /// metrics.
    fn ask(&self, route: &mut Route) -> Result<(PendingRequest<'_>, Asked, DueRound<'_>), Failure> {
        let pending = self.waiters.begin(route.weight())?;
        let outdated = self.releases.has_old_members();
        let room = self.space.room().among_old_members(outdated);
        let request = route.ask(pending.id(), room, &self.limits)?;
        let asked = match request {
            ConsensusRequest::Propose(_) => Asked::Proposal,
            ConsensusRequest::Read | ConsensusRequest::CatchUp => Asked::Read,
            ConsensusRequest::KeepAlive(_)
            | ConsensusRequest::TimeToLive(_)
            | ConsensusRequest::MoveLeader(_)
            | ConsensusRequest::Resign => Asked::Other,
        };
        let round = self.send(&pending, request)?;
        Ok((pending, asked, round))
    }

    fn look(&self, route: &mut Route, delivery: &mut Delivery) -> Result<(), Failure> {
        let find = |token: &TokenId| self.auth.find(token);
        let reserve = |bytes| delivery.reservation.reserve(&self.responses, bytes);
        Ok(route.look_within(&self.store(), find, || self.status.view(), &self.limits, reserve)?)
    }

    fn send(
        &self,
        pending: &PendingRequest<'_>,
        request: ConsensusRequest,
    ) -> Result<DueRound<'_>, Unavailable> {
        let input = Input::Request(pending.id(), request);
        DueRound::offer(self, input).map_err(|_| Unavailable::TooManyRequests)
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::RwLock;

    #[test]
    fn a_writer_that_waits_comes_before_the_next_page_of_a_read() {
        let store = RwLock::new(0);
        for written in 1..=100 {
            thread::scope(|scope| {
                let page = store.read();
                scope.spawn(|| *store.write() = written);
                while store.try_read().is_some() {
                    thread::yield_now();
                }
                drop(page);
                assert_eq!(*store.read(), written);
            });
        }
    }
}
