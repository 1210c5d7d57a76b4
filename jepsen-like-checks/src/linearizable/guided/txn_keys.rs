//! Caches the key spans of transactions that returned a response, in execution order.
//!
//! Several passes of the checker need a transaction's keys, so they are looked up
//! once, along the branches that the response reports:
//!
//! ```text
//! if a = 1   then  put b   if c = 2  then ...  else  get d..f      get g
//!    a             b          c                      d..f          g         one span for each
//! ```
//!
//! A traversal in the same order takes one span for each compare and each operation. A nested
//! transaction contributes only the spans of its own compares and operations.
//!
//! Invariant: following the reported branches consumes exactly the recorded spans.

use super::keys::{Keys, Span};
use crate::history::{Compare, TxnOperation, TxnRequest, TxnResult};

/// The spans of a transaction that have not been used yet.
pub(super) struct TxnKeyCursor<'s>(std::slice::Iter<'s, Span>);

impl TxnKeyCursor<'_> {
    /// Returns the keys of the next compare or operation.
    pub(super) fn next_span(&mut self) -> Span {
        *self.0.next().expect("the traversal follows the reported branches")
    }

    /// Skips the keys of some compares.
    pub(super) fn skip_compares(&mut self, compares: &[Compare]) {
        compares.iter().for_each(|_| {
            self.next_span();
        });
    }
}

/// The key spans of all transactions that returned a response.
#[derive(Default)]
pub(super) struct TxnKeys {
    spans: Vec<Span>,
    /// For each operation, the index of its first span. Only transactions have spans.
    first: Vec<usize>,
}

impl TxnKeys {
    pub(super) fn with_capacity(operations: usize) -> Self {
        Self { spans: Vec::new(), first: Vec::with_capacity(operations) }
    }

    /// Adds the spans of later operations.
    pub(super) fn append(&mut self, mut next: Self) {
        let before = self.spans.len();
        self.first.extend(next.first.iter().map(|first| before + first));
        self.spans.append(&mut next.spans);
    }

    /// Begins the spans of the next operation.
    pub(super) fn begin(&mut self) {
        self.first.push(self.spans.len());
    }

    /// Looks up the keys of a successful transaction. A response of the wrong shape is rejected
    /// elsewhere.
    pub(super) fn add(
        &mut self,
        keys: &Keys<'_>,
        request: &TxnRequest,
        succeeded: bool,
        response: &[TxnResult],
    ) {
        self.spans.extend(request.compare.iter().map(|compare| keys.span(compare.keys())));
        for (request, response) in request.branch(succeeded).iter().zip(response) {
            if let (TxnOperation::Txn(request), TxnResult::Txn(response)) = (request, response) {
                self.add(keys, request, response.succeeded, &response.responses);
            } else {
                self.spans.extend(request.keys().map(|range| keys.span(range)));
            }
        }
    }

    /// Returns a cursor over the spans of an operation.
    pub(super) fn cursor(&self, op: usize) -> TxnKeyCursor<'_> {
        TxnKeyCursor(self.spans[self.first[op]..].iter())
    }

    /// Returns the smallest span that covers all keys of the last operation added.
    pub(super) fn hull(&self) -> Span {
        let newest = self.first.last().map_or(&[][..], |first| &self.spans[*first..]);
        newest.iter().fold(Span::NONE, |hull, keys| hull.hull(*keys))
    }
}
