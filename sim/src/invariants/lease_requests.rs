//! A leader responds to lease requests promptly, after applying everything that was committed when
//! they arrived.

use std::collections::BTreeMap;

use quorate_core::member::{Input, Round};
use quorate_core::request::{Request, RequestOutcome};
use quorate_core::types::RequestId;
use quorate_timeline::Subject;

use crate::base::ids::id;
use crate::base::subjects;
use crate::base::time::{Micros, SECOND, Span};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, Name};

/// How long a request may wait at a leader that has nothing left to apply.
const LIMIT: Micros = 2 * SECOND;

/// The current leaders, by member and boot count: a crash ends a leadership without an event.
#[derive(Debug, Default)]
pub(crate) struct LeaseRequests {
    leaders: BTreeMap<(usize, u64), Leadership>,
    /// When consensus received each pending request.
    received: BTreeMap<RequestId, MemberTime>,
}

#[derive(Debug)]
struct Leadership {
    elected: Micros,
    /// When the leader last had unapplied entries. A response may wait for a lease's revocation.
    last_busy: MemberTime,
}

impl Checker for LeaseRequests {
    fn on_inputs(&mut self, cluster: &Cluster, member: usize, inputs: &[Input]) -> Check {
        for input in inputs {
            if let Input::Request(id, Request::KeepAlive(_) | Request::TimeToLive(_)) = input {
                self.received.insert(*id, cluster.time_of(member));
            }
        }
        Ok(())
    }

    fn on_responses(
        &mut self,
        cluster: &Cluster,
        member: usize,
        responses: &[(RequestId, RequestOutcome)],
    ) -> Check {
        for (id, _) in responses {
            self.received.remove(id);
        }
        let host = &cluster.hosts[member];
        let Some(leader) = self.leaders.get(&(member, host.boots)) else { return Ok(()) };
        for (id, _) in
            responses.iter().filter(|(_, response)| matches!(response, RequestOutcome::Lease(_)))
        {
            let Some(&(arrived, committed)) = cluster.ledger.lease_requests.get(id) else {
                continue;
            };
            let applied = host.view().map_or(0, |view| view.applied.0);
            if leader.elected < arrived && applied < committed {
                let what = format!(
                    "leader {} responds to lease request {id} at applied index {applied}; \
                     expected at least {committed}, the commit index when it arrived",
                    Name(member)
                );
                return Err(Violation::new(Invariant::AccurateResponses, what)
                    .about([subjects::request(*id), Subject::Member(member)]));
            }
        }
        Ok(())
    }

    fn on_outputs(&mut self, cluster: &Cluster, member: usize, turn: &Turn, _: &Round) -> Check {
        let process = (member, cluster.hosts[member].boots);
        if turn.was_elected() {
            let last_busy = cluster.time_of(member);
            self.leaders.insert(process, Leadership { elected: cluster.now, last_busy });
        } else if turn.changed_role() {
            self.leaders.remove(&process);
        }
        Ok(())
    }

    fn on_round(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        _: &Round,
        ticked: bool,
    ) -> Check {
        let boots = cluster.hosts[member].boots;
        let Some(leader) = self.leaders.get_mut(&(member, boots)).filter(|_| ticked) else {
            return Ok(());
        };
        let now = cluster.time_of(member);
        // Without CheckQuorum, a leader that a fault deprives of its quorum can only wait.
        let may_lack_quorum = !cluster.plan.settings.check_quorum
            && !cluster.plan.faults.is_empty()
            && cluster.timeline.phase == Phase::Safety;
        if turn.after.applied < turn.after.last.index || may_lack_quorum {
            leader.last_busy = now;
        }
        let oldest = cluster.ledger.oldest_lease_request(id(member), boots);
        let Some((id, received)) = oldest.and_then(|(id, _)| self.received.get_key_value(id))
        else {
            return Ok(());
        };
        let waited = now.usable_since(*received).min(now.usable_since(leader.last_busy));
        // A leader without a quorum cannot respond, and has two election timeouts to step down.
        let limit = LIMIT.max(2 * cluster.plan.settings.election_timeout);
        if waited > limit {
            let what = format!(
                "leader {} has run for {} without responding to lease request {id}; expected at \
                 most {}",
                Name(member),
                Span(waited),
                Span(limit)
            );
            return Err(Violation::new(Invariant::Latency, what)
                .about([subjects::request(*id), Subject::Member(member)]));
        }
        Ok(())
    }
}
