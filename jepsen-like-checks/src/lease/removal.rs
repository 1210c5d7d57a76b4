//! Checks against the server's log that removing a lease deletes exactly its keys, in one revision.
//!
//! ```text
//! revision   2          3            4       5 (lease 7 is removed)
//! log        put a L7   put b L7     put c   delete a, delete b
//! attached   a          a b          a b     none
//! ```
//!
//! Tracking the attached keys requires a log without gaps from revision 2 onward.

use std::collections::{BTreeMap, BTreeSet};

use super::{Counters, Fault, Rule};
use crate::history::{EventKind, History, Lease, Request, Revealed, Revision, WatchEvent};
use crate::linearizable::Witness;

/// A lease expiration or revocation that created a revision.
struct Removal {
    lease: Lease,
    witness: Witness,
    /// Whether it certainly created the revision. A revocation may just report the current one.
    is_certain: bool,
}

pub(super) fn check(history: &History, counters: &mut Counters) -> Result<(), Box<Fault>> {
    let mut log: Vec<&Revealed> = history.revealed().iter().collect();
    log.sort_by_key(|revealed| revealed.revision);
    let removals = removals_by_revision(history);
    let mut leases: BTreeMap<&[u8], Lease> = BTreeMap::new();
    let mut attached: BTreeMap<Lease, BTreeSet<&[u8]>> = BTreeMap::new();
    for (revealed, expected) in log.into_iter().zip(2..) {
        if revealed.revision != Revision(expected) {
            return Ok(()); // A revision is missing, so it is not known what was attached.
        }
        if let Some(end) = removals.get(&revealed.revision) {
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

/// Returns the removals by revision: recorded expirations, and revocations whose revision no other
/// write can have created.
fn removals_by_revision(history: &History) -> BTreeMap<Revision, Removal> {
    let written: BTreeSet<Revision> = history
        .operations()
        .iter()
        .filter_map(|operation| operation.response()?.written_revision())
        .collect();
    let revokes = history.operations().iter().filter_map(|operation| {
        let (Request::LeaseRevoke(request), Some(response)) =
            (&operation.request, operation.response())
        else {
            return None;
        };
        let end =
            Removal { lease: request.lease, witness: Witness::from(operation), is_certain: false };
        Some((response.revision(), end))
    });
    let deletes: BTreeSet<Revision> = history
        .revealed()
        .iter()
        .filter(|revealed| revealed.events.iter().all(|event| event.kind == EventKind::Delete))
        .map(|revealed| revealed.revision)
        .collect();
    // Revoking a lease without keys returns a revision that another write created. So use a
    // revocation only if no acknowledged or indeterminate write could be that one.
    let unknown = history
        .operations()
        .iter()
        .any(|operation| operation.returned().is_none() && operation.request.may_write());
    let revokes = revokes.filter(|(revision, _)| {
        !unknown && deletes.contains(revision) && !written.contains(revision)
    });
    let mut removals: BTreeMap<Revision, Removal> = revokes.collect();
    for end in history.lease_ends() {
        if let Some(revision) = end.revision {
            let witness = Witness::from(end);
            removals.insert(revision, Removal { lease: end.lease, witness, is_certain: true });
        }
    }
    removals
}

/// Compares the events of a removal with the keys that were attached to the lease.
fn check_removal(
    end: &Removal,
    attached: &BTreeSet<&[u8]>,
    events: &[WatchEvent],
) -> Result<(), Box<Fault>> {
    let fault = |rule, what: String| {
        let (earlier, later) = (end.witness.clone(), end.witness.clone());
        Err(Box::new(Fault { rule, lease: end.lease, earlier, later, what }))
    };
    if !end.is_certain && events.iter().all(|event| !attached.contains(&event.kv.key[..])) {
        return Ok(()); // Removing another lease created the revision.
    }
    for event in events {
        if event.kind != EventKind::Delete || !attached.contains(&event.kv.key[..]) {
            let what =
                format!("its removal changed {}, which was not attached to it", event.kv.key);
            return fault(Rule::KeyTaken, what);
        }
    }
    let deleted: BTreeSet<&[u8]> = events.iter().map(|event| &event.kv.key[..]).collect();
    match attached.difference(&deleted).next() {
        Some(key) => {
            let what = format!("its removal did not delete \"{}\"", key.escape_ascii());
            fault(Rule::KeyLeft, what)
        }
        None => Ok(()),
    }
}
