//! The apply thread, which executes committed entries against the store.
//!
//! ```text
//!   committed entries, in steps ---> lock; apply; unlock --> events   --> hub
//!                                                        --> results  --> clients
//!                                                        --> index    --> consensus
//!                                                        --> rows     --> storage thread
//! ```
//!
//! Readers get the lock between steps, even within a large entry. The few evicted values that an
//! entry's result depends on are also loaded between steps.
//!
//! Waking this thread takes longer than applying a put. While it sleeps, the thread that drives
//! consensus therefore applies small entries inline (the core's `can_apply_inline`).
//!
//! Changed rows accumulate for a few seconds or until the batch is full, and are then written
//! atomically. A crash may lose them, but the WAL still has their entries. With continuous backup,
//! a batch also waits for the upload of its entries, until the next one is full.
//!
//! Compacted history is removed between entries, in bounded steps with pauses for readers (KV-29).
//! Superseded values are evicted the same way. A received snapshot also replaces the store between
//! entries, and the storage thread then replaces the backend.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use quorate_core::api::etcdserverpb;
use quorate_core::member::{self, Input, Urgency};
use quorate_core::raft::{Entry, RoleKind};
use quorate_core::request::RequestOutcome;
use quorate_core::snap::file_name;
use quorate_core::store::{self, AppliedStep, Image, Left, Store, can_apply_inline};
use quorate_core::types::{Index, LogId, RequestId};
use quorate_core::watch::WatchInput;

use super::compactor::{Compactor, Step};
use super::hub::HubTask;
use super::snapshots::Snapshots;
use super::storage::Task;
use crate::backend::attach_snapshot;
use crate::backend::error::fail_write;
use crate::backend::space::log_alarms;
use crate::diagnostics::slow::ApplyClock;
use crate::member::queues::inbox::{Inbox, InboxState, WakeOn};
use crate::member::queues::waiters::RunContext;
use crate::member::{Member, StoreMut, etcd_log};
use crate::supervisor::PanicGuard;

/// The maximum number of entries applied per acquisition of the store's lock.
const ENTRIES_PER_STEP: usize = 64;
/// The same for their size, so that one step cannot overflow the buffer of the continuous backup.
const COMMAND_BYTES_PER_STEP: usize = 2 << 20;
/// The number of keys, or KiB of values, processed per step.
const STEP_BUDGET: usize = 1000;
/// The bytes of cached values that the response to an entry holds, and its events. Their clients
/// load the others, so apply never waits for them.
const INLINE_BYTES: usize = 32 << 10;
/// Bounds the references of one response, far above the 4 GiB that gRPC can send.
const RESPONSE_BYTES: usize = (u32::MAX as usize).saturating_mul(4);
/// The maximum time that rows accumulate before they are written.
const BATCH_AGE: Duration = Duration::from_secs(3);

/// The number of changes visited per eviction step.
const EVICT_BUDGET: usize = 1000;
/// The pause between eviction steps while no entries are being applied.
const EVICT_PAUSE: Duration = Duration::from_millis(1);

/// The apply state, which one thread at a time uses.
pub(crate) struct ApplyThread {
    /// The rows of the next backend batch.
    pub image: Image,
    pub member: Arc<Member>,
    /// The incoming work, in order.
    pub work: Arc<Inbox<Work>>,
    /// Received snapshots.
    pub snapshots: Snapshots,
    /// When the accumulated rows must be written, if there are any.
    pub rows_due: Option<Instant>,
    /// Whether a batch is needed even without rows, because a removal of history has finished.
    pub has_unsent_removal: bool,
    /// Removes compacted history.
    pub compactor: Compactor,
    /// The member list whose changes have been logged.
    pub members: Vec<etcdserverpb::Member>,
    /// The work that was taken from the inbox and is unfinished.
    pub queue: VecDeque<Work>,
    /// Holds an unfinished entry.
    pub applier: store::Applier,
    /// Times that entry.
    pub clock: Option<ApplyClock>,
    /// The directory of received snapshots.
    pub snap: PathBuf,
    /// The capacity of the value cache.
    pub cache_bytes: u64,
    /// When the next eviction step is due.
    pub evict_due: Option<Instant>,
    /// The queue to the storage thread. Apply blocks while it is full.
    pub tasks: SyncSender<Task>,
}

/// A task for the apply thread.
pub(crate) enum Work {
    /// Committed entries.
    Apply(Vec<Entry>),
    /// A received snapshot, which replaces the store.
    Install(LogId),
    /// Values have reached the backend and may be evicted.
    Evict,
}

/// Why rows are sent to the storage thread.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// The batch is full, or old enough.
    Due,
    /// A response or the shutdown waits for it.
    Awaited,
}

/// The handle through which consensus submits work.
pub(crate) struct ApplyHandle {
    work: Arc<Inbox<Work>>,
    /// Weak, so that the storage thread exits after the apply thread.
    thread: Weak<Mutex<ApplyThread>>,
}

impl ApplyHandle {
    /// Creates the handle for a thread that has yet to [`run`].
    pub(crate) fn new(thread: &Arc<Mutex<ApplyThread>>) -> Self {
        let work = Arc::clone(&thread.lock().unwrap_or_else(PoisonError::into_inner).work);
        Self { work, thread: Arc::downgrade(thread) }
    }

    /// Submits the work of one consensus round. A snapshot is installed before the entries.
    pub(crate) fn submit(&self, install: Option<LogId>, entries: Vec<Entry>, context: RunContext) {
        if install.is_none() && !entries.is_empty() && can_apply_inline(&entries) {
            return self.apply_brief(entries, context);
        }
        let entries = (!entries.is_empty()).then_some(Work::Apply(entries));
        self.work.push_all(install.map(Work::Install).into_iter().chain(entries).collect());
    }

    /// Applies small entries inline. They still pass through the inbox, so they follow earlier work
    /// and are not lost if the thread wakes.
    fn apply_brief(&self, entries: Vec<Entry>, context: RunContext) {
        let work = [(Work::Apply(entries), Urgency::Immediate)];
        let Some(sleeper) = self.work.push_and_claim(work) else { return };
        let until =
            self.thread.upgrade().and_then(|thread| thread.try_lock().ok()?.run_inline(context));
        if !until.is_some_and(|until| sleeper.leave(until, WakeOn::ANY)) {
            sleeper.wake();
        }
    }

    /// Signals that no more work will come.
    pub(crate) fn close(&self) {
        self.work.close();
    }
}

/// Runs until the inbox is closed and empty, then flushes the remaining rows.
pub(crate) fn run(thread: &Mutex<ApplyThread>) {
    let lock = || thread.lock().unwrap_or_else(PoisonError::into_inner);
    let work = Arc::clone(&lock().work);
    loop {
        let until = lock().next_deadline();
        work.wait(until, WakeOn::ANY);
        let mut thread = lock();
        if thread.process_queue() == InboxState::Closed {
            if let Some(backup) = thread.member.backup.get() {
                backup.stop();
            }
            return thread.flush();
        }
        thread.run_timers();
    }
}

impl ApplyThread {
    /// Returns when the thread must run even without new work.
    fn next_deadline(&self) -> Option<Instant> {
        let unfinished = (!self.queue.is_empty()).then(Instant::now);
        [unfinished, self.rows_due, self.compactor.due(), self.evict_due]
            .into_iter()
            .flatten()
            .min()
    }

    /// Runs one step in place of the sleeping thread, unless the store is locked. Returns how long
    /// the thread may keep sleeping, or `None` to wake it for work that may be slow or block.
    fn run_inline(&mut self, context: RunContext) -> Option<Instant> {
        let member = Arc::clone(&self.member);
        let store = member.try_store_mut()?;
        let _guard = PanicGuard;
        self.take_work();
        match self.queue.pop_front()? {
            Work::Apply(mut entries) => {
                let applied = self.apply(&entries, Some(store), context);
                entries.drain(..applied);
                if !entries.is_empty() {
                    self.queue.push_front(Work::Apply(entries));
                }
            }
            other @ (Work::Install(_) | Work::Evict) => self.queue.push_front(other),
        }
        let is_idle = self.queue.is_empty() && !self.image.is_full();
        self.next_deadline().filter(|_| self.rows_due.is_some() && is_idle)
    }

    fn take_work(&mut self) -> InboxState {
        let mut work = Vec::new();
        let state = self.work.try_take(&mut work, true);
        self.queue.extend(work);
        state
    }

    /// Processes all queued work.
    fn process_queue(&mut self) -> InboxState {
        let _guard = PanicGuard;
        let state = self.take_work();
        while let Some(work) = self.queue.pop_front() {
            match work {
                Work::Apply(entries) => self.apply_all(&entries),
                Work::Evict => self.evict_due = Some(Instant::now()),
                Work::Install(snapshot) => {
                    self.install(snapshot);
                    self.compactor.restart();
                }
            }
        }
        state
    }

    fn apply_all(&mut self, mut entries: &[Entry]) {
        while !entries.is_empty() {
            self.applier.values().load();
            if let Some(backup) = self.member.backup.get() {
                backup.wait_for_spool();
            }
            entries = &entries[self.apply(entries, None, RunContext::Thread)..];
            // Small entries can write large values, so the backend and eviction must keep pace.
            if self.image.is_full() {
                self.send(Reason::Due);
                self.rows_due = None;
            }
            if self.member.store().has_to_evict() {
                self.evict();
            }
        }
    }

    fn run_timers(&mut self) {
        if self.compactor.due().is_some_and(|due| due <= Instant::now()) {
            let due = self.remove_compacted();
            self.compactor.schedule(due);
        }
        if self.evict_due.is_some_and(|due| due <= Instant::now()) {
            self.evict();
        }
        self.rows_due = self.send_if_due(self.rows_due);
    }

    /// Replaces the store, and drops the old one's unwritten rows. Closing the hub's backlog makes
    /// watchers catch up from the new store, or learn that it is compacted (WA-21).
    fn install(&mut self, snapshot: LogId) {
        self.member.metrics.server.installing.set(1);
        let mut ready = self.snapshots.take_ready(snapshot);
        let file = self.snap.join(file_name(snapshot));
        let history =
            attach_snapshot(&mut ready, &file).unwrap_or_else(|error| fail_write(&file, &error));
        history.spill_beside(&self.snap);
        ready.limit_cache(self.cache_bytes);
        let mut store = self.member.store_mut();
        let (old_store, installed) = member::install(&mut store, ready);
        let (revision, keys) = (store.revision(), store.keys());
        self.member.watchers.backlog().close();
        self.member.auth.update_enabled(&store);
        self.member.space.refresh(&store);
        log_members(&self.member, &mut self.members, &store);
        self.member.on_members_changed(&store);
        self.member.releases.on_version_change(&store);
        drop(store);
        self.member.watchers.inbox.push(HubTask::Wake);
        self.member.v2_changes.send_modify(|_| ());
        tracing::info!(%snapshot, revision, keys, "installed a snapshot");
        self.member.snapshot_progress.installed();
        self.image.clear();
        self.member.inbox.push(installed);
        if let Some(backup) = self.member.backup.get() {
            backup.on_batch(snapshot.index, true);
        }
        // This fails only if the storage thread has failed and the member is stopping.
        let _ = self.tasks.send(Task::Refill { snapshot, history });
        // Freeing the old store is slow, so do it last and without the lock.
        drop(old_store);
    }

    /// Runs one step, and returns the number of entries that it finished.
    fn apply(
        &mut self,
        entries: &[Entry],
        locked: Option<StoreMut<'_>>,
        context: RunContext,
    ) -> usize {
        let member = Arc::clone(&self.member);
        let mut clock = member.slow.apply_clock();
        let mut store = locked.unwrap_or_else(|| member.store_mut());
        clock.locked();
        let mut clock = self.clock.take().unwrap_or(clock);
        self.applier.budget = STEP_BUDGET;
        self.applier.response_bytes = RESPONSE_BYTES;
        self.applier.inline_bytes = INLINE_BYTES;
        self.applier.has_watchers = member.watchers.backlog().is_open();
        let backup = member.backup.get();
        self.applier.reports_states = backup.is_some();
        let is_awaited = |id| member.waiters.is_own(id);
        // An empty store has no base, so the backup's first one is the state after this step.
        let is_first_base = backup.is_some() && store.applied().index == Index(0);
        let chunk = if is_first_base { &entries[..1] } else { next_chunk(entries) };
        let step = self.applier.step(&mut store, chunk, is_awaited, |entry, done| {
            let took = clock.applied(entry);
            if let Some((operation, done)) = done {
                member.metrics.latencies.observe_apply(operation, done, took);
            }
        });
        if let Some(backup) = backup {
            backup.on_applied(&store, chunk, &step);
        }
        let finished = step.entries;
        if finished > 0 {
            self.image.note(&chunk[..finished]);
            self.publish(step, store, context);
        } else {
            store.yield_to_readers();
            member.apply_progress.store(true, Ordering::Relaxed);
        }
        member.slow.log_slow_entries(&mut clock);
        self.clock = self.applier.is_suspended().then_some(clock);
        finished
    }

    /// Releases the store, and passes on the effects of finished entries.
    fn publish(&mut self, step: AppliedStep, mut store: StoreMut<'_>, context: RunContext) {
        let mut effects = step.effects;
        let (applied, removed) = (store.applied(), store.removed());
        self.compactor.start_if_needed(&mut store);
        let auth = effects.auth.then(|| WatchInput::auth(&store));
        if auth.is_some() {
            self.member.auth.update_enabled(&store);
        }
        match effects.alarms {
            true => self.member.space.refresh_after_alarm(&store),
            false => self.member.space.refresh(&store),
        }
        if effects.members {
            log_members(&self.member, &mut self.members, &store);
            self.member.on_members_changed(&store);
        }
        if effects.version {
            self.member.releases.on_version_change(&store);
        }
        let alarms = effects.alarms.then(|| store.alarms(0));
        let mut backlog = self.member.watchers.backlog();
        if step.lacks_previous && backlog.is_open() {
            backlog.close();
            self.member.watchers.inbox.push(HubTask::Wake);
        }
        // Unwatched events are dropped later, without the lock.
        let events = backlog.is_open().then(|| std::mem::take(&mut effects.events));
        let changes = events.and_then(|events| backlog.forward(events, &store));
        drop((backlog, store));
        if let Some(alarms) = &alarms {
            log_alarms(alarms);
            self.member.metrics.alarms.record(alarms);
        }
        self.member.auth.add_tokens(effects.log_ins);
        // Send this first, so that a client sees no change made after it lost a permission.
        if let Some(auth) = auth {
            self.member.watchers.inbox.push(HubTask::Input(auth));
        }
        let needs_delivery =
            changes.is_some_and(|it| self.member.watchers.publish(it, step.omitted_previous));
        self.count(&effects.answers);
        self.member.waiters.complete_omitting(context, effects.answers, step.omitted_pairs);
        if needs_delivery {
            self.member.waiters.wake_delivery();
        }
        self.image.push(effects.rows);
        if !effects.v2.is_empty() || effects.auth {
            effects.v2.iter().for_each(|done| self.member.v2_counts.count_change(*done));
            self.member.v2_changes.send_modify(|_| ());
        }
        let metrics = &self.member.metrics;
        effects.facts.iter().for_each(|fact| metrics.leases.count(fact));
        effects.released.iter().for_each(|keys| metrics.keys.count_released(*keys));
        metrics.keys.put_bytes.add(effects.put_bytes as i64);
        if !effects.promotions.is_empty() && self.member.status.view().role == RoleKind::Leader {
            effects.promotions.iter().for_each(|done| metrics.server.count_promotion(*done));
        }
        self.member.push_input(Input::Applied { id: applied, facts: effects.facts });
        if !effects.held.is_empty() {
            self.member.update_held(|held| held.append(effects.held));
            self.send_if_awaited(removed);
        }
    }

    /// Runs one removal step, and returns when the next is due.
    fn remove_compacted(&mut self) -> Option<Instant> {
        let step = self.compactor.step(&self.member, &mut self.image);
        if let Step::Swept { removed, left } = step {
            // Persist the finished removal even without rows or waiters: a later defragmentation
            // waits for it, and no further write may come.
            if left == Left::Nothing && !self.member.update_held(|held| held.is_durable(removed)) {
                self.has_unsent_removal = true;
                self.rows_due = Some(Instant::now());
            }
            self.send_if_awaited(removed);
        }
        self.compactor.pause(step).map(|pause| Instant::now() + pause)
    }

    /// Runs one eviction step and schedules the next.
    fn evict(&mut self) {
        let mut store = self.member.store_mut();
        let visited = store.archive(EVICT_BUDGET);
        store.yield_to_readers();
        self.evict_due = (visited == EVICT_BUDGET).then(|| Instant::now() + EVICT_PAUSE);
    }

    /// Sends the rows now if a response is waiting for the removal up to `removed` to become
    /// durable.
    fn send_if_awaited(&mut self, removed: Option<i64>) {
        if self.member.update_held(|held| held.would_release(removed)) {
            self.send(Reason::Awaited);
        }
    }

    fn count(&self, results: &[(RequestId, RequestOutcome)]) {
        for (_, result) in results {
            if let RequestOutcome::Applied(Ok(response)) = result {
                self.member.metrics.keys.count_applied(response);
            }
        }
    }

    /// Sends the batch if it is full or old enough. Otherwise returns its deadline.
    fn send_if_due(&mut self, due: Option<Instant>) -> Option<Instant> {
        if self.image.is_full() {
            self.send(Reason::Due);
        }
        if self.image.bytes() == 0 && !self.has_unsent_removal {
            return None;
        }
        let due = due.unwrap_or_else(|| Instant::now() + BATCH_AGE);
        if Instant::now() < due {
            return Some(due);
        }
        if self.member.backup.get().is_some_and(|backup| backup.holds_batch()) {
            return Some(Instant::now() + BATCH_AGE);
        }
        self.send(Reason::Due);
        None
    }

    fn flush(&mut self) {
        if self.image.bytes() > 0 || self.has_unsent_removal {
            self.send(Reason::Awaited);
        }
    }

    fn send(&mut self, reason: Reason) {
        self.has_unsent_removal = false;
        let batches = self.image.take(&self.member.store());
        for batch in batches {
            if let Some(backup) = self.member.backup.get() {
                backup.on_batch(batch.applied.index, reason == Reason::Awaited);
            }
            // This fails only if the storage thread has failed and the member is stopping.
            let _ = self.tasks.send(Task::Write(batch));
        }
    }
}

/// Returns the entries of the next step, and at least one.
fn next_chunk(entries: &[Entry]) -> &[Entry] {
    let (mut count, mut bytes) = (0, 0);
    while count < entries.len().min(ENTRIES_PER_STEP) && bytes < COMMAND_BYTES_PER_STEP {
        bytes += entries[count].command.len();
        count += 1;
    }
    &entries[..count]
}

fn log_members(member: &Member, logged: &mut Vec<etcdserverpb::Member>, store: &Store) {
    let before = std::mem::replace(logged, store.members().to_vec());
    etcd_log::members_changed(member.identity, &before, logged);
}
