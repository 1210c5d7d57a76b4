//! Adds over a hundred keys, so that index pages split, and merge again once the keys are gone.
//!
//! ```text
//!   txn: put k100 .. k199 --> single puts and deletes, ranges, more such transactions
//!                         --> delete k100.. --compact--> the index drops them; pages merge
//! ```

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros};
use crate::plan::{Delete, Keys, Op, Put, PutLease, Range, Request, RevisionRef, Txn, TxnOp};

/// How many plans in a million have many keys.
const SHARE_PPM: u32 = 60_000;
/// The key numbers all have three digits, so that they sort numerically.
const FIRST: u8 = 100;
const LAST: u8 = 250;
/// The number of clients that use these keys.
const CLIENTS: u64 = 2;
/// The number of keys that one transaction puts.
const KEYS_PER_TXN: u8 = 100;

impl PlanBuilder {
    /// Adds many keys to a few plans.
    pub(super) fn many_keys(&mut self, ops: &mut Vec<Op>) {
        let rng = KeyedRng::new(self.settings.seed, "many-keys");
        if !rng.happens(self.density.scale_harmless(SHARE_PPM)) {
            return;
        }
        // One writes while the other one reads page by page.
        let first_client = self.settings.clients;
        self.settings.clients += CLIENTS;
        // With tiny steps, paged reads, snapshots and compactions of this many keys would not
        // finish in time.
        self.settings.range_step_keys = self.settings.range_step_keys.max(50);
        self.settings.compaction_batch_limit = self.settings.compaction_batch_limit.max(100);
        self.settings.snapshot_chunk_bytes = self.settings.snapshot_chunk_bytes.max(2000);
        let first = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
        let mut left = [self.settings.duration; CLIENTS as usize];
        for (number, nth) in (first..).zip((0..CLIENTS).cycle()) {
            let rng = rng.of(u64::from(number - first));
            let think: Micros = (1 + rng.named("think").below(200)) * MILLI;
            let Some(rest) = left[nth as usize].checked_sub(think) else { break };
            left[nth as usize] = rest;
            let client = (first_client + nth) as u8;
            ops.push(Op { number, client, think, request: request(rng, number == first) });
        }
    }
}

fn request(rng: KeyedRng, is_first: bool) -> Request {
    let key = FIRST + rng.named("key").below(u64::from(LAST - FIRST)) as u8;
    let end = key + rng.named("end").below(u64::from(LAST - key) + 1) as u8;
    let keys = match rng.named("keys").below(4) {
        0 => Keys::One(key),
        1 => Keys::From(FIRST),
        _ => Keys::Span(key, end),
    };
    match rng.named("request").below(10) {
        _ if is_first => Request::Txn(fill(FIRST)),
        0 | 1 => Request::Txn(fill(FIRST + (key - FIRST) % (LAST - FIRST - KEYS_PER_TXN))),
        2 | 3 => Request::Delete(Delete { keys, prev: false }),
        4 => Request::Compact { at: RevisionRef::Back(0), physical: false },
        5 | 6 => Request::Put(put(key)),
        _ => Request::Range(Range {
            keys,
            limit: rng.named("limit").below(4) as u32 * 30,
            at: None,
            serializable: false,
            only: None,
        }),
    }
}

fn fill(first: u8) -> Txn {
    let success = (first..first + KEYS_PER_TXN).map(|key| TxnOp::Put(put(key))).collect();
    Txn { success, ..Txn::default() }
}

fn put(key: u8) -> Put {
    Put { key, size: Some(8), lease: PutLease::None, prev: false }
}
