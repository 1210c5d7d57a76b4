//! The apply thread: it changes the store.
//!
//! ```text
//!   committed entries, in chunks --> lock; apply; unlock --> changes  --> hub
//!                                                        --> answers  --> clients
//!                                                        --> index    --> consensus
//!                                                        --> rows, gathered --> storage thread
//! ```
//! Readers get the lock between chunks, so that many entries at once do not keep them waiting.
//!
//! To wake the thread takes longer than to apply a put. So while it sleeps, whoever drives consensus applies
//! brief entries in its place (core's `are_brief`).
//!
//! Rows are gathered for some seconds, or until there are many, and handed over as one atomic batch. A
//! crash may lose them: the log still has their entries.
//!
//! What a compaction gave up is removed between chunks: in bounded steps, with pauses in which
//! others can use the store (KV-29). Pairs that were replaced leave the memory in the same way. A
//! received snapshot replaces the whole store, also between two chunks; the storage thread then
//! replaces the durable copy.
//!
//! Not here: what an entry does to the store, what is removed, and how a batch becomes durable.

use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use quorate_core::actors::{self, Urgency, are_brief};
use quorate_core::api::etcdserverpb;
use quorate_core::member::Input;
use quorate_core::raft::{Entry, RoleKind};
use quorate_core::request::Answer;
use quorate_core::store::{Image, Left, Store};
use quorate_core::types::{LogId, RequestId};
use quorate_core::watch::WatchInput;

use super::hub::HubTask;
use super::snapshots::Snapshots;
use super::storage::Task;
use crate::backend::History;
use crate::backend::space::log_alarms;
use crate::member::queues::inbox::{Inbox, InboxState, WakeOn};
use crate::member::queues::waiters::By;
use crate::member::{Member, StoreMut, etcd_log};
use crate::metrics::{Op, Outcome};
use crate::supervisor::PanicGuard;

/// Entries that are applied while the store is locked once.
const CHUNK: usize = 64;
/// How long rows are gathered into a batch, if they do not fill it before.
const BATCH_AGE: Duration = Duration::from_secs(3);

/// Changes that one step of removal looks at, while the store is locked once.
const SWEEP: usize = 1000;
/// Between two steps of removal.
const SWEEP_PAUSE: Duration = Duration::from_millis(10);
/// Between two steps of the hash that precedes removal. It visits every key but writes nothing.
const HASH_PAUSE: Duration = Duration::from_millis(1);
/// Between two steps while all that is left to remove is still being read.
const PINNED_PAUSE: Duration = Duration::from_millis(100);

/// Changes that one step of archiving looks at.
const ARCHIVE: usize = 1000;

/// What the thread works with. One thread at a time does.
pub struct ApplyThread {
    /// Rows that are gathered for the next batch.
    pub image: Image,
    /// Its store is changed, and its clients are answered.
    pub member: Arc<Member>,
    /// What is to be applied, in order.
    pub work: Arc<Inbox<Work>>,
    /// Received snapshots.
    pub snapshots: Snapshots,
    /// When the gathered rows are old enough, if there are any.
    pub rows_due: Option<Instant>,
    /// When the next step of removal is due.
    pub sweep_due: Option<Instant>,
    /// When the removal began that is under way.
    pub sweeping: Option<Instant>,
    /// The member list whose changes have been logged.
    pub members: Vec<etcdserverpb::Member>,
    /// What the store reads again from its durable copy.
    pub history: Arc<History>,
    /// When the next replaced pairs are archived.
    pub archiving: Option<Instant>,
    /// To the storage thread. When it cannot keep up, applying waits.
    pub tasks: SyncSender<Task>,
}

/// What changes the store.
pub enum Work {
    /// Committed entries.
    Apply(Vec<Entry>),
    /// A received snapshot, which replaces all of it.
    Install(LogId),
    /// There are replaced pairs that the durable copy has, too.
    Archive,
}

/// The apply thread, as consensus sees it.
pub struct Applier {
    work: Arc<Inbox<Work>>,
    /// Weak, so that the storage thread ends when the apply thread has.
    thread: Weak<Mutex<ApplyThread>>,
}

impl Applier {
    /// That of a thread which is still to [`run`].
    pub fn of(thread: &Arc<Mutex<ApplyThread>>) -> Self {
        let work = Arc::clone(&thread.lock().unwrap_or_else(PoisonError::into_inner).work);
        Self { work, thread: Arc::downgrade(thread) }
    }

    /// Hands over the work of one round of consensus. The snapshot comes before the entries behind it.
    pub fn hand_over(&self, install: Option<LogId>, entries: Vec<Entry>, by: By) {
        if install.is_none() && !entries.is_empty() && are_brief(&entries) {
            return self.apply_brief(entries, by);
        }
        let entries = (!entries.is_empty()).then_some(Work::Apply(entries));
        self.work.push_all(install.map(Work::Install).into_iter().chain(entries).collect());
    }

    /// They go through the inbox, too: so they stay behind earlier work, and are not lost if the thread wakes.
    fn apply_brief(&self, entries: Vec<Entry>, by: By) {
        let work = [(Work::Apply(entries), Urgency::Immediate)];
        let Some(sleeper) = self.work.push_awake(work) else { return };
        let until = self.thread.upgrade().and_then(|thread| thread.try_lock().ok()?.stand_in(by));
        if !until.is_some_and(|until| sleeper.leave(until, WakeOn::ANY)) {
            sleeper.wake();
        }
    }

    /// There will be no more work.
    pub fn close(&self) {
        self.work.close();
    }
}

/// Runs until the inbox is closed and empty; then hands over the rows that are left.
pub fn run(thread: &Mutex<ApplyThread>) {
    let lock = || thread.lock().unwrap_or_else(PoisonError::into_inner);
    let work = Arc::clone(&lock().work);
    loop {
        let until = lock().until();
        work.wait(until, WakeOn::ANY);
        let mut thread = lock();
        if thread.work_off(None, By::Thread) == InboxState::Closed {
            return thread.flush();
        }
        thread.do_what_is_due();
    }
}

impl ApplyThread {
    /// When there is something to do, even without more work.
    fn until(&self) -> Option<Instant> {
        [self.rows_due, self.sweep_due, self.archiving].into_iter().flatten().min()
    }

    /// Applies brief entries while the thread sleeps, unless somebody reads the store. Returns until when the
    /// thread may sleep on; none if it is to wake. What may take long, or wait, is left to it.
    fn stand_in(&mut self, by: By) -> Option<Instant> {
        let member = Arc::clone(&self.member);
        self.work_off(Some(member.try_store_mut()?), by);
        self.until().filter(|_| self.rows_due.is_some() && !self.image.is_full())
    }

    /// Does the work that waits. The store may be `locked` for the first chunk already.
    fn work_off(&mut self, mut locked: Option<StoreMut<'_>>, by: By) -> InboxState {
        let _guard = PanicGuard;
        let mut work = Vec::new();
        let state = self.work.take_present(&mut work, true);
        for item in work {
            match item {
                Work::Apply(entries) => {
                    entries.chunks(CHUNK).for_each(|chunk| self.apply(chunk, locked.take(), by));
                }
                Work::Archive => self.archiving = Some(Instant::now()),
                Work::Install(snapshot) => {
                    drop(locked.take());
                    self.install(snapshot);
                    self.sweep_due = Some(Instant::now());
                }
            }
        }
        state
    }

    fn do_what_is_due(&mut self) {
        if self.sweep_due.is_some_and(|due| due <= Instant::now()) {
            self.sweep_due = self.sweep();
        }
        if self.archiving.is_some_and(|due| due <= Instant::now()) {
            self.archive();
        }
        self.rows_due = self.hand_over(self.rows_due);
    }

    /// Replaces the store, and drops the gathered rows of the former one. The backlog of the hub is
    /// closed, so its watchers catch up from the new store, or learn that it is compacted (WA-21).
    fn install(&mut self, snapshot: LogId) {
        self.member.metrics.server.installing.set(1);
        let ready = self.snapshots.take_ready(snapshot);
        let mut store = self.member.store_mut();
        let (former, told) = actors::install(&mut store, ready);
        self.history = self.history.of_next(&mut store);
        let (revision, keys) = (store.revision(), store.keys());
        self.member.watchers.backlog().close();
        self.member.auth.note(&store);
        self.member.space.note(&store);
        log_members(&self.member, &mut self.members, &store);
        self.member.note_members(&store);
        self.member.releases.follow(&store);
        drop(store);
        self.member.watchers.inbox.push(HubTask::Wake);
        self.member.v2_changes.send_replace(false);
        tracing::info!(%snapshot, revision, keys, "installed a snapshot");
        self.member.catching_up.installed();
        self.image.clear();
        self.member.inbox.push(told);
        // An error: the storage thread has failed, and the member is stopping.
        let history = Arc::clone(&self.history);
        let _ = self.tasks.send(Task::Refill { snapshot, revision, history });
        // Last of all, and without the lock: it may take long.
        drop(former);
    }

    fn apply(&mut self, chunk: &[Entry], locked: Option<StoreMut<'_>>, by: By) {
        let mut clock = self.member.slow.apply_clock();
        let mut store = locked.unwrap_or_else(|| self.member.store_mut());
        clock.locked();
        let is_awaited = |id| self.member.waiters.is_own(id);
        let effects = store.apply_each(chunk, is_awaited, |entry, done| {
            let took = clock.applied(entry);
            if let Some((operation, done)) = done {
                self.member
                    .metrics
                    .server
                    .applies
                    .of(Op(operation))
                    .of(Outcome(done))
                    .observe(took);
            }
        });
        let (applied, removed) = (store.applied(), store.removed());
        if self.sweep_due.is_none() && store.has_to_sweep() {
            self.sweep_due = Some(Instant::now());
            self.sweeping = self.sweep_due;
            // A small keyspace is hashed before the client gets its response.
            store.hash_compaction(SWEEP);
        }
        let changes = self.member.watchers.backlog().hand_over(effects.events, &store);
        let auth = effects.auth.then(|| WatchInput::auth(&store));
        if auth.is_some() {
            self.member.auth.note(&store);
        }
        match effects.alarms {
            true => self.member.space.note_alarms(&store),
            false => self.member.space.note(&store),
        }
        if effects.members {
            log_members(&self.member, &mut self.members, &store);
            self.member.note_members(&store);
        }
        if effects.version {
            self.member.releases.follow(&store);
        }
        let alarms = effects.alarms.then(|| store.alarms(0));
        drop(store);
        self.member.slow.note_applied(clock);
        if let Some(alarms) = &alarms {
            log_alarms(alarms);
            self.member.metrics.alarms.note(alarms);
        }
        self.member.auth.learn(effects.log_ins);
        // First: whoever has lost a right must not see the changes behind that.
        if let Some(auth) = auth {
            self.member.watchers.inbox.push(HubTask::Input(auth));
        }
        if let Some(changes) = changes {
            self.member.watchers.inbox.push(HubTask::Input(changes));
        }
        self.count(&effects.answers);
        self.member.waiters.answer_by(by, effects.answers);
        self.image.note(chunk);
        self.image.push(effects.rows);
        if !effects.v2.is_empty() {
            effects.v2.iter().for_each(|done| self.member.v2_counts.note_change(*done));
            self.member.v2_changes.send_replace(false);
        }
        let metrics = &self.member.metrics;
        effects.facts.iter().for_each(|fact| metrics.leases.count(fact));
        effects.released.iter().for_each(|keys| metrics.keys.count_released(*keys));
        metrics.keys.put_bytes.add(effects.put_bytes as u64);
        if !effects.promotions.is_empty() && self.member.status.view().role == RoleKind::Leader {
            effects.promotions.iter().for_each(|done| metrics.server.count_promotion(*done));
        }
        self.member.tell(Input::Applied { id: applied, facts: effects.facts });
        if !effects.held.is_empty() {
            self.member.update_held(|held| held.append(effects.held));
            self.send_if_awaited(removed);
        }
    }

    /// Takes one step of removal; returns when the next one is due.
    fn sweep(&mut self) -> Option<Instant> {
        let mut store = self.member.store_mut();
        if store.hash_compaction(SWEEP) {
            return Some(Instant::now() + HASH_PAUSE);
        }
        let begin = Instant::now();
        let swept = store.sweep(SWEEP);
        let removed = store.removed();
        self.member.space.note(&store);
        drop(store);
        let is_over = matches!(swept.left, Left::Nothing);
        let compaction = self.sweeping.take_if(|_| is_over);
        self.member.metrics.keys.count_sweep(swept.rows.len(), begin.elapsed(), compaction);
        if let Some(revision) = removed.filter(|_| is_over) {
            etcd_log::compaction_finished(revision, compaction);
        }
        self.image.push(swept.rows);
        // Also without rows, and though nobody waits yet: a defragmentation may come when nothing is written any more.
        if is_over && !self.member.update_held(|held| held.is_durable(removed)) {
            self.send();
        } else {
            self.send_if_awaited(removed);
        }
        match swept.left {
            Left::Nothing => None,
            Left::More => Some(Instant::now() + SWEEP_PAUSE),
            Left::Pinned => Some(Instant::now() + PINNED_PAUSE),
        }
    }

    /// Takes one step of archiving, and notes when the next one is due.
    fn archive(&mut self) {
        let visited = self.member.store_mut().archive(ARCHIVE);
        self.archiving = (visited == ARCHIVE).then(|| Instant::now() + SWEEP_PAUSE);
    }

    /// Sends the rows now if an answer waits until the removal up to `removed` is durable.
    fn send_if_awaited(&mut self, removed: Option<i64>) {
        if self.member.update_held(|held| held.would_release(removed)) {
            self.send();
        }
    }

    fn count(&self, answers: &[(RequestId, Answer)]) {
        for (_, answer) in answers {
            if let Answer::Applied(Ok(response)) = answer {
                self.member.metrics.keys.count_applied(response);
            }
        }
    }

    /// Sends the rows if their batch is old enough or full; else returns when it will be old enough.
    fn hand_over(&mut self, due: Option<Instant>) -> Option<Instant> {
        if self.image.is_full() {
            self.send();
        }
        if self.image.bytes() == 0 {
            return None;
        }
        let due = due.unwrap_or_else(|| Instant::now() + BATCH_AGE);
        if Instant::now() < due {
            return Some(due);
        }
        self.send();
        None
    }

    fn flush(&mut self) {
        if self.image.bytes() > 0 {
            self.send();
        }
    }

    fn send(&mut self) {
        let batches = self.image.take(&self.member.store());
        for batch in batches {
            // An error: the storage thread has failed, and the member is stopping.
            let _ = self.tasks.send(Task::Write(batch));
        }
    }
}

fn log_members(member: &Member, logged: &mut Vec<etcdserverpb::Member>, store: &Store) {
    let before = std::mem::replace(logged, store.members().to_vec());
    etcd_log::members_changed(member.identity, &before, logged);
}
