//! Makes a new log of what can still be read of a damaged one.
//!
//! ```text
//!   damaged log    [ .. | .. | XX | .. | .. ]        the newest promise: term, vote, last entry
//!   store          ===========| applied
//!   mended log                 [ .. | .. ]           nothing is lost, if the store holds what is damaged
//!                         or   [ ]                   else `promised.wal` tells how far it had come
//! ```
//! A member that has lost entries goes on in a later term without a vote. Whoever leads an earlier
//! term counts acknowledgements of entries that are gone: it hears of the later term and steps down,
//! and the next leader counts anew.
//!
//! Invariants:
//! - M1. What the member had promised is known, or the log is not mended.
//! - M2. A crash leaves the damaged log or the mended one. The new log counts once `promised.wal` names
//!   its first file and that file has its final name; all before it are given up.
//! - M3. `promised.wal` stays until the log has an entry as recent as the last one of the damaged log.
//!
//! Not here: what a member may do until then (`raft/forgotten.rs`).

use alloc::vec::Vec;

use super::damage::Damage;
use super::plan::Wal;
use super::promised::{self, Promised};
use super::recover::Files;
use super::salvage::Remains;
use super::{FileOp, Identity, Layout, ReadDisk, Write};
use crate::entry::Entry;
use crate::types::{HardState, LogId};

/// A damaged log that can be mended.
#[derive(Debug)]
pub struct Mending {
    /// Whose log it is.
    pub identity: Identity,
    /// With what the new log begins.
    pub write: Write,
    /// The last entry that the member has acknowledged, if the new log has not come so far. Other
    /// members must have what is missing.
    pub lost: Option<LogId>,
    /// To be executed when the store is synced. The log is read anew afterwards.
    pub plan: Vec<FileOp>,
}

/// Plans to mend a log for which [`super::recover()`] has found `damage`. The store holds all up to
/// `stored`; it is 0@0 if the store is lost, too. A log beyond repair stays damaged (M1).
pub fn mend<D: ReadDisk>(
    disk: &D,
    layout: Layout,
    stored: LogId,
    damage: &Damage,
) -> Result<Mending, Damage> {
    let files = Files::list(disk)?;
    let beyond_repair = || damage.clone();
    if !damage.is_of_the_disk() {
        return Err(beyond_repair());
    }
    let newest = files.newest().ok_or_else(beyond_repair)?;
    let remains = Remains::read(disk, &files.segments)?;
    if remains.unseen > remains.base.index {
        // Files before the first one are removed when a mark covers them. If that mark is nowhere, it may
        // have been in a newer file, which is gone.
        return Err(beyond_repair());
    }
    let identity = remains.identity.ok_or_else(beyond_repair)?;
    let before = files.promised.map(|promised| promised.last);
    let (write, lost) = remains.begin_again(stored, before).ok_or_else(beyond_repair)?;
    let mut plan = Vec::new();
    // Only the former `promised.wal` says that these do not belong to the log.
    files.remove_given_up(&mut plan);
    let last = lost.unwrap_or_else(|| write.last().or(write.discard).unwrap_or_default());
    Promised { identity, first: newest + 1, last }.write(&mut plan);
    Wal::begin(identity, layout, newest, write.clone(), &mut plan);
    files.give_up(&mut plan);
    if lost.is_none() {
        promised::remove(&mut plan);
    }
    Ok(Mending { identity, write, lost, plan })
}

impl Remains {
    /// The first write of the new log, and the last entry that the member has acknowledged if it has
    /// lost some: with this log, or `before`.
    fn begin_again(
        mut self,
        stored: LogId,
        before: Option<LogId>,
    ) -> Option<(Write, Option<LogId>)> {
        let promised = self.promise.last;
        let base = if stored.index >= self.base.index { stored } else { self.base };
        if base.index > promised.index || base.term > self.promise.hard.term {
            return None; // The store knows of entries that are in no file: the newest one is missing.
        }
        if self.end.iter().any(|entry| entry.index == base.index && entry.term != base.term) {
            return None; // The store is that of another log.
        }
        let entries = match self.whole_behind(base) {
            Some(entries) => entries,
            None => {
                let rest = self.before.take().and_then(|log| rest(log, base)).unwrap_or_default();
                // If these are more recent than what followed, a leader had replaced them.
                let replaced = rest.last().is_some_and(|last| last.id().is_as_recent_as(promised));
                if replaced { Vec::new() } else { rest }
            }
        };
        let last = entries.last().map_or(base, Entry::id);
        if last == LogId::default() {
            return None; // Not even the founding entry is left.
        }
        let most = before.filter(|before| before.is_as_recent_as(promised)).unwrap_or(promised);
        let lost = (!last.is_as_recent_as(most)).then_some(most);
        let is_whole = last == promised && lost.is_none();
        let hard = if is_whole {
            self.promise.hard
        } else {
            HardState { term: self.promise.hard.term.next(), vote: None }
        };
        let discard = (base != LogId::default()).then_some(base);
        Some((Write { number: 1, hard, entries, discard }, lost))
    }

    /// All entries behind `base`, if none is lost.
    fn whole_behind(&mut self, base: LogId) -> Option<Vec<Entry>> {
        if base == self.promise.last {
            return Some(Vec::new());
        }
        let (first, last) = (self.end.front()?.index, self.end.back()?.id());
        if first > base.index.next() || last != self.promise.last {
            return None;
        }
        let entries = core::mem::take(&mut self.end);
        Some(entries.into_iter().filter(|entry| entry.index > base.index).collect())
    }
}

/// The entries behind `base` in a log that holds it.
fn rest((before, entries): (LogId, Vec<Entry>), base: LogId) -> Option<Vec<Entry>> {
    let at = entries.iter().position(|entry| entry.id() == base);
    let begins_there = || entries.first().is_some_and(|first| first.index == base.index.next());
    match at {
        Some(at) => Some(entries[at + 1..].to_vec()),
        None => (before == base && begins_there()).then_some(entries),
    }
}
