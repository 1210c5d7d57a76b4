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

use super::messages::{CheckedWatch, EventSummary};
use super::proven_changes::{Change, ProvenChanges, PutDetail, RevisionChanges, source};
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
        let (index, event) = group[0];
        let revision = event.revision();
        check_skipped(checked, proven_changes, (next, before(revision)), guarantee, index)?;
        if let Some(proven) = proven_changes.of_revision(revision) {
            check_delivered(checked, revision, proven, group, counters)?;
        }
        next = Revision(revision.0.saturating_add(1));
        guarantee = Guarantee::Reliable;
    }
    if let Some((last, index)) = checked.bookmark {
        check_skipped(checked, proven_changes, (next, last), Guarantee::Bookmarkable, index)?;
    }
    Ok(())
}

fn before(revision: Revision) -> Revision {
    Revision(revision.0.saturating_sub(1))
}

fn fault(
    checked: &CheckedWatch<'_>,
    guarantee: Guarantee,
    index: usize,
    change: &Change<'_>,
    what: String,
) -> Box<Fault> {
    let (watch, at) = (checked.watch.number, checked.watch.messages[index].at);
    Box::new(Fault { guarantee, watch, message: index, at, evidence: change.evidence, what })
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
fn check_skipped(
    checked: &CheckedWatch<'_>,
    proven_changes: &ProvenChanges<'_>,
    (from, to): (Revision, Revision),
    guarantee: Guarantee,
    index: usize,
) -> Result<(), Box<Fault>> {
    for (revision, proven) in proven_changes.between(from, to) {
        if let Some(change) = proven.changes.iter().find(|change| wants(checked, change)) {
            let what = format!(
                "an update that skips {1} {2} at revision {0}, known from {3}",
                revision.0,
                verb(change.kind),
                change.key,
                source(change.evidence),
            );
            return Err(fault(checked, guarantee, index, change, what));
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
fn check_delivered(
    checked: &CheckedWatch<'_>,
    revision: Revision,
    proven: &RevisionChanges<'_>,
    group: Group<'_, '_>,
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    let (last, _) = group[group.len() - 1];
    let by_key = ByKey::new(group);
    let mut deletes: HashMap<&[u8], usize> = HashMap::new();
    for change in proven.changes.iter().filter(|change| wants(checked, change)) {
        let mut events = by_key.of(change.key).iter();
        let found = if checked.may_repeat(change.key) {
            let mut same_kind = events.filter(|(_, event)| event.kind == change.kind);
            match change.kind {
                EventKind::Put => same_kind.next(),
                EventKind::Delete => same_kind
                    .nth(*deletes.entry(change.key).and_modify(|nth| *nth += 1).or_insert(0)),
            }
        } else {
            events.next()
        };
        let Some((index, event)) = found else {
            if checked.is_truncated(last) {
                continue;
            }
            let what = format!(
                "only part of revision {}: {} {}, known from {}, is missing",
                revision.0,
                verb(change.kind),
                change.key,
                source(change.evidence),
            );
            return Err(fault(checked, Guarantee::Atomic, last, change, what));
        };
        if let Some(difference) = differs(event, change) {
            let what =
                format!("{}, but {} {difference}", EventSummary(event), source(change.evidence));
            return Err(fault(checked, Guarantee::Content, *index, change, what));
        }
        counters.confirmed += 1;
        counters.required += 1;
    }
    let Some(by) = proven.proof_of_completeness else { return Ok(()) };
    let mut known = proven.changes.iter();
    for (index, event) in group {
        let is_same =
            |change: &Change<'_>| *change.key == event.kv.key && change.kind == event.kind;
        if known.any(is_same) {
            continue;
        }
        let named = EventSummary(event);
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
        let (watch, at) = (checked.watch.number, checked.watch.messages[*index].at);
        return Err(Box::new(Fault { guarantee, watch, message: *index, at, evidence: by, what }));
    }
    Ok(())
}

/// Describes how an event differs from the known change, if it does.
fn differs(event: &WatchEvent, change: &Change<'_>) -> Option<String> {
    if event.kind != change.kind {
        return Some(format!("shows a {}", verb(change.kind)));
    }
    match change.put {
        PutDetail::Complete(kv) if value_and_lease(&event.kv) != value_and_lease(kv) => {
            Some(format!("shows a different value or lease (value {})", kv.value))
        }
        PutDetail::Complete(kv) if event.kv != *kv && event.is_create() == is_create(kv) => {
            Some(format!("shows version {}", kv.version))
        }
        PutDetail::Requested(value, lease)
            if (&event.kv.value, event.kv.lease) != (value, lease) =>
        {
            Some(format!("wrote a different value or lease (value {value})"))
        }
        PutDetail::Complete(_) | PutDetail::Requested(..) | PutDetail::Unknown => None,
    }
}

fn is_create(kv: &KeyValue) -> bool {
    kv.create_revision == kv.mod_revision
}

fn value_and_lease(kv: &KeyValue) -> (&[u8], Option<crate::history::Lease>) {
    (&kv.value, kv.lease)
}
