//! Rebuilds a corrupt WAL from its readable parts.
//!
//! ```text
//!   corrupt WAL    [ .. | .. | XX | .. | .. ]   ends with the latest term, vote and last entry
//!   store          ===========| applied
//!   repaired WAL               [ .. | .. ]      lossless if the store covers the corruption
//!                         or   [ ]              otherwise `promised.wal` records the old end
//! ```
//!
//! A member that lost entries moves to the next term, with no vote. A leader of an earlier term may
//! still be counting its acknowledgments of those entries. The higher term makes that leader step
//! down, and its successor counts from scratch. `core/raft/src/extensions/log_repair.rs` restricts
//! the member until it has caught up.
//!
//! Invariants:
//! - The WAL is repaired only if the latest durable state is known.
//! - Repair is crash-atomic. The new WAL takes effect once `promised.wal` names its first
//!   segment and that segment has its final name. All earlier segments are then obsolete.
//! - `promised.wal` stays until the log is at least as up-to-date as the corrupt one was.

use alloc::vec::Vec;

use super::corruption::Damage;
use super::plan::Wal;
use super::recover::Files;
use super::repair_marker::{self, RepairMarker};
use super::salvage::Salvaged;
use super::{FileOp, Identity, ReadDisk, Write};
use crate::entry::Entry;
use crate::types::{HardState, LogId};

/// A plan to repair a corrupt WAL.
#[derive(Debug)]
pub struct RepairPlan {
    /// The owner of the WAL.
    pub identity: Identity,
    /// The first write of the new WAL.
    pub write: Write,
    /// The last entry that the member acknowledged, if the new WAL falls short of it. Other members
    /// must supply the missing entries.
    pub lost: Option<LogId>,
    /// Execute these operations after syncing the store, then run recovery again.
    pub plan: Vec<FileOp>,
}

/// Plans a repair after [`super::recover()`] reported `damage`. `stored` is the last entry in the
/// store, or 0@0 if the store is lost too. Fails unless the latest durable state is known.
pub fn plan_repair<D: ReadDisk>(
    disk: &D,
    stored: LogId,
    damage: &Damage,
) -> Result<RepairPlan, Damage> {
    let files = Files::list(disk)?;
    let beyond_repair = || damage.clone();
    if !damage.may_be_disk_fault() {
        return Err(beyond_repair());
    }
    let newest = files.newest().ok_or_else(beyond_repair)?;
    let salvaged = Salvaged::read(disk, &files.segments)?;
    if salvaged.unseen > salvaged.base.index {
        // Earlier segments are removed only after a discard mark covers them. No such mark was
        // found, so it may have been in a newer segment that is missing.
        return Err(beyond_repair());
    }
    let identity = salvaged.identity.ok_or_else(beyond_repair)?;
    let before = files.repair_marker.map(|marker| marker.last);
    let (write, lost) = salvaged.first_write(stored, before).ok_or_else(beyond_repair)?;
    let mut plan = Vec::new();
    // Only the old `promised.wal` marks these as obsolete, so remove them before replacing it.
    files.remove_obsolete(&mut plan);
    let last_written = write.entries.last().map(Entry::id).or(write.compact_through);
    let last = lost.or(last_written).unwrap_or_default();
    RepairMarker { identity, first: newest + 1, last }.write(&mut plan);
    Wal::begin(identity, newest, write.clone(), &mut plan);
    files.remove_replaced(&mut plan);
    if lost.is_none() {
        repair_marker::remove(&mut plan);
    }
    Ok(RepairPlan { identity, write, lost, plan })
}

impl Salvaged {
    /// Returns the new WAL's first write and, if entries were lost, the last acknowledged entry.
    /// `before` carries that entry over from an earlier repair.
    fn first_write(
        mut self,
        stored: LogId,
        before: Option<LogId>,
    ) -> Option<(Write, Option<LogId>)> {
        let acknowledged = self.durable.last;
        let base = if stored.index >= self.base.index { stored } else { self.base };
        if base.index > acknowledged.index || base.term > self.durable.hard.term {
            return None; // The store is ahead of the WAL, so the newest segment is missing.
        }
        if self.after_gap.iter().any(|entry| entry.index == base.index && entry.term != base.term) {
            return None; // The store belongs to a different log.
        }
        let entries = match self.intact_after(base) {
            Some(entries) => entries,
            None => {
                let rest = self
                    .before_gap
                    .take()
                    .and_then(|log| entries_after(log, base))
                    .unwrap_or_default();
                // Entries more up-to-date than the final log must have been overwritten by a
                // leader.
                let replaced =
                    rest.last().is_some_and(|last| last.id().is_as_recent_as(acknowledged));
                if replaced { Vec::new() } else { rest }
            }
        };
        let last = entries.last().map_or(base, Entry::id);
        if last == LogId::default() {
            return None; // Even the bootstrap entry is lost.
        }
        let acknowledged =
            before.filter(|before| before.is_as_recent_as(acknowledged)).unwrap_or(acknowledged);
        let lost = (!last.is_as_recent_as(acknowledged)).then_some(acknowledged);
        let is_intact = last == acknowledged && lost.is_none();
        let hard = if is_intact {
            self.durable.hard
        } else {
            HardState { term: self.durable.hard.term.next(), vote: None }
        };
        let discard = (base != LogId::default()).then_some(base);
        Some((Write { number: 1, hard_state: hard, entries, compact_through: discard }, lost))
    }

    /// Returns all entries after `base`, provided that none was lost.
    fn intact_after(&mut self, base: LogId) -> Option<Vec<Entry>> {
        if base == self.durable.last {
            return Some(Vec::new());
        }
        let (first, last) = (self.after_gap.front()?.index, self.after_gap.back()?.id());
        if first > base.index.next() || last != self.durable.last {
            return None;
        }
        let entries = core::mem::take(&mut self.after_gap);
        Some(entries.into_iter().filter(|entry| entry.index > base.index).collect())
    }
}

/// Returns the entries after `base`, if the log contains `base`.
fn entries_after((before, entries): (LogId, Vec<Entry>), base: LogId) -> Option<Vec<Entry>> {
    let at = entries.iter().position(|entry| entry.id() == base);
    let begins_there = || entries.first().is_some_and(|first| first.index == base.index.next());
    match at {
        Some(at) => Some(entries[at + 1..].to_vec()),
        None => (before == base && begins_there()).then_some(entries),
    }
}
