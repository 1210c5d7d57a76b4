//! Creates and deletes runs of keys, so that index pages split and merge while old revisions are
//! read.

use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use quorate_core::random::Random;
use quorate_core::store::Left;

use crate::narration::brief;
use crate::store::harness::{Node, put, read_in_steps, span};

const KEYS: u64 = 300;

/// Keys that differ only after this many bytes make the separators long, so that inner pages split.
const LONG_PREFIX: usize = 2500;

/// Checks key counts against a model at every retained revision.
pub fn world(seed: u64) {
    let (mut random, mut node) = (Random::new(seed), Node::new());
    let padding = "-".repeat(if random.below(4) == 0 { LONG_PREFIX } else { 0 });
    let key = |number: u64| format!("k{:03}{padding}{}", number / 3, number % 3);
    // The keys of each revision, from 0.
    let (mut past, mut oldest) = (vec![BTreeSet::new(); 2], 1);
    for step in 0..14 {
        let mut keys = past[past.len() - 1].clone();
        let first = if step < 3 { step * 100 } else { random.below(KEYS) };
        let count = if step < 3 { 100 } else { [1, 1, 60, 120][random.below(4) as usize] };
        if step < 3 || (count == 1 && random.below(2) == 0) {
            let write = |number| RequestOp { request: Some(Op::RequestPut(put(&key(number), ""))) };
            let success = (first..first + count).map(write).collect();
            node.txn(TxnRequest { success, ..TxnRequest::default() }).unwrap();
            keys.extend(first..first + count);
        } else {
            node.delete(&key(first), &key(first + count));
            keys.retain(|number| !(first..first + count).contains(number));
        }
        let newest = node.store.revision() as u64;
        past.resize(newest as usize + 1, keys);
        let compact_revision = newest.saturating_sub(1 + random.below(3));
        if compact_revision > oldest {
            node.compact(compact_revision.cast_signed()).unwrap();
            while node.remove_compacted(100) == Left::More {}
            oldest = compact_revision;
        }
        for revision in oldest..=newest {
            let (from, to) = (random.below(40), KEYS - random.below(40));
            let all = span(&key(from), &key(to));
            let page = RangeRequest { revision: revision.cast_signed(), limit: 1, ..all };
            narrate!("  check {}", brief(&page));
            let found = read_in_steps(&node.store, &page, 50).unwrap();
            let expected = past[revision as usize].range(from..to).count();
            expect_eq!(found.count, expected as i64, "the count of {}", brief(&page));
        }
    }
}
