//! A hundred keys more: so many that the pages of the index are split, and joined again when they are gone.
//!
//! ```text
//!   txn: put k100 .. k199 --> single puts and deletes, ranges, further such transactions
//!                         --> delete k100.. --compact--> the index forgets them, and its pages join
//! ```
//! All of it is a fate of its own (`base/fate.rs`), so that the rest of the plan does not change.

use super::Draw;
use crate::base::fate::Fate;
use crate::base::time::{MILLI, Micros};
use crate::plan::types::{
    Delete, Keys, Op, Put, PutLease, Range, Request, RevisionRef, Txn, TxnOp,
};

/// How many plans in a million have them.
const SHARE: u32 = 60_000;
/// They have three digits, so that their order is that of their numbers.
const FIRST: u8 = 100;
const LAST: u8 = 250;
/// Clients that use these keys.
const CLIENTS: u64 = 2;
/// Keys that one transaction puts: as many as one may have.
const AT_ONCE: u8 = 100;

impl Draw {
    /// Adds many keys to a few plans.
    pub(super) fn many_keys(&mut self, ops: &mut Vec<Op>) {
        let fate = Fate::new(self.settings.seed, "many-keys");
        if !fate.happens(self.density.of_harmless(SHARE)) {
            return;
        }
        // One writes while the other one reads page by page.
        let first_client = self.settings.clients;
        self.settings.clients += CLIENTS;
        // Else a client that reads page by page would still read at the end of the run, and a member that
        // gets a snapshot part by part would still wait for the last one; or the removal of history, change by
        // change, would outlast whoever waits for it.
        self.settings.range_step_keys = self.settings.range_step_keys.max(50);
        self.settings.compaction_batch_limit = self.settings.compaction_batch_limit.max(100);
        self.settings.snapshot_chunk_bytes = self.settings.snapshot_chunk_bytes.max(2000);
        let first = ops.iter().map(|op| op.number).max().unwrap_or(0) + 1;
        let mut left = [self.settings.duration; CLIENTS as usize];
        for (number, nth) in (first..).zip((0..CLIENTS).cycle()) {
            let fate = fate.of(u64::from(number - first));
            let think: Micros = (1 + fate.named("think").below(200)) * MILLI;
            let Some(rest) = left[nth as usize].checked_sub(think) else { break };
            left[nth as usize] = rest;
            let client = (first_client + nth) as u8;
            ops.push(Op { number, client, think, request: request(fate, number == first) });
        }
    }
}

fn request(fate: Fate, is_first: bool) -> Request {
    let key = FIRST + fate.named("key").below(u64::from(LAST - FIRST)) as u8;
    let end = key + fate.named("end").below(u64::from(LAST - key) + 1) as u8;
    let keys = match fate.named("keys").below(4) {
        0 => Keys::One(key),
        1 => Keys::From(FIRST),
        _ => Keys::Span(key, end),
    };
    match fate.named("request").below(10) {
        _ if is_first => Request::Txn(fill(FIRST)),
        0 | 1 => Request::Txn(fill(FIRST + (key - FIRST) % (LAST - FIRST - AT_ONCE))),
        2 | 3 => Request::Delete(Delete { keys, prev: false }),
        4 => Request::Compact { at: RevisionRef::Back(0), physical: false },
        5 | 6 => Request::Put(put(key)),
        _ => Request::Range(Range {
            keys,
            limit: fate.named("limit").below(4) as u32 * 30,
            at: None,
            serializable: false,
            only: None,
        }),
    }
}

fn fill(first: u8) -> Txn {
    let success = (first..first + AT_ONCE).map(|key| TxnOp::Put(put(key))).collect();
    Txn { success, ..Txn::default() }
}

fn put(key: u8) -> Put {
    Put { key, size: Some(8), lease: PutLease::None, prev: false }
}
