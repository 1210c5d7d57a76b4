//! Members archive promptly, in bounded memory, and remove only what the window no longer needs.
//!
//! The checker follows the requests that reach the bucket, in true time, and parses their names
//! itself. `reference/archive.rs` checks what the objects contain.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_core::archive::coordinator::{Event, Job, Slot, Task};
use quorate_core::archive::{CLOCK, Config, Lane, Notice, Request};
use quorate_core::store::Store;

use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::archiver::{self, ArchiveEvent};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::{Cluster, Name};
use crate::env::bucket::{TIMEOUT, generation_of, last_index};

/// A member that polls less often than this is stalled, and need not keep up.
pub(crate) const POLL_INTERVAL: Micros = 30 * MILLI;
/// The time to abandon a stalled base, and to wait out the longest backoff.
const RECOVERY: Micros = 2 * TIMEOUT;
/// The time to recover, and for two rounds of retention.
const CLEANUP: Micros = RECOVERY + 2 * (TIMEOUT + POLL_INTERVAL);
/// The memory that a buffered entry may need besides its command.
pub(crate) const ENTRY_OVERHEAD: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Archiving(BTreeMap<usize, Member>);

#[derive(Debug, Default)]
struct Member {
    /// Its generations, oldest first.
    generations: Vec<Generation>,
    record: Option<Bytes>,
    /// The entries that its process has applied after the last restorable one, and when.
    unarchived: VecDeque<(u64, Micros)>,
    largest_entry: usize,
    polled: Micros,
    /// When the last excuse for lagging ended.
    disturbed: Micros,
    /// When the last slow or failed request of retention returned. It delays only removals.
    retention_disturbed: Micros,
    /// Whether its base waits. `archive_alerts.rs` checks the cause and the duration.
    is_delayed: bool,
}

#[derive(Debug, Default)]
struct Generation {
    id: String,
    /// The last index in each object. Names sort in the order of a replay.
    objects: BTreeMap<String, u64>,
    /// When the last part of its base arrived, while that exists.
    completed: Option<Micros>,
    /// Whether a fault may have kept it out of the record.
    is_orphan: bool,
    /// Whether the member has begun to remove it.
    is_expired: bool,
}

impl Checker for Archiving {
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
        let faults = &cluster.destination.faults;
        match event {
            ArchiveEvent::Created => {
                self.unarchived.clear();
                (self.disturbed, self.is_delayed) = (cluster.now, false);
                let is_replaced = cluster.hosts[member].data.generations != self.record;
                self.generations.iter_mut().for_each(|it| it.is_orphan |= is_replaced);
            }
            ArchiveEvent::Applied(entry) => {
                self.unarchived.push_back((entry.index.0, cluster.now));
                self.largest_entry = self.largest_entry.max(entry.command.len());
            }
            ArchiveEvent::Logged(Event::Notice(Notice::Started(id, _))) => {
                self.is_delayed = false;
                self.generations.push(Generation { id: id.to_string(), ..Generation::default() });
            }
            ArchiveEvent::Logged(Event::Delayed(_)) => self.is_delayed = true,
            ArchiveEvent::Logged(Event::Resumed) => self.is_delayed = false,
            ArchiveEvent::Logged(Event::Returned(_)) => {
                self.retention_disturbed = self.retention_disturbed.max(cluster.now);
            }
            ArchiveEvent::Logged(Event::Notice(Notice::Lost(id)))
                if faults.has_tampered_with(&id) =>
            {
                self.disturbed = self.disturbed.max(cluster.now);
            }
            ArchiveEvent::Logged(Event::Notice(
                notice @ (Notice::Lost(_) | Notice::RecordIgnored),
            )) => {
                return Err(format!("reports a fault that did not happen: {notice}"));
            }
            ArchiveEvent::Logged(Event::Defective(id)) if !faults.has_tampered_with(&id) => {
                // An interrupted removal can leave part of a base in the record.
                if self.generations.iter().all(|it| it.id != id.to_string() || !it.is_expired) {
                    return Err(format!("reports a defect in generation {id}, which is intact"));
                }
            }
            ArchiveEvent::Disturbed(
                Slot::Archiver(Lane::Retention) | Slot::Job(Job::BaseCheck),
                until,
            ) => {
                self.retention_disturbed = until.max(self.retention_disturbed);
            }
            ArchiveEvent::Disturbed(Slot::Job(Job::Spool | Job::Backlog), until) => {
                self.disturbed = self.disturbed.max(until);
            }
            ArchiveEvent::Disturbed(Slot::Archiver(lane), until) => {
                self.disturbed = self.disturbed.max(until);
                self.generations.iter_mut().for_each(|it| it.is_orphan |= lane == Lane::Record);
            }
            ArchiveEvent::Effect(Task::Request(Request::Put(upload), _), at)
                if upload.name() != CLOCK =>
            {
                let stored = cluster.destination.bucket.0.get(&upload.name());
                if stored.is_some_and(|(bytes, _)| *bytes != upload.encode())
                    && !faults.has_tampered_with(&generation_of(&upload.name()))
                {
                    return Err(format!("changes the content of {upload:?}"));
                }
                self.put(cluster, upload.name(), at)?;
            }
            ArchiveEvent::Effect(Task::Request(Request::Delete(name), _), _) => {
                self.delete(cluster, member, name)?;
            }
            ArchiveEvent::Effect(Task::Request(Request::SaveRecord(file), _), _) => {
                self.record = Some(file.clone());
            }
            ArchiveEvent::Polled => self.check_bounds(cluster, member)?,
            ArchiveEvent::Stopped => {
                if let Some((index, _)) = self.unarchived.front()
                    && cluster.now > self.disturbed + POLL_INTERVAL
                {
                    return Err(format!("shuts down without archiving entry {index}"));
                }
            }
            ArchiveEvent::Logged(_)
            | ArchiveEvent::Disturbed(..)
            | ArchiveEvent::Effect(..)
            | ArchiveEvent::Released { .. }
            | ArchiveEvent::Acknowledged(_) => {}
        }
        Ok(())
    }

    fn position(&self, name: &str) -> Result<usize, String> {
        let position = self.generations.iter().rposition(|it| generation_of(name) == it.id);
        position.ok_or_else(|| format!("touches {name}, which another member created"))
    }

    fn put(&mut self, cluster: &Cluster, name: String, at: Micros) -> Result<(), String> {
        let index =
            last_index(&name).ok_or_else(|| format!("uploads {name}, which has no index"))?;
        let position = self.position(&name)?;
        let follows_gap = last_restorable(&self.generations).is_some_and(|last| last + 1 < index);
        let generation = &mut self.generations[position];
        if name.ends_with(".last") && generation.completed.is_none() {
            generation.completed = Some(at);
            cluster.out.tally(Counter::ArchiveGaps, follows_gap.into());
        }
        generation.objects.insert(name, index);
        Ok(())
    }

    fn delete(&mut self, cluster: &Cluster, member: usize, name: &str) -> Result<(), String> {
        let position = self.position(name)?;
        let archiver::Destination { bucket, faults, .. } = &cluster.destination;
        if faults.hidden.0.contains_key(name) && !bucket.0.contains_key(name) {
            return Ok(()); // The object stays on the volume that is out of reach.
        }
        let (earlier, later) = self.generations.split_at_mut(position + 1);
        let generation = &mut earlier[position];
        let Some(index) = generation.objects.remove(name) else { return Ok(()) };
        generation.is_expired = true;
        if generation.completed.is_none() {
            return Ok(());
        }
        let is_tampered = faults.has_tampered_with(&generation.id);
        if is_tampered && !bucket.has_base(&generation.id) {
            return Ok(());
        }
        if let Some((next, _)) = generation.objects.range(name.to_owned()..).next()
            && !is_tampered
        {
            return Err(format!("deletes {name}, which {next} needs"));
        }
        let window = archiver::config(cluster, member).retention.as_micros() as Micros;
        // Wall clocks have a resolution of one millisecond.
        let complete = later.iter().filter_map(|it| Some((it, it.completed? + window)));
        let mut successors = complete.filter(|(_, due)| *due < cluster.now + MILLI).peekable();
        if successors.peek().is_none() {
            return Err(format!(
                "deletes {name} before a later base has been complete for {}",
                Span(window)
            ));
        }
        // The member reads a base no earlier than it is due, so it must notice an older corruption.
        let was_corrupted = |(successor, due): (&Generation, Micros)| {
            let base = format!("v1/{}/base/", successor.id);
            faults.corrupted.iter().any(|(name, at)| name.starts_with(&base) && at + MILLI < due)
        };
        if successors.all(was_corrupted) && !is_tampered {
            return Err(format!(
                "deletes {name}, although every base that replaces it is corrupted"
            ));
        }
        if last_restorable(later) < Some(index) && !is_tampered {
            return Err(format!("deletes {name}, but no later generation reaches entry {index}"));
        }
        if name.ends_with(".last") {
            generation.completed = None;
            cluster.out.tally(Counter::GenerationsExpired, 1);
        }
        Ok(())
    }

    fn check_bounds(&mut self, cluster: &Cluster, member: usize) -> Result<(), String> {
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        let Some(archiving) = &running.archiving else { return Ok(()) };
        let (config, now, store) = (archiver::config(cluster, member), cluster.now, &running.store);
        let status = archiving.archiver.status(archiver::now(cluster, member));

        // Two generations may each hold the entry that exceeded the limit.
        let limit = config.buffer_bytes + 2 * (self.largest_entry + ENTRY_OVERHEAD);
        if status.buffered_bytes > limit {
            return Err(format!(
                "buffers {} bytes; expected at most {limit}",
                status.buffered_bytes
            ));
        }

        if status.spooled_bytes > config.spool_bytes {
            return Err(format!("spools {} bytes, beyond its limit", status.spooled_bytes));
        }

        let archived = last_restorable(&self.generations);
        while self.unarchived.pop_front_if(|(index, _)| Some(*index) <= archived).is_some() {}
        let lag = status.unarchived_age.as_micros() as Micros;
        if let Some((index, at)) = self.unarchived.front().filter(|(_, at)| now - at > lag) {
            let (lag, age) = (Span(lag), Span(now - at));
            return Err(format!(
                "reports a lag of {lag}, but entry {index} has been unarchived for {age}"
            ));
        }

        if now > self.polled + POLL_INTERVAL
            || needs_history_removed(&config, store)
            || self.is_delayed
        {
            self.disturbed = self.disturbed.max(now);
        }
        self.polled = now;
        if now > self.disturbed + RECOVERY && status.unarchived_age > config.max_lag {
            return Err(format!("lags by {}, although the destination keeps up", Span(lag)));
        }

        let is_garbage = |it: &&Generation| {
            it.completed.is_none()
                && !it.is_orphan
                && !it.objects.is_empty()
                && !cluster.destination.faults.has_tampered_with(&it.id)
        };
        let is_overdue = now > self.disturbed.max(self.retention_disturbed) + CLEANUP;
        match self.generations.iter().find(is_garbage).filter(|_| is_overdue) {
            Some(garbage) => Err(format!("never removes the abandoned generation {}", garbage.id)),
            None => Ok(()),
        }
    }
}

/// Whether a store is near its quota, and a compaction can free space.
pub(crate) fn needs_history_removed(config: &Config, store: &Store) -> bool {
    let is_near_quota = config.quota.is_some_and(|quota| store.size_in_use() > quota / 4 * 3);
    is_near_quota && store.has_pending_compaction()
}

fn last_restorable(generations: &[Generation]) -> Option<u64> {
    let complete = generations.iter().filter(|it| it.completed.is_some());
    complete.filter_map(|it| it.objects.values().next_back().copied()).max()
}
