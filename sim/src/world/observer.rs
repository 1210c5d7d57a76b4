//! Requests of operators, dashboards and health checks, which come now and then next to those of
//! the clients.
//!
//! They are no part of the history that is judged at the end. So each answer is checked at once
//! against what must be true of it.
//!
//! Not here: how such a call is served (`calls.rs`).

use quorate_core::api::etcdserverpb::{HashKvResponse, RangeRequest, StatusResponse};
use quorate_core::api::{Failure, Refusal, Response as Applied, Unavailable};
use quorate_core::router::{Call, Caller, Request, Response};

use super::calls::CallOrigin;
use super::host::Running;
use super::{Name, World};
use crate::counters::Counter;
use crate::fate::Fate;
use crate::oracle::State;
use crate::verdict::{Invariant, Violation};

/// One in so many calls of clients is accompanied by such a request.
const EVERY: u64 = 12;

impl World {
    /// Sometimes sends such a request next to the call of this number.
    pub(super) fn observe_sometimes(&mut self, member: usize, number: u32) {
        let fate = self.fate("observer").of(u64::from(number));
        let client = Caller::Client {
            needs_leader: fate.named("leader").below(2) == 0,
            credentials: self.credentials_of_root(),
        };
        let health = |serializable| {
            let key = "health".into();
            Request::Range(RangeRequest { key, serializable, limit: 1, ..Default::default() })
        };
        let (caller, request) = match fate.below(8 * EVERY) {
            0 => (client, Request::Status),
            1 => (client, Request::Hash),
            2 => (client, Request::HashKv(self.hashed_revision(member, fate))),
            3 => (client, Request::Members { linearizable: true }),
            4 => (client, Request::Members { linearizable: false }),
            5 if self.plan.settings.quota > 0 => (client, Request::Alarms(0)),
            5 => (client, Request::Status),
            6 => (Caller::Health, health(true)),
            7 => (Caller::Health, health(false)),
            8 => return self.disarm_alarm(member),
            // A compaction must come while a member hashes, which takes several steps.
            9..12 => (client, Request::HashKv(0)),
            _ => return,
        };
        self.put_call(member, CallOrigin::Observer, Call { caller, request });
    }

    /// An operator, who may do everything, asks a member for this.
    pub(super) fn ask_as_operator(&mut self, member: usize, request: Request) {
        let call = self.call_of_operator(request);
        self.put_call(member, CallOrigin::Observer, call);
    }

    /// A call with all rights.
    pub(super) fn call_of_operator(&self, request: Request) -> Call {
        let credentials = self.credentials_of_root();
        Call { caller: Caller::Client { needs_leader: false, credentials }, request }
    }

    /// Clients of a plan leave learners alone. Somebody reads at one that has just started.
    pub(super) fn read_at_early_learner(&mut self, member: usize) {
        let is_asked = self.plan.settings.oddities > 0 && self.is_learner(member);
        let is_early = |it: &mut Running| !it.waiters.is_ready() && it.waiters.is_empty();
        if is_asked && self.hosts[member].running().is_some_and(is_early) {
            let range = RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
            self.ask_as_operator(member, Request::Range(range));
        }
    }

    /// The present or an earlier revision.
    fn hashed_revision(&self, member: usize, fate: Fate) -> i64 {
        let newest = self.hosts[member].store().map_or(0, |store| store.revision());
        let back = fate.named("revision").below(12).cast_signed();
        if back < 6 { 0 } else { (newest - back).max(0) }
    }

    /// Checks the answer to such a request.
    pub(super) fn observe(&mut self, member: usize, told: Result<Response, Failure>) {
        self.counters.count(Counter::Observed);
        let wrong = match told {
            Ok(Response::Status(status)) => wrong_status(&status),
            Ok(Response::HashKv(hash)) => self.wrong_hash(&hash),
            Ok(Response::Members(list)) => {
                let named = list.members.iter().map(|member| member.id);
                let changed = self.plan.settings.reserve > 0;
                let all =
                    changed || named.eq((0..self.hosts.len()).map(|member| super::id(member).0));
                (!all).then(|| (Invariant::ReplicaEquality, format!("lists {:?}", list.members)))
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
            Err(Failure::Refused(Refusal::Compacted)) => None,
            // Operators raise that alarm in plans with a quota.
            Err(Failure::Refused(Refusal::Corrupt)) if self.plan.settings.quota > 0 => None,
            // A leader that is kept busy ends leases that nobody has.
            Err(Failure::Refused(Refusal::LeaseNotFound)) => None,
            // Operators ask for what cannot be as well.
            Err(Failure::Refused(_)) if self.plan.settings.reserve > 0 => None,
            Err(Failure::Refused(Refusal::InvalidTarget | Refusal::DowngradeRuns)) => None,
            other @ (Ok(_) | Err(Failure::Refused(_))) => {
                Some((Invariant::Assertion, format!("tells an observer {other:?}")))
            }
        };
        if let Some((invariant, what)) = wrong {
            self.fail(Violation { invariant, what: format!("{} {what}", Name(member)) });
        }
    }

    /// A store has applied an entry, and was hashed in one step. All members would get this hash.
    pub(super) fn note_hash(&mut self, state: &State) {
        let compacted = if state.compact_revision == 0 { -1 } else { state.compact_revision };
        let place = (state.revision, compacted);
        self.hashes.extend(state.kv.map(|hash| (place, hash)));
    }

    /// At equal revision and compact revision all members have the same hash (KV-32).
    fn wrong_hash(&mut self, told: &HashKvResponse) -> Option<(Invariant, String)> {
        let place = (told.hash_revision, told.compact_revision);
        let known = *self.hashes.entry(place).or_insert(told.hash);
        let what = || format!("hashes {place:?} to {:08x}, another one to {known:08x}", told.hash);
        (known != told.hash).then(|| (Invariant::ReplicaEquality, what()))
    }
}

fn wrong_status(status: &StatusResponse) -> Option<(Invariant, String)> {
    let (applied, committed) = (status.raft_applied_index, status.raft_index);
    let what = || format!("says that {applied} is applied, and {committed} committed");
    if applied > committed {
        return Some((Invariant::AppliedIsCommitted, what()));
    }
    let unled = Unavailable::NoLeader.to_string();
    let led = (status.leader == 0) == status.errors.contains(&unled);
    (!led).then(|| (Invariant::Assertion, format!("speaks of {status:?}")))
}
