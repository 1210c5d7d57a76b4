//! Drives the core's [`Coordinator`], which decides what to upload, retry and delete.
//!
//! ```text
//!   apply --entries--> Coordinator <--poll, complete-- backup thread --tasks--> uploads runtime
//! ```
//! The store is locked before the archiver. Neither lock is held during I/O, and requests have their
//! own threads, so a destination that hangs cannot delay a client.

mod executor;

use std::fs;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use quorate_common::clock;
use quorate_common::runtime::runtime;
use quorate_core::api::diagnosispb::{self, WarningCause};
use quorate_core::archive::coordinator::{
    self, Action, BackendWrite, Coordinator, Job, Response, Saved, Slot, Task,
};
use quorate_core::archive::{self, Failed, Lane, Now, Request, Status};
use quorate_core::raft::Entry;
use quorate_core::store::{AppliedStep, Store, Values};
use quorate_core::types::Index;
use tokio::runtime::{Handle, Runtime};

use self::executor::{Executor, RECORD, SPOOL, STATE};
use super::random_id;
use crate::config::Config;
use crate::error::{self, Classify, Error};
use crate::member::Member;
use crate::supervisor::{self, spawn};

/// The minimum time between warnings about failed requests.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The archiver, as the member's threads share it.
pub(crate) struct Backup {
    archiver: Mutex<Coordinator>,
    events: Sender<Event>,
    started: Instant,
    max_lag: Duration,
    poll_interval: Duration,
    /// Notified when a backend write or apply may be able to proceed.
    progress: Condvar,
    /// The applied indexes of the last backend batch, and of the last urgent one.
    last_batch: AtomicU64,
    urgent_batch: AtomicU64,
    holds_batch: AtomicBool,
    is_stopping: AtomicBool,
}

enum Event {
    Wake,
    Completed(Slot, io::Result<Response>),
}

impl Backup {
    /// Passes on the entries that `step` finished. The store must still be locked.
    pub(crate) fn on_applied(&self, store: &Store, entries: &[Entry], step: &AppliedStep) {
        if self.archiver.lock().on_applied(store, entries, step, now(self.started)) {
            let _ = self.events.send(Event::Wake); // The thread exits early if the member fails.
        }
    }

    /// Makes the thread upload the last entries and exit.
    pub(crate) fn stop(&self) {
        self.archiver.lock().shut_down(now(self.started));
        self.is_stopping.store(true, Ordering::Release);
        self.progress.notify_all();
        let _ = self.events.send(Event::Wake);
    }

    /// Call it before queueing a backend batch. The earlier ones become urgent, because apply would
    /// soon wait for them. So does this one if something waits for it.
    pub(crate) fn on_batch(&self, applied: Index, is_awaited: bool) {
        let previous = self.last_batch.swap(applied.0, Ordering::Relaxed);
        let urgent = if is_awaited { applied.0 } else { previous };
        let _archiver = self.archiver.lock();
        self.urgent_batch.fetch_max(urgent, Ordering::Relaxed);
        self.progress.notify_all();
    }

    /// Whether the storage thread is in [`Self::wait_for_entries`].
    pub(crate) fn holds_batch(&self) -> bool {
        self.holds_batch.load(Ordering::Relaxed)
    }

    /// Waits until the backend may advance to `applied`. Returns false if it must stay where it is.
    pub(crate) fn wait_for_entries(&self, applied: Index, is_awaited: impl Fn() -> bool) -> bool {
        let mut archiver = self.archiver.lock();
        loop {
            let is_urgent = applied.0 <= self.urgent_batch.load(Ordering::Relaxed) || is_awaited();
            let decision = archiver.poll_backend_write(applied, is_urgent, now(self.started));
            self.holds_batch.store(decision == BackendWrite::Wait, Ordering::Relaxed);
            match decision {
                BackendWrite::Write => return true,
                BackendWrite::Skip => return false,
                BackendWrite::Wait => _ = self.events.send(Event::Wake),
            }
            self.progress.wait_for(&mut archiver, self.poll_interval);
            supervisor::check();
        }
    }

    /// Waits while the buffer is nearly full, and the local disk is emptying it. The store must not
    /// be locked.
    pub(crate) fn wait_for_spool(&self) {
        let (mut archiver, since) = (self.archiver.lock(), Instant::now());
        while archiver.should_pause_apply(since.elapsed()) {
            let _ = self.events.send(Event::Wake);
            self.progress.wait_for(&mut archiver, self.poll_interval);
        }
    }

    pub(crate) fn status(&self) -> Status {
        self.archiver.lock().status(now(self.started))
    }

    /// Returns the status for the member's view, unless the archiver is busy.
    pub(crate) fn observe(&self) -> Option<diagnosispb::Backup> {
        let status = self.archiver.try_lock()?.status(now(self.started));
        Some(diagnosispb::Backup {
            lag_ms: status.unexplained_age.as_millis() as u64,
            max_lag_ms: self.max_lag.as_millis() as u64,
            is_history_missing: status.is_history_missing,
            has_recent_loss: status.has_recent_loss,
            cannot_list: status.cannot_list,
            has_gap: status.has_gap,
        })
    }
}

fn now(started: Instant) -> Now {
    Now { monotonic: started.elapsed(), unix_ms: clock::now().unsigned_abs() }
}

/// Starts archiving if `--backup-url` is set. No entry may be applied until this returns.
pub(crate) fn start(config: &Config, member: &Arc<Member>) -> Result<(), Error> {
    let record = config.data_dir.join(RECORD);
    let Some(flags) = &config.backup else {
        if record.exists() {
            let spool = config.data_dir.join(SPOOL);
            let has_backlog = fs::read_dir(&spool).is_ok_and(|mut files| files.next().is_some());
            let backlog = if has_backlog {
                format!(
                    ", and {} to discard the writes that wait for their upload",
                    spool.display()
                )
            } else {
                String::new()
            };
            tracing::warn!(
                "this member has archived before, but --backup-url is not set, so it makes no \
                 backups; set that flag again, or delete {} to end this warning{backlog}",
                record.display()
            );
        }
        return Ok(());
    };
    let url = flags.destination.to_string();
    let mut settings = archive::Config::new(member.identity, &config.name, &url);
    (settings.max_lag, settings.retention) = (flags.max_lag, flags.retention);
    settings.quota = u64::try_from(member.space.quota()).ok();
    tracing::info!(url, "max-lag" = ?flags.max_lag, retention = ?flags.retention, "archiving");
    for warning in flags.destination.warnings() {
        tracing::warn!("{warning}");
    }
    let record = match fs::read(&record) {
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        saved => Some(saved.map_err(|error| Error::file("read", &record, error))?),
    };
    // Without its state, a member only forgets its crashes and its alert.
    let state = fs::read(config.data_dir.join(STATE)).ok();
    let executor = Arc::new(Executor::new(config, flags.destination.clone()));
    let spool = executor.list_spool()?;
    let saved = Saved { record: record.as_deref(), state: state.as_deref(), spool: &spool };
    let started = Instant::now();
    let archiver = Coordinator::new(settings, random_id(), saved, &member.store(), now(started));
    let (events, inbox) = channel();
    let backup = Arc::new(Backup {
        archiver: Mutex::new(archiver),
        events,
        started,
        max_lag: flags.max_lag,
        poll_interval: settings.poll_interval(),
        progress: Condvar::new(),
        last_batch: AtomicU64::new(0),
        urgent_batch: AtomicU64::new(0),
        holds_batch: AtomicBool::new(false),
        is_stopping: AtomicBool::new(false),
    });
    let runtime = runtime("uploads", 1).or_kind(error::ErrorKind::System)?;
    let thread = BackupThread {
        member: Arc::clone(member),
        backup: Arc::clone(member.backup.get_or_init(|| backup)),
        runtime: runtime.handle().clone(),
        executor,
        warned: Vec::new(),
    };
    spawn("backup", move || {
        let _runtime = DetachOnDrop(Some(runtime));
        thread.run(&inbox);
    })
}

/// Keeps a member that stops or fails from waiting for a destination that hangs.
struct DetachOnDrop(Option<Runtime>);

impl Drop for DetachOnDrop {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

struct BackupThread {
    member: Arc<Member>,
    backup: Arc<Backup>,
    runtime: Handle,
    executor: Arc<Executor>,
    /// The recent warnings about failed tasks.
    warned: Vec<(&'static str, Instant)>,
}

impl BackupThread {
    fn run(mut self, inbox: &Receiver<Event>) {
        let (mut values, started) = (Values::deferred(), self.backup.started);
        loop {
            let is_stopping = self.backup.is_stopping.load(Ordering::Acquire);
            self.observe_member();
            let store = self.member.store();
            let output = self.backup.archiver.lock().poll(&store, &mut values, now(started));
            drop(store);
            let wait = if output.is_some() { Duration::ZERO } else { self.backup.poll_interval };
            match output {
                Some(Action::Yield) => values.load(),
                Some(Action::Log(event)) => self.log(event),
                Some(Action::Start(slot, task)) => self.submit(slot, task),
                // A shutdown that began during this turn has saved nothing yet.
                None if is_stopping && self.backup.archiver.lock().is_finished(now(started)) => {
                    break;
                }
                None => {}
            }
            for event in inbox.recv_timeout(wait).into_iter().chain(inbox.try_iter()) {
                match event {
                    Event::Wake => {}
                    Event::Completed(slot, result) => self.complete(slot, result),
                }
            }
        }
        self.backup.progress.notify_all();
        let age = self.backup.status().unarchived_age;
        if !age.is_zero() {
            tracing::warn!(
                "stopping with writes of the last {age:.0?} not archived; keep the data directory, \
                 so that the next start can upload them"
            );
        }
    }

    fn log(&self, event: coordinator::Event) {
        if matches!(event, coordinator::Event::Forked(_)) {
            self.member.view.warnings.record(WarningCause::BackupFork, None);
        }
        if event.is_warning() {
            tracing::warn!("{event}");
        } else {
            tracing::info!("{event}");
        }
    }

    fn observe_member(&self) {
        let (member, archiver) = (&self.member, &self.backup.archiver);
        let is_current = member.status.follows_leader() && !member.snapshot_progress.is_receiving();
        let commit = is_current.then(|| member.status.view().commit);
        archiver.lock().set_commit_index(commit, now(self.backup.started));
        let needs_disk = archiver.lock().needs_disk();
        let disk = needs_disk.then(|| self.executor.data_disk(&member.space));
        archiver.lock().set_disk(disk);
    }

    fn submit(&self, slot: Slot, task: Task) {
        let (executor, events) = (Arc::clone(&self.executor), self.backup.events.clone());
        let is_in_data_dir = task.is_in_data_directory();
        let (_, store_bytes) = self.member.space.usage();
        // A request that hangs must not keep the member alive.
        let member = Arc::downgrade(&self.member);
        let warning = match task {
            Task::Request(Request::Delete(_), _) => Some(WarningCause::BackupDelete),
            Task::Verify(_) => Some(WarningCause::BackupRead),
            Task::PutReport(..) => Some(WarningCause::BackupReport),
            _ => None,
        };
        let task = async move {
            let result = executor.execute(task, store_bytes).await;
            if let Some((cause, member)) = warning.zip(member.upgrade()) {
                member.view.warnings.on_attempt(cause, result.is_ok());
            }
            let _ = events.send(Event::Completed(slot, result));
        };
        // A task can outlive the lock on the data directory, but this thread cannot.
        if is_in_data_dir { self.runtime.block_on(task) } else { drop(self.runtime.spawn(task)) }
    }

    fn complete(&mut self, slot: Slot, result: io::Result<Response>) {
        let result = result.inspect_err(|error| self.warn(slot, error)).map_err(|_| Failed);
        self.backup.archiver.lock().complete(slot, result, now(self.backup.started));
        self.backup.progress.notify_all();
    }

    fn warn(&mut self, slot: Slot, error: &io::Error) {
        let action = match slot {
            Slot::Archiver(Lane::Log | Lane::Base) | Slot::Job(Job::Backlog) => "archive to",
            Slot::Archiver(Lane::Retention)
            | Slot::Job(
                Job::Presence
                | Job::CrashLoop
                | Job::Survey
                | Job::BaseCheck
                | Job::Gaps
                | Job::Scrub
                | Job::Coverage,
            ) => "check or remove generations in",
            Slot::Archiver(Lane::Record) | Slot::Job(Job::State) => "record what is archived in",
            Slot::Job(Job::Spool) => "use the data directory for the entries that wait for",
            Slot::Job(Job::Report) => "write this member's report to",
        };
        self.warned.retain(|(_, at)| at.elapsed() < WARNING_INTERVAL);
        if self.warned.iter().all(|(recent, _)| *recent != action) {
            tracing::warn!("cannot {action} {}, retrying: {error}", self.executor.destination);
            self.warned.push((action, Instant::now()));
        }
    }
}
