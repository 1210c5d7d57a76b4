//! Checks a watch for spurious and missing events, using the changes known from operations and the
//! server's log.
//!
//! The position of a missing event determines which guarantee it violates:
//!
//! ```text
//! start               first event          last event       progress message
//!   |---- resumable ------|----- reliable -----|--- bookmarkable ---|
//! ```
//!
//! A partially delivered revision violates "atomic", and reordering within a revision violates
//! "ordered".

use std::borrow::Cow;
use std::collections::HashMap;

use super::messages::{CheckedWatch, Named};
use super::proven_changes::{Change, ProvenChanges, Put, RevisionChanges, source};
use super::{Counters, Fault, Guarantee};
use crate::history::{ByteString, EventKind, KeyValue, Revision, WatchEvent};

/// The events of one revision, each with the index of its message.
pub(super) type Group<'s, 'h> = &'s [(usize, &'h WatchEvent)];

/// Groups the events of a watch by revision.
pub(super) fn groups<'s, 'h>(checked: &'s CheckedWatch<'h>) -> impl Iterator<Item = Group<'s, 'h>> {
    checked.events.chunk_by(|(_, one), (_, other)| one.revision() == other.revision())
}

/// The events of one revision, sorted by key for fast lookup. A range delete may produce millions.
pub(super) struct ByKey<'s, 'h>(Cow<'s, [(usize, &'h WatchEvent)]>);

impl<'s, 'h> ByKey<'s, 'h> {
    pub(super) fn new(group: Group<'s, 'h>) -> Self {
        let mut events = Cow::Borrowed(group);
        if !group.is_sorted_by_key(|(_, event)| &event.kv.key) {
            events.to_mut().sort_by_key(|(_, event)| &event.kv.key);
        }
        Self(events)
    }

    /// Returns the events for `key`, in delivery order.
    pub(super) fn of(&self, key: &ByteString) -> &[(usize, &'h WatchEvent)] {
        let rest = &self.0[self.0.partition_point(|(_, event)| event.kv.key < *key)..];
        &rest[..rest.iter().take_while(|(_, event)| event.kv.key == *key).count()]
    }
}

pub(super) fn check(
    checked: &CheckedWatch<'_>,
    proven_changes: &ProvenChanges<'_>,
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    let Some(start) = checked.start else { return Ok(()) };
    let mut next = start;
    let mut guarantee = Guarantee::Resumable;
    for group in groups(checked) {
        let (place, event) = group[0];
        let revision = event.revision();
        check_left_out(checked, proven_changes, (next, before(revision)), guarantee, place)?;
        if let Some(proven) = proven_changes.of_revision(revision) {
            check_shown(checked, revision, proven, group, counters)?;
        }
        next = Revision(revision.0.saturating_add(1));
        guarantee = Guarantee::Reliable;
    }
    if let Some((last, place)) = checked.bookmark {
        check_left_out(checked, proven_changes, (next, last), Guarantee::Bookmarkable, place)?;
    }
    Ok(())
}

fn before(revision: Revision) -> Revision {
    Revision(revision.0.saturating_sub(1))
}

fn fault(
    checked: &CheckedWatch<'_>,
    guarantee: Guarantee,
    place: usize,
    change: &Change<'_>,
    what: String,
) -> Box<Fault> {
    let (watch, at) = (checked.watch.number, checked.watch.messages[place].at);
    Box::new(Fault { guarantee, watch, message: place, at, evidence: change.by, what })
}

/// Whether a change matches the watch's key range and filters.
fn wants(checked: &CheckedWatch<'_>, change: &Change<'_>) -> bool {
    let request = &checked.watch.request;
    let filtered = match change.kind {
        EventKind::Put => request.no_put,
        EventKind::Delete => request.no_delete,
    };
    !filtered && request.keys().contains(change.key)
}

/// Checks that the skipped revisions `from..=to` have no change that the watch must receive.
fn check_left_out(
    checked: &CheckedWatch<'_>,
    proven_changes: &ProvenChanges<'_>,
    (from, to): (Revision, Revision),
    guarantee: Guarantee,
    place: usize,
) -> Result<(), Box<Fault>> {
    for (revision, proven) in proven_changes.between(from, to) {
        if let Some(change) = proven.changes.iter().find(|change| wants(checked, change)) {
            let what = format!(
                "an update that skips {1} {2} at revision {0}, known from {3}",
                revision.0,
                verb(change.kind),
                change.key,
                source(change.by),
            );
            return Err(fault(checked, guarantee, place, change, what));
        }
    }
    Ok(())
}

fn verb(kind: EventKind) -> &'static str {
    match kind {
        EventKind::Put => "put",
        EventKind::Delete => "delete",
    }
}

/// Checks the events of a delivered revision against its known changes.
fn check_shown(
    checked: &CheckedWatch<'_>,
    revision: Revision,
    proven: &RevisionChanges<'_>,
    group: Group<'_, '_>,
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    let (last, _) = group[group.len() - 1];
    let shown = ByKey::new(group);
    let mut deletes: HashMap<&[u8], usize> = HashMap::new();
    for change in proven.changes.iter().filter(|change| wants(checked, change)) {
        let mut events = shown.of(change.key).iter();
        let found = if checked.may_repeat(change.key) {
            let mut alike = events.filter(|(_, event)| event.kind == change.kind);
            match change.kind {
                EventKind::Put => alike.next(),
                EventKind::Delete => {
                    alike.nth(*deletes.entry(change.key).and_modify(|nth| *nth += 1).or_insert(0))
                }
            }
        } else {
            events.next()
        };
        let Some((place, event)) = found else {
            if checked.is_cut_short(last) {
                continue;
            }
            let what = format!(
                "only part of revision {}: {} {}, known from {}, is missing",
                revision.0,
                verb(change.kind),
                change.key,
                source(change.by),
            );
            return Err(fault(checked, Guarantee::Atomic, last, change, what));
        };
        if let Some(wrong) = differs(event, change) {
            let what = format!("{}, but {} {wrong}", Named(event), source(change.by));
            return Err(fault(checked, Guarantee::Content, *place, change, what));
        }
        counters.confirmed += 1;
        counters.required += 1;
    }
    let Some(by) = proven.whole else { return Ok(()) };
    let mut known = proven.changes.iter();
    for (place, event) in group {
        let is_same =
            |change: &Change<'_>| *change.key == event.kv.key && change.kind == event.kind;
        if known.any(is_same) {
            continue;
        }
        let named = Named(event);
        let other = proven.changes.iter().find(|change| is_same(change));
        let (guarantee, what) = match other {
            Some(_) => {
                (Guarantee::Ordered, format!("{named} after a later change in the same revision"))
            }
            None => {
                let what = format!("{named}, but {} made no such change", source(by));
                (Guarantee::Content, what)
            }
        };
        let (watch, at) = (checked.watch.number, checked.watch.messages[*place].at);
        return Err(Box::new(Fault { guarantee, watch, message: *place, at, evidence: by, what }));
    }
    Ok(())
}

/// Describes how an event differs from the known change, if it does.
fn differs(event: &WatchEvent, change: &Change<'_>) -> Option<String> {
    if event.kind != change.kind {
        return Some(format!("shows a {}", verb(change.kind)));
    }
    match change.put {
        Put::Pair(pair) if shown(&event.kv) != shown(pair) => {
            Some(format!("shows a different value or lease (value {})", pair.value))
        }
        Put::Pair(pair) if event.kv != *pair && event.is_create() == is_create(pair) => {
            Some(format!("shows version {}", pair.version))
        }
        Put::Asked(value, lease) if (&event.kv.value, event.kv.lease) != (value, lease) => {
            Some(format!("wrote a different value or lease (value {value})"))
        }
        Put::Pair(_) | Put::Asked(..) | Put::Unknown => None,
    }
}

fn is_create(pair: &KeyValue) -> bool {
    pair.create_revision == pair.mod_revision
}

fn shown(pair: &KeyValue) -> (&[u8], Option<crate::history::Lease>) {
    (&pair.value, pair.lease)
}
