//! A broken backup never looks healthy, and a member raises an alert or waits only with a cause.
//!
//! The checker compares what a member reports with the bucket, and with how its processes exited.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::archive::coordinator::{Event, Job, Slot, Task};
use quorate_core::archive::{GenerationId, Lane, Notice, Request};

use super::archiving::POLL_INTERVAL;
use crate::base::time::{Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::archiver::{self, ArchiveEvent};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name};
use crate::env::bucket::{TIMEOUT, generation_of};

/// The server's five minutes: the longest delay of a base, and the time between reports.
const LONG_INTERVAL: Micros = 5 * TIMEOUT + POLL_INTERVAL;
/// The time in which an undisturbed member notices a loss.
const DETECTION: Micros = 2 * TIMEOUT;

#[derive(Debug, Default)]
pub(crate) struct ArchiveAlerts(BTreeMap<usize, Member>);

#[derive(Debug, Default)]
struct Member {
    process: Process,
    /// The state file that it last saved.
    state: Option<Bytes>,
    /// Whether a full disk or a replaced data directory has ever made its files outdated.
    has_outdated_files: bool,
    /// The processes that have started since the last graceful shutdown.
    starts: u32,
    /// The last generation that became complete, unless an alert has ended since.
    last_complete: Option<String>,
    /// The last generation whose base arrived, possibly after its process had crashed.
    last_arrived: Option<String>,
    /// A generation that was missing at a startup, and that the operator has not given up.
    missing: Option<String>,
    /// The generation of its alert, until that ends.
    alerted: Option<GenerationId>,
}

#[derive(Debug, Default)]
struct Process {
    started: Micros,
    polled: Micros,
    disturbed: Micros,
    reported: Micros,
    is_delayed: bool,
    /// Whether the bucket may have had a gap when the process listed a generation.
    may_have_seen_gap: bool,
    /// The newest generation, once its base is complete, and when each object last arrived.
    running: Option<String>,
    uploads: BTreeMap<String, Micros>,
}

impl Checker for ArchiveAlerts {
    fn on_archive(&mut self, cluster: &Cluster, member: usize, event: ArchiveEvent) -> Check {
        if !archiver::is_enabled(cluster) {
            return Ok(());
        }
        let result = self.0.entry(member).or_default().observe(cluster, member, event);
        result.or_else(|what| Violation::of(Invariant::Backups, format!("{} {what}", Name(member))))
    }
}

impl Member {
    fn observe(
        &mut self,
        cluster: &Cluster,
        member: usize,
        event: ArchiveEvent,
    ) -> Result<(), String> {
        let (process, now) = (&mut self.process, cluster.now);
        match event {
            ArchiveEvent::Created => {
                *process = Process { started: now, disturbed: now, ..Process::default() };
                self.starts += 1;
                self.has_outdated_files |= cluster.hosts[member].data.backup_state != self.state;
                let bucket = &cluster.destination.bucket;
                // The member may have found a later generation, and then looks for that one.
                let is_replaced = self.last_arrived.as_ref().is_some_and(|id| bucket.has_base(id));
                let expected = self.last_complete.clone().filter(|_| !is_replaced);
                self.missing = self.missing.take().or(expected).filter(|id| !bucket.has_base(id));
            }
            ArchiveEvent::Stopped => {
                self.starts = 0;
                let is_undisturbed = now > process.disturbed + POLL_INTERVAL;
                if is_undisturbed && process.running.is_some() && process.reported < now {
                    return Err("shuts down without a final report".to_owned());
                }
            }
            ArchiveEvent::Disturbed(slot, until) => {
                process.disturbed = process.disturbed.max(until);
                self.has_outdated_files |=
                    matches!(slot, Slot::Job(Job::State) | Slot::Archiver(Lane::Record));
            }
            ArchiveEvent::Effect(Task::SaveState(file), _) => self.state = Some(file.clone()),
            ArchiveEvent::Effect(Task::PutReport(..), at) => process.reported = at,
            ArchiveEvent::Effect(Task::Request(Request::Put(upload), _), at) => {
                if upload.name().ends_with(".last") {
                    self.last_arrived = Some(generation_of(&upload.name()).to_owned());
                }
                process.uploads.insert(upload.name(), at);
            }
            ArchiveEvent::Effect(Task::Inspect(_), _) if !process.may_have_seen_gap => {
                let archiver::Destination { bucket, faults, .. } = &cluster.destination;
                process.may_have_seen_gap = faults.has_tampered() || bucket.has_gap();
            }
            // Its own removal is no loss. `archiving.rs` checks that a successor replaces it.
            ArchiveEvent::Effect(Task::Request(Request::Delete(name), _), _) => {
                self.last_complete.take_if(|id| id == generation_of(name));
            }
            ArchiveEvent::Logged(event) => self.check_event(cluster, member, event)?,
            ArchiveEvent::Polled => self.check_status(cluster, member)?,
            ArchiveEvent::Applied(_)
            | ArchiveEvent::Effect(..)
            | ArchiveEvent::Acknowledged(_)
            | ArchiveEvent::Released { .. } => {}
        }
        Ok(())
    }

    fn check_event(
        &mut self,
        cluster: &Cluster,
        member: usize,
        event: Event,
    ) -> Result<(), String> {
        let (process, faults) = (&mut self.process, &cluster.destination.faults);
        match event {
            Event::Delayed(_) if self.starts < 4 && !self.has_outdated_files => {
                return Err(format!("delays its base after {} crashes", self.starts - 1));
            }
            Event::Missing(id) if !faults.has_tampered_with(&id) && !self.has_outdated_files => {
                return Err(format!("misses generation {id}, which nothing else has changed"));
            }
            Event::Accepted(id) if cluster.hosts[member].data.has_backup_marker => {
                return Err(format!("gives up generation {id} without the operator"));
            }
            Event::Returned(id) | Event::Accepted(id)
                if self.alerted != Some(id) && !self.has_outdated_files =>
            {
                return Err(format!("ends its alert because of {id}, which was not missing"));
            }
            Event::StateIgnored => return Err("rejects its intact state file".to_owned()),
            Event::Forked(id) => return Err(format!("takes generation {id} for another history")),
            Event::Defective(id) => _ = self.last_complete.take_if(|last| *last == id.to_string()),
            Event::Delayed(_) => process.is_delayed = true,
            Event::Resumed => process.is_delayed = false,
            Event::Missing(id) => (self.missing, self.alerted) = (Some(id.to_string()), Some(id)),
            Event::Returned(_) | Event::Accepted(_) => {
                (self.missing, self.last_complete, self.alerted) = (None, None, None);
            }
            Event::Notice(Notice::Completed(id)) => {
                process.running = Some(id.to_string());
                self.last_complete.clone_from(&process.running);
            }
            Event::Notice(Notice::Lost(_)) => (process.running, self.last_complete) = (None, None),
            Event::Notice(Notice::Replaced(_) | Notice::NearQuota(_)) => process.is_delayed = false,
            Event::Notice(Notice::Started(..) | Notice::Overflowed(_)) | Event::Discarded(..) => {
                process.running = None;
            }
            Event::Notice(Notice::Stalled(_) | Notice::Removed(_) | Notice::RecordIgnored)
            | Event::Continued(..)
            | Event::BacklogLost(..) => {}
        }
        Ok(())
    }

    fn check_status(&mut self, cluster: &Cluster, member: usize) -> Result<(), String> {
        let running = cluster.hosts[member].as_running();
        let Some(archiving) = running.and_then(|it| it.archiving.as_ref()) else { return Ok(()) };
        let archiver::Destination { bucket, faults, .. } = &cluster.destination;
        let (process, now) = (&mut self.process, cluster.now);
        if now > std::mem::replace(&mut process.polled, now) + POLL_INTERVAL {
            process.disturbed = process.disturbed.max(now);
        }
        self.missing.take_if(|id| bucket.has_base(id));
        if process.is_delayed && now > process.started + LONG_INTERVAL {
            return Err(format!("still delays its base after {}", Span(now - process.started)));
        }
        let status = archiving.archiver.status(archiver::now(cluster, member));
        if status.has_gap && !process.may_have_seen_gap {
            return Err("reports a gap, although the archive has every entry".to_owned());
        }
        if now <= process.disturbed.max(faults.remounted) + DETECTION {
            return Ok(());
        }
        if now > process.reported + LONG_INTERVAL {
            return Err(format!("has written no report for {}", Span(now - process.reported)));
        }
        if let Some(id) = &self.missing
            && !(status.is_history_missing || self.has_outdated_files)
        {
            return Err(format!("raises no alert, although generation {id} is missing"));
        }
        let corrupted_parts = faults.corrupted.iter().filter(|(name, _)| name.contains("/base/"));
        let unnoticed = faults.lost.iter().chain(corrupted_parts).find(|(name, at)| {
            process.running.as_deref() == Some(generation_of(name))
                && process.uploads.get(*name) < Some(at)
                && now > **at + DETECTION
        });
        match unnoticed {
            Some((name, _)) => Err(format!("continues a generation without an intact {name}")),
            None => Ok(()),
        }
    }
}
