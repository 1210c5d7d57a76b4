//! Transactions that write: atomic, in one main revision (TX).
//!
//! ```text
//!   state before ---> compares of all levels ---> which lists are executed  (TX-2)
//!                \--> checks of all their operations ---> a refusal, or none (TX-11)
//!   then, in order:   range  put  delete  [ range  put ]  range
//!   main revision     7      8    8         8      8      8                 (TX-12)
//! ```
//! Nothing is written before everything is checked, so a refused transaction changes nothing. A
//! range sees what the transaction has written before it (TX-13). If it names a revision, that is
//! checked against the compact revision, which is equal on all members, unlike the progress of
//! removal (TX-14).
//!
//! The apply thread executes it in one step, so a transaction over huge ranges delays the entries
//! behind it. Consensus has a thread of its own and is not delayed.
//!
//! Ranges change nothing, so only the process whose client waits reads them, and only up to a bound. A small
//! request can ask for more than any memory holds, and must not end all members, and each start after that.
//!
//! Invariants:
//! - X1. A refused transaction changes no key.
//! - X2. A transaction takes one main revision if it changes something, and none otherwise.
//!
//! Not here: the checks before a proposal (`request/txn.rs`), compares (`mvcc/compare.rs`),
//! transactions that only read (`mvcc/read_txn.rs`).

use alloc::vec::Vec;

use super::Store;
use super::apply::{Effects, Outcome};
use super::mvcc::{InParts, Step};
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::response_op::Response as OpResponse;
use crate::api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, ResponseOp, TxnRequest,
    TxnResponse,
};
use crate::api::{Refusal, Response};
use crate::request::txn_level;

/// The most that the ranges of a transaction may find. etcd sends no larger answer, either.
const FOUND_BYTES: usize = i32::MAX as usize;
/// What a pair of an answer takes in memory, besides its bytes.
const PAIR_BYTES: usize = 100;

/// Whether the ranges of a transaction are read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Ranges {
    /// Yes. So many bytes were found so far.
    Read(usize),
    /// No: nobody waits for the answer here.
    Unwanted,
    /// No longer: they have found too much.
    TooLarge,
}

/// The list of a transaction that its compares choose, with those of nested transactions.
struct Branch<'a> {
    succeeded: bool,
    operations: Vec<Operation<'a>>,
}

enum Operation<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(Branch<'a>),
}

impl Store {
    pub(super) fn txn(
        &mut self,
        txn: &TxnRequest,
        ranges: &mut Ranges,
        effects: &mut Effects,
    ) -> Outcome {
        // Even if it is rejected below, older members cannot apply a log that contains it.
        let level = txn_level(txn).expect("a malformed transaction is not proposed");
        self.feature_level = self.feature_level.max(level);
        let branch = self.branch(txn);
        self.check(&branch)?;
        let (before, events) = (self.revision(), effects.events.len());
        let mut response = self.run(&branch, ranges, effects);
        let changed = i64::from(effects.events.len() > events);
        assert_eq!(self.revision(), before + changed, "X2: a transaction takes one revision");
        response.header = self.header();
        Ok(Response::Txn(response))
    }

    /// Evaluates the compares of all levels, before anything is written.
    fn branch<'a>(&self, txn: &'a TxnRequest) -> Branch<'a> {
        let succeeded = self.space.holds(&txn.compare);
        let list = if succeeded { &txn.success } else { &txn.failure };
        Branch {
            succeeded,
            operations: list.iter().map(|operation| self.resolve(operation)).collect(),
        }
    }

    fn resolve<'a>(&self, operation: &'a RequestOp) -> Operation<'a> {
        match &operation.request {
            Some(Op::RequestRange(range)) => Operation::Range(range),
            Some(Op::RequestPut(put)) => Operation::Put(put),
            Some(Op::RequestDeleteRange(delete)) => Operation::Delete(delete),
            Some(Op::RequestTxn(nested)) => Operation::Txn(self.branch(nested)),
            None => panic!("a transaction with an empty operation is not proposed"),
        }
    }

    /// Checks what can be refused, in order: the first refusal counts (X1).
    fn check(&self, branch: &Branch<'_>) -> Result<(), Refusal> {
        branch.operations.iter().try_for_each(|operation| self.check_operation(operation))
    }

    fn check_operation(&self, operation: &Operation<'_>) -> Result<(), Refusal> {
        match operation {
            Operation::Range(range) => self.space.window().check(range.revision),
            Operation::Put(put) => self.check_put_of_txn(put),
            Operation::Delete(_) => Ok(()),
            Operation::Txn(nested) => self.check(nested),
        }
    }

    /// As in etcd, a missing key is reported before a missing lease. In a put outside a
    /// transaction, it is the other way round.
    fn check_put_of_txn(&self, put: &PutRequest) -> Result<(), Refusal> {
        self.check_kept(put)?;
        self.check_lease(put)
    }

    fn run(
        &mut self,
        branch: &Branch<'_>,
        ranges: &mut Ranges,
        effects: &mut Effects,
    ) -> TxnResponse {
        let mut responses = Vec::with_capacity(branch.operations.len());
        for operation in &branch.operations {
            let response = Some(self.run_operation(operation, ranges, effects));
            responses.push(ResponseOp { response });
        }
        // As in etcd, a nested answer has an empty header, not none (TX-10).
        let header = Some(Default::default());
        TxnResponse { header, succeeded: branch.succeeded, responses }
    }

    fn run_operation(
        &mut self,
        operation: &Operation<'_>,
        ranges: &mut Ranges,
        effects: &mut Effects,
    ) -> OpResponse {
        match operation {
            Operation::Range(range) => OpResponse::ResponseRange(self.range_of_txn(range, ranges)),
            Operation::Put(put) => OpResponse::ResponsePut(self.write_put(put, effects)),
            Operation::Delete(delete) => {
                OpResponse::ResponseDeleteRange(self.write_delete(delete, effects))
            }
            Operation::Txn(nested) => OpResponse::ResponseTxn(self.run(nested, ranges, effects)),
        }
    }

    /// Reads in one step: the entries behind this one must wait for it anyway.
    fn range_of_txn(&self, range: &RangeRequest, ranges: &mut Ranges) -> RangeResponse {
        let Ranges::Read(before) = *ranges else { return RangeResponse::default() };
        let window = self.space.window();
        let found = match self.space.find_in(range, window, None, &mut { usize::MAX }) {
            Ok(Step::Done(found)) => found,
            Ok(Step::More(_)) => unreachable!("an unlimited budget was used up"),
            Err(refusal) => panic!("X1: a checked range is refused: {refusal}"),
        };
        let bytes = before + found.encoded_len(None) + found.pairs() * PAIR_BYTES;
        if bytes > FOUND_BYTES {
            *ranges = Ranges::TooLarge;
            return RangeResponse::default();
        }
        *ranges = Ranges::Read(bytes);
        found.response()
    }
}
