//! Decides when generations begin and end, and schedules and retries their requests.
//!
//! ```text
//!   generation 1   base====|
//!                  seg  seg  seg  seg  seg  seg|        runs until the next base is complete
//!   generation 2                  base=========|
//!                                 seg  seg  seg  seg ..
//! ```
//! Apply never waits for the destination. If the buffer overflows, the generations stop accepting
//! entries, and another begins once the buffer has drained. The revisions in between are a gap.
//!
//! Invariants:
//! - At most one base is incomplete.
//! - A generation has consecutive entries of the store that its base captured.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem::take;
use core::task::Poll;
use core::time::Duration;

use super::backoff::Backoff;
use super::format::{GenerationId, Kind, Mark, Name, Upload};
use super::interface::{Config, Failed, Lane, Listed, Notice, Now, Output, Request, Status};
use super::record::Record;
use super::retention::{Context, Retention};
use super::writer::{Writer, must_remove_history};
use crate::entry::Entry;
use crate::random::Random;
use crate::store::{AppliedStep, Store, Values};
use crate::types::{Index, LogId};

/// How long the status shows the loss of an object.
pub(super) const LOSS_MINUTES: u32 = 60;

/// Archives the state and the applied entries of one member.
#[derive(Debug)]
pub struct Archiver {
    config: Config,
    random: Random,
    /// The unfinished generations, oldest first.
    pub(super) writers: Vec<Writer>,
    pub(super) record: Record,
    /// The newest generation in the record that is being saved.
    saving: Option<GenerationId>,
    pub(super) retention: Retention,
    lanes: [LaneState; 4],
    /// Delays the next generation after an abandoned one.
    restart: Backoff,
    /// Whether the destination must accept a write before another base pins history for it.
    needs_probe: bool,
    applied: LogId,
    /// The last restorable state, and when the store first changed after it.
    pub(super) archived: Option<Mark>,
    lagging_since: Option<Duration>,
    /// The last generation whose base has been compared with the earlier ones.
    compared: Option<GenerationId>,
    /// The furthest state of those generations.
    furthest: Option<(GenerationId, Mark)>,
    /// Each compared generation, its base, and `furthest` at that time. The coordinator takes them.
    pub(super) joints: Vec<Joint>,
    shutdown_deadline: Option<Duration>,
    notices: VecDeque<Notice>,
    counts: Status,
    last_loss: Option<Duration>,
}

type Joint = (GenerationId, Mark, Option<(GenerationId, Mark)>);

#[derive(Debug, Default)]
struct LaneState {
    is_busy: bool,
    uploading: Option<Name>,
    retry: Backoff,
}

impl Archiver {
    /// Creates an archiver for `store`. `seed` must be unique to this process, and `record` is the
    /// content of the last [`Request::SaveRecord`].
    #[must_use]
    pub fn new(config: Config, seed: u64, record: Option<&[u8]>, store: &Store, now: Now) -> Self {
        let record = record.map_or(Some(Record::default()), |it| Record::decode(config.owner, it));
        let mut archiver = Self {
            config,
            random: Random::new(seed),
            writers: Vec::new(),
            notices: record.is_none().then_some(Notice::RecordIgnored).into_iter().collect(),
            record: record.unwrap_or_default(),
            saving: None,
            retention: Retention::default(),
            lanes: Default::default(),
            restart: Backoff::default(),
            needs_probe: false,
            applied: store.applied(),
            archived: None,
            lagging_since: (store.applied().index > Index(0)).then_some(now.monotonic),
            compared: None,
            furthest: None,
            joints: Vec::new(),
            shutdown_deadline: None,
            counts: Status::default(),
            last_loss: None,
        };
        archiver.supervise(store, now);
        archiver
    }

    /// Buffers those of `entries` that `step` finished. Call it before releasing the store, with a
    /// step that [reports states](crate::store::Applier::reports_states). Returns whether to poll.
    pub fn on_applied(
        &mut self,
        store: &Store,
        entries: &[Entry],
        step: &AppliedStep,
        now: Now,
    ) -> bool {
        assert_eq!(step.states.len(), step.entries, "the applier must report states");
        for (entry, &(revision, hash)) in entries.iter().zip(&step.states) {
            if entry.index != self.applied.index.next() {
                self.skip_changes(now);
            }
            self.applied = entry.id();
            self.lagging_since.get_or_insert(now.monotonic);
            let mark = Mark { id: entry.id(), revision, unix_ms: now.unix_ms, hash };
            for writer in &mut self.writers {
                writer.append((mark, entry.command.clone()), &self.config, now);
            }
        }
        let is_open = self.writers.iter().any(|writer| writer.is_open);
        if is_open && self.buffered_bytes() > self.config.buffer_bytes {
            self.writers.iter_mut().for_each(|writer| writer.is_open = false);
            self.notices.push_back(Notice::Overflowed(store.revision()));
        }
        self.supervise(store, now);
        let is_due = self.writers.iter().any(|writer| writer.has_due_segment(&self.config, now));
        !self.notices.is_empty() || (is_due && self.is_ready(Lane::Log, now))
    }

    /// Returns the next thing to do. Call it until it returns `None`, after each completed request
    /// and every [`Config::poll_interval`].
    pub fn poll(&mut self, store: &Store, values: &mut Values, now: Now) -> Option<Output> {
        self.supervise(store, now);
        if let Some(notice) = self.notices.pop_front() {
            return Some(Output::Notice(notice));
        }
        for lane in [Lane::Record, Lane::Log, Lane::Retention, Lane::Base] {
            let request = match lane {
                _ if !self.is_ready(lane, now) => None,
                Lane::Record => self.next_record(),
                Lane::Log => self.next_segment(now).map(Request::Put),
                Lane::Retention => self.with_retention(now, Retention::next_request),
                Lane::Base => match self.next_part(store, values) {
                    Poll::Ready(part) => part.map(Request::Put),
                    Poll::Pending => return Some(Output::Yield),
                },
            };
            let Some(request) = request else { continue };
            let state = &mut self.lanes[lane as usize];
            state.is_busy = true;
            state.uploading = if let Request::Put(upload) = &request { upload.name } else { None };
            return Some(Output::Request(lane, request));
        }
        None
    }

    /// Reports the result of the request in `lane`. Only a listing returns objects.
    pub fn complete(&mut self, lane: Lane, result: Result<Vec<Listed>, Failed>, now: Now) {
        let state = &mut self.lanes[lane as usize];
        assert!(take(&mut state.is_busy), "{lane:?} has no outstanding request");
        if result.is_ok() {
            state.retry = Backoff::default();
        } else {
            state.retry.fail(self.config.stall_timeout / 12, now);
            self.counts.failures += 1;
            self.counts.retention_failures += u64::from(lane == Lane::Retention);
        }
        match (lane, state.uploading) {
            (Lane::Record, _) => {
                // A full data disk must not stop the backup. At worst, `prune` has to remove it.
                self.record.is_dirty |= result.is_err();
                self.writers.iter_mut().for_each(|it| it.is_recorded |= Some(it.id) == self.saving);
            }
            (Lane::Retention, _) => {
                match self.with_retention(now, |retention, cx| retention.complete(result, cx)) {
                    Some(Notice::Lost(id)) => self.on_lost(id, now),
                    notice => self.notices.extend(notice),
                }
            }
            (Lane::Log | Lane::Base, _) if result.is_err() => {}
            (Lane::Log | Lane::Base, Some(name)) => self.on_uploaded(name, now),
            (Lane::Log | Lane::Base, None) => self.needs_probe = false,
        }
    }

    /// Uploads what is buffered without further delay. Call it after the last entry is applied.
    pub fn shut_down(&mut self, now: Now) {
        self.shutdown_deadline.get_or_insert(now.monotonic + self.config.shutdown_timeout);
        self.config.max_lag = Duration::ZERO;
        self.restart = Backoff::default();
        self.lanes.iter_mut().for_each(|lane| lane.retry = Backoff::default());
    }

    /// Whether a shutdown has archived everything, or has timed out.
    #[must_use]
    pub fn is_finished(&self, now: Now) -> bool {
        let is_saved = !self.record.is_dirty && !self.lanes[Lane::Record as usize].is_busy;
        let is_empty = self.buffered_bytes() == 0 && !self.has_spooled_segments();
        let is_flushed = is_saved && self.lagging_since.is_none() && is_empty;
        (self.is_shutting_down() && is_flushed) || self.has_shutdown_timed_out(now)
    }

    /// Returns how long the process's first base has been uploading without progress.
    pub(super) fn first_base_idle(&self, now: Now) -> Option<Duration> {
        let first = self.writers.first().filter(|it| self.counts.generations == 1 && it.is_open)?;
        Some(now.monotonic.saturating_sub(first.base_progress()?))
    }

    pub(super) fn lost_generations(&self) -> u64 {
        self.counts.lost_generations
    }

    pub(super) fn is_shutting_down(&self) -> bool {
        self.shutdown_deadline.is_some()
    }

    pub(super) fn has_shutdown_timed_out(&self, now: Now) -> bool {
        self.shutdown_deadline.is_some_and(|deadline| now.monotonic >= deadline)
    }

    /// Whether the entry at `index` depends on a base that is uploading, or on the process's first.
    pub(super) fn needs_base_for(&self, index: Index) -> bool {
        let is_covered = self.writers.iter().any(|it| it.is_restorable() && it.is_open)
            || self.archived.is_some_and(|mark| mark.id.index >= index);
        let is_uploading = self.writers.iter().any(|writer| !writer.is_restorable());
        !is_covered && (is_uploading || self.archived.is_none()) && index > Index(0)
    }

    /// Returns the metrics.
    #[must_use]
    pub fn status(&self, now: Now) -> Status {
        let since = self.lagging_since.unwrap_or(now.monotonic);
        let is_recent = |at| now.monotonic < at + LOSS_MINUTES * self.config.stall_timeout;
        Status {
            unarchived_age: now.monotonic.saturating_sub(since),
            archived_revision: self.archived.map(|mark| mark.revision),
            buffered_bytes: self.buffered_bytes(),
            has_recent_loss: self.last_loss.is_some_and(is_recent),
            ..self.counts
        }
    }

    /// Retries the failed upload in `lane` at once. A part of a base gets its full time again.
    pub(super) fn restart_upload(&mut self, lane: Lane, now: Now) {
        self.lanes[lane as usize].retry = Backoff::default();
        if let Some(writer) = self.writers.last_mut().filter(|_| lane == Lane::Base) {
            writer.restart_part(now);
        }
    }

    fn has_spooled_segments(&self) -> bool {
        self.writers.iter().any(Writer::has_freed_segments)
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.writers.iter().map(Writer::buffered_bytes).sum()
    }

    fn is_ready(&self, lane: Lane, now: Now) -> bool {
        let state = &self.lanes[lane as usize];
        !state.is_busy && now.monotonic >= state.retry.until
    }

    /// Closes all generations, because a snapshot has replaced the store.
    fn skip_changes(&mut self, now: Now) {
        self.writers.iter_mut().for_each(|writer| writer.miss(now));
        self.lagging_since.get_or_insert(now.monotonic);
    }

    /// Ends and begins generations.
    fn supervise(&mut self, store: &Store, now: Now) {
        if store.applied() != self.applied {
            self.applied = store.applied();
            self.skip_changes(now);
        }
        if let Some(notice) = self.obstacle(store, now) {
            self.writers.pop();
            self.needs_probe = matches!(notice, Notice::Stalled(_));
            self.restart.fail(self.config.stall_timeout, now);
            self.notices.push_back(notice);
        }
        self.retire_writers();
        if self.should_begin(store, now) {
            let id = GenerationId(self.random.below(u64::MAX));
            self.writers.push(Writer::new(id, store, &self.config, now));
            self.record.add(id);
            self.counts.generations += 1;
            self.notices.push_back(Notice::Started(id, store.revision()));
        }
        self.check_invariants();
    }

    fn check_invariants(&self) {
        let mut earlier = self.writers.iter().rev().skip(1);
        assert!(earlier.all(Writer::is_restorable), "only the newest base may be incomplete");
        for writer in &self.writers {
            writer.check_invariants(self.applied.index);
        }
    }

    /// Returns the reason to abandon the incomplete base, if there is one.
    fn obstacle(&self, store: &Store, now: Now) -> Option<Notice> {
        let (writer, earlier) = self.writers.split_last()?;
        // The only generation that takes entries waits out an outage, or they would be a gap.
        let is_needed = writer.is_open && earlier.iter().all(|it| !it.is_open);
        if writer.has_stalled(&self.config, now) && !is_needed {
            return Some(Notice::Stalled(writer.id));
        }
        writer.obstacle(store, &self.config)
    }

    /// Drops the finished generations in order, and counts the revisions between them.
    pub(super) fn retire_writers(&mut self) {
        while let Some(oldest) = self.writers.first().filter(|writer| writer.is_restorable()) {
            let base = oldest.base_mark;
            if self.compared.replace(oldest.id) != Some(oldest.id) {
                let end = self.furthest.map_or(base, |(_, end)| end);
                self.counts.skipped_revisions +=
                    skipped_revisions(end, base.id.index.0, base.revision);
                self.joints.push((oldest.id, base, self.furthest));
            }
            if self.furthest.is_none_or(|(_, end)| end.id.index <= oldest.uploaded.id.index) {
                self.furthest = Some((oldest.id, oldest.uploaded));
            }
            if !oldest.is_finished() {
                break;
            }
            self.writers.remove(0);
        }
    }

    fn should_begin(&self, store: &Store, now: Now) -> bool {
        let is_done =
            |it: &Writer| it.is_restorable() && it.needs_successor(store, &self.config, now);
        self.writers.iter().all(is_done)
            && store.applied().index > Index(0)
            && !self.needs_probe
            && now.monotonic >= self.restart.until
            && self.buffered_bytes() <= self.config.buffer_bytes / 2
            && !self.has_spooled_segments()
            && !must_remove_history(store, &self.config)
    }

    fn next_record(&mut self) -> Option<Request> {
        self.saving = self.writers.last().map(|writer| writer.id);
        let is_dirty = take(&mut self.record.is_dirty);
        is_dirty.then(|| Request::SaveRecord(self.record.encode(self.config.owner)))
    }

    fn next_segment(&mut self, now: Now) -> Option<Upload> {
        let due = self.writers.iter_mut().filter(|it| it.has_due_segment(&self.config, now));
        due.min_by_key(|writer| writer.uploaded.id.index)?.next_segment()
    }

    fn next_part(&mut self, store: &Store, values: &mut Values) -> Poll<Option<Upload>> {
        match self.writers.last_mut().filter(|it| it.may_upload() && !it.is_restorable()) {
            Some(writer) => writer.next_part(store, &self.config, values).map(Some),
            None => Poll::Ready(self.needs_probe.then(Upload::clock)),
        }
    }

    fn on_uploaded(&mut self, name: Name, now: Now) {
        let id = name.generation;
        let Some(at) = self.writers.iter().position(|writer| writer.id == id) else { return };
        if matches!(name.kind, Kind::Part { is_last: true, .. }) {
            self.writers[..at].iter_mut().for_each(|earlier| earlier.is_open = false);
            self.record.set_completed(id, Some(now.unix_ms));
            self.restart = Backoff::default();
            self.notices.push_back(Notice::Completed(id));
        }
        let writer = &mut self.writers[at];
        writer.acknowledge(name, now);
        let is_newest = self.archived.is_none_or(|it| it.id.index <= writer.uploaded.id.index);
        if writer.is_restorable() && is_newest {
            (self.archived, self.lagging_since) = (Some(writer.uploaded), writer.lagging_since());
        }
    }

    pub(super) fn on_lost(&mut self, id: GenerationId, now: Now) {
        self.writers.retain(|writer| writer.id != id);
        self.archived = None;
        self.count_loss(now);
        self.lagging_since.get_or_insert(now.monotonic);
        self.notices.push_back(Notice::Lost(id));
    }

    pub(super) fn count_loss(&mut self, now: Now) {
        self.counts.lost_generations += 1;
        self.last_loss = Some(now.monotonic);
    }

    fn with_retention<T>(
        &mut self,
        now: Now,
        call: impl FnOnce(&mut Retention, &mut Context<'_>) -> T,
    ) -> T {
        let Self { config, record, writers, lanes, retention, .. } = self;
        let uploading =
            lanes.each_ref().map(|it| Some(it.uploading.filter(|_| it.is_busy)?.generation));
        call(retention, &mut Context { config, record, writers, uploading, now })
    }
}

/// Returns the number of revisions after `last` and before a base. Missing entries count as one even
/// if every revision is restorable, because `ctl revert` and a restore by time need them.
pub(super) fn skipped_revisions(last: Mark, base_index: u64, base_revision: i64) -> u64 {
    let revisions = u64::try_from(base_revision - last.revision - 1).unwrap_or(0);
    if base_index > last.id.index.0 { revisions.max(1) } else { 0 }
}
