//! Checks that watches agree with each other.
//!
//! Some revisions are known only from watch events. If one watch received a change, so must every
//! other watch that covers its key and has progressed past its revision:
//!
//! ```text
//! revision                5       6       7
//! watch 1, keys a to c    a=1             b=2     missed the put of c
//! watch 2, keys b to c            c=3     b=2
//! ```

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::against_changes::{ByKey, groups};
use super::messages::{CheckedWatch, Named};
use super::proven_changes::source;
use super::{Counters, Evidence, Fault, Guarantee};
use crate::history::{KeyValue, Revision, WatchEvent};

/// An event, and the first watch that received it.
struct Told<'h> {
    event: &'h WatchEvent,
    by: Evidence,
}

/// All changes that any watch received, by revision, key and [`CheckedWatch::is_repeated_put`].
type ToldChanges<'h> = BTreeMap<(Revision, &'h [u8], bool), Told<'h>>;

pub(super) fn check(
    watches: &[CheckedWatch<'_>],
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    let mut told_changes = ToldChanges::new();
    for checked in watches {
        collect(checked, &mut told_changes, counters)?;
    }
    watches.iter().try_for_each(|checked| check_complete(checked, &told_changes))
}

/// Adds a watch's events, and compares them with those of earlier watches.
fn collect<'h>(
    checked: &CheckedWatch<'h>,
    told_changes: &mut ToldChanges<'h>,
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    for (place, event) in &checked.events {
        match told_changes.entry((event.revision(), &event.kv.key, checked.is_repeated_put(event)))
        {
            Entry::Vacant(new) => {
                new.insert(Told { event, by: Evidence::Watch(checked.watch.number, *place) });
            }
            Entry::Occupied(told) => {
                let told = told.get();
                counters.agreed += 1;
                if let Some(guarantee) = differs(event, told.event) {
                    let what = format!(
                        "{}, but {} reports {}",
                        Shown(event),
                        source(told.by),
                        Shown(told.event),
                    );
                    return Err(fault(checked, guarantee, *place, told.by, what));
                }
            }
        }
    }
    Ok(())
}

fn fault(
    checked: &CheckedWatch<'_>,
    guarantee: Guarantee,
    place: usize,
    evidence: Evidence,
    what: String,
) -> Box<Fault> {
    let (watch, at) = (checked.watch.number, checked.watch.messages[place].at);
    Box::new(Fault { guarantee, watch, message: place, at, evidence, what })
}

/// Returns the guarantee that is violated if two events for the same change differ.
fn differs(one: &WatchEvent, other: &WatchEvent) -> Option<Guarantee> {
    if one.kind != other.kind || (&one.kv.value, one.kv.lease) != (&other.kv.value, other.kv.lease)
    {
        return Some(Guarantee::Content);
    }
    if one.kv != other.kv {
        return Some(Guarantee::IsCreate);
    }
    match (&one.prev_kv, &other.prev_kv) {
        (Some(one), Some(other)) if one != other => Some(Guarantee::PrevKv),
        (Some(_) | None, _) => None,
    }
}

/// Checks that a watch received every matching event that others did, up to its own progress.
fn check_complete(
    checked: &CheckedWatch<'_>,
    told_changes: &ToldChanges<'_>,
) -> Result<(), Box<Fault>> {
    let Some(start) = checked.start else { return Ok(()) };
    let mut next = start;
    let mut guarantee = Guarantee::Resumable;
    for group in groups(checked) {
        let (place, event) = group[0];
        let revision = event.revision();
        check_left_out(checked, told_changes, (next, revision), guarantee, place)?;
        let cut_short = checked.is_cut_short(group[group.len() - 1].0);
        let shown = ByKey::new(group);
        for told in
            from(told_changes, revision).take_while(|told| told.event.revision() == revision)
        {
            let has = shown.of(&told.event.kv.key).iter().any(|(_, it)| it.kind == told.event.kind);
            if checked.watch.request.wants(told.event) && !has && !cut_short {
                let what = format!(
                    "only part of revision {}: {}, known from {}, is missing",
                    revision.0,
                    Named(told.event),
                    source(told.by),
                );
                return Err(fault(checked, Guarantee::Atomic, place, told.by, what));
            }
        }
        next = Revision(revision.0.saturating_add(1));
        guarantee = Guarantee::Reliable;
    }
    if let Some((last, place)) = checked.bookmark {
        let end = Revision(last.0.saturating_add(1));
        check_left_out(checked, told_changes, (next, end), Guarantee::Bookmarkable, place)?;
    }
    Ok(())
}

/// Checks that no other watch received a matching event in the skipped revisions `first..to`.
fn check_left_out(
    checked: &CheckedWatch<'_>,
    told_changes: &ToldChanges<'_>,
    (first, to): (Revision, Revision),
    guarantee: Guarantee,
    place: usize,
) -> Result<(), Box<Fault>> {
    if to <= first {
        return Ok(());
    }
    let mut told = from(told_changes, first).take_while(|told| told.event.revision() < to);
    match told.find(|told| checked.watch.request.wants(told.event)) {
        Some(told) => {
            let what = format!(
                "an update that skips revision {}: {}, known from {}, is missing",
                told.event.revision().0,
                Named(told.event),
                source(told.by),
            );
            Err(fault(checked, guarantee, place, told.by, what))
        }
        None => Ok(()),
    }
}

/// Returns the changes at or after revision `first`.
fn from<'t, 'h>(told: &'t ToldChanges<'h>, first: Revision) -> impl Iterator<Item = &'t Told<'h>> {
    told.range((first, &[][..], false)..).map(|(_, told)| told)
}

/// Formats an event with its create revision and version.
struct Shown<'e>(&'e WatchEvent);

impl std::fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let KeyValue { create_revision, version, .. } = &self.0.kv;
        write!(f, "{} (created at {}, version {version})", Named(self.0), create_revision.0)
    }
}
