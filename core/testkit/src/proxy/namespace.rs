//! Namespaces add a key prefix to requests, and strip it from responses.

use quorate_core::proxy::Namespace;
use quorate_core::random::Random;
use quorate_core::request::{MAX_TXN_OPS, check_txn};

use crate::narration::brief;
use crate::store::generator::Draw;
use crate::store::harness::{Node, all};

/// Checks that transactions behave in a namespace as in a dedicated store, and leave outside keys
/// unchanged.
pub fn world(seed: u64) {
    const FOREIGN: [&str; 5] = ["\0", "a", "app", "app0", "b"];
    let (space, mut own, mut shared) =
        (Namespace::new("app/"), Node::named("dedicated store"), Node::named("shared store"));
    for key in FOREIGN {
        shared.put(key, "foreign");
        own.put("gone", "");
    }
    // Bring both stores to the same revision, with no history.
    let revision = own.delete("gone", "").header.unwrap().revision;
    shared.put("b", "foreign");
    expect_eq!(own.compact(revision), shared.compact(revision), "the response to a compaction");
    let foreign = shared.range(&all()).kvs;
    let keys = ["a", "aa", "b", "c"].map(Into::into).to_vec();
    let mut draw = Draw { random: Random::new(seed), keys };
    for _ in 0..30 {
        let txn = draw.txn(own.store.revision(), 2);
        if check_txn(&txn, MAX_TXN_OPS).is_ok() {
            let response =
                shared.txn(space.inside(txn.clone())).map(|response| space.outside(response));
            expect_eq!(response, own.txn(txn.clone()), "the response to {}", brief(&txn));
        }
    }
    let mut outside = shared.range(&all()).kvs;
    outside.retain(|kv| !kv.key.starts_with(b"app/"));
    expect_eq!(outside, foreign, "the keys outside the namespace");
}
