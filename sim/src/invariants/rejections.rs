//! An invalid request is rejected with etcd's exact error message, which programs compare.

use quorate_core::api::{Failure, Refusal};

use super::wording;
use crate::base::counters::Counter;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::hooks::CallResult;
use crate::cluster::router::CallOrigin;
use crate::cluster::{Cluster, Name};
use crate::workloads::invalid;

/// Checks the responses to [`crate::workloads::invalid`].
pub struct Rejections;

impl Checker for Rejections {
    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        told: &CallResult,
    ) -> Check {
        let CallOrigin::InvalidRequest(number) = origin else { return Ok(()) };
        let has_quota = cluster.plan.has_alarms();
        let (request, refusal) = invalid::invalid_request(cluster, number);
        match told {
            Err(Failure::Unavailable(_)) => {}
            Err(Failure::Refused(Refusal::NoSpace | Refusal::Corrupt)) if has_quota => {}
            Err(Failure::Refused(why)) if why.to_string() == refusal => {
                cluster.out.tally(Counter::NonsenseRefused, 1);
            }
            told => {
                let what = format!(
                    "{} returns {} for {}; expected the error \"{refusal}\"",
                    Name(member),
                    wording::brief(told),
                    wording::brief(&request)
                );
                return Violation::of(Invariant::Rejections, what);
            }
        }
        Ok(())
    }
}
