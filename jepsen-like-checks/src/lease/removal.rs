//! K5 on the log: the end of a lease removes all of its keys and no others, in one revision.
//!
//! ```text
//! revision   2          3            4       5
//! log        put a L7   put b L7     put c   delete a, delete b     the end of lease 7
//! attached   a          a b          a b     none                   it removed a and b, as it must
//! ```
//!
//! It needs the log from revision 2 on: only then is it known which keys were attached.
//!
//! Not here: histories without a log, where only reads can show that a key is left (`lease.rs`).

use std::collections::{BTreeMap, BTreeSet};

use super::{Counters, Fault, Rule};
use crate::history::{EventKind, History, Lease, Request, Revealed, Revision, WatchEvent};
use crate::linearizable::Witness;

/// The end of a lease that made a revision.
struct End {
    lease: Lease,
    witness: Witness,
    /// Whether it surely made the revision. A revoke may have found it there.
    sure: bool,
}

pub(super) fn check(history: &History, counters: &mut Counters) -> Result<(), Box<Fault>> {
    let mut log: Vec<&Revealed> = history.revealed().iter().collect();
    log.sort_by_key(|revealed| revealed.revision);
    let ends = ends(history);
    let mut leases: BTreeMap<&[u8], Lease> = BTreeMap::new();
    let mut attached: BTreeMap<Lease, BTreeSet<&[u8]>> = BTreeMap::new();
    for (revealed, expected) in log.into_iter().zip(2..) {
        if revealed.revision != Revision(expected) {
            return Ok(()); // A revision is missing, so it is not known what was attached.
        }
        if let Some(end) = ends.get(&revealed.revision) {
            counters.removals += 1;
            check_removal(end, attached.entry(end.lease).or_default(), &revealed.events)?;
        }
        for WatchEvent { kind, kv, .. } in &revealed.events {
            if let Some(former) = leases.remove(&kv.key[..]) {
                attached.entry(former).or_default().remove(&kv.key[..]);
            }
            if let Some(lease) = kv.lease.filter(|_| *kind == EventKind::Put) {
                leases.insert(&kv.key, lease);
                attached.entry(lease).or_default().insert(&kv.key);
            }
        }
    }
    Ok(())
}

/// The ends of leases that made a revision: recorded ones, and revokes if no other write can have
/// made it.
fn ends(history: &History) -> BTreeMap<Revision, End> {
    let written: BTreeSet<Revision> =
        history.operations().iter().filter_map(|operation| operation.response()?.made()).collect();
    let revokes = history.operations().iter().filter_map(|operation| {
        let (Request::LeaseRevoke(asked), Some(response)) =
            (&operation.request, operation.response())
        else {
            return None;
        };
        let end = End { lease: asked.lease, witness: Witness::from(operation), sure: false };
        Some((response.revision(), end))
    });
    let deletes: BTreeSet<Revision> = history
        .revealed()
        .iter()
        .filter(|revealed| revealed.events.iter().all(|event| event.kind == EventKind::Delete))
        .map(|revealed| revealed.revision)
        .collect();
    // A revoke of a lease without keys names a revision that another write made. So a revoke counts
    // only if no answered or unanswered write can be that one.
    let unknown = history
        .operations()
        .iter()
        .any(|operation| operation.returned().is_none() && operation.request.may_write());
    let revokes = revokes.filter(|(revision, _)| {
        !unknown && deletes.contains(revision) && !written.contains(revision)
    });
    let mut ends: BTreeMap<Revision, End> = revokes.collect();
    for end in history.lease_ends() {
        if let Some(revision) = end.revision {
            let witness = Witness::from(end);
            ends.insert(revision, End { lease: end.lease, witness, sure: true });
        }
    }
    ends
}

/// Checks what the end of a lease removed against the keys that were attached.
fn check_removal(
    end: &End,
    ours: &BTreeSet<&[u8]>,
    events: &[WatchEvent],
) -> Result<(), Box<Fault>> {
    let fault = |rule, what: String| {
        let (earlier, later) = (end.witness.clone(), end.witness.clone());
        Err(Box::new(Fault { rule, lease: end.lease, earlier, later, what }))
    };
    if !end.sure && events.iter().all(|event| !ours.contains(&event.kv.key[..])) {
        return Ok(()); // The end of another lease made the revision.
    }
    for event in events {
        if event.kind != EventKind::Delete || !ours.contains(&event.kv.key[..]) {
            let what =
                format!("its removal changed {}, which was not attached to it", event.kv.key);
            return fault(Rule::KeyTaken, what);
        }
    }
    let gone: BTreeSet<&[u8]> = events.iter().map(|event| &event.kv.key[..]).collect();
    match ours.difference(&gone).next() {
        Some(key) => {
            let what = format!("its removal did not delete \"{}\"", key.escape_ascii());
            fault(Rule::KeyLeft, what)
        }
        None => Ok(()),
    }
}
