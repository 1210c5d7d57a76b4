//! Each gap in a member's archive has a cause that really happened to that member.
//!
//! Once a base is complete, every later revision must become restorable, until the buffer overflows,
//! the spool is discarded, an object is lost, a snapshot skips entries, the process exits or the next
//! base is complete. An overflow needs that many unacknowledged bytes and a spool that cannot take
//! them, and an abandoned base the stall, snapshot or quota that it names.
//! `archiving.rs` limits how long a gap lasts after its cause.
//!
//! For each process, the checker records what it must archive (`backlog.rs`) and when it was
//! disturbed. The archiver logs a decision in the poll that makes it, so the cause of a decision
//! must have existed since the previous poll.

mod backlog;

use std::collections::BTreeMap;
use std::fmt::Display;

use quorate_core::archive::coordinator::{Event, Job, Slot, Task};
use quorate_core::archive::{Config, Lane, Notice, Request};
use quorate_core::store::Store;

use self::backlog::{AppliedEntry, Backlog, Generation};
use super::archiving::{ENTRY_OVERHEAD, POLL_INTERVAL, needs_history_removed};
use crate::base::time::{Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::archiver::{self, ArchiveEvent};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name, archive_faults};
use crate::env::bucket::TIMEOUT;

/// The time to retry a failed upload.
const RETRY: Micros = TIMEOUT / 5;

/// The result of a rule. An error says what the member did, and follows its name in the violation.
type RuleResult = Result<(), String>;

#[derive(Debug, Default)]
pub(crate) struct ArchiveGaps {
    /// The latest process of each member.
    processes: BTreeMap<usize, Process>,
}

#[derive(Debug, Default)]
struct Process {
    backlog: Backlog,
    causes: Causes,
    position: Position,
    last_poll: Micros,
    /// Whether the last base was abandoned, so that the next one may wait.
    may_back_off: bool,
    /// What earlier processes left in the spool.
    inherited_bytes: usize,
    /// The unacknowledged bytes before this poll discarded the spool. An overflow that the same poll
    /// logs later has happened earlier.
    bytes_before_discard: usize,
}

/// How far a store has applied the Raft log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Position {
    index: u64,
    revision: i64,
}

/// The last time at which each possible cause of a gap exists. A fault may end in the future.
#[derive(Debug, Default)]
struct Causes {
    segments_disturbed: Micros,
    bases_disturbed: Micros,
    spool_disturbed: Option<Micros>,
    snapshot_installed: Option<Micros>,
    near_quota: Option<Micros>,
}

fn existed_since(cause: Option<Micros>, start: Micros) -> bool {
    cause.is_some_and(|last| last >= start)
}

impl Position {
    fn of(store: &Store) -> Self {
        Self { index: store.applied().index.0, revision: store.revision() }
    }
}

/// Returns the store of a member that runs and archives.
fn archived_store(cluster: &Cluster, member: usize) -> Option<&Store> {
    if archiver::is_enabled(cluster) { cluster.hosts[member].store() } else { None }
}

impl Checker for ArchiveGaps {
    fn on_store_change(&mut self, cluster: &Cluster, member: usize) -> Check {
        let Some(store) = archived_store(cluster, member) else { return Ok(()) };
        let Some(process) = self.processes.get_mut(&member) else { return Ok(()) };
        // Each applied entry has already updated the position, so only a snapshot can change it.
        if process.position != Position::of(store) {
            process.position = Position::of(store);
            process.causes.snapshot_installed = Some(cluster.now);
        }
        Ok(())
    }

    fn on_archive(&mut self, cluster: &Cluster, member: usize, event: ArchiveEvent) -> Check {
        let Some(store) = archived_store(cluster, member) else { return Ok(()) };
        let process = self.processes.entry(member).or_default();
        match process.on_event(cluster, member, store, event) {
            Ok(()) => Ok(()),
            Err(what) => Violation::of(Invariant::Backups, format!("{} {what}", Name(member))),
        }
    }
}

impl Process {
    fn new(cluster: &Cluster, member: usize, store: &Store) -> Self {
        let spool = &cluster.hosts[member].data.backup_spool;
        Self {
            position: Position::of(store),
            last_poll: cluster.now,
            inherited_bytes: spool.values().map(|file| file.len()).sum(),
            ..Self::default()
        }
    }

    fn on_event(
        &mut self,
        cluster: &Cluster,
        member: usize,
        store: &Store,
        event: ArchiveEvent,
    ) -> RuleResult {
        let now = cluster.now;
        let config = archiver::config(cluster, member);
        self.sample_causes(cluster, member, &config, store);
        match event {
            ArchiveEvent::Created => *self = Self::new(cluster, member, store),
            ArchiveEvent::Applied(entry) => {
                let applied = AppliedEntry {
                    at: now,
                    revision: store.revision(),
                    creates_revision: store.revision() > self.position.revision,
                    bytes: entry.command.len() + ENTRY_OVERHEAD,
                };
                self.backlog.add_entry(entry.index.0, applied);
                self.position = Position::of(store);
            }
            ArchiveEvent::Disturbed(Slot::Archiver(Lane::Log), until) => {
                self.causes.segments_disturbed = self.causes.segments_disturbed.max(until);
            }
            ArchiveEvent::Disturbed(Slot::Archiver(Lane::Base), until) => {
                self.causes.bases_disturbed = until;
            }
            ArchiveEvent::Disturbed(Slot::Job(Job::Spool), until) => {
                self.causes.segments_disturbed = self.causes.segments_disturbed.max(until);
                self.causes.spool_disturbed = Some(until + POLL_INTERVAL);
            }
            ArchiveEvent::Acknowledged(Task::Request(Request::Put(upload), _)) => {
                self.backlog.acknowledge(&upload.name(), now);
            }
            ArchiveEvent::Logged(Event::Notice(notice)) => self.on_notice(notice, &config, now)?,
            ArchiveEvent::Logged(Event::Discarded(id, revision)) => {
                self.on_spool_discarded(cluster, &id.to_string(), revision)?;
            }
            ArchiveEvent::Polled => self.on_poll(&config, now)?,
            ArchiveEvent::Disturbed(..)
            | ArchiveEvent::Logged(_)
            | ArchiveEvent::Acknowledged(_)
            | ArchiveEvent::Effect(..)
            | ArchiveEvent::Released { .. }
            | ArchiveEvent::Stopped => {}
        }
        Ok(())
    }

    /// Records the causes that have no event of their own.
    fn sample_causes(&mut self, cluster: &Cluster, member: usize, config: &Config, store: &Store) {
        let now = cluster.now;
        let causes = &mut self.causes;
        let is_disk_full = archive_faults::disk(cluster, member).spare == 0;
        if is_disk_full && !existed_since(causes.spool_disturbed, now) {
            causes.spool_disturbed = Some(now);
        }
        if needs_history_removed(config, store) {
            causes.near_quota = Some(now);
        }
        // A late poll, as in a paused process, delays every upload.
        if now > self.last_poll + POLL_INTERVAL {
            causes.segments_disturbed = causes.segments_disturbed.max(now);
            causes.bases_disturbed = causes.bases_disturbed.max(now);
        }
    }

    fn on_notice(&mut self, notice: Notice, config: &Config, now: Micros) -> RuleResult {
        match notice {
            Notice::Started(id, revision) => {
                self.backlog.start_generation(id.to_string(), revision, self.last_poll);
            }
            Notice::Completed(_) => {
                self.may_back_off = false;
                self.backlog.close_all_but_newest(self.position.revision);
            }
            Notice::Overflowed(revision) => {
                self.backlog.close_all(revision);
                self.check_overflow(revision, config)?;
            }
            Notice::Stalled(id) => {
                let generation = self.abandon_base();
                self.check_stall(&generation, now).map_err(|reason| abandoned(id, &reason))?;
            }
            Notice::NearQuota(id) => {
                self.abandon_base();
                if !existed_since(self.causes.near_quota, self.last_poll) {
                    return Err(abandoned(id, "it pins no compacted history near the quota"));
                }
            }
            Notice::Replaced(id) => {
                let generation = self.abandon_base();
                if !existed_since(self.causes.snapshot_installed, generation.started) {
                    return Err(abandoned(id, "no snapshot has replaced its store"));
                }
            }
            Notice::Lost(id) => self.backlog.remove_generation(&id.to_string()),
            Notice::Removed(_) | Notice::RecordIgnored => {}
        }
        Ok(())
    }

    fn abandon_base(&mut self) -> Generation {
        self.may_back_off = true;
        self.backlog.remove_newest_generation()
    }

    /// A base has stalled only if a disturbed upload made no progress for the whole timeout. Even
    /// then, it stays if no other generation takes the entries.
    fn check_stall(&self, generation: &Generation, now: Micros) -> RuleResult {
        // An acknowledgment of this poll can follow the decision.
        let last_progress = if generation.last_progress == now {
            generation.started
        } else {
            generation.last_progress
        };
        if now < last_progress + TIMEOUT {
            return Err(format!("it made progress {} ago", Span(now - last_progress)));
        }
        if self.causes.bases_disturbed < last_progress {
            return Err("none of its uploads was slow or failed".to_owned());
        }
        let closers = [self.causes.snapshot_installed, self.causes.spool_disturbed];
        let may_be_closed = closers.iter().any(|cause| existed_since(*cause, generation.started));
        if generation.is_open() && !may_be_closed && !self.backlog.has_open_generation() {
            return Err("no other generation takes its entries".to_owned());
        }
        Ok(())
    }

    /// The buffer overflows only if it is full, and the spool cannot take its entries.
    fn check_overflow(&self, revision: i64, config: &Config) -> RuleResult {
        let bytes = self.backlog.unacknowledged_bytes().max(self.bytes_before_discard);
        let limit = config.buffer_bytes;
        if bytes <= limit {
            return Err(format!(
                "stops archiving after revision {revision} with {bytes} unacknowledged bytes; \
                 expected more than its buffer of {limit}"
            ));
        }
        if self.could_spool(bytes, config) {
            return Err(format!(
                "stops archiving after revision {revision}, although its spool has space"
            ));
        }
        Ok(())
    }

    /// Whether the spool worked, and the entries arrived slowly enough to be moved there.
    fn could_spool(&self, bytes: usize, config: &Config) -> bool {
        let is_healthy = !existed_since(self.causes.spool_disturbed, self.last_poll);
        let has_space = (bytes + self.inherited_bytes) as u64 <= config.spool_bytes / 2;

        // The segments that a generation is uploading and filling stay in memory.
        let generations = self.backlog.generation_count();
        let resident = generations * (2 * config.object_bytes + self.backlog.largest_entry());
        let spool_threshold = config.buffer_bytes / 2;
        let burst = generations * self.backlog.bytes_applied_since(self.last_poll);
        let peak_memory = resident.max(spool_threshold) + burst;

        is_healthy && has_space && peak_memory <= config.buffer_bytes
    }

    /// A member discards its spool only if its disk failed or corrupted it.
    fn on_spool_discarded(&mut self, cluster: &Cluster, id: &str, revision: i64) -> RuleResult {
        let is_corrupted = cluster.destination.faults.corrupted_spools.iter().any(|it| it == id);
        if !is_corrupted && !existed_since(self.causes.spool_disturbed, self.last_poll) {
            return Err("discards its spool, although its disk is healthy".to_owned());
        }
        let bytes = self.backlog.unacknowledged_bytes();
        self.bytes_before_discard = self.bytes_before_discard.max(bytes);
        self.backlog.truncate_generation(id, revision);
        Ok(())
    }

    fn on_poll(&mut self, config: &Config, now: Micros) -> RuleResult {
        self.last_poll = now;
        self.bytes_before_discard = 0;
        self.backlog.release_acknowledged();

        let segments_had_time = now > self.causes.segments_disturbed + RETRY;
        if segments_had_time {
            self.check_no_gap(config, now)?;
            self.backlog.remove_finished_generations();
        }

        let may_wait = self.may_back_off || existed_since(self.causes.near_quota, now);
        if self.backlog.generation_count() == 0 && self.position.index > 0 && !may_wait {
            return Err("begins no generation, although its buffer is empty".to_owned());
        }
        Ok(())
    }

    /// Every revision that a generation must hold is archived within the maximum lag.
    fn check_no_gap(&self, config: &Config, now: Micros) -> RuleResult {
        let max_lag = config.max_lag.as_micros() as Micros;
        for generation in self.backlog.restorable_generations() {
            if let Some(entry) = self.backlog.first_missing_entry(generation)
                && now > entry.at + max_lag
            {
                return Err(format!(
                    "leaves a gap at revision {}, {} after applying it; expected generation {} \
                     to continue, because no buffer overflowed and no later base was complete",
                    entry.revision,
                    Span(now - entry.at),
                    generation.id
                ));
            }
        }
        Ok(())
    }
}

fn abandoned(id: impl Display, reason: &str) -> String {
    format!("abandons the base of generation {id}, although {reason}")
}
