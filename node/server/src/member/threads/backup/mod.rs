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
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_common::clock;
use quorate_common::runtime::runtime;
use quorate_core::api::diagnosispb;
use quorate_core::archive::coordinator::{Action, Coordinator, Job, Response, Saved, Slot, Task};
use quorate_core::archive::{self, Failed, Lane, Now, Status};
use quorate_core::raft::Entry;
use quorate_core::store::{AppliedStep, Store, Values};
use tokio::runtime::{Handle, Runtime};

use self::executor::{Executor, RECORD, STATE};
use super::random_id;
use crate::config::Config;
use crate::error::{self, Classify, Error};
use crate::member::Member;
use crate::supervisor::spawn;

/// The minimum time between warnings about failed requests.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// The archiver, as the member's threads share it.
pub struct Backup {
    archiver: Mutex<Coordinator>,
    events: Sender<Event>,
    started: Instant,
    max_lag: Duration,
}

enum Event {
    Wake,
    Completed(Slot, io::Result<Response>),
    Stop,
}

impl Backup {
    /// Passes on the entries that `step` finished. The store must still be locked.
    pub fn on_applied(&self, store: &Store, entries: &[Entry], step: &AppliedStep) {
        if self.archiver.lock().on_applied(store, entries, step, now(self.started)) {
            let _ = self.events.send(Event::Wake); // The thread exits early if the member fails.
        }
    }

    /// Makes the thread upload the last entries and exit.
    pub fn stop(&self) {
        let _ = self.events.send(Event::Stop);
    }

    pub fn status(&self) -> Status {
        self.archiver.lock().status(now(self.started))
    }

    /// Returns the status for the member's view, unless the archiver is busy.
    pub fn observe(&self) -> Option<diagnosispb::Backup> {
        let status = self.archiver.try_lock()?.status(now(self.started));
        Some(diagnosispb::Backup {
            lag_ms: status.unarchived_age.as_millis() as u64,
            max_lag_ms: self.max_lag.as_millis() as u64,
            is_history_missing: status.is_history_missing,
            has_recent_loss: status.has_recent_loss,
            cannot_list: status.cannot_list,
        })
    }
}

fn now(started: Instant) -> Now {
    Now { monotonic: started.elapsed(), unix_ms: clock::now().unsigned_abs() }
}

/// Starts archiving if `--backup-url` is set. No entry may be applied until this returns.
pub fn start(config: &Config, member: &Arc<Member>) -> Result<(), Error> {
    let record = config.data_dir.join(RECORD);
    let Some(flags) = &config.backup else {
        if record.exists() {
            tracing::warn!(
                "this member has archived before, but --backup-url is not set, so it makes no \
                 backups; set that flag again, or delete {} to end this warning",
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
    let saved = Saved { record: record.as_deref(), state: state.as_deref() };
    let (interval, started) = (settings.poll_interval(), Instant::now());
    let archiver = Coordinator::new(settings, random_id(), saved, &member.store(), now(started));
    let (events, inbox) = channel();
    let backup = Arc::new(Backup {
        archiver: Mutex::new(archiver),
        events,
        started,
        max_lag: flags.max_lag,
    });
    let runtime = runtime("uploads", 1).or_kind(error::ErrorKind::System)?;
    let thread = BackupThread {
        member: Arc::clone(member),
        backup: Arc::clone(member.backup.get_or_init(|| backup)),
        runtime: runtime.handle().clone(),
        executor: Arc::new(Executor::new(config, flags.destination.clone())),
        warned: Vec::new(),
    };
    spawn("backup", move || {
        let _runtime = DetachOnDrop(Some(runtime));
        thread.run(&inbox, interval);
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
    fn run(mut self, inbox: &Receiver<Event>, interval: Duration) {
        let (mut values, started) = (Values::deferred(), self.backup.started);
        loop {
            self.observe_member();
            let store = self.member.store();
            let output = self.backup.archiver.lock().poll(&store, &mut values, now(started));
            drop(store);
            let wait = if output.is_some() { Duration::ZERO } else { interval };
            match output {
                Some(Action::Yield) => values.load(),
                Some(Action::Log(event)) if event.is_warning() => tracing::warn!("{event}"),
                Some(Action::Log(event)) => tracing::info!("{event}"),
                Some(Action::Start(slot, task)) => self.submit(slot, task),
                None if self.backup.archiver.lock().is_finished(now(started)) => break,
                None => {}
            }
            for event in inbox.recv_timeout(wait).into_iter().chain(inbox.try_iter()) {
                match event {
                    Event::Wake => {}
                    Event::Completed(slot, result) => self.complete(slot, result),
                    Event::Stop => self.backup.archiver.lock().shut_down(now(started)),
                }
            }
        }
        let age = self.backup.status().unarchived_age;
        if !age.is_zero() {
            tracing::warn!("stopping with writes of the last {age:.0?} not archived");
        }
    }

    fn observe_member(&self) {
        let (member, archiver) = (&self.member, &self.backup.archiver);
        let is_current = member.status.follows_leader() && !member.snapshot_progress.is_receiving();
        let commit = is_current.then(|| member.status.view().commit);
        archiver.lock().set_commit_index(commit, now(self.backup.started));
        if archiver.lock().needs_disk() {
            let disk = self.executor.data_disk(&member.space);
            archiver.lock().set_disk(disk);
        }
    }

    fn submit(&self, slot: Slot, task: Task) {
        let (executor, events) = (Arc::clone(&self.executor), self.backup.events.clone());
        let is_in_data_dir = task.is_in_data_directory();
        let (_, store_bytes) = self.member.space.usage();
        let task = async move {
            let _ = events.send(Event::Completed(slot, executor.execute(task, store_bytes).await));
        };
        // A task can outlive the lock on the data directory, but this thread cannot.
        if is_in_data_dir { self.runtime.block_on(task) } else { drop(self.runtime.spawn(task)) }
    }

    fn complete(&mut self, slot: Slot, result: io::Result<Response>) {
        let result = result.inspect_err(|error| self.warn(slot, error)).map_err(|_| Failed);
        self.backup.archiver.lock().complete(slot, result, now(self.backup.started));
    }

    fn warn(&mut self, slot: Slot, error: &io::Error) {
        let action = match slot {
            Slot::Archiver(Lane::Log | Lane::Base) => "archive to",
            Slot::Archiver(Lane::Retention)
            | Slot::Job(Job::Presence | Job::CrashLoop | Job::Survey | Job::BaseCheck) => {
                "check or remove generations in"
            }
            Slot::Archiver(Lane::Record) | Slot::Job(Job::State) => "record what is archived in",
            Slot::Job(Job::Spool) => "use a temporary file for the entries that wait for",
            Slot::Job(Job::Report) => "write this member's report to",
        };
        self.warned.retain(|(_, at)| at.elapsed() < WARNING_INTERVAL);
        if self.warned.iter().all(|(recent, _)| *recent != action) {
            tracing::warn!("cannot {action} {}, retrying: {error}", self.executor.destination);
            self.warned.push((action, Instant::now()));
        }
    }
}
