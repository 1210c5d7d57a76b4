//! Transactions that only read, in bounded steps at one revision (KV-23).
//!
//! ```text
//!   compares, key by key --> all hold? --> the ranges of one list, one after the other --> answer
//!   |<------ step ------>|<------------------ step ------------------>|<---- step ...
//! ```
//! Like a transaction in the log, it sees one revision, and it is refused for the same reasons.
//!
//! Not here: transactions that write (`store/txn.rs`), which transactions only read
//! (`request/txn.rs`).

use alloc::vec::Vec;

use super::compare::Compared;
use super::found::Found;
use super::found_txn::FoundTxn;
use super::pins::Pin;
use super::range::{Cursor, Step};
use super::{KeySpace, Window};
use crate::api::Refusal;
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};

/// The result of a step of a transaction that only reads.
#[derive(Debug)]
pub enum TxnStep {
    /// The answer.
    Done(FoundTxn),
    /// There is more to read: pass this to the next call, with the same request.
    More(TxnCursor),
}

/// A transaction between two steps.
#[derive(Debug)]
pub struct TxnCursor {
    window: Window,
    _pin: Pin,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// How many compares hold, and the progress of the next one.
    Comparing(usize, Compared),
    /// Whether the compares succeeded, the answers so far, and the cursor of the next range.
    Reading(bool, Vec<Found>, Option<Cursor>),
}

impl KeySpace {
    /// Reads from the beginning, or continues at `cursor`. Visits at most `budget` keys.
    pub fn read_txn(
        &self,
        txn: &TxnRequest,
        cursor: Option<TxnCursor>,
        budget: usize,
    ) -> Result<TxnStep, Refusal> {
        assert!(budget > 0, "a step needs a budget");
        // If the store was replaced between two steps, it begins anew.
        let cursor = cursor.filter(|cursor| self.removal.keeps(cursor.window.newest));
        let mut cursor = cursor.unwrap_or_else(|| TxnCursor {
            window: self.window(),
            _pin: self.pin(),
            stage: Stage::Comparing(0, Compared::default()),
        });
        let mut budget = budget;
        loop {
            let stage = match cursor.stage {
                Stage::Comparing(held, compared) => {
                    self.go_on_comparing(txn, cursor.window, (held, compared), &mut budget)?
                }
                Stage::Reading(succeeded, answers, range) => {
                    let list = list(txn, succeeded);
                    if answers.len() == list.len() {
                        let found = FoundTxn::new(cursor.window.newest, succeeded, answers);
                        return Ok(TxnStep::Done(found));
                    }
                    let (answers, range) =
                        self.go_on_reading(list, cursor.window, answers, range, &mut budget)?;
                    Stage::Reading(succeeded, answers, range)
                }
            };
            cursor.stage = stage;
            if budget == 0 {
                return Ok(TxnStep::More(cursor));
            }
        }
    }

    fn go_on_comparing(
        &self,
        txn: &TxnRequest,
        window: Window,
        (held, mut compared): (usize, Compared),
        budget: &mut usize,
    ) -> Result<Stage, Refusal> {
        let verdict = match txn.compare.get(held) {
            Some(compare) => self.compare(compare, window.newest, &mut compared, budget),
            None => Some(true),
        };
        Ok(match verdict {
            None => Stage::Comparing(held, compared),
            Some(true) if held < txn.compare.len() => {
                Stage::Comparing(held + 1, Compared::default())
            }
            Some(succeeded) => {
                for range in list(txn, succeeded).iter().map(range_of) {
                    window.check(range.revision)?;
                }
                Stage::Reading(succeeded, Vec::new(), None)
            }
        })
    }

    fn go_on_reading(
        &self,
        list: &[RequestOp],
        window: Window,
        mut answers: Vec<Found>,
        cursor: Option<Cursor>,
        budget: &mut usize,
    ) -> Result<(Vec<Found>, Option<Cursor>), Refusal> {
        let range = range_of(&list[answers.len()]);
        match self.find_in(range, window, cursor, budget)? {
            Step::More(cursor) => Ok((answers, Some(cursor))),
            Step::Done(found) => {
                answers.push(found);
                Ok((answers, None))
            }
        }
    }
}

fn list(txn: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

fn range_of(operation: &RequestOp) -> &RangeRequest {
    match &operation.request {
        Some(Op::RequestRange(range)) => range,
        Some(Op::RequestPut(_) | Op::RequestDeleteRange(_) | Op::RequestTxn(_)) | None => {
            panic!("a transaction that may write goes through the log")
        }
    }
}
