//! Checks each event's create revision, version and `prev_kv` against the key's previous state.
//!
//! That state is known from operations and the server's log, if all changes since then are known.
//! It is also known from the watch's own events, if it has no filters.
//!
//! ```text
//! put a, version 1    delete a    put a    must create the key, without prev_kv
//! put a, version 1                put a    must have version 2, and the first put as prev_kv
//! ```

use std::collections::HashMap;

use super::against_changes::groups;
use super::messages::{CheckedWatch, EventSummary};
use super::proven_changes::{Change, ProvenChanges, PutDetail};
use super::{Counters, Evidence, Fault, Guarantee};
use crate::history::{EventKind, KeyValue, Revision, WatchEvent};

/// The revision of a store without any change.
const EMPTY: Revision = Revision(1);

/// A key's state (`None` if it does not exist), and the evidence for it.
type KnownState<'h> = (Option<&'h KeyValue>, Evidence);

/// The history of each key, as known from operations and the server's log.
pub(super) struct Past<'c, 'h> {
    /// The changes of each key, the oldest first.
    changes: HashMap<&'h [u8], Vec<(Revision, &'c Change<'h>)>>,
    /// For each revision with known changes, the latest revision up to it whose changes are not all
    /// known, if any.
    last_incomplete: HashMap<Revision, Option<Revision>>,
}

pub(super) fn check<'h>(
    checked: &CheckedWatch<'h>,
    past: &Past<'_, 'h>,
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    let mut from_events: HashMap<&[u8], KnownState<'h>> = HashMap::new();
    let request = &checked.watch.request;
    let is_unfiltered = !request.no_put && !request.no_delete;
    for group in groups(checked) {
        for (nth, (index, event)) in group.iter().enumerate() {
            let key = &event.kv.key[..];
            let may_repeat = checked.may_repeat(key);
            let mut last = past.last_change(event.revision(), key, may_repeat);
            let mut previous = last.and_then(state_after).or_else(|| from_events.get(key).copied());
            if checked.is_repeated_put(event) {
                // The same revision may have deleted the key first.
                let delete = group[..nth].iter().find(|(_, other)| other.kv.key == event.kv.key);
                if delete.is_some() || (request.no_delete && event.is_create()) {
                    (last, previous) =
                        (None, delete.map(|(index, _)| (None, Evidence::Message(*index))));
                }
            } else if may_repeat
                && event.prev_kv.is_none()
                && !matches!(previous, Some((Some(_), _)))
            {
                continue; // A key that this revision created and deleted has no prev_kv.
            }
            check_event(checked, *index, event, previous, counters)?;
            if let Some(put) = last.flatten().filter(|(_, change)| change.kind == EventKind::Put) {
                check_after_put(checked, (*index, event), put)?;
            }
        }
        for (index, event) in group.iter().filter(|_| is_unfiltered) {
            let kv = (event.kind == EventKind::Put).then_some(&event.kv);
            from_events.insert(&event.kv.key, (kv, Evidence::Message(*index)));
        }
    }
    Ok(())
}

impl<'c, 'h> Past<'c, 'h> {
    pub(super) fn new(proven_changes: &'c ProvenChanges<'h>) -> Self {
        let mut past =
            Self { changes: HashMap::new(), last_incomplete: HashMap::from([(EMPTY, None)]) };
        for (revision, proven) in proven_changes.between(Revision(2), Revision(i64::MAX)) {
            let previous = Revision(revision.0 - 1);
            let earlier = past.last_incomplete.get(&previous).copied().unwrap_or(Some(previous));
            past.last_incomplete
                .insert(revision, proven.proof_of_completeness.map_or(Some(revision), |_| earlier));
            for change in &proven.changes {
                past.changes.entry(change.key).or_default().push((revision, change));
            }
        }
        past
    }

    /// Returns the last change to `key` before `revision`. `Some(None)` means that there was none,
    /// and `None` that it is unknown.
    fn last_change(
        &self,
        revision: Revision,
        key: &[u8],
        may_repeat: bool,
    ) -> Option<Option<(Revision, &'c Change<'h>)>> {
        let last_incomplete =
            *self.last_incomplete.get(&Revision(revision.0.saturating_sub(1)).max(EMPTY))?;
        let changes = self.changes.get(key).map_or(&[][..], Vec::as_slice);
        let last = changes[..changes.partition_point(|(at, _)| *at < revision)].last();
        // In a revision that is only partly known, another change of such a key may follow.
        let is_final =
            |at| Some(at) > last_incomplete || (Some(at) == last_incomplete && !may_repeat);
        let last = last.copied().filter(|(at, _)| is_final(*at));
        (last.is_some() || last_incomplete.is_none()).then_some(last)
    }
}

/// Returns a key's state after its last change, if that state is completely known.
fn state_after<'h>(last: Option<(Revision, &Change<'h>)>) -> Option<KnownState<'h>> {
    let Some((_, change)) = last else { return Some((None, Evidence::Log(EMPTY))) };
    match (change.kind, change.put) {
        (EventKind::Delete, _) => Some((None, change.evidence)),
        (EventKind::Put, PutDetail::Complete(kv)) => Some((Some(kv), change.evidence)),
        // The key is known to exist, but some of its fields are unknown.
        (EventKind::Put, PutDetail::Requested(..) | PutDetail::Unknown) => None,
    }
}

/// Checks an event against the preceding put, whose result may be only partly known.
fn check_after_put(
    checked: &CheckedWatch<'_>,
    (message, event): (usize, &WatchEvent),
    (revision, put): (Revision, &Change<'_>),
) -> Result<(), Box<Fault>> {
    let is_other = |prev: &KeyValue| {
        prev.mod_revision != revision
            || matches!(put.put, PutDetail::Requested(value, lease) if (&prev.value, prev.lease) != (value, lease))
    };
    let (guarantee, problem) = if event.kind == EventKind::Put && event.is_create() {
        (Guarantee::IsCreate, "as a new key, although the key already had")
    } else if event.prev_kv.as_ref().is_some_and(is_other) {
        (Guarantee::PrevKv, "with a prev_kv other than")
    } else {
        return Ok(());
    };
    let what =
        format!("{}, {problem} the value written at revision {}", EventSummary(event), revision.0);
    let (watch, at) = (checked.watch.number, checked.watch.messages[message].at);
    Err(Box::new(Fault { guarantee, watch, message, at, evidence: put.evidence, what }))
}

fn check_event(
    checked: &CheckedWatch<'_>,
    index: usize,
    event: &WatchEvent,
    previous: Option<KnownState<'_>>,
    counters: &mut Counters,
) -> Result<(), Box<Fault>> {
    let fault = |guarantee, evidence, what: String| {
        let (watch, at) = (checked.watch.number, checked.watch.messages[index].at);
        let what = format!("{}, {what}", EventSummary(event));
        Err(Box::new(Fault { guarantee, watch, message: index, at, evidence, what }))
    };
    let itself = Evidence::Message(index);
    if let Some(problem) = inconsistent_metadata(event) {
        return fault(Guarantee::IsCreate, itself, problem);
    }
    if let (EventKind::Put, Some((kv, by))) = (event.kind, previous) {
        counters.creations += 1;
        if let Some(problem) = wrong_metadata(event, kv) {
            return fault(Guarantee::IsCreate, by, problem);
        }
    }
    match &event.prev_kv {
        Some(_) if !checked.watch.request.prev_kv => fault(
            Guarantee::PrevKv,
            Evidence::Request,
            "with a prev_kv that was not requested".to_owned(),
        ),
        Some(prev) => {
            counters.prev_kvs += 1;
            match wrong_prev(event, prev, previous.map(|(kv, _)| kv)) {
                Some(problem) => {
                    fault(Guarantee::PrevKv, previous.map_or(itself, |(_, by)| by), problem)
                }
                None => Ok(()),
            }
        }
        None if !checked.watch.request.prev_kv || event.is_create() => Ok(()),
        // `prev_kv` may be omitted only if it has been compacted (WA-9).
        None if checked.may_be_compacted(index, event.revision()) => Ok(()),
        None => {
            let what = "without the requested prev_kv".to_owned();
            fault(Guarantee::PrevKv, itself, what)
        }
    }
}

/// Describes an inconsistency between an event's own version and revisions, if there is one.
fn inconsistent_metadata(event: &WatchEvent) -> Option<String> {
    let KeyValue { create_revision, mod_revision, version, .. } = event.kv;
    match event.kind {
        EventKind::Put if event.is_create() != (version == 1) => Some(format!(
            "with version {version}, although its create revision is {}",
            create_revision.0,
        )),
        EventKind::Put if create_revision > mod_revision => {
            Some(format!("with the later create revision {}", create_revision.0))
        }
        EventKind::Put | EventKind::Delete => None,
    }
}

/// Describes how a put's version or create revision contradicts the key's previous state, if it
/// does.
fn wrong_metadata(event: &WatchEvent, before: Option<&KeyValue>) -> Option<String> {
    match before {
        None if !event.is_create() => {
            Some(format!("with version {}, although the key did not exist", event.kv.version))
        }
        Some(_) if event.is_create() => {
            Some("as a new key, although the key already existed".to_owned())
        }
        Some(kv)
            if event.kv.create_revision != kv.create_revision
                || event.kv.version != kv.version.saturating_add(1) =>
        {
            Some(format!(
                "with version {} and create revision {}, following version {} and create revision \
                 {}",
                event.kv.version, event.kv.create_revision.0, kv.version, kv.create_revision.0,
            ))
        }
        None | Some(_) => None,
    }
}

/// Describes what is wrong with an event's `prev_kv`, given the key's previous state if that is
/// known.
fn wrong_prev(
    event: &WatchEvent,
    prev: &KeyValue,
    previous: Option<Option<&KeyValue>>,
) -> Option<String> {
    let prefix = format!("with prev_kv {} at revision {}", prev.value, prev.mod_revision.0);
    if event.is_create() {
        return Some(format!("{prefix}, although this event creates the key"));
    }
    if prev.key != event.kv.key || prev.mod_revision >= event.revision() {
        return Some(format!("{prefix}, which cannot precede this event"));
    }
    match previous {
        Some(None) => Some(format!("{prefix}, although the key did not exist")),
        Some(Some(kv)) if kv != prev => {
            Some(format!("{prefix} instead of {} at revision {}", kv.value, kv.mod_revision.0,))
        }
        Some(Some(_)) | None => None,
    }
}
