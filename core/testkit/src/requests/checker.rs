//! Checks responses against the committed log and the clock.
//!
//! ```text
//!   log    ..  grant 7  |  put  revoke 7  |  ..     a response must match some state
//!   call             request           response     between these two points
//! ```
//! - No request is committed twice, or after its client learned that it was not proposed.
//! - Every call to a live process gets a response, and succeeds if there are no faults.
//! - A read sees everything that was committed when it started.
//! - A lease lasts for its TTL after each acknowledged grant or renewal, and expires without them.
//!   The TTL is measured from the request or, on a leader, from the response. A reported remaining
//!   TTL is measured from the request.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::quorum::Configuration;
use quorate_core::raft::Entry;
use quorate_core::request::{Request, RequestOutcome, bootstrap_command, requester_of};
use quorate_core::store::{Fact, Store};
use quorate_core::types::{
    Index, LeaseId, LeaseLife, LogId, NodeId, RequestId, Seconds, Term, Ticks,
};

use crate::narration::brief;
use crate::requests::LEASES;

/// The statistics of a run.
#[derive(Default)]
pub struct Counts {
    /// Commands that were applied and acknowledged.
    pub written: u64,
    pub renewed: u64,
    pub expired: u64,
    /// Calls that failed.
    pub failed: u64,
    /// Entries that start a change of voters.
    pub changes: u64,
}

pub struct Checker {
    pub now: Ticks,
    /// Whether faults stopped long enough ago that every call must succeed.
    pub is_calm: bool,
    pub counts: Counts,
    /// The committed log from index 1, and a store that has applied all of it.
    log: Vec<Entry>,
    store: Store,
    /// The calls awaiting a response.
    calls: BTreeMap<RequestId, Call>,
    /// The requests that are in the log, or must never get there.
    decided: BTreeSet<RequestId>,
    /// Committed requests for which the store has produced no response yet.
    unanswered: BTreeSet<RequestId>,
    leases: Vec<Lease>,
    /// The lease IDs that members have assigned.
    chosen: BTreeSet<i64>,
    /// The highest index that each machine has ever persisted.
    longest: BTreeMap<NodeId, Index>,
}

struct Call {
    request: Request,
    /// When the call arrived, and the commit index at that time.
    at: Ticks,
    committed: Index,
    /// The member that received it, if that member was the leader.
    led: Option<NodeId>,
    /// Whether it is a write that an installed snapshot may contain, so that its member cannot know
    /// the result (KV-38).
    is_hidden: bool,
}

/// One grant of a lease ID.
struct Lease {
    id: LeaseId,
    ttl: Seconds,
    /// The entries that grant and revoke it.
    since: Index,
    until: Option<Index>,
    /// The earliest time at which it may expire, and when it did.
    promised: Ticks,
    expired: Option<Ticks>,
}

impl Checker {
    /// Creates a checker for a new cluster of `members` members.
    pub fn new(members: usize) -> Self {
        let members = (1..=members as u64).map(|id| Member { id, ..Member::default() });
        let bootstrap =
            Entry { index: Index(1), term: Term(1), command: bootstrap_command(members.collect()) };
        let (counts, log, calls, decided, unanswered, leases, chosen, longest) = Default::default();
        let (now, store) = (Ticks(0), Store::new());
        let mut checker = Self {
            now,
            is_calm: false,
            counts,
            log,
            store,
            calls,
            decided,
            unanswered,
            leases,
            chosen,
            longest,
        };
        checker.committed(&bootstrap);
        checker
    }

    pub fn bootstrap_entry(&self) -> Entry {
        self.log[0].clone()
    }

    /// Returns a store with all committed entries applied.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Builds a store with the log applied up to `last`.
    pub fn store_at(&self, last: LogId) -> Store {
        let mut store = Store::new();
        self.log[..last.index.0 as usize].iter().for_each(|entry| drop(store.replay(entry)));
        store
    }

    pub fn written(&mut self, member: NodeId, last: Index) {
        self.longest.insert(member, self.longest_log(member).max(last));
    }

    pub fn longest_log(&self, member: NodeId) -> Index {
        self.longest.get(&member).copied().unwrap_or(Index(1))
    }

    /// Records an entry that a member passes to its store.
    pub fn committed(&mut self, entry: &Entry) {
        if let Some(known) = self.log.get(entry.index.0 as usize - 1) {
            return expect_eq!(entry, known, "two entries are committed at one index");
        }
        if let Some(id) = requester_of(&entry.command) {
            assert!(
                self.decided.insert(id),
                "{id} is applied twice, or after it was reported as not applied"
            );
            self.unanswered.insert(id);
        }
        if let Some(id) = chosen_lease(entry) {
            assert!(self.chosen.insert(id), "LE-1: {id} is chosen twice");
        }
        self.log.push(entry.clone());
        let voters = Configuration::in_command(&entry.command);
        self.counts.changes += u64::from(voters.is_some_and(|voters| voters.is_joint()));
        let effects = self.store.apply(std::slice::from_ref(entry));
        effects.answers.iter().for_each(|(id, _)| _ = self.unanswered.remove(id));
        for fact in effects.facts {
            self.learn(&fact, entry.index);
        }
    }

    fn learn(&mut self, fact: &Fact, at: Index) {
        if let Fact::LeaseGranted(id, span) = *fact {
            let (ttl, promised) = (span.ttl, Ticks(0));
            self.leases.push(Lease { id, ttl, since: at, until: None, promised, expired: None });
        } else if let Fact::LeaseRevoked(id) | Fact::LeaseExpired(id) = *fact {
            let lease = self.leases.iter_mut().rfind(|lease| lease.id == id).unwrap();
            lease.until = Some(at);
            lease.expired = matches!(fact, Fact::LeaseExpired(_)).then_some(self.now);
            self.counts.expired += u64::from(lease.expired.is_some());
            lease.check();
        }
    }

    /// Records a new call. `led` is the receiving member, if it is the leader.
    pub fn on_request(&mut self, id: RequestId, request: &Request, led: Option<NodeId>) {
        let (request, committed) = (request.clone(), self.store.applied().index);
        self.calls.insert(id, Call { request, at: self.now, committed, led, is_hidden: false });
    }

    /// Drops the calls to a member's previous process, which get no response.
    pub fn restarted(&mut self, member: NodeId) {
        self.calls.retain(|id, _| id.member != member);
    }

    /// Records that a member has installed a snapshot.
    pub fn installed(&mut self, member: NodeId) {
        for (_, call) in self.calls.iter_mut().filter(|(id, _)| id.member == member) {
            call.is_hidden = matches!(call.request, Request::Propose(_));
        }
    }

    /// Records that a leader responds to a call received during its term. Returns whether it is a
    /// renewal, whose TTL then starts now.
    pub fn decided_now(&mut self, id: RequestId) -> bool {
        let Some(call) = self.calls.get_mut(&id) else { return false };
        let is_renewal = matches!(call.request, Request::KeepAlive(_));
        if is_renewal {
            call.at = self.now;
        }
        is_renewal
    }

    /// Checks a response from a member whose applied index is `applied`. Only the first response to
    /// a call is checked.
    pub fn on_response(&mut self, id: RequestId, response: &RequestOutcome, applied: Index) {
        narrate!("  response to {id}: {}", brief(response));
        let Some(call) = self.calls.remove(&id) else { return };
        match (&call.request, response) {
            (Request::Propose(_), RequestOutcome::Applied(_)) => {
                self.counts.written += 1;
                let granted = self.leases.iter_mut().rfind(|lease| lease.since == applied);
                granted.into_iter().for_each(|lease| lease.promise(call.at, lease.ttl));
            }
            (Request::Read | Request::CatchUp, RequestOutcome::Readable) => {
                assert!(
                    applied >= call.committed,
                    "{id} reads at {applied}, not {}",
                    call.committed
                );
            }
            (
                Request::KeepAlive(lease) | Request::TimeToLive(lease),
                RequestOutcome::Lease(life),
            ) => {
                self.check_lease_response(id, &call, (*lease, *life), applied);
            }
            (request, RequestOutcome::Failed(error)) => {
                let must_succeed = self.is_calm && self.is_member(id.member) && !call.is_hidden;
                assert!(!must_succeed && *request != Request::CatchUp, "{id} fails: {error}");
                self.counts.failed += 1;
                if matches!(error, Unavailable::NeverProposed | Unavailable::TooManyRequests) {
                    assert!(self.decided.insert(id), "{id} is applied, but fails: {error}");
                }
            }
            (request, response) => panic!("{id} sent {request:?}, and received {response:?}"),
        }
    }

    /// Checks the response to a leadership transfer, from a member that follows `leader`. The
    /// target must be the leader now, or have been at the time of the request.
    pub fn on_leader_moved(&mut self, id: RequestId, leader: Option<NodeId>) {
        let requested = self.calls.remove(&id).map(|call| (call.request, call.led));
        let Some((Request::MoveLeader(target), led)) = requested else {
            panic!("{id} requested {requested:?}")
        };
        assert!(
            [leader, led].contains(&Some(target)),
            "{id} reports a leadership transfer, but the leader is {leader:?}"
        );
    }

    fn check_lease_response(
        &mut self,
        id: RequestId,
        call: &Call,
        (lease, life): (LeaseId, Option<LeaseLife>),
        applied: Index,
    ) {
        let renews = matches!(call.request, Request::KeepAlive(_));
        let reads_keys = !renews && life.is_some();
        assert!(!reads_keys || applied >= call.committed, "{id} reads keys at {applied}");
        let matches =
            |it: &&mut Lease| it.id == lease && it.until.is_none_or(|end| end > call.committed);
        let mut grants: Vec<&mut Lease> = self.leases.iter_mut().filter(matches).collect();
        let Some(life) = life else {
            let has_lasted = |it: &&mut Lease| it.since <= call.committed && it.until.is_none();
            return assert!(!grants.iter().any(has_lasted), "{id} reports that {lease} is gone");
        };
        grants.retain(|it| it.ttl == life.granted);
        assert!(!grants.is_empty(), "{id} reports {life}, and there was no such lease {lease}");
        if let [only] = &mut grants[..] {
            self.counts.renewed += u64::from(renews);
            only.promise(call.at, if renews { only.ttl } else { life.left });
        }
    }

    fn is_member(&self, id: NodeId) -> bool {
        self.store.members().iter().any(|member| member.id == id.0)
    }

    /// Describes a call without a response, or a lease that still exists.
    pub fn pending(&self) -> Option<String> {
        let calls = self.calls.iter().filter(|(id, _)| self.is_member(id.member));
        let call = calls.map(|(id, call)| format!("{id} waits since {}", call.at.0));
        let applied = self.unanswered.iter().map(|id| format!("{id} is applied without an answer"));
        call.chain(applied)
            .chain(self.store.leases().map(|(id, _)| format!("lease {id} lives")))
            .next()
    }
}

impl Lease {
    /// Records that a request sent at the given time was guaranteed `left` more seconds (LE-11).
    fn promise(&mut self, requested_at: Ticks, left: Seconds) {
        let span = Ticks::from_millis(1000 * left.0.unsigned_abs());
        self.promised = self.promised.max(Ticks(requested_at.0 + span.0));
        self.check();
    }

    fn check(&self) {
        let Self { id, promised, expired, .. } = self;
        let is_kept = expired.is_none_or(|expired| expired >= *promised);
        assert!(is_kept, "lease {id} has expired at {expired:?}, before {promised:?}");
    }
}

/// Returns the ID in a lease grant, if a member assigned it.
fn chosen_lease(entry: &Entry) -> Option<i64> {
    let Some(Action::LeaseGrant(grant)) = Command::decode(&entry.command[..]).unwrap().action
    else {
        return None;
    };
    (grant.id.unsigned_abs() > LEASES).then_some(grant.id)
}
