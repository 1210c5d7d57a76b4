//! What must hold of the answers to clients, by the committed log and the time.
//!
//! ```text
//!   log      ..  grant 7  |  put  end of 7  |  ..      an answer is true of some state
//!   a call                asked          answered      between these two
//! ```
//! - No request is in the log twice (M1), and none of which its client was told that it was not proposed.
//! - Each call of a process that lives is answered (M2), and without faults it succeeds.
//! - A read sees what was committed when it was asked for (M3).
//! - A lease lasts its TTL from each grant or renewal that was acknowledged (K3), and ends without them (K4). That counts
//!   from the call, and at a leader from its answer. What a client is told is left of it counts from the call.
//!
//! Not here: what Raft promises (`raft/checker.rs`).

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::quorum::Configuration;
use quorate_core::raft::Entry;
use quorate_core::request::{Answer, Request, found, requester_of};
use quorate_core::store::{Fact, Store};
use quorate_core::types::{
    Index, LeaseId, LeaseLife, LogId, NodeId, RequestId, Seconds, Term, Ticks,
};

use crate::narration::brief;
use crate::requests::LEASES;

/// How often some things have happened.
#[derive(Default)]
pub struct Counts {
    /// Commands that were applied and answered.
    pub written: u64,
    pub renewed: u64,
    pub expired: u64,
    /// Calls that were given up.
    pub failed: u64,
    /// Entries that change who counts.
    pub changes: u64,
}

pub struct Judge {
    pub now: Ticks,
    /// Whether nothing has gone wrong for so long that each call must succeed.
    pub is_calm: bool,
    pub counts: Counts,
    /// What any member has handed to its store, from index 1 on, and the store with all of that.
    log: Vec<Entry>,
    store: Store,
    /// The calls without an answer.
    calls: BTreeMap<RequestId, Call>,
    /// The requests that are in the log, or must never get there.
    decided: BTreeSet<RequestId>,
    /// Those in the log that the store has not answered yet.
    unanswered: BTreeSet<RequestId>,
    leases: Vec<Lease>,
    /// The ids that members have chosen for leases.
    chosen: BTreeSet<i64>,
    /// How far the log on each machine's disk has ever come.
    longest: BTreeMap<NodeId, Index>,
}

struct Call {
    request: Request,
    /// When it came, and what was committed then.
    at: Ticks,
    committed: Index,
    /// Its member, if that led then.
    led: Option<NodeId>,
    /// Whether it is a write that a snapshot may hold, so that its member cannot know of it (KV-38).
    is_hidden: bool,
}

/// One life of a lease.
struct Lease {
    id: LeaseId,
    ttl: Seconds,
    /// The entries that begin and end it.
    since: Index,
    until: Option<Index>,
    /// Until when it was promised to last, and when it has expired.
    promised: Ticks,
    expired: Option<Ticks>,
}

impl Judge {
    /// For a new cluster of so many members.
    pub fn new(members: usize) -> Self {
        let members = (1..=members as u64).map(|id| Member { id, ..Member::default() });
        let founding = Entry { index: Index(1), term: Term(1), command: found(members.collect()) };
        let (counts, log, calls, decided, unanswered, leases, chosen, longest) = Default::default();
        let (now, store) = (Ticks(0), Store::new());
        let mut judge = Self {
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
        judge.committed(&founding);
        judge
    }

    pub fn founding(&self) -> Entry {
        self.log[0].clone()
    }

    /// The store that has applied all that is committed.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The store that has applied the log up to an entry.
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

    /// A member hands an entry to its store.
    pub fn committed(&mut self, entry: &Entry) {
        if let Some(known) = self.log.get(entry.index.0 as usize - 1) {
            return expect_eq!(entry, known, "two entries are committed in one place");
        }
        if let Some(id) = requester_of(&entry.command) {
            assert!(self.decided.insert(id), "{id} is applied twice, or was said not to be");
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

    /// `led` is the member that is asked, if that leads.
    pub fn asked(&mut self, id: RequestId, request: &Request, led: Option<NodeId>) {
        let (request, committed) = (request.clone(), self.store.applied().index);
        self.calls.insert(id, Call { request, at: self.now, committed, led, is_hidden: false });
    }

    /// The calls of a member's former process stay without an answer.
    pub fn restarted(&mut self, member: NodeId) {
        self.calls.retain(|id, _| id.member != member);
    }

    /// A member installs a snapshot.
    pub fn installed(&mut self, member: NodeId) {
        for (_, call) in self.calls.iter_mut().filter(|(id, _)| id.member == member) {
            call.is_hidden = matches!(call.request, Request::Propose(_));
        }
    }

    /// A leader answers a call that has come to it during its term. Returns whether that is a renewal, which counts from
    /// this moment then.
    pub fn decided_now(&mut self, id: RequestId) -> bool {
        let Some(call) = self.calls.get_mut(&id) else { return false };
        let is_renewal = matches!(call.request, Request::KeepAlive(_));
        if is_renewal {
            call.at = self.now;
        }
        is_renewal
    }

    /// A member whose store has `applied` so far answers. The first answer counts.
    pub fn answered(&mut self, id: RequestId, answer: &Answer, applied: Index) {
        narrate!("  response to {id}: {}", brief(answer));
        let Some(call) = self.calls.remove(&id) else { return };
        match (&call.request, answer) {
            (Request::Propose(_), Answer::Applied(_)) => {
                self.counts.written += 1;
                let granted = self.leases.iter_mut().rfind(|lease| lease.since == applied);
                granted.into_iter().for_each(|lease| lease.promise(call.at, lease.ttl));
            }
            (Request::Read | Request::CatchUp, Answer::Readable) => {
                assert!(
                    applied >= call.committed,
                    "{id} reads at {applied}, not {}",
                    call.committed
                );
            }
            (Request::KeepAlive(lease) | Request::TimeToLive(lease), Answer::Lease(life)) => {
                self.told_of_lease(id, &call, (*lease, *life), applied);
            }
            (request, Answer::Failed(why)) => {
                let must_succeed = self.is_calm && self.is_member(id.member) && !call.is_hidden;
                assert!(!must_succeed && *request != Request::CatchUp, "{id} fails: {why}");
                self.counts.failed += 1;
                if matches!(why, Unavailable::NeverProposed | Unavailable::TooManyRequests) {
                    assert!(self.decided.insert(id), "{id} is applied, and is told: {why}");
                }
            }
            (request, answer) => panic!("{id} asks {request:?}, and is told {answer:?}"),
        }
    }

    /// A hand-over is answered by a member that follows this leader. Its target leads, or did when it was asked.
    pub fn moved(&mut self, id: RequestId, leader: Option<NodeId>) {
        let asked = self.calls.remove(&id).map(|call| (call.request, call.led));
        let Some((Request::MoveLeader(target), led)) = asked else {
            panic!("{id} asked {asked:?}")
        };
        assert!([leader, led].contains(&Some(target)), "{id}: {leader:?} leads");
    }

    fn told_of_lease(
        &mut self,
        id: RequestId,
        call: &Call,
        (lease, life): (LeaseId, Option<LeaseLife>),
        applied: Index,
    ) {
        let renews = matches!(call.request, Request::KeepAlive(_));
        let reads_keys = !renews && life.is_some();
        assert!(!reads_keys || applied >= call.committed, "{id} reads keys at {applied}");
        let is_meant =
            |it: &&mut Lease| it.id == lease && it.until.is_none_or(|end| end > call.committed);
        let mut lives: Vec<&mut Lease> = self.leases.iter_mut().filter(is_meant).collect();
        let Some(life) = life else {
            let has_lasted = |it: &&mut Lease| it.since <= call.committed && it.until.is_none();
            return assert!(!lives.iter().any(has_lasted), "{id} is told that {lease} is gone");
        };
        lives.retain(|it| it.ttl == life.granted);
        assert!(!lives.is_empty(), "{id} is told of {life}, and there was no such lease {lease}");
        if let [only] = &mut lives[..] {
            self.counts.renewed += u64::from(renews);
            only.promise(call.at, if renews { only.ttl } else { life.left });
        }
    }

    fn is_member(&self, id: NodeId) -> bool {
        self.store.members().iter().any(|member| member.id == id.0)
    }

    /// A call that a member or the store has not answered, or a lease that has not ended.
    pub fn open(&self) -> Option<String> {
        let calls = self.calls.iter().filter(|(id, _)| self.is_member(id.member));
        let call = calls.map(|(id, call)| format!("{id} waits since {}", call.at.0));
        let applied = self.unanswered.iter().map(|id| format!("{id} is applied without an answer"));
        call.chain(applied)
            .chain(self.store.leases().map(|(id, _)| format!("lease {id} lives")))
            .next()
    }
}

impl Lease {
    /// A client that has asked at this time is told that so much is left (LE-11).
    fn promise(&mut self, asked: Ticks, left: Seconds) {
        let span = Ticks::from_millis(1000 * left.0.unsigned_abs());
        self.promised = self.promised.max(Ticks(asked.0 + span.0));
        self.check();
    }

    fn check(&self) {
        let Self { id, promised, expired, .. } = self;
        let is_kept = expired.is_none_or(|expired| expired >= *promised);
        assert!(is_kept, "K3: lease {id} has expired at {expired:?}, before {promised:?}");
    }
}

/// The id in a grant, if a member has chosen it and not the client.
fn chosen_lease(entry: &Entry) -> Option<i64> {
    let Some(Action::LeaseGrant(grant)) = Command::decode(&entry.command[..]).unwrap().action
    else {
        return None;
    };
    (grant.id.unsigned_abs() > LEASES).then_some(grant.id)
}
