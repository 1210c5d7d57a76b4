//! Follows the writes of an application into the Raft log, so that its report can say whether a
//! call without a response took effect. This works even if the invariants are not checked.

use std::collections::BTreeMap;

use quorate_core::api::Response;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::request::{RequestOutcome, requester_of};
use quorate_core::types::{LeaseId, RequestId};

use super::checker::AppliedEntry;
use crate::base::time::Micros;

/// An entry that concerns the application, as the first member has applied it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(target_family = "wasm", allow(dead_code, reason = "the playground has no sessions"))]
pub enum Applied {
    /// The write with this label has changed the store, which now has this revision.
    Write(u64, i64),
    /// The same, for a write that puts no key.
    WriteWithoutPut(u64, i64),
    /// The transaction with this label has executed its failure branch.
    FailedComparison(u64),
    /// A lease has expired.
    Expiry(LeaseId),
}

/// The writes that have not been applied yet, with the labels that the application gave them.
#[derive(Debug, Default)]
pub(crate) struct ApplicationWrites {
    /// By call number, until the call is proposed or has a response.
    pub submitted: BTreeMap<u32, u64>,
    proposed: BTreeMap<RequestId, u64>,
    pub applied: Vec<(Micros, Applied)>,
}

impl ApplicationWrites {
    pub(crate) fn on_proposed(&mut self, number: u32, id: RequestId) {
        if let Some(label) = self.submitted.remove(&number) {
            self.proposed.insert(id, label);
        }
    }

    /// Records an entry, which may have ended the lease `expired`.
    pub(crate) fn on_applied(
        &mut self,
        now: Micros,
        applied: &AppliedEntry,
        expired: Option<LeaseId>,
    ) {
        let id = requester_of(&applied.entry.command);
        let Some(label) = id.and_then(|id| self.proposed.remove(&id)) else {
            return self.applied.extend(expired.map(|lease| (now, Applied::Expiry(lease))));
        };
        // The response to a physical compaction comes later.
        let effect = match applied.effects.answers.iter().find(|(other, _)| Some(*other) == id) {
            Some((_, RequestOutcome::Applied(Err(_)))) => return,
            Some((_, RequestOutcome::Applied(Ok(Response::Txn(txn))))) if !txn.succeeded => {
                Applied::FailedComparison(label)
            }
            Some((_, RequestOutcome::Applied(Ok(response)))) if has_put(response) => {
                Applied::Write(label, applied.state.revision)
            }
            Some(_) | None => Applied::WriteWithoutPut(label, applied.state.revision),
        };
        self.applied.push((now, effect));
    }
}

fn has_put(response: &Response) -> bool {
    let Response::Txn(txn) = response else { return matches!(response, Response::Put(_)) };
    txn.responses.iter().any(|it| matches!(it.response, Some(OpResponse::ResponsePut(_))))
}
