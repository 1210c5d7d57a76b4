//! Random transactions that put a key which one of their deletes covers (TX-8).
//!
//! The core merges the ranges of deletes. Exactly one of them covers the key, and the others must
//! not hide it, in any order.

use quorate_core::api::etcdserverpb::{RequestOp, TxnRequest};

use super::txns::{delete, last_end, nested_op, put};
use crate::base::keyed_rng::KeyedRng;

/// The keys for puts and range bounds. The last one is only used as a range end.
const KEYS: [&str; 9] = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
/// The number of keys that can be put.
const PUT_KEYS: usize = KEYS.len() - 1;

/// Generates one put and some deletes, in random order. If `strict`, they avoid the exceptions of
/// TX-17.
pub(crate) fn draw(rng: KeyedRng, strict: bool) -> Vec<RequestOp> {
    let rng = rng.named("conflict");
    let key = rng.named("key").below(PUT_KEYS as u64) as usize;
    let count = 1 + rng.named("count").below(6);
    let covering = rng.named("covering").below(count);
    let mut operations: Vec<RequestOp> = (0..count)
        .map(|nth| {
            let mut spans = (0..).map(|attempt| draw_delete(rng.of(nth).of(attempt), key, strict));
            let fits = spans.find(|(_, covers)| *covers == (nth == covering));
            maybe_nested(rng.of(nth), fits.expect("there are spans of both kinds").0)
        })
        .collect();
    let index = rng.named("index").below(2 * count).min(count) as usize;
    let put = put(KEYS[key]);
    operations.insert(index, if strict { put } else { maybe_nested(rng, put) });
    operations
}

/// Generates a delete of one key, a possibly empty range, or an open-ended range. Also returns
/// whether it covers `key`.
fn draw_delete(rng: KeyedRng, key: usize, strict: bool) -> (RequestOp, bool) {
    let first = rng.named("first").below(PUT_KEYS as u64) as usize;
    let (range_end, covers) = match rng.named("kind").below(8) {
        0 => (last_end(strict), first <= key),
        1 => ("", first == key),
        2 => (KEYS[first], false),
        _ => {
            let end = first + 1 + rng.named("end").below((PUT_KEYS - first) as u64) as usize;
            (KEYS[end], first <= key && key < end)
        }
    };
    (delete(KEYS[first], range_end), covers)
}

/// Occasionally wraps the operation in either branch of a nested transaction.
fn maybe_nested(rng: KeyedRng, operation: RequestOp) -> RequestOp {
    let list = vec![operation.clone()];
    match rng.named("inside").below(12) {
        0 => nested_op(TxnRequest { success: list, ..TxnRequest::default() }),
        1 => nested_op(TxnRequest { failure: list, ..TxnRequest::default() }),
        _ => operation,
    }
}
