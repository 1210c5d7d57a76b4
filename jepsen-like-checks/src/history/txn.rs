//! Transactions: compares, and the operations of the branch that they choose.
//!
//! ```text
//! compare   all must hold, on the state before the transaction       TX-1, TX-2
//!    |
//!    +-- yes: success --+
//!    |                  +--> operations in order, each sees those before it    TX-3
//!    +-- no:  failure --+    all writes make one revision together             TX-12
//! ```
//!
//! Transactions can be nested. A nested transaction has an empty header on the wire, so its
//! response type has no revision.

use serde::{Deserialize, Serialize};

use super::message::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    Request, is_empty,
};
use super::{ByteString, KeyRange, Revision};

/// Compares, then runs one of two lists of operations.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TxnRequest {
    /// The conditions, which must all hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compare: Vec<Compare>,
    /// The operations to run if the conditions hold.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub success: Vec<TxnOperation>,
    /// The operations to run otherwise.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failure: Vec<TxnOperation>,
}

/// A condition on every existing key in a range. If there is none, it is evaluated for a missing
/// key.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Compare {
    /// The first key.
    pub key: ByteString,
    /// The end, in etcd's convention: see [`KeyRange`].
    #[serde(default, skip_serializing_if = "is_empty")]
    pub range_end: ByteString,
    /// The comparison operator.
    pub result: Comparison,
    /// The field to compare, and the operand.
    pub target: Target,
}

impl Compare {
    /// Returns the key range to compare.
    #[must_use]
    pub fn keys(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.range_end)
    }
}

/// A comparison operator.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Comparison {
    /// The field equals the operand.
    Equal,
    /// The field is greater than the operand.
    Greater,
    /// The field is less than the operand.
    Less,
    /// The field differs from the operand.
    NotEqual,
}

/// The field of a key-value to compare, with the operand.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Target {
    /// The key's version, or 0 if the key does not exist.
    Version(i64),
    /// The key's create revision, or 0 if the key does not exist.
    CreateRevision(Revision),
    /// The key's mod revision, or 0 if the key does not exist.
    ModRevision(Revision),
    /// The key's value. The comparison always fails if the key does not exist (TX-5).
    Value(ByteString),
    /// The key's lease ID, or 0 if the key does not exist or has no lease.
    Lease(i64),
}

/// One operation of a branch.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TxnOperation {
    /// Writes a key.
    Put(PutRequest),
    /// Reads a range of keys.
    Range(RangeRequest),
    /// Deletes a range of keys.
    DeleteRange(DeleteRangeRequest),
    /// A nested transaction.
    Txn(TxnRequest),
}

/// The response to a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TxnResponse {
    /// The revision that the transaction created, or the current one if it wrote nothing.
    pub revision: Revision,
    /// Whether the compares held.
    #[serde(default)]
    pub succeeded: bool,
    /// One response per operation of the branch taken, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub responses: Vec<TxnResult>,
}

/// The response to a nested transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NestedResponse {
    /// Whether the compares held.
    #[serde(default)]
    pub succeeded: bool,
    /// One response per operation of the branch taken, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub responses: Vec<TxnResult>,
}

/// The response to one operation of a branch. TX-12 defines the revisions in the headers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TxnResult {
    /// The response to a put.
    Put(PutResponse),
    /// The response to a range request.
    Range(RangeResponse),
    /// The response to a delete.
    DeleteRange(DeleteRangeResponse),
    /// The response to a nested transaction.
    Txn(NestedResponse),
}

impl TxnRequest {
    /// Returns the success or failure branch.
    #[must_use]
    pub fn branch(&self, succeeded: bool) -> &[TxnOperation] {
        if succeeded { &self.success } else { &self.failure }
    }

    /// Returns the operations of both branches recursively, including the nested transactions
    /// themselves.
    pub fn operations(&self) -> impl Iterator<Item = &TxnOperation> {
        let mut outer = self.success.iter().chain(&self.failure);
        let mut inner: Vec<&TxnOperation> = Vec::new();
        std::iter::from_fn(move || {
            let next = inner.pop().or_else(|| outer.next())?;
            if let TxnOperation::Txn(nested) = next {
                inner.extend(nested.failure.iter().rev());
                inner.extend(nested.success.iter().rev());
            }
            Some(next)
        })
    }

    /// Returns all compares, including those of nested transactions.
    pub fn compares(&self) -> impl Iterator<Item = &Compare> {
        let nested = self.operations().filter_map(|operation| match operation {
            TxnOperation::Txn(nested) => Some(&nested.compare),
            TxnOperation::Put(_) | TxnOperation::Range(_) | TxnOperation::DeleteRange(_) => None,
        });
        self.compare.iter().chain(nested.flatten())
    }

    /// Whether both branches contain only range requests, so that it bypasses the Raft log (KV-23).
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        let reads = |operation: &TxnOperation| matches!(operation, TxnOperation::Range(_));
        self.success.iter().chain(&self.failure).all(reads)
    }

    /// Whether the response may come from a lagging member (KV-23).
    #[must_use]
    pub fn is_serializable(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|operation| match operation {
            TxnOperation::Range(range) => range.serializable,
            TxnOperation::Put(_) | TxnOperation::DeleteRange(_) | TxnOperation::Txn(_) => false,
        })
    }
}

impl TxnOperation {
    /// Returns the operation's key range, or `None` for a nested transaction.
    #[must_use]
    pub fn keys(&self) -> Option<KeyRange<'_>> {
        match self {
            Self::Put(put) => Some(KeyRange::One(&put.key)),
            Self::Range(range) => Some(range.keys()),
            Self::DeleteRange(delete) => Some(delete.keys()),
            Self::Txn(_) => None,
        }
    }
}

/// Whether the responses of a transaction show that it changed any key.
#[must_use]
pub fn changed(responses: &[TxnResult]) -> bool {
    responses.iter().any(|response| match response {
        TxnResult::Put(_) => true,
        TxnResult::Range(_) => false,
        TxnResult::DeleteRange(delete) => delete.deleted > 0,
        TxnResult::Txn(nested) => changed(&nested.responses),
    })
}

impl Request {
    /// Returns all puts that the request may execute, in any branch.
    pub(crate) fn puts(&self) -> impl Iterator<Item = &PutRequest> {
        let own = if let Self::Put(put) = self { Some(put) } else { None };
        own.into_iter().chain(
            self.txn_operations()
                .filter_map(|it| if let TxnOperation::Put(put) = it { Some(put) } else { None }),
        )
    }

    /// Returns all deletes that the request may execute, in any branch.
    pub(crate) fn deletes(&self) -> impl Iterator<Item = &DeleteRangeRequest> {
        let own = if let Self::DeleteRange(delete) = self { Some(delete) } else { None };
        own.into_iter().chain(self.txn_operations().filter_map(|it| {
            if let TxnOperation::DeleteRange(delete) = it { Some(delete) } else { None }
        }))
    }

    fn txn_operations(&self) -> impl Iterator<Item = &TxnOperation> {
        let txn = if let Self::Txn(txn) = self { Some(txn) } else { None };
        txn.into_iter().flat_map(TxnRequest::operations)
    }
}
