//! Adds over a hundred keys, so that index pages split, and merge again once the keys are gone.
//!
//! ```text
//!   txn: put k100 .. k199 --> single puts and deletes, ranges, more such transactions
//!                         --> delete k100.. --compact--> the index drops them; pages merge
//! ```

use crate::base::time::MILLI;
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::{put, range};
use crate::plan::{Delete, Keys, Range, Request, RevisionRef, Txn, TxnOp};

/// The key numbers all have three digits, so that they sort numerically.
const FIRST: u8 = 100;
const LAST: u8 = 250;
/// The number of keys that one transaction puts.
const KEYS_PER_TXN: u8 = 100;

pub(crate) fn add(draft: &mut Draft, draws: &mut Draws) {
    // With tiny steps, paged reads, snapshots and compactions of this many keys would not finish in
    // time.
    draft.require_chunks_of(2000);
    let plan = &mut draft.plan;
    plan.settings.range_step_keys = plan.settings.range_step_keys.max(50);
    plan.settings.compaction_batch_limit = plan.settings.compaction_batch_limit.max(100);
    // One writes while the other one reads page by page.
    plan.add_steady_client(draws, 200 * MILLI, fill_first);
    plan.add_steady_client(draws, 200 * MILLI, request);
}

fn fill_first(draws: &mut Draws, index: u32) -> Request {
    if index == 0 { fill(FIRST) } else { request(draws, index) }
}

fn request(draws: &mut Draws, _: u32) -> Request {
    let key = FIRST + draws.below(u64::from(LAST - FIRST)) as u8;
    let end = draws.between(key.into(), LAST.into()) as u8;
    let keys = match draws.below(4) {
        0 => Keys::One(key),
        1 => Keys::From(FIRST),
        _ => Keys::Span(key, end),
    };
    match draws.below(10) {
        0 | 1 => fill(FIRST + (key - FIRST) % (LAST - FIRST - KEYS_PER_TXN)),
        2 | 3 => Request::Delete(Delete { keys, prev: false }),
        4 => Request::Compact { at: RevisionRef::Back(0), physical: false },
        5 | 6 => Request::Put(put(key, 8)),
        _ => Request::Range(Range { limit: draws.pick(&[0, 30, 60, 90]), ..range(keys) }),
    }
}

fn fill(first: u8) -> Request {
    let success = (first..first + KEYS_PER_TXN).map(|key| TxnOp::Put(put(key, 8))).collect();
    Request::Txn(Txn { success, ..Txn::default() })
}
