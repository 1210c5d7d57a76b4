//! A restart leaves no gap in a member's archive without a cause, and any gap raises the alert.
//!
//! A process that starts from the backend at entry N archives only what follows N. So once the
//! destination has worked for a while, the previous process's generation must reach N. That holds
//! after a crash too, and however long the destination was down.
//!
//! Few runs last long enough to show such a gap, so its two causes are also checked when they
//! happen: a backend write whose entries are not saved, and the removal of a saved segment.

mod spool;

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::archive::coordinator::{Event, Job, Slot, Task};
use quorate_core::archive::{Lane, Notice, Request};

use super::archiving::POLL_INTERVAL;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::archiver::{self, ArchiveEvent};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name, archive_faults};
use crate::env::bucket::{TIMEOUT, generation_of, last_index};

/// The time to wait out the longest backoff, and to upload a backlog.
const RECOVERY: Micros = 2 * TIMEOUT;

#[derive(Debug, Default)]
pub(crate) struct ArchiveRestarts(BTreeMap<usize, Member>);

#[derive(Debug, Default)]
struct Member {
    /// The last index that has arrived in each of its generations.
    reached: BTreeMap<String, u64>,
    /// The record that it last saved, and whether a fault has ever made the record outdated.
    record: Option<Bytes>,
    has_outdated_record: bool,
    /// The last generation whose base became complete.
    last_complete: Option<String>,
    /// The highest backend position that no cause exempts from being archived.
    promised: u64,
    /// Whether an earlier process may have left a gap, whose alert a later one repeats.
    has_had_gap: bool,
    process: Process,
}

#[derive(Debug, Default)]
struct Process {
    /// The generations that saved segments continued at its start, and the last entries of those.
    backlog: BTreeMap<String, u64>,
    /// The earlier generation, and the entry that it must reach.
    debt: Option<(String, u64)>,
    /// That generation, until it has been compared with this process's first base.
    previous: Option<String>,
    /// Whether no earlier process had completed a base.
    is_first: bool,
    first_base: Option<u64>,
    /// Whether its first base may not have continued the archive.
    has_gap: bool,
    /// Whether a generation with a complete base takes every entry.
    is_continuous: bool,
    /// Whether entries may be lacking for a reason other than a restart.
    has_skipped: bool,
    applied: u64,
    started: Micros,
    polled: Micros,
    disturbed: Micros,
    /// When the spool last could not take a segment.
    spool_blocked: Option<Micros>,
}

impl Checker for ArchiveRestarts {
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
        let (host, now) = (&cluster.hosts[member], cluster.now);
        // An upload can arrive after its process has exited.
        let applied = host.store().map_or(0, |store| store.applied().index.0);
        let process = &mut self.process;
        match event {
            ArchiveEvent::Created => self.on_start(cluster, member, applied),
            ArchiveEvent::Applied(entry) => {
                if entry.index.0 != process.applied + 1 {
                    process.interrupt();
                }
                process.applied = entry.index.0;
            }
            ArchiveEvent::Released { index, is_urgent } => {
                let may_precede_base = is_urgent
                    || now >= process.started + 6 * TIMEOUT
                    || process.spool_blocked.is_some();
                if !process.is_continuous && !process.has_skipped && !may_precede_base {
                    return Err(format!(
                        "writes entry {index} to its backend before its first base is complete"
                    ));
                }
                let could_save = process.spool_blocked.is_none_or(|at| now > at + TIMEOUT);
                if process.is_continuous && could_save && applied == process.applied {
                    self.promised = index.0;
                    self.check_saved(cluster, member, index.0)?;
                }
            }
            ArchiveEvent::Disturbed(slot, until) => {
                process.disturbed = process.disturbed.max(until);
                self.has_outdated_record |= slot == Slot::Archiver(Lane::Record);
                if slot == Slot::Job(Job::Spool) {
                    process.spool_blocked = process.spool_blocked.max(Some(until));
                }
            }
            ArchiveEvent::Effect(Task::Request(Request::SaveRecord(file), _), _) => {
                self.record = Some(file.clone());
            }
            ArchiveEvent::Effect(Task::Request(Request::Put(upload), _), _) => {
                if let Some(index) = last_index(&upload.name()) {
                    let reached = self.reached.entry(generation_of(&upload.name()).to_owned());
                    reached.and_modify(|it| *it = index.max(*it)).or_insert(index);
                }
            }
            ArchiveEvent::Effect(Task::RemoveSpool(file), _) => {
                self.check_removal(cluster, member, &spool::object_name(&file.file_name()))?;
            }
            ArchiveEvent::Acknowledged(Task::Request(Request::Put(upload), _)) => {
                if upload.name().ends_with(".last") && process.first_base.is_none() {
                    process.first_base = last_index(&upload.name());
                }
            }
            ArchiveEvent::Logged(Event::Notice(Notice::Completed(id))) => {
                // An overflow or a snapshot may have closed it while its base was uploading.
                process.is_continuous = !process.has_skipped;
                self.last_complete = Some(id.to_string());
            }
            ArchiveEvent::Logged(
                Event::Notice(Notice::Overflowed(_) | Notice::Lost(_)) | Event::Discarded(..),
            ) => {
                process.interrupt();
                self.promised = 0;
            }
            ArchiveEvent::Polled => self.check(cluster, member)?,
            ArchiveEvent::Logged(_)
            | ArchiveEvent::Effect(..)
            | ArchiveEvent::Acknowledged(_)
            | ArchiveEvent::Stopped => {}
        }
        Ok(())
    }

    fn on_start(&mut self, cluster: &Cluster, member: usize, applied: u64) {
        let (host, now) = (&cluster.hosts[member], cluster.now);
        self.has_outdated_record |= host.data.generations != self.record || host.data_lost;
        let previous = self.last_complete.clone().filter(|_| !self.has_outdated_record);
        let owed = std::mem::take(&mut self.promised).min(applied);
        let debt = previous.clone().map(|id| (id, owed));
        let earlier = &self.process;
        // A first generation is compared with the other members', which this checker does not follow.
        self.has_had_gap |= earlier.is_first && earlier.first_base > Some(1);
        self.has_had_gap |= earlier.has_skipped
            || earlier.previous.is_some()
            || earlier.has_gap
            || self.has_outdated_record;
        let mut backlog = BTreeMap::new();
        for (id, reached) in &self.reached {
            if !self.has_outdated_record && cluster.destination.bucket.has_base(id) {
                backlog.insert(id.clone(), spool::saved_through(cluster, member, id, *reached));
            }
        }
        self.process = Process {
            backlog,
            is_first: previous.is_none(),
            debt,
            previous,
            applied,
            started: now,
            disturbed: now,
            ..Process::default()
        };
    }

    /// Every entry up to `index` must be uploaded or saved.
    fn check_saved(&self, cluster: &Cluster, member: usize, index: u64) -> Result<(), String> {
        let Some(id) = &self.last_complete else { return Ok(()) };
        let saved = spool::saved_through(cluster, member, id, self.reached[id]);
        // The wait is bounded, and an archiver that is not polled saves nothing meanwhile.
        let is_late = cluster.now > self.process.polled + POLL_INTERVAL;
        if saved >= index || is_late || has_lost_objects(cluster, id) {
            return Ok(());
        }
        Err(format!(
            "writes entry {index} to its backend, although generation {id} is uploaded or saved \
             only up to entry {saved}"
        ))
    }

    /// A segment that an earlier process saved stays until it is uploaded, unless the disk is full.
    fn check_removal(&self, cluster: &Cluster, member: usize, name: &str) -> Result<(), String> {
        let (id, last) = (generation_of(name), last_index(name));
        let is_owed = last <= self.process.backlog.get(id).copied();
        let is_uploaded = last <= self.reached.get(id).copied();
        let is_disk_full = archive_faults::disk(cluster, member).spare == 0;
        if !is_owed || is_uploaded || is_disk_full || has_lost_objects(cluster, id) {
            return Ok(());
        }
        Err(format!("deletes the intact saved segment {name}; expected it to be uploaded"))
    }

    fn check(&mut self, cluster: &Cluster, member: usize) -> Result<(), String> {
        let (host, process, now) = (&cluster.hosts[member], &mut self.process, cluster.now);
        let Some(running) = host.as_running() else { return Ok(()) };
        let Some(archiving) = &running.archiving else { return Ok(()) };
        if running.store.applied().index.0 != process.applied {
            process.interrupt();
        }
        let status = archiving.archiver.status(archiver::now(cluster, member));
        let limit = archiver::config(cluster, member).spool_bytes;
        let is_late = now > std::mem::replace(&mut process.polled, now) + POLL_INTERVAL;
        if is_late {
            process.disturbed = process.disturbed.max(now);
        }
        if archive_faults::disk(cluster, member).spare == 0 {
            // A member frees the spool's space before it runs out of its own.
            (process.debt, self.promised) = (None, 0);
            process.backlog.clear();
            process.spool_blocked = process.spool_blocked.max(Some(now));
        } else if is_late || status.spooled_bytes + status.buffered_bytes as u64 > limit {
            process.spool_blocked = process.spool_blocked.max(Some(now));
        }
        let faults = &cluster.destination.faults;
        if now <= process.disturbed.max(faults.remounted) + RECOVERY {
            return Ok(());
        }
        if let Some((id, owed)) = process.debt.take()
            && !has_lost_objects(cluster, &id)
            && self.reached[&id] < owed
        {
            return Err(format!(
                "leaves a gap at its restart: generation {id} ends at entry {}; expected it to \
                 reach entry {owed}, which the backend had",
                self.reached[&id]
            ));
        }
        let Some(base) = process.first_base else { return Ok(()) };
        let Some(id) = process.previous.take() else { return Ok(()) };
        process.has_gap = faults.has_tampered_with(&id) || self.reached[&id] < base;
        if faults.has_tampered_with(&id) || status.is_history_missing {
            return Ok(());
        }
        let others = self.reached.iter().filter(|(other, _)| **other != id);
        let end = self.reached[&id];
        match (end < base, status.skipped_revisions) {
            (true, 0) if !others.clone().any(|(other, _)| continues(cluster, other, end, base)) => {
                Err(format!("raises no alert, although it lacks the entries from {end} to {base}"))
            }
            (false, skipped @ 1..) if !process.has_skipped && !self.has_had_gap => {
                Err(format!("reports {skipped} skipped revisions, although it has no gap"))
            }
            _ => Ok(()),
        }
    }
}

/// Whether a fault has changed an object of a generation, or one of its saved segments.
fn has_lost_objects(cluster: &Cluster, generation: &str) -> bool {
    let faults = &cluster.destination.faults;
    faults.has_tampered_with(&generation) || faults.corrupted_spools.contains(generation)
}

/// Whether a generation whose base arrived unnoticed has the entries from `end` to `base`.
fn continues(cluster: &Cluster, generation: &str, end: u64, base: u64) -> bool {
    let bucket = &cluster.destination.bucket;
    let objects = bucket.list(&format!("v1/{generation}/"));
    let mut indexes = objects.iter().filter_map(|it| last_index(&it.name));
    bucket.has_base(generation) && indexes.next() <= Some(end) && indexes.next_back() >= Some(base)
}

impl Process {
    fn interrupt(&mut self) {
        (self.is_continuous, self.has_skipped) = (false, true);
    }
}
