//! An invalid request is rejected with etcd's exact error message, which programs compare.

use quorate_core::api::{Failure, RequestError};

use crate::base::counters::Counter;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{Check, Checker};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::{Cluster, Name};
use crate::workloads::invalid;

/// Checks the responses to [`crate::workloads::invalid`].
pub(crate) struct Rejections;

impl Checker for Rejections {
    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        result: &CallResult,
    ) -> Check {
        let CallOrigin::InvalidRequest(number) = origin else { return Ok(()) };
        let has_quota = cluster.plan.has_alarms();
        let (request, expected) = invalid::invalid_request(cluster, number);
        match result {
            Err(Failure::Unavailable(_)) => {}
            Err(Failure::Refused(RequestError::NoSpace | RequestError::Corrupt)) if has_quota => {}
            Err(Failure::Refused(error)) if error.to_string() == expected => {
                cluster.out.tally(Counter::InvalidRequests, 1);
            }
            result => {
                let what = format!(
                    "{} returns {} for {}; expected the error \"{expected}\"",
                    Name(member),
                    wording::brief(result),
                    wording::brief(&request)
                );
                return Violation::of(Invariant::Rejections, what);
            }
        }
        Ok(())
    }
}
