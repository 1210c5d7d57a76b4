//! Cluster-wide records of requests and applied entries, which survive every crash.

use std::collections::BTreeMap;

use quorate_checks::history::Operation;
use quorate_core::api::{Login, TokenId};
use quorate_core::types::{NodeId, RequestId};

use super::application_writes::ApplicationWrites;
use super::applied_history::AppliedHistory;
use super::call_outcomes::CallOutcomes;
use crate::base::time::Micros;

/// The records that workloads, invariants and the final history share.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub applied: AppliedHistory,
    pub outcomes: CallOutcomes,
    /// Set if the writes of an application are followed.
    pub application_writes: Option<ApplicationWrites>,
    /// Every token that was issued.
    pub tokens: BTreeMap<TokenId, Login>,
    /// The automatic compactions, as operations of the history.
    pub compactions: Vec<Operation>,
    /// Pending lease requests, with their arrival time and the commit index at that time.
    pub lease_requests: BTreeMap<RequestId, (Micros, u64)>,
    /// How many requests members have received.
    pub requests: u64,
    /// The index of the newest change to a v2 key.
    pub v2_index: u64,
}

impl Ledger {
    /// Returns the oldest pending lease request of a process.
    pub(crate) fn oldest_lease_request(
        &self,
        member: NodeId,
        boot: u64,
    ) -> Option<(&RequestId, &(Micros, u64))> {
        let request = |n| RequestId { member, boot, n };
        self.lease_requests.range(request(0)..=request(u64::MAX)).next()
    }
}
