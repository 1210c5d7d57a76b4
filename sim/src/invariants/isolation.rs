//! One stalled client or one bad disk affects no other member (`isolation-check`).
//!
//! From ten election timeouts after the fault has begun:
//!
//! - A small request to another member succeeds within the request timeout.
//! - A member that is below its reserve neither leads nor writes entries.
//! - A member whose fsyncs have been slow for a further 5 s does not lead.
//!
//! Without a fault, the first rule holds for all members, however their slow readers behave. In any
//! plan, a small read never waits for the memory that slow readers hold.

use std::collections::BTreeMap;

use quorate_core::api::{Failure, RequestError, Unavailable};
use quorate_core::router::Request;
use quorate_core::wal::Write;

use crate::base::counters::Counter;
use crate::base::time::{Micros, SECOND, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::raft_model::Turn;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, Name};
use crate::plan::{FaultKind, Trigger};

const ELECTION_TIMEOUTS: u64 = 10;
/// How long a leader's fsyncs may be slow.
const SLOW_PERIOD: Micros = 5 * SECOND;

#[derive(Debug, Default)]
pub(crate) struct Isolation {
    /// The requests that must succeed, each with its member and its time of arrival.
    pending: BTreeMap<u32, (usize, Micros)>,
    /// When the slow member first wrote an entry.
    slow_since: Option<Micros>,
}

impl Checker for Isolation {
    fn on_client_request(
        &mut self,
        cluster: &Cluster,
        member: usize,
        number: u32,
        request: &Request,
    ) -> Check {
        if applies(cluster) && !cluster.hosts[member].has_bad_disk() && is_small(request) {
            self.pending.insert(number, (member, cluster.now));
            cluster.out.tally(Counter::IsolatedRequests, 1);
        }
        Ok(())
    }

    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        result: &CallResult,
    ) -> Check {
        let CallOrigin::Client(_, number) = origin else { return Ok(()) };
        let Some((_, since)) = self.pending.remove(&number) else { return Ok(()) };
        match result {
            // With less than the default election timeout, ten of them can pass before a slow
            // leader may transfer leadership.
            Err(Failure::Unavailable(Unavailable::LeaderChanged))
                if cluster.plan.settings.election_timeout < SECOND
                    && self
                        .slow_since
                        .is_some_and(|slow| since <= slow_deadline(cluster, slow)) =>
            {
                Ok(())
            }
            Err(failure @ (Failure::Unavailable(_) | Failure::Refused(RequestError::NoSpace)))
                if cluster.timeline.phase == Phase::Safety =>
            {
                violation(member, &format!("fails operation {number} with \"{failure}\""))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn on_small_read_queued(&mut self, _: &Cluster, member: usize) -> Check {
        violation(member, "queues a small read behind slow readers")
    }

    fn on_write(&mut self, cluster: &Cluster, member: usize, _: &Turn, write: &Write) -> Check {
        if !cluster.plan.settings.isolation_check || write.entries.is_empty() {
            return Ok(());
        }
        if is_slow(cluster, member) {
            self.slow_since.get_or_insert(cluster.now);
        }
        let host = &cluster.hosts[member];
        if applies(cluster) && !host.low_space.is_empty() {
            return violation(member, "writes entries below its reserve");
        }
        let is_overdue = |since| cluster.now > slow_deadline(cluster, since);
        if is_slow(cluster, member) && host.leads() && self.slow_since.is_some_and(is_overdue) {
            return violation(member, "still leads with slow fsyncs");
        }
        Ok(())
    }

    fn on_turn_end(&mut self, cluster: &Cluster, member: usize, _: &Turn, ticked: bool) -> Check {
        if !ticked || !applies(cluster) {
            return Ok(());
        }
        let host = &cluster.hosts[member];
        if host.leads() && !host.low_space.is_empty() {
            return violation(member, "leads below its reserve");
        }
        let timeout = 5 * SECOND + 2 * cluster.plan.settings.election_timeout;
        match self.pending.iter().find(|(_, (_, since))| cluster.now > since + timeout) {
            Some((number, (member, _))) => {
                let timeout = Span(timeout);
                violation(*member, &format!("has not responded to operation {number} in {timeout}"))
            }
            None => Ok(()),
        }
    }
}

/// Whether the fault has lasted for ten election timeouts, and has not ended.
fn applies(cluster: &Cluster) -> bool {
    let settings = &cluster.plan.settings;
    if !settings.isolation_check || cluster.timeline.phase != Phase::Safety {
        return false;
    }
    let start = cluster.plan.faults.first().map_or(0, |fault| match fault.when {
        Trigger::At(start) | Trigger::Nth { after: start, .. } => start,
    });
    cluster.now >= start + ELECTION_TIMEOUTS * settings.election_timeout
}

/// Whether each of a member's fsyncs exceeds half an election timeout, and four times any other.
fn is_slow(cluster: &Cluster, member: usize) -> bool {
    let settings = &cluster.plan.settings;
    let is_enough = |kind: &FaultKind| {
        // Another member's fsync takes at most twenty times the minimum.
        matches!(kind, FaultKind::SlowDisk(_, factor)
            if *factor >= 100 && u64::from(*factor) * settings.fsync_latency > settings.election_timeout * 3 / 5)
    };
    !cluster.hosts[member].slow.is_empty()
        && cluster.plan.faults.iter().any(|fault| is_enough(&fault.what))
}

fn slow_deadline(cluster: &Cluster, slow_since: Micros) -> Micros {
    slow_since + SLOW_PERIOD + ELECTION_TIMEOUTS * cluster.plan.settings.election_timeout
}

fn is_small(request: &Request) -> bool {
    match request {
        Request::Range(range) => range.range_end.is_empty(),
        request => {
            matches!(request, Request::Put(_) | Request::LeaseGrant(_) | Request::KeepAlive(_))
        }
    }
}

fn violation(member: usize, what: &str) -> Check {
    let what = format!("{} {what}; expected one fault not to affect the cluster", Name(member));
    Violation::of(Invariant::Isolation, what)
}
