//! A store that is rebuilt from its own snapshot equals the original.
//!
//! Derived state, such as the keys of each lease, is updated with each entry but rebuilt after a
//! restart. A hash of the rows would not show a difference between the two.

use quorate_core::store::{Loader, Reader, Store, blocking};
use quorate_timeline::Subject;

use super::Reference;
use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::{CLUSTER, Cluster};

/// The number of entries between two checks.
const INTERVAL: u64 = 100;
/// Stores with more revisions than this take too long.
const MAX_REVISIONS: i64 = 250;

impl Reference {
    /// Periodically checks the store that has just applied a new entry.
    pub(crate) fn reload_sometimes(&mut self, cluster: &Cluster, member: usize, index: u64) {
        if !index.wrapping_add(cluster.plan.settings.seed).is_multiple_of(INTERVAL) {
            return;
        }
        let Some(store) = cluster.hosts[member].store() else { return };
        if store.revision() - store.compact_revision() > MAX_REVISIONS {
            return;
        }
        let loader = Loader::new();
        if let Some(what) = difference(store, loader) {
            let what = format!(
                "a snapshot of n{} at entry {index} does not restore the same state: {what}",
                member + 1
            );
            self.defer_violation(
                Violation::new(Invariant::Reload, what)
                    .about([subjects::index(store.applied().index), Subject::Member(member)]),
            );
        }
    }
}

fn difference(store: &Store, loader: Loader) -> Option<String> {
    let (mut capture, mut reader) = (store.capture(CLUSTER), Reader::new(CLUSTER, loader));
    loop {
        let chunk = blocking(|values| capture.next(store, usize::MAX, values));
        if let Err(error) = reader.part(&chunk.bytes) {
            return Some(error.to_string());
        }
        if chunk.last {
            break;
        }
    }
    let reloaded = match reader.finish(capture.id()) {
        Ok(reloaded) => reloaded,
        Err(error) => return Some(error.to_string()),
    };
    let leases = |store: &Store| -> Vec<_> {
        let keys = |lease| store.keys_of(lease).map(<[u8]>::to_vec).collect::<Vec<_>>();
        store.leases().map(|(lease, span)| (lease, span, keys(lease))).collect()
    };
    let differs = [
        ("leases", leases(store) != leases(&reloaded)),
        ("feature levels", store.feature_level() != reloaded.feature_level()),
        ("users", store.auth() != reloaded.auth()),
        ("lease TTLs, members or cluster versions", store.facts() != reloaded.facts()),
        ("v2 keys", store.v2_get("/", true) != reloaded.v2_get("/", true)),
        ("v2 expiration times", store.v2_next_end() != reloaded.v2_next_end()),
        ("hashes", store.full_hash() != reloaded.full_hash()),
    ];
    differs.iter().find(|(_, differs)| *differs).map(|(what, _)| format!("{what} differ"))
}
