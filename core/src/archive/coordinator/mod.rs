//! Runs an [`Archiver`] together with what protects it from crash loops, outages and lost volumes.
//!
//! The server and the simulator drive this type. Each [`Job`] has its own task and backoff, so none
//! waits for another, and uploads wait for none of them.

mod backend_gate;
mod backlog;
mod coverage;
mod crash_loop;
mod gaps;
mod listings;
mod presence;
mod reporter;
mod scrub;
mod spool;
mod state;
mod survey;
mod task;
mod upload_timeout;

use alloc::collections::VecDeque;
use core::mem::{replace, take};
use core::time::Duration;

use self::backend_gate::BackendGate;
use self::backlog::Backlog;
use self::coverage::Coverage;
use self::crash_loop::CrashLoop;
use self::gaps::Gaps;
use self::listings::Listings;
use self::presence::Presence;
use self::reporter::Reporter;
use self::scrub::Scrub;
use self::spool::Spool;
use self::state::State;
use self::survey::Survey;
use self::upload_timeout::UploadTimeout;
use super::archiver::LOSS_MINUTES;
use super::backoff::Backoff;
use super::base_check::{BaseCheck, CheckFailure};
use super::{Archiver, Config, Failed, GenerationId, Notice, Now, Output, Request, Status};
use crate::entry::Entry;
use crate::random::Random;
use crate::store::{AppliedStep, Store, Values};
use crate::types::Index;

pub use self::backend_gate::BackendWrite;
pub use self::spool::{Disk, SpoolFile};
pub use self::task::{Action, BacklogLoss, Event, Job, MARKER, Response, Slot, Task};

/// How long a base that was read need not be read again.
const CHECK_VALIDITY_MINUTES: u32 = 60;
const JOBS: [Job; 11] = [
    Job::State,
    Job::Spool,
    Job::Backlog,
    Job::Gaps,
    Job::Presence,
    Job::CrashLoop,
    Job::Report,
    Job::Survey,
    Job::BaseCheck,
    Job::Scrub,
    Job::Coverage,
];

/// The files that earlier processes saved in the data directory.
#[derive(Clone, Copy, Debug)]
pub struct Saved<'a> {
    pub record: Option<&'a [u8]>,
    pub state: Option<&'a [u8]>,
    pub spool: &'a [SpoolFile],
}

/// The continuous backup of one process.
#[derive(Debug)]
pub struct Coordinator {
    cx: Context,
    crash_loop: CrashLoop,
    presence: Presence,
    reporter: Reporter,
    spool: Spool,
    backlog: Backlog,
    gate: BackendGate,
    gaps: Gaps,
    survey: Survey,
    scrub: Scrub,
    coverage: Coverage,
    listings: Listings,
    /// One per lane.
    timeouts: [UploadTimeout; 4],
    jobs: [JobState; JOBS.len()],
    /// The state that was last written, unless that failed.
    saved: Option<State>,
    /// The lag that earlier processes left, so that a crash loop cannot hide it.
    earlier_lag: Duration,
    started: Duration,
    /// Until when a loss that an earlier process found is recent.
    earlier_loss_until: Option<Duration>,
    /// The losses of this process that the state has.
    recorded_losses: u64,
    failures: u64,
    failed_base_reads: u64,
}

/// What the jobs share.
#[derive(Debug)]
struct Context {
    config: Config,
    archiver: Archiver,
    state: State,
    events: VecDeque<Event>,
    /// A generation that is recorded as defective only as a precaution, until it has been inspected.
    suspect: Option<GenerationId>,
}

#[derive(Debug, Default)]
struct JobState {
    is_busy: bool,
    retry: Backoff,
}

impl Context {
    /// Returns the unit of all timers, which the simulator shortens.
    fn minute(&self) -> Duration {
        self.config.stall_timeout
    }

    fn is_writing(&self, id: GenerationId) -> bool {
        self.archiver.writers.iter().any(|writer| writer.id == id)
    }

    /// Keeps a defective generation from replacing earlier ones, and from continuing.
    fn report_loss(&mut self, id: GenerationId, now: Now) {
        self.archiver.record.set_defective(id);
        if self.archiver.writers.iter().any(|writer| writer.id == id && writer.is_open) {
            self.archiver.on_lost(id, now);
        } else {
            self.archiver.count_loss(now);
            self.events.push_back(Event::Defective(id));
        }
    }
}

impl Coordinator {
    /// `seed` must be unique to this process.
    #[must_use]
    pub fn new(config: Config, seed: u64, saved: Saved<'_>, store: &Store, now: Now) -> Self {
        let loaded = saved.state.and_then(|file| State::load(file, config.owner));
        let is_corrupted = saved.state.is_some() && loaded.is_none();
        let new_state = || State::new(Random::new(!seed).below(u64::MAX), config.owner);
        let mut cx = Context {
            config,
            archiver: Archiver::new(config, seed, saved.record, store, now),
            state: loaded.unwrap_or_else(new_state),
            events: VecDeque::new(),
            suspect: None,
        };
        cx.archiver.retention.base_check = Some(BaseCheck::default());
        if is_corrupted {
            // If there was an alert, the oldest generation is missing too.
            let oldest = cx.archiver.record.generations().iter().find(|it| it.completed.is_some());
            cx.state.expected = oldest.map(|it| it.id.0);
            cx.events.push_back(Event::StateIgnored);
        }
        let lagging_since = *cx.state.lagging_since_ms.get_or_insert(now.unix_ms);
        let loss_age = cx.state.loss_ms.map(|at| Duration::from_millis(now.unix_ms.abs_diff(at)));
        let loss_validity = loss_age.and_then(|age| (LOSS_MINUTES * cx.minute()).checked_sub(age));
        Self {
            earlier_loss_until: loss_validity.map(|validity| now.monotonic + validity),
            recorded_losses: 0,
            gaps: Gaps::new(&cx, now),
            earlier_lag: Duration::from_millis(now.unix_ms.saturating_sub(lagging_since)),
            crash_loop: CrashLoop::new(&mut cx, now),
            presence: Presence::new(&mut cx),
            reporter: Reporter::default(),
            spool: Spool::new(saved.spool),
            backlog: Backlog::new(saved.spool, store.applied().index, &mut cx),
            gate: BackendGate::default(),
            started: now.monotonic,
            survey: Survey::default(),
            scrub: Scrub::default(),
            coverage: Coverage::new(now),
            listings: Listings::default(),
            // An upload without a response is retried after 10 s, and then with the full timeout.
            timeouts: [UploadTimeout::new(Duration::from_millis(millis(cx.minute() / 6))); 4],
            jobs: Default::default(),
            saved: None,
            failures: 0,
            failed_base_reads: 0,
            cx,
        }
    }

    /// See [`Archiver::on_applied`].
    pub fn on_applied(
        &mut self,
        store: &Store,
        entries: &[Entry],
        step: &AppliedStep,
        now: Now,
    ) -> bool {
        let objects = |cx: &Context| cx.archiver.buffered_bytes() / cx.config.object_bytes;
        let before = objects(&self.cx);
        self.cx.archiver.on_applied(store, entries, step, now)
            || (objects(&self.cx) > before && spool::is_needed(&self.cx))
    }

    /// Whether the next poll needs a current measurement of the data directory's disk.
    #[must_use]
    pub fn needs_disk(&self) -> bool {
        self.spool.is_active(&self.cx)
            || self.gate.is_waiting()
            || self.cx.archiver.is_shutting_down()
    }

    /// Call it before each poll, with a measurement if [one is needed](Self::needs_disk).
    pub fn set_disk(&mut self, disk: Option<Disk>) {
        self.spool.disk = disk;
    }

    /// Decides whether the backend may advance to `index`. A write is urgent if apply or a client
    /// may have to wait for it. After [`BackendWrite::Wait`], poll.
    pub fn poll_backend_write(&mut self, index: Index, is_urgent: bool, now: Now) -> BackendWrite {
        let decision = self.gate.poll(index, is_urgent, &mut self.spool, &self.cx, now);
        if decision == BackendWrite::Write && self.cx.archiver.needs_base_for(index) {
            // From now on, another crash leaves a gap until that base is complete.
            self.crash_loop.resume(&mut self.cx, now);
        }
        decision
    }

    /// Whether apply should wait for the spool, which has made no progress for `waited`. A replay of
    /// the WAL would otherwise fill the buffer faster than any disk can empty it.
    #[must_use]
    pub fn should_pause_apply(&self, waited: Duration) -> bool {
        let Context { archiver, config, .. } = &self.cx;
        archiver.buffered_bytes() > config.buffer_bytes / 8 * 5
            && archiver.writers.iter().any(|writer| writer.is_open && writer.can_free(config))
            && !self.spool.is_blocked
            && waited < self.cx.minute() / 30
    }

    /// Call it before each poll, with `None` unless the member leads or receives a leader's entries.
    pub fn set_commit_index(&mut self, commit: Option<Index>, now: Now) {
        self.reporter.observe(commit, &self.cx, now);
    }

    /// See [`Archiver::poll`].
    pub fn poll(&mut self, store: &Store, values: &mut Values, now: Now) -> Option<Action> {
        self.crash_loop.tick(&mut self.cx, now);
        self.cx.archiver.retire_writers();
        self.gaps.update(&mut self.cx, now);
        let losses = self.cx.archiver.lost_generations();
        if replace(&mut self.recorded_losses, losses) != losses {
            self.cx.state.loss_ms = Some(now.unix_ms);
        }
        if let Some(event) = self.cx.events.pop_front() {
            return Some(Action::Log(event));
        }
        for job in JOBS {
            if let Some(task) = self.next_task(job, now) {
                self.jobs[job as usize].is_busy = true;
                return Some(self.start(Slot::Job(job), task));
            }
        }
        Some(match self.cx.archiver.poll(store, values, now)? {
            Output::Yield => Action::Yield,
            Output::Notice(notice) => {
                if let Notice::Started(id, _) = notice {
                    self.presence.base_started = now.monotonic;
                    self.crash_loop.on_started(id, &mut self.cx, now);
                } else if let Notice::Completed(_) = notice {
                    self.presence.on_completed(&mut self.cx, now);
                } else if let Notice::Lost(id) = notice {
                    self.presence.on_lost(id, &mut self.cx, now);
                }
                Action::Log(Event::Notice(notice))
            }
            Output::Request(lane, request) => {
                let is_upload = matches!(request, Request::Put(_));
                let timeout = is_upload.then(|| self.timeouts[lane as usize].start(now)).flatten();
                self.start(Slot::Archiver(lane), Task::Request(request, timeout))
            }
        })
    }

    /// Reports the result of the task in `slot`.
    pub fn complete(&mut self, slot: Slot, result: Result<Response, Failed>, now: Now) {
        self.listings.on_result(slot, result.is_ok());
        match slot {
            Slot::Archiver(lane) => {
                let was_canceled = self.timeouts[lane as usize].finish(result.is_ok(), now);
                self.cx.archiver.complete(lane, result.map(Response::into_listing), now);
                if self.cx.archiver.archived.is_some() {
                    (self.cx.state.lagging_since_ms, self.earlier_lag) = (None, Duration::ZERO);
                }
                if was_canceled {
                    self.cx.archiver.restart_upload(lane, now);
                }
            }
            Slot::Job(job) => self.complete_job(job, result, now),
        }
    }

    /// See [`Archiver::shut_down`].
    pub fn shut_down(&mut self, now: Now) {
        self.jobs.iter_mut().for_each(|job| job.retry = Backoff::default());
        self.crash_loop.shut_down(&mut self.cx, now);
        self.cx.archiver.shut_down(now);
    }

    /// Whether a shutdown is complete. Call it once a poll has returned `None`.
    #[must_use]
    pub fn is_finished(&self, now: Now) -> bool {
        let archiver = &self.cx.archiver;
        let is_idle = |job: Job| !self.jobs[job as usize].is_busy;
        let has_no_uploads = archiver.is_finished(now) && !self.backlog.is_uploading();
        let has_reported = self.reporter.has_started_final && is_idle(Job::Report);
        ((has_no_uploads && has_reported) || archiver.has_shutdown_timed_out(now))
            && is_idle(Job::State)
            && is_idle(Job::Spool)
    }

    #[must_use]
    pub fn status(&self, now: Now) -> Status {
        let mut status = self.cx.archiver.status(now);
        status.skipped_revisions = self.gaps.skipped;
        if let Some(until) = self.earlier_loss_until {
            status.lost_generations += 1;
            status.has_recent_loss |= now.monotonic < until;
        }
        if self.backlog.is_uploading() {
            status.unarchived_age = now.monotonic.saturating_sub(self.started);
            status.archived_revision = None;
        }
        if !status.unarchived_age.is_zero() {
            status.unarchived_age += self.earlier_lag;
        }
        let idle = self.cx.archiver.first_base_idle(now).map(|idle| idle + self.earlier_lag);
        status.unexplained_age = status.unarchived_age.min(idle.unwrap_or(Duration::MAX));
        status.failures += self.failures;
        status.retention_failures += self.failed_base_reads;
        status.cannot_list = self.listings.are_failing();
        status.spooled_bytes = self.spool.bytes();
        status.is_history_missing = self.presence.is_missing;
        status.has_gap = self.coverage.has_gap(&self.cx, now);
        status
    }

    fn start(&mut self, slot: Slot, task: Task) -> Action {
        self.listings.on_start(slot, &task);
        Action::Start(slot, task)
    }

    fn next_task(&mut self, job: Job, now: Now) -> Option<Task> {
        let (JobState { is_busy, retry }, cx) = (&self.jobs[job as usize], &mut self.cx);
        match job {
            _ if *is_busy || now.monotonic < retry.until => None,
            Job::State if self.saved.as_ref() == Some(&cx.state) => None,
            Job::State => Some(Task::SaveState(self.saved.insert(cx.state.clone()).to_file())),
            Job::Spool => self.spool.next_task(self.gate.save_through(cx), &mut self.backlog, cx),
            Job::Backlog => self.backlog.next_task(cx),
            // The previous generation may still grow, or be on a volume that is not mounted.
            Job::Gaps | Job::Coverage
                if !self.backlog.is_empty() || cx.state.expected.is_some() =>
            {
                None
            }
            Job::Gaps => self.gaps.next_task(cx, now),
            Job::Presence => self.presence.next_task(cx, now),
            Job::CrashLoop => self.crash_loop.next_task(cx, now),
            Job::Report => self.reporter.next_task(cx, now),
            Job::Survey => self.survey.next_task(cx, now),
            Job::Scrub => self.scrub.next_task(cx, now),
            // A gap ends at the next complete base.
            Job::Coverage if cx.archiver.archived.is_none() => None,
            Job::Coverage => {
                self.coverage.next_task(self.gaps.skipped + cx.archiver.lost_generations(), now)
            }
            Job::BaseCheck => {
                cx.archiver.retention.base_check.as_ref()?.next_part().cloned().map(Task::Verify)
            }
        }
    }

    fn complete_job(&mut self, job: Job, result: Result<Response, Failed>, now: Now) {
        let (state, cx) = (&mut self.jobs[job as usize], &mut self.cx);
        assert!(take(&mut state.is_busy), "{job:?} has no outstanding task");
        if result.is_ok() {
            state.retry = Backoff::default();
        } else {
            state.retry.fail(job.max_backoff(cx.minute()), now);
            self.failures += 1;
        }
        match (job, result) {
            (Job::Spool, result) => self.spool.complete(result, cx),
            (Job::Backlog, result) => self.backlog.complete(result, cx),
            (Job::Presence, Ok(response)) => self.presence.on_response(response, cx, now),
            (Job::CrashLoop, Ok(it)) => {
                if let Some(id) = self.crash_loop.on_listed(it.into_listing(), cx, now) {
                    self.presence.on_lost(id, cx, now);
                }
            }
            (Job::Gaps, Ok(response)) => self.gaps.on_response(response, cx, now),
            (Job::State, Err(Failed)) => self.saved = None,
            (Job::Report, Err(Failed)) => self.reporter.write_again(),
            (Job::Survey, Ok(response)) => self.survey.on_response(response, cx, now),
            (Job::Scrub, Ok(response)) => self.scrub.on_response(&response, cx, now),
            (Job::Coverage, Ok(response)) => self.coverage.on_response(response, cx, now),
            (Job::BaseCheck, result) => self.on_base_read(result, now),
            (Job::State | Job::Report, Ok(_))
            | (
                Job::Presence
                | Job::CrashLoop
                | Job::Survey
                | Job::Gaps
                | Job::Scrub
                | Job::Coverage,
                Err(Failed),
            ) => {}
        }
    }

    fn on_base_read(&mut self, result: Result<Response, Failed>, now: Now) {
        let is_intact = result.ok().map(|response| matches!(response, Response::IsIntact(true)));
        self.failed_base_reads += u64::from(is_intact.is_none());
        let trusted_until = now.monotonic + CHECK_VALIDITY_MINUTES * self.cx.minute();
        let retention = &mut self.cx.archiver.retention;
        let check = retention.base_check.as_mut().expect("it has requested this read");
        let Err(failure) = check.on_read(is_intact, trusted_until) else { return };
        retention.abandon_round();
        if let CheckFailure::Corrupted(id) = failure {
            self.cx.report_loss(id, now);
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
