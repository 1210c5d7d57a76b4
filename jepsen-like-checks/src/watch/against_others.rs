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
use super::messages::{CheckedWatch, EventSummary};
use super::proven_changes::source;
use super::{Counters, Evidence, Fault, Guarantee};
use crate::history::{KeyValue, Revision, WatchEvent};

/// An event, and the first watch that received it.
struct SeenChange<'h> {
    event: &'h WatchEvent,
    by: Evidence,
}

/// All changes that any watch received, by revision, key and [`CheckedWatch::is_repeated_put`].
type SeenChanges<'h> = BTreeMap<(Revision, &'h [u8], bool), SeenChange<'h>>;

pub(super) fn check(
    watches: &[CheckedWatch<'_>],
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    let mut seen_changes = SeenChanges::new();
    for checked in watches {
        collect(checked, &mut seen_changes, counters)?;
    }
    watches.iter().try_for_each(|checked| check_complete(checked, &seen_changes))
}

/// Adds a watch's events, and compares them with those of earlier watches.
fn collect<'h>(
    checked: &CheckedWatch<'h>,
    seen_changes: &mut SeenChanges<'h>,
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    for (index, event) in &checked.events {
        match seen_changes.entry((event.revision(), &event.kv.key, checked.is_repeated_put(event)))
        {
            Entry::Vacant(new) => {
                new.insert(SeenChange { event, by: Evidence::Watch(checked.watch.number, *index) });
            }
            Entry::Occupied(seen) => {
                let seen = seen.get();
                counters.agreed += 1;
                if let Some(guarantee) = differs(event, seen.event) {
                    let what = format!(
                        "{}, but {} reports {}",
                        Detailed(event),
                        source(seen.by),
                        Detailed(seen.event),
                    );
                    return Err(fault(checked, guarantee, *index, seen.by, what));
                }
            }
        }
    }
    Ok(())
}

fn fault(
    checked: &CheckedWatch<'_>,
    guarantee: Guarantee,
    index: usize,
    evidence: Evidence,
    what: String,
) -> Box<Fault> {
    let (watch, at) = (checked.watch.number, checked.watch.messages[index].at);
    Box::new(Fault { guarantee, watch, message: index, at, evidence, what })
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
    seen_changes: &SeenChanges<'_>,
) -> Result<(), Box<Fault>> {
    let Some(start) = checked.start else { return Ok(()) };
    let mut next = start;
    let mut guarantee = Guarantee::Resumable;
    for group in groups(checked) {
        let (index, event) = group[0];
        let revision = event.revision();
        check_skipped(checked, seen_changes, (next, revision), guarantee, index)?;
        let is_truncated = checked.is_truncated(group[group.len() - 1].0);
        let by_key = ByKey::new(group);
        for seen in changes_from(seen_changes, revision)
            .take_while(|seen| seen.event.revision() == revision)
        {
            let is_delivered =
                by_key.of(&seen.event.kv.key).iter().any(|(_, it)| it.kind == seen.event.kind);
            if checked.watch.request.wants(seen.event) && !is_delivered && !is_truncated {
                let what = format!(
                    "only part of revision {}: {}, known from {}, is missing",
                    revision.0,
                    EventSummary(seen.event),
                    source(seen.by),
                );
                return Err(fault(checked, Guarantee::Atomic, index, seen.by, what));
            }
        }
        next = Revision(revision.0.saturating_add(1));
        guarantee = Guarantee::Reliable;
    }
    if let Some((last, index)) = checked.bookmark {
        let end = Revision(last.0.saturating_add(1));
        check_skipped(checked, seen_changes, (next, end), Guarantee::Bookmarkable, index)?;
    }
    Ok(())
}

/// Checks that no other watch received a matching event in the skipped revisions `first..to`.
fn check_skipped(
    checked: &CheckedWatch<'_>,
    seen_changes: &SeenChanges<'_>,
    (first, to): (Revision, Revision),
    guarantee: Guarantee,
    index: usize,
) -> Result<(), Box<Fault>> {
    if to <= first {
        return Ok(());
    }
    let mut seen = changes_from(seen_changes, first).take_while(|seen| seen.event.revision() < to);
    match seen.find(|seen| checked.watch.request.wants(seen.event)) {
        Some(seen) => {
            let what = format!(
                "an update that skips revision {}: {}, known from {}, is missing",
                seen.event.revision().0,
                EventSummary(seen.event),
                source(seen.by),
            );
            Err(fault(checked, guarantee, index, seen.by, what))
        }
        None => Ok(()),
    }
}

/// Returns the changes at or after revision `first`.
fn changes_from<'t, 'h>(
    seen: &'t SeenChanges<'h>,
    first: Revision,
) -> impl Iterator<Item = &'t SeenChange<'h>> {
    seen.range((first, &[][..], false)..).map(|(_, seen)| seen)
}

/// Formats an event with its create revision and version.
struct Detailed<'e>(&'e WatchEvent);

impl std::fmt::Display for Detailed<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let KeyValue { create_revision, version, .. } = &self.0.kv;
        write!(f, "{} (created at {}, version {version})", EventSummary(self.0), create_revision.0)
    }
}
