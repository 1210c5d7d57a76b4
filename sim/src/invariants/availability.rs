//! Without faults, the leader stays and calls succeed promptly.
//!
//! A call is checked by its member's response, even if the client has timed out. During a requested
//! leadership transfer a read may fail (KV-21), and so may a write that certainly had no effect.

use std::collections::BTreeMap;

use quorate_core::api::{Failure, Unavailable};
use quorate_core::raft::RoleKind;
use quorate_core::router::Request;
use quorate_timeline::Subject;

use super::latency::{LEASES, Latency, expected_latency, kind};
use crate::base::counters::Counter;
use crate::base::spec;
use crate::base::subjects;
use crate::base::time::{Micros, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::raft_model::Turn;
use crate::cluster::timeline::{self, Phase, SETTLE_TIME};
use crate::cluster::{Cluster, Name};

/// A snapshot with this many chunks takes seconds, at a tick or two each. Only the tiny chunks of
/// some plans cause that.
const MANY_CHUNKS: u64 = 200;

/// The calls that must succeed, and their latencies.
#[derive(Debug, Default)]
pub(crate) struct Availability {
    latency: Latency,
    /// Whether all members have agreed on a leader at the arrival of some call.
    has_agreed: bool,
    /// When a client last requested a leadership transfer.
    transfer_at: Option<Micros>,
    calls: BTreeMap<u32, TrackedCall>,
}

/// A call that must succeed.
#[derive(Clone, Debug)]
struct TrackedCall {
    member: usize,
    since: Micros,
    /// The time that each member's WAL had spent creating segments when the call arrived.
    segment_time: BTreeMap<usize, Micros>,
    writes: bool,
    kind: Option<&'static str>,
    /// The number of chunks of one snapshot that its member has accepted since.
    chunks: u64,
}

impl Checker for Availability {
    /// Checks that the leader of a stable cluster keeps its term.
    fn on_turn_end(&mut self, cluster: &Cluster, member: usize, turn: &Turn, _: bool) -> Check {
        let Some(term) = cluster.timeline.stable_term else { return Ok(()) };
        let Turn { before, after } = turn;
        let stepped_down = before.role == RoleKind::Leader && after.role != RoleKind::Leader;
        if cluster.hosts[member].retired || (after.term <= term && !stepped_down) {
            return Ok(());
        }
        let what = format!(
            "{} becomes {} in term {}, although the leader of term {term} was healthy",
            Name(member),
            after.role,
            after.term
        );
        Violation::of(Invariant::LeaderStays, what)
    }

    /// Starts tracking a call that must succeed.
    fn on_client_request(
        &mut self,
        cluster: &Cluster,
        member: usize,
        number: u32,
        request: &Request,
    ) -> Check {
        let is_fault_free =
            cluster.plan.settings.require_success && cluster.timeline.phase == Phase::Safety;
        if matches!(request, Request::MoveLeader(_)) {
            self.transfer_at = Some(cluster.now);
        } else if is_fault_free || timeline::is_spared_by_disturbance(cluster, member) {
            let (since, writes) = (cluster.now, writes(request));
            // Until the first election completes, a call's latency includes that election.
            self.has_agreed |= !is_fault_free || cluster.agrees_on_leader();
            let kind = kind(request).filter(|_| self.has_agreed);
            let segment_time = self.latency.segment_times(since);
            let call = TrackedCall { member, since, segment_time, writes, kind, chunks: 0 };
            self.calls.insert(number, call);
            cluster.out.tally(Counter::RequiredCalls, 1);
        }
        Ok(())
    }

    fn on_calls_excused(&mut self, _: &Cluster, member: usize) -> Check {
        self.calls.retain(|_, call| call.member != member);
        Ok(())
    }

    fn on_snapshot_chunk(&mut self, _: &Cluster, member: usize, offset: u64) -> Check {
        let calls = self.calls.values_mut().filter(|call| call.member == member);
        calls.for_each(|call| call.chunks = if offset == 0 { 1 } else { call.chunks + 1 });
        Ok(())
    }

    /// Checks that a tracked call succeeded, and records its latency.
    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        result: &CallResult,
    ) -> Check {
        let CallOrigin::Client(_, number) = origin else { return Ok(()) };
        let Some(call) = self.calls.remove(&number) else { return Ok(()) };
        let Err(Failure::Unavailable(reason)) = result else {
            let segment_time = self.latency.max_segment_time_since(&call.segment_time, cluster.now);
            check_lease_latency(cluster, &call, segment_time)?;
            let kind = call
                .kind
                .filter(|_| cluster.timeline.delayed_until.is_none_or(|to| to < call.since));
            self.latency.record(kind, cluster.now - call.since, segment_time);
            return Ok(());
        };
        let near_transfer = self
            .transfer_at
            .max(cluster.timeline.transfer_at)
            .is_some_and(|at| at + SETTLE_TIME >= call.since);
        let excused = match reason {
            // Reads and Authenticate calls fail this way during ReadIndex, before any proposal.
            Unavailable::LeaderChanged => near_transfer,
            // Writes whose entries may be covered by an installed snapshot keep waiting (KV-38),
            // and can fill a plan's small queue.
            Unavailable::TooManyRequests => cluster.timeline.disturbance.is_some(),
            // The call waited for a long snapshot, and calls that are pending during an install may
            // fail.
            Unavailable::Timeout | Unavailable::TimeoutLeaderLost if call.chunks >= MANY_CHUNKS => {
                true
            }
            // A peer's version is unknown until it connects. `feature_levels` checks this case.
            Unavailable::UnknownRelease => true,
            _ if near_transfer && call.writes => reason.surely_without_effect(),
            _ => false,
        };
        if !excused {
            let invariant = match near_transfer && call.writes {
                true => Invariant::TransferKeepsWrites,
                false => Invariant::Availability,
            };
            let since = cluster.now - call.since;
            let what = format!(
                "{} fails operation {number} after {} with \"{reason}\"; expected success, because \
                 no fault affects that member",
                Name(member),
                Span(since)
            );
            return Err(Violation::new(invariant, what)
                .about([subjects::call(number), Subject::Member(member)]));
        }
        Ok(())
    }

    fn on_wal_progress(&mut self, cluster: &Cluster, member: usize) -> Check {
        self.latency.update_segment_time(cluster, member);
        Ok(())
    }

    fn on_settled(&mut self, cluster: &Cluster) -> Check {
        self.latency.check_medians(cluster)
    }
}

/// Checks that a failing leadership transfer does not delay lease requests, because no new leader
/// would extend the leases to compensate.
fn check_lease_latency(cluster: &Cluster, call: &TrackedCall, segment_time: Micros) -> Check {
    let (settings, took) = (&cluster.plan.settings, cluster.now - call.since);
    let max =
        settings.election_timeout / 2 + 2 * expected_latency(&cluster.plan, true) + segment_time;
    if call.kind == Some(LEASES)
        && took > max
        && timeline::is_transferring_to_unreachable(cluster, call.member, call.since)
    {
        let what = format!(
            "{} takes {} to respond to a lease request during a leadership transfer; expected at \
             most {}",
            Name(call.member),
            Span(took),
            Span(max)
        );
        return Violation::of(Invariant::Latency, what);
    }
    Ok(())
}

/// Whether a call goes through the log.
fn writes(request: &Request) -> bool {
    match request {
        Request::Txn(txn) => !spec::is_read_only(txn),
        request => matches!(
            request,
            Request::Put(_)
                | Request::DeleteRange(_)
                | Request::Compact(_)
                | Request::LeaseGrant(_)
                | Request::LeaseRevoke(_)
                | Request::Auth(_)
                | Request::LogIn { .. }
        ),
    }
}
