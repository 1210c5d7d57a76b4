//! Checks linearizability: whether the operations can be ordered, each at one point between its
//! invocation and its return, so that every response is correct.
//!
//! There are two independent checkers:
//!
//! - `guided` derives the order of writes from the revisions in the responses, and replays it in
//!   O(n log n). Use this one.
//! - `wgl` is the textbook backtracking search with memoization (Wing, Gong and Lowe). It takes
//!   exponential time when many operations overlap, but is short and does not order by revision, so
//!   it serves to cross-check `guided`.
//!
//! Serializable reads have a weaker requirement: they must return the state at the revision in
//! their header, and that revision must exist by the time they return.

use std::fmt;

mod display;
mod fault;
pub mod guided;
mod known_leases;
pub mod wgl;

pub use fault::{ContentFault, Fault, Flaw, OrderFault, Scope, Witness};

/// Checks session guarantees and then linearizability.
#[must_use]
pub fn check(history: &History) -> Verdict {
    let passes = guided::Passes::for_size(history.operations().len());
    match crate::revision::sessions(history) {
        Ok(_) => guided::check(history, Budget::default(), passes),
        Err(fault) => Verdict::Illegal(fault),
    }
}

use crate::history::{History, Operation, Outcome, Request, Response, changed};
use crate::model::kv::RejectReason;

/// The result of a linearizability check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Verdict {
    /// Some order is consistent with all responses.
    Linearizable(Counters),
    /// No order is consistent with all responses.
    Illegal(Box<Fault>),
    /// The checker gave up. The history may or may not be linearizable.
    Unknown(Undecided),
}

/// The limit that made a checker give up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Undecided {
    /// The checker reached this limit on steps.
    Steps(u64),
    /// The checker reached this limit on stored states.
    States(usize),
}

/// Limits on a checker's work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Budget {
    /// The maximum number of attempts to place an operation.
    pub steps: u64,
    /// The maximum number of stored states, of about 50 bytes each. The guided checker stores none.
    pub states: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self { steps: 100_000_000, states: 8_000_000 }
    }
}

/// Statistics that show how much was checked. If many are zero, the history proves little.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Operations in the history.
    pub operations: usize,
    /// Acknowledged writes that changed something.
    pub writes: usize,
    /// Successful linearizable reads, and deletes that found nothing.
    pub reads: usize,
    /// Successful serializable reads.
    pub serializable: usize,
    /// Successful transactions, which are also counted as writes or reads.
    pub txns: usize,
    /// Successful compactions.
    pub compactions: usize,
    /// Successful lease grants and revocations.
    pub leases: usize,
    /// Rejected operations.
    pub rejected: usize,
    /// Operations of unknown outcome.
    pub unknown: usize,
    /// Indeterminate writes and lease expirations that took effect in the order found.
    pub took_effect: usize,
    /// Steps that the checker took.
    pub steps: u64,
}

impl Counters {
    /// Counts the operations by kind. The checker fills in `took_effect` and `steps`.
    fn of(history: &History) -> Self {
        let mut counters = Self { operations: history.operations().len(), ..Self::default() };
        for operation in history.operations() {
            let Some(counter) = counters.counter(operation) else { continue };
            *counter += 1;
        }
        counters
    }

    /// Returns the counter for an operation's kind. Also increments `txns` for a transaction.
    fn counter(&mut self, operation: &Operation) -> Option<&mut usize> {
        let response = match &operation.outcome {
            Outcome::Rejected { .. } => return Some(&mut self.rejected),
            Outcome::Unknown { .. } => return Some(&mut self.unknown),
            Outcome::Ok { response, .. } => response,
        };
        self.txns += usize::from(matches!(response, Response::Txn(_)));
        let wrote = match response {
            Response::Compact(_) => return Some(&mut self.compactions),
            Response::LeaseGrant(_) | Response::LeaseRevoke(_) => return Some(&mut self.leases),
            Response::LeaseKeepAlive(_)
            | Response::LeaseTimeToLive(_)
            | Response::LeaseLeases(_) => return None,
            Response::Put(_) => true,
            Response::Range(_) => false,
            Response::DeleteRange(delete) => delete.deleted > 0,
            Response::Txn(txn) => changed(&txn.responses),
        };
        Some(match wrote {
            true => &mut self.writes,
            false if operation.request.is_serializable() => &mut self.serializable,
            false => &mut self.reads,
        })
    }
}

/// Returns the error of a rejected operation, if it reveals the state of the store. Other errors
/// are independent of the state, or ambiguous.
fn informative_error(operation: &Operation) -> Option<RejectReason> {
    let Outcome::Rejected { rejection, .. } = &operation.outcome else { return None };
    let reason = RejectReason::of(&rejection.message)?;
    let is_informative = match &operation.request {
        Request::Range(range) => {
            let is_too_early = reason == RejectReason::FutureRevision && range.revision.is_some();
            !range.serializable && (is_too_early || reason == RejectReason::Compacted)
        }
        Request::Compact(_) => {
            matches!(reason, RejectReason::FutureRevision | RejectReason::Compacted)
        }
        Request::Put(put) => match reason {
            RejectReason::LeaseNotFound => put.lease.is_some(),
            RejectReason::KeyNotFound => put.ignore_value || put.ignore_lease,
            RejectReason::EmptyKey
            | RejectReason::FutureRevision
            | RejectReason::Compacted
            | RejectReason::ValueProvided
            | RejectReason::LeaseProvided
            | RejectReason::LeaseExists
            | RejectReason::TtlTooLarge
            | RejectReason::DuplicateKey => false,
        },
        Request::LeaseGrant(grant) => reason == RejectReason::LeaseExists && grant.lease.is_some(),
        Request::LeaseRevoke(_) => reason == RejectReason::LeaseNotFound,
        Request::DeleteRange(_)
        | Request::Txn(_)
        | Request::LeaseKeepAlive(_)
        | Request::LeaseTimeToLive(_)
        | Request::LeaseLeases(_) => false,
    };
    is_informative.then_some(reason)
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable(counters) => write!(f, "linearizable: {counters}"),
            Self::Illegal(fault) => write!(f, "illegal: {fault}"),
            Self::Unknown(why) => write!(f, "unknown: {why}"),
        }
    }
}

impl fmt::Display for Undecided {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Steps(steps) => write!(f, "the checker reached its limit after {steps} steps"),
            Self::States(states) => {
                write!(f, "the checker reached its limit of {states} stored states")
            }
        }
    }
}

impl fmt::Display for Counters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} operations: {} writes, {} reads, {} serializable reads (including {} transactions \
             in total), {} compactions, {} lease grants and revocations, {} rejected, {} \
             indeterminate ({} unacknowledged writes took effect); {} steps",
            self.operations,
            self.writes,
            self.reads,
            self.serializable,
            self.txns,
            self.compactions,
            self.leases,
            self.rejected,
            self.unknown,
            self.took_effect,
            self.steps,
        )
    }
}
