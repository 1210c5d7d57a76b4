//! The consensus thread, which drives the core's `Consensus` and owns the clock.
//!
//! ```text
//!   clients, peers --> inbox --> all inputs --> one round --> writes   --> WAL thread
//!   other threads -------^                                --> messages --> peers
//!                                                         --> entries  --> apply thread
//!                                                         --> tasks    --> snapshot thread
//!                                                         --> results  --> waiters
//! ```
//!
//! A round consumes all queued inputs, with ticks last. If the thread was delayed, a heartbeat that
//! arrived meanwhile is therefore handled before the election timer expires.
//!
//! Waking the thread takes longer than most rounds. While it sleeps, the sender of an input runs
//! the round inline: a client's task, a peer connection, or the WAL thread with a receipt.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_common::clock::TICK;
use quorate_common::net::executor::after_other_requests;
use quorate_core::api::diagnosispb::WarningCause;
use quorate_core::diagnosis::Observer;
use quorate_core::limits::Load;
use quorate_core::member::{
    Batcher, Consensus, DirectoryState, Input, PathCheck, Round, Urgency, Wait,
};
use quorate_core::raft::RoleKind;
use quorate_core::snap::SnapshotTask;
use quorate_core::types::{NodeId, Ticks};
use quorate_core::wal::Write;

use super::apply::ApplyHandle;
use crate::link::Peers;
use crate::member::Member;
use crate::member::disk_health::DiskHealth;
use crate::member::etcd_log::RaftState;
use crate::member::queues::inbox::{Inbox, InboxState, Rejected, Sleeper, WakeOn};
use crate::member::queues::waiters::RunContext;
use crate::supervisor::{self, PanicGuard};

/// The number of pending requests from which proposals are delayed to form larger batches.
const BATCH_THRESHOLD: usize = 32;
/// How long after the previous write they are delayed.
const BATCH_DELAY: Duration = Duration::from_millis(1);

/// The number of rounds that a sender runs inline before it wakes the consensus thread.
const MAX_INLINE_ROUNDS: usize = 4;

/// The threads that execute the outputs of consensus.
pub(crate) struct Downstream {
    /// The WAL thread.
    pub writes: Arc<Inbox<Write>>,
    /// The apply thread.
    pub apply: ApplyHandle,
    /// The snapshot thread.
    pub orders: Arc<Inbox<SnapshotTask>>,
}

/// Runs the core's `Consensus` and dispatches its outputs. One thread at a time uses it.
pub(crate) struct Driver {
    consensus: Consensus,
    downstream: Downstream,
    /// The other members.
    peers: Arc<Peers>,
    /// The time between two heartbeats.
    heartbeat: Ticks,
    clock: Clock,
    batching: Batcher,
    inputs: Vec<Input>,
    logged: RaftState,
    disks: DiskHealth,
    observer: Observer,
}

/// Runs until the inbox is closed and empty, then closes the downstream inboxes.
pub(crate) fn run(member: &Member, driver: &Mutex<Driver>) {
    let _close = CloseOnDrop(driver);
    loop {
        let (until, wake_on) = lock(driver).next_wakeup();
        member.inbox.wait(Some(until), wake_on);
        if lock(driver).round(member, RunContext::Thread) == InboxState::Closed {
            return;
        }
    }
}

/// Runs rounds in place of the sleeping consensus thread. Wakes it if the driver is busy or work
/// remains.
pub(crate) fn run_inline(
    member: &Member,
    driver: &Mutex<Driver>,
    thread: Sleeper<'_, Input>,
    context: RunContext,
) {
    let Ok(mut driver) = driver.try_lock() else { return thread.wake() };
    for _ in 0..MAX_INLINE_ROUNDS {
        driver.round(member, context);
        let (until, wake_on) = driver.next_wakeup();
        if thread.leave(until, wake_on) {
            return;
        }
    }
    thread.wake();
}

/// Reports a peer as down, for the next tick to act on. If a message from that peer is still in the
/// inbox, it cancels the report, and the next refused redial repeats it.
pub(crate) fn report_down(driver: &Mutex<Driver>, peer: NodeId) {
    lock(driver).consensus.report_down(peer);
}

/// See [`Consensus::report_directory`].
pub(crate) fn report_directory(driver: &Mutex<Driver>, check: PathCheck) -> DirectoryState {
    lock(driver).consensus.report_directory(check)
}

/// The duty to run a round for a client's request while the consensus thread sleeps. Dropping it
/// wakes that thread instead.
#[must_use]
#[derive(Default)]
pub(crate) struct DueRound<'a>(Option<&'a Member>);

impl<'a> DueRound<'a> {
    /// Queues a client's request without waking the consensus thread.
    pub(crate) fn offer(member: &'a Member, input: Input) -> Result<Self, Rejected> {
        let urgency = Urgency::of(&input);
        Ok(Self(member.inbox.offer_without_wake(input, urgency)?.then_some(member)))
    }

    /// Merges another request's round into this one.
    pub(crate) fn join(&mut self, mut other: Self) {
        self.0 = other.0.take().or(self.0);
    }

    /// Lets concurrent requests join, then runs the round unless another thread already has.
    pub(crate) async fn run(mut self) {
        if let Some(member) = self.0 {
            after_other_requests().await;
            self.0 = None;
            member.run_inline(member.inbox.try_claim(), RunContext::Client);
        }
    }
}

impl Drop for DueRound<'_> {
    fn drop(&mut self) {
        self.0.and_then(|member| member.inbox.try_claim()).into_iter().for_each(Sleeper::wake);
    }
}

fn lock(driver: &Mutex<Driver>) -> MutexGuard<'_, Driver> {
    driver.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Stops the downstream threads when the consensus thread returns or unwinds.
struct CloseOnDrop<'a>(&'a Mutex<Driver>);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        lock(self.0).close();
    }
}

/// Stops the downstream threads if the consensus thread could not be started.
impl Drop for Driver {
    fn drop(&mut self) {
        self.close();
    }
}

impl Driver {
    /// Creates the driver of a newly started member.
    pub(crate) fn new(
        id: NodeId,
        consensus: Consensus,
        downstream: Downstream,
        peers: Arc<Peers>,
        heartbeat: Ticks,
    ) -> Self {
        let (clock, batching) = (Clock::new(), Batcher::new(BATCH_THRESHOLD, BATCH_DELAY));
        let logged = RaftState::start(id, &consensus.view());
        let (inputs, disks, observer) = Default::default();
        Self {
            consensus,
            downstream,
            peers,
            heartbeat,
            clock,
            batching,
            inputs,
            logged,
            disks,
            observer,
        }
    }

    /// Returns the next deadline, and which inputs should wake the thread before then.
    fn next_wakeup(&self) -> (Instant, WakeOn) {
        let wait = self.batching.wait(self.clock.now);
        let wake_on = WakeOn { batched: wait.is_none(), deferred: self.consensus.awaits_store() };
        (self.clock.until(wait), wake_on)
    }

    /// Processes the queued inputs and elapsed ticks.
    fn round(&mut self, member: &Member, context: RunContext) -> InboxState {
        supervisor::check();
        let _guard = PanicGuard;
        let elapsed = self.clock.elapsed();
        let batched = elapsed.is_some() || self.batching.wait(self.clock.now).is_none();
        let mut inputs = std::mem::take(&mut self.inputs);
        let state = member.inbox.try_take(&mut inputs, batched);
        self.record_time(member, elapsed);
        // Without ticks, a sole voter does not campaign.
        inputs.extend(elapsed.filter(|_| member.directory.is_admitted()).map(Input::Tick));
        if elapsed.is_some() && member.apply_progress.swap(false, Ordering::Relaxed) {
            self.consensus.apply_progressed();
        }
        if let Some(ticks) = elapsed {
            self.disks.tick(member, &mut self.consensus, &mut self.observer, &self.peers, ticks);
            let uplink = self.peers.uplink();
            for (peer, link) in &*self.peers.links() {
                self.consensus.report_channel(*peer, link.tick(uplink, &mut self.observer));
            }
        }
        if self.consensus.standing().is_starting {
            self.consensus.set_restarted_peers(&member.directory.restarted_peers());
        }
        log_inputs(&inputs);
        self.batching.note_inputs(&inputs);
        let received = Load::received(&inputs);
        let round = self.consensus.drain(inputs.drain(..));
        self.inputs = inputs;
        self.check_divergence(member);
        member.release_received(received);
        self.batching.note_writes(&round.writes, member.waiters.count(), self.clock.now);
        self.dispatch(member, round, context);
        if let Some(ticks) = elapsed {
            *member.status.standing() = self.consensus.standing();
            member.state_check.tick(member, self.consensus.raft_node(), &self.peers, ticks);
            self.observe(member, ticks);
        }
        state
    }

    /// Stops the member if its log contradicts the leader's, before it writes anything more.
    fn check_divergence(&mut self, member: &Member) {
        if let Some(contradiction) = self.consensus.take_contradiction() {
            member.view.warnings.record(WarningCause::ContradictingPeer, None);
            tracing::warn!(
                "ignoring a peer whose data directory may have been restored from another point in \
                 time: {contradiction}. If no leader is elected, stop all members, save each \
                 directory with `quorate utl snapshot save`, and restore the cluster from one backup"
            );
        }
        if let Some(divergence) = self.consensus.divergence() {
            tracing::error!("the Raft logs have diverged: {divergence}");
            member.directory.exit_diverged(divergence.peer);
        }
    }

    fn observe(&mut self, member: &Member, elapsed: Ticks) {
        let is_due = self.observer.tick(elapsed, &self.consensus);
        if is_due || member.view.is_requested() {
            let own = member.view.publish(member, &self.consensus, &mut self.observer);
            if is_due {
                self.peers.links().values().for_each(|link| link.send_observation(&own));
            }
        }
    }

    fn close(&self) {
        self.downstream.writes.close();
        self.downstream.apply.close();
        self.downstream.orders.close();
    }

    /// Updates the metrics clock, and counts late heartbeats if the leader was delayed for more
    /// than a heartbeat interval.
    fn record_time(&self, member: &Member, elapsed: Option<Ticks>) {
        let metrics = &member.metrics;
        metrics.clock.store(
            u64::try_from(self.clock.now.as_millis()).unwrap_or(u64::MAX),
            Ordering::Relaxed,
        );
        let is_late = elapsed.is_some_and(|ticks| ticks > self.heartbeat);
        if is_late && matches!(self.consensus.view().role, RoleKind::Leader) {
            metrics.server.late_heartbeats.inc_by(self.peers.links().len() as u64);
        }
    }

    /// Dispatches a round's outputs. The WAL is slowest, so it goes first. The status is published
    /// before apply, so that no client sees an entry as applied but not committed.
    fn dispatch(&mut self, member: &Member, round: Round, context: RunContext) {
        log_round(&round);
        self.downstream.writes.push_all(round.writes);
        let view = self.consensus.view();
        self.logged.update(member.identity.member, &view);
        member.status.publish(view, member.space.is_paused() || self.disks.hang.is_some());
        self.downstream.apply.submit(round.install, round.apply, context);
        self.peers.send(round.sends);
        self.downstream.orders.push_all(round.orders);
        member.waiters.complete_from(context, round.answers);
    }
}

/// Converts monotonic time to whole ticks.
struct Clock {
    start: Instant,
    /// The time since `start`, as of the last call of `elapsed`.
    now: Duration,
    /// The end of the current tick, relative to `start`.
    next: Duration,
}

impl Clock {
    fn new() -> Self {
        Self { start: Instant::now(), now: Duration::ZERO, next: TICK }
    }

    /// Returns when the next round is due without any input.
    fn until(&self, wait: Option<Wait>) -> Instant {
        self.start
            + match wait {
                Some(Wait::Until(time)) => time.min(self.next),
                Some(Wait::Receipt) | None => self.next,
            }
    }

    /// Returns the ticks since the last call, if any.
    fn elapsed(&mut self) -> Option<Ticks> {
        self.now = self.start.elapsed();
        let late = self.now.checked_sub(self.next)?;
        let ticks = u32::try_from(late.as_nanos() / TICK.as_nanos()).unwrap_or(u32::MAX - 1) + 1;
        self.next += TICK * ticks;
        Some(Ticks(u64::from(ticks)))
    }
}

/// Logs inputs at the debug level, except ticks, which are too frequent.
fn log_inputs(inputs: &[Input]) {
    if tracing::enabled!(tracing::Level::DEBUG) {
        for input in inputs.iter().filter(|input| !matches!(input, Input::Tick(_))) {
            tracing::debug!("<- {input}");
        }
    }
}

fn log_round(round: &Round) {
    if tracing::enabled!(tracing::Level::DEBUG) {
        for write in &round.writes {
            tracing::debug!("-> persist {write}");
        }
        for envelope in &round.sends {
            tracing::debug!("-> send {envelope}");
        }
        for order in &round.orders {
            tracing::debug!("-> {order}");
        }
        if let Some(snapshot) = round.install {
            tracing::debug!("-> install {snapshot}");
        }
        for entry in &round.apply {
            tracing::debug!("-> apply {entry}");
        }
    }
}
