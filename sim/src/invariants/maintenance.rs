//! Responses to operators are consistent: statuses, member lists and keyspace hashes.

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::{HashKvResponse, StatusResponse};
use quorate_core::api::{Failure, RequestError, Response as Applied, Unavailable};
use quorate_core::router::Response;
use quorate_core::types::NodeId;

use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{AppliedEntry, Check, Checker};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::{Cluster, Name};

/// The keyspace hashes, by revision and compact revision.
#[derive(Debug, Default)]
pub(crate) struct Maintenance {
    hashes: BTreeMap<(i64, i64), u32>,
}

impl Checker for Maintenance {
    /// Records the store's hash, computed in one step, as the expected result of HashKV.
    fn on_first_apply(&mut self, _: &Cluster, _: usize, applied: &AppliedEntry) -> Check {
        let state = &applied.state;
        let compacted = if state.compact_revision == 0 { -1 } else { state.compact_revision };
        let revisions = (state.revision, compacted);
        self.hashes.extend(state.kv.map(|hash| (revisions, hash)));
        Ok(())
    }

    /// Checks the response to an operator's request.
    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        response: &CallResult,
    ) -> Check {
        if !matches!(origin, CallOrigin::Observer | CallOrigin::MemberChange) {
            return Ok(());
        }
        cluster.out.tally(Counter::Observed, 1);
        let violation = match response {
            Ok(Response::Status(status)) => check_status(status),
            Ok(Response::HashKv(hash)) => self.check_hash(hash),
            Ok(Response::Members(list)) => {
                let named = list.members.iter().map(|member| member.id);
                let changed = cluster.may_reconfigure;
                let all = changed || named.eq((0..cluster.hosts.len()).map(|member| id(member).0));
                (!all).then(|| {
                    (
                        Invariant::ReplicaEquality,
                        format!(
                            "lists {} as members; expected n1 to n{}",
                            wording::members(list.members.iter().map(|it| NodeId(it.id))),
                            cluster.hosts.len()
                        ),
                    )
                })
            }
            Ok(
                Response::Range(_)
                | Response::Hash(_)
                | Response::Alarms(_)
                | Response::TimeToLive(_)
                | Response::Applied(
                    Applied::Alarm(_) | Applied::Downgrade(_) | Applied::Members { .. },
                ),
            )
            | Err(Failure::Unavailable(_)) => None,
            // A snapshot may have replaced what was being hashed.
            Err(Failure::Refused(RequestError::Compacted)) => None,
            // Operators raise that alarm in plans with a quota.
            Err(Failure::Refused(RequestError::Corrupt)) if cluster.plan.settings.has_alarms() => {
                None
            }
            // The catch-up check revokes a nonexistent lease to keep the leader busy.
            Err(Failure::Refused(RequestError::LeaseNotFound)) => None,
            // Operators also request invalid membership changes.
            Err(Failure::Refused(_)) if cluster.may_reconfigure => None,
            Err(Failure::Refused(RequestError::InvalidTarget | RequestError::DowngradeRuns)) => {
                None
            }
            other @ (Ok(_) | Err(Failure::Refused(_))) => Some((
                Invariant::Assertion,
                format!(
                    "returns {} for a valid maintenance request; expected success or Unavailable",
                    wording::brief(other)
                ),
            )),
        };
        if let Some((invariant, what)) = violation {
            return Err(Violation::new(invariant, format!("{} {what}", Name(member))));
        }
        Ok(())
    }
}

impl Maintenance {
    /// At equal revision and compact revision all members have the same hash (KV-32).
    fn check_hash(&mut self, response: &HashKvResponse) -> Option<(Invariant, String)> {
        let revisions = (response.hash_revision, response.compact_revision);
        let known = *self.hashes.entry(revisions).or_insert(response.hash);
        let what = || {
            format!(
                "returns HashKV {:08x} at revision {}, compacted to {}; expected {known:08x}, as \
                 on other members",
                response.hash, revisions.0, revisions.1
            )
        };
        (known != response.hash).then(|| (Invariant::ReplicaEquality, what()))
    }
}

fn check_status(status: &StatusResponse) -> Option<(Invariant, String)> {
    let (applied, committed) = (status.raft_applied_index, status.raft_index);
    let what = || format!("reports applied index {applied} above commit index {committed}");
    if applied > committed {
        return Some((Invariant::AppliedIsCommitted, what()));
    }
    let no_leader = Unavailable::NoLeader.to_string();
    let is_consistent = (status.leader == 0) == status.errors.contains(&no_leader);
    (!is_consistent).then(|| {
        (
            Invariant::Assertion,
            format!(
                "reports leader ID {} with errors {:?}; expected \"{no_leader}\" exactly if that ID \
                 is 0",
                status.leader, status.errors
            ),
        )
    })
}
