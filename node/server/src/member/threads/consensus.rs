//! The consensus thread: it drives core's `Consensus`, and owns the clock.
//!
//! ```text
//!   clients, members --> inbox --> all inputs --> one round --> writes   --> log thread
//!   other threads ---------^                                --> messages --> peers
//!                                                           --> entries  --> apply thread
//!                                                           --> orders   --> snapshot thread
//!                                                           --> answers  --> waiters
//! ```
//! All inputs that wait go into one round, and ticks come last: if the thread was held up, a
//! heartbeat that came in the meantime counts before the election timer runs out.
//!
//! To wake the thread takes longer than most rounds. So who brings something while it sleeps does
//! the round itself: a client's task, a connection of a member, the log thread with a receipt.
//!
//! Not here: any decision.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_common::clock::TICK;
use quorate_common::net::executor::after_other_requests;
use quorate_core::limits::Load;
use quorate_core::member::{Consensus, Gathering, Input, Round, Urgency, Wait};
use quorate_core::raft::RoleKind;
use quorate_core::snap::Order;
use quorate_core::types::{NodeId, Ticks};
use quorate_core::wal::Write;

use super::apply::Applier;
use crate::link::Peers;
use crate::member::Member;
use crate::member::disk_health::DiskHealth;
use crate::member::etcd_log::RaftState;
use crate::member::queues::inbox::{Inbox, InboxState, Refused, Sleeper, WakeOn};
use crate::member::queues::waiters::By;
use crate::supervisor::{self, PanicGuard};

/// With so many waiting requests, proposals are gathered into larger batches,
const GATHER_FROM: usize = 32;
/// for this long after the write before.
const GATHER_TIME: Duration = Duration::from_millis(1);

/// Rounds that a thread does in the place of the consensus thread before it wakes that.
const ROUNDS: usize = 4;

/// The threads that carry out what consensus asks for.
pub struct Next {
    /// The log thread.
    pub writes: Arc<Inbox<Write>>,
    /// The apply thread.
    pub apply: Applier,
    /// The snapshot thread.
    pub orders: Arc<Inbox<Order>>,
}

/// Core's `Consensus`, and who gets what it asks for. One thread at a time drives it.
pub struct Driver {
    consensus: Consensus,
    next: Next,
    /// The other members.
    peers: Arc<Peers>,
    /// The time between two heartbeats.
    heartbeat: Ticks,
    clock: Clock,
    gathering: Gathering,
    inputs: Vec<Input>,
    logged: RaftState,
    disks: DiskHealth,
}

/// Runs until the inbox is closed and empty, then closes the inboxes of the next threads.
pub fn run(member: &Member, driver: &Mutex<Driver>) {
    let _close = CloseOnDrop(driver);
    loop {
        let (until, wake_on) = lock(driver).sleep();
        member.inbox.wait(Some(until), wake_on);
        if lock(driver).round(member, By::Thread) == InboxState::Closed {
            return;
        }
    }
}

/// Does what the consensus thread sleeps through, if nobody else does it already: that takes less
/// time than to wake it.
pub fn stand_in(member: &Member, driver: &Mutex<Driver>, thread: Sleeper<'_, Input>, by: By) {
    let Ok(mut driver) = driver.try_lock() else { return thread.wake() };
    for _ in 0..ROUNDS {
        driver.round(member, by);
        let (until, wake_on) = driver.sleep();
        if thread.leave(until, wake_on) {
            return;
        }
    }
    thread.wake();
}

/// Reports a peer as down, for the next tick to act on. If a message from that peer is still in the
/// inbox, it cancels the report, and the next refused redial repeats it.
pub fn report_down(driver: &Mutex<Driver>, peer: NodeId) {
    lock(driver).consensus.report_down(peer);
}

/// The round that a client's request has made due, if the consensus thread sleeps through it. Dropped, it wakes
/// that thread.
#[must_use]
#[derive(Default)]
pub struct DueRound<'a>(Option<&'a Member>);

impl<'a> DueRound<'a> {
    /// Hands consensus a client's request, and wakes nobody yet.
    pub fn offer(member: &'a Member, input: Input) -> Result<Self, Refused> {
        let urgency = Urgency::of(&input);
        Ok(Self(member.inbox.offer_quietly(input, urgency)?.then_some(member)))
    }

    /// Takes over the round of another request: one round serves both.
    pub fn join(&mut self, mut other: Self) {
        self.0 = other.0.take().or(self.0);
    }

    /// Does the round when the requests that came together with this one have joined it, unless somebody else
    /// has done it by then.
    pub async fn run(mut self) {
        if let Some(member) = self.0 {
            after_other_requests().await;
            self.0 = None;
            member.stand_in(member.inbox.overdue(), By::Client);
        }
    }
}

impl Drop for DueRound<'_> {
    fn drop(&mut self) {
        self.0.and_then(|member| member.inbox.overdue()).into_iter().for_each(Sleeper::wake);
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
    /// Drives a member that was just started.
    pub fn new(
        id: NodeId,
        consensus: Consensus,
        next: Next,
        peers: Arc<Peers>,
        heartbeat: Ticks,
    ) -> Self {
        let (clock, gathering) = (Clock::new(), Gathering::new(GATHER_FROM, GATHER_TIME));
        let logged = RaftState::start(id, &consensus.view());
        let (inputs, disks) = (Vec::new(), DiskHealth::default());
        Self { consensus, next, peers, heartbeat, clock, gathering, inputs, logged, disks }
    }

    /// Until when nothing has to be done, unless one of these inputs comes.
    fn sleep(&self) -> (Instant, WakeOn) {
        let wait = self.gathering.wait(self.clock.now);
        let wake_on = WakeOn { batched: wait.is_none(), deferred: self.consensus.awaits_store() };
        (self.clock.until(wait), wake_on)
    }

    /// Consumes the inputs that wait, and the ticks that have passed.
    fn round(&mut self, member: &Member, by: By) -> InboxState {
        supervisor::check();
        let _guard = PanicGuard;
        let elapsed = self.clock.elapsed();
        let batched = elapsed.is_some() || self.gathering.wait(self.clock.now).is_none();
        let mut inputs = std::mem::take(&mut self.inputs);
        let state = member.inbox.take_present(&mut inputs, batched);
        self.count_time(member, elapsed);
        // Without ticks, a sole voter does not campaign.
        inputs.extend(elapsed.filter(|_| member.directory.is_admitted()).map(Input::Tick));
        if elapsed.is_some() && member.apply_progress.swap(false, Ordering::Relaxed) {
            self.consensus.apply_progressed();
        }
        if let Some(ticks) = elapsed {
            self.disks.tick(member, &mut self.consensus, &self.peers, ticks);
        }
        log_inputs(&inputs);
        self.gathering.note_inputs(&inputs);
        let received = Load::received(&inputs);
        let round = self.consensus.drain(inputs.drain(..));
        self.inputs = inputs;
        member.release_received(received);
        self.gathering.note_writes(&round.writes, member.waiters.count(), self.clock.now);
        self.hand_out(member, round, by);
        state
    }

    fn close(&self) {
        self.next.writes.close();
        self.next.apply.close();
        self.next.orders.close();
    }

    /// Tells the metrics the time. A leader that was held up for more than a heartbeat's time has
    /// sent the next ones too late.
    fn count_time(&self, member: &Member, elapsed: Option<Ticks>) {
        let metrics = &member.metrics;
        metrics.clock.set(u64::try_from(self.clock.now.as_millis()).unwrap_or(u64::MAX));
        let is_late = elapsed.is_some_and(|ticks| ticks > self.heartbeat);
        if is_late && matches!(self.consensus.view().role, RoleKind::Leader) {
            metrics.server.late_heartbeats.add(self.peers.links().len() as u64);
        }
    }

    /// Hands out what a round asks for. The disk takes longest, so it gets its work first. The
    /// status is published before the entries are handed over: nobody sees them applied before he
    /// can see them committed.
    fn hand_out(&mut self, member: &Member, round: Round, by: By) {
        log_round(&round);
        self.next.writes.push_all(round.writes);
        let view = self.consensus.view();
        self.logged.update(member.identity.member, &view);
        member.status.publish(view, member.space.is_paused());
        self.next.apply.hand_over(round.install, round.apply, by);
        self.peers.send(&round.sends);
        self.next.orders.push_all(round.orders);
        member.waiters.answer_by(by, round.answers);
    }
}

/// Counts whole ticks of a clock that never goes back.
struct Clock {
    start: Instant,
    /// The time since `start`, as of the last call of `elapsed`.
    now: Duration,
    /// When the present tick ends, since `start`.
    next: Duration,
}

impl Clock {
    fn new() -> Self {
        Self { start: Instant::now(), now: Duration::ZERO, next: TICK }
    }

    /// When the next round is due, even without any input.
    fn until(&self, wait: Option<Wait>) -> Instant {
        self.start
            + match wait {
                Some(Wait::Until(time)) => time.min(self.next),
                Some(Wait::Receipt) | None => self.next,
            }
    }

    /// The ticks since the last call, if there were any.
    fn elapsed(&mut self) -> Option<Ticks> {
        self.now = self.start.elapsed();
        let late = self.now.checked_sub(self.next)?;
        let ticks = u32::try_from(late.as_nanos() / TICK.as_nanos()).unwrap_or(u32::MAX - 1) + 1;
        self.next += TICK * ticks;
        Some(Ticks(u64::from(ticks)))
    }
}

/// Leaves out ticks: they would fill the log.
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
