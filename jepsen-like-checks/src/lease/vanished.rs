//! Leases whose end only their keys show.
//!
//! ```text
//! put a, lease 7   [--]
//! get a                   [--] nothing     nobody deletes a, nor puts it without lease 7: that lease is dead
//! ```
//! Not here: what follows from that (`lease.rs`).

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use crate::history::{Exchange, History, KeyRange, Lease, Operation, Outcome};

/// The first read that misses each key which nothing but the end of a lease can have removed, with that lease.
pub(super) fn reads(history: &History) -> Vec<(Lease, &Operation)> {
    let keys = keys_of_one_lease(history);
    if keys.is_empty() {
        return Vec::new();
    }
    let (mut puts, mut reads) = (Vec::new(), Vec::new());
    for operation in history.operations() {
        let exchange = operation.exchange();
        if let (Some(Exchange::Put(put, _)), Some(returned)) = (&exchange, operation.returned()) {
            puts.extend(keys.get(&put.key[..]).map(|lease| (returned, &put.key[..], *lease)));
        } else if let Some(Exchange::Range(asked, told)) = exchange {
            let is_present = !asked.serializable && asked.revision.is_none();
            let is_whole = !(told.more || asked.count_only || asked.is_filtered());
            reads.extend((is_present && is_whole).then_some((operation, asked, told)));
        }
    }
    puts.sort_unstable();
    reads.sort_by_key(|(operation, ..)| operation.invoked);
    let (mut puts, mut there, mut missed) =
        (puts.into_iter().peekable(), BTreeMap::new(), Vec::new());
    for (operation, asked, told) in reads {
        while let Some((_, key, lease)) = puts.next_if(|put| put.0 < operation.invoked) {
            there.insert(key, lease);
        }
        let is_shown = |key: &[u8]| told.kvs.binary_search_by(|pair| pair.key[..].cmp(key)).is_ok();
        for key in within(&there, asked.keys()).into_iter().filter(|key| !is_shown(key)) {
            missed.extend(there.remove(key).map(|lease| (lease, operation)));
        }
    }
    missed
}

/// The keys that every put attaches to the same lease, and that nobody deletes.
fn keys_of_one_lease(history: &History) -> BTreeMap<&[u8], Lease> {
    let effective =
        history.operations().iter().filter(|it| !matches!(it.outcome, Outcome::Refused { .. }));
    let puts = || effective.clone().flat_map(|operation| operation.request.puts());
    let mut keys: BTreeMap<_, _> =
        puts().filter_map(|put| Some((&put.key[..], put.lease?))).collect();
    for put in puts().filter(|put| !put.ignore_lease) {
        if keys.get(&put.key[..]).copied() != put.lease {
            keys.remove(&put.key[..]);
        }
    }
    for delete in effective.flat_map(|operation| operation.request.deletes()) {
        within(&keys, delete.keys()).into_iter().for_each(|key| _ = keys.remove(key));
    }
    keys
}

fn within<'h>(keys: &BTreeMap<&'h [u8], Lease>, range: KeyRange<'_>) -> Vec<&'h [u8]> {
    let from_first = keys.range::<[u8], _>((Included(range.first()), Unbounded));
    from_first.map(|(key, _)| *key).take_while(|key| range.contains(key)).collect()
}
