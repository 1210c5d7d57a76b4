//! What clients must not notice: judged when the faults are over, and in plans without any.
//!
//! ```text
//!   faults end --> all know one leader --for a while--> settled: its term must stay
//!                                             ^              |
//!                                             +-- somebody asks another member to lead
//! ```
//! A cluster that changes its leader for no reason, or loses a call now and then, breaks no promise about
//! data, and answers everybody in the end. So this is held to account when nothing can excuse it.
//!
//! A call is judged by what its member answers, which may come long after its client has gone. During a
//! requested hand-over a read may end because the leader has changed (KV-21), and a write may be refused,
//! if that is certain to have no effect.
//!
//! Not here: the follower that is disturbed meanwhile (`disturbance.rs`), whether a leader notices that it
//! is cut off (`oracle/contact.rs`).

use std::collections::BTreeMap;

use quorate_core::api::{Failure, Unavailable};
use quorate_core::raft::RoleKind;
use quorate_core::router::{Request, Response};
use quorate_core::types::Term;

use super::liveness::Phase;
use super::promptness::{LEASES, kind, usual_time};
use super::{Name, World};
use crate::clock::{Micros, SECOND};
use crate::counters::Counter;
use crate::oracle::Turn;
use crate::spec;
use crate::verdict::{Invariant, Violation};

/// Messages from before may still arrive for this long.
const SETTLED: Micros = 2 * SECOND;
/// So many parts of a snapshot take seconds, a tick or two each. Only plans make parts small enough for that.
const MANY_PARTS: u64 = 200;

/// What must stay as it is.
#[derive(Debug, Default)]
pub struct Peace {
    /// The term whose leader must stay; none while the cluster has not settled.
    term: Option<Term>,
    /// Whether a call has found that all members know one leader.
    has_agreed: bool,
    /// When the members last disagreed about their leader.
    unsettled: Micros,
    /// Until when a log is busy with what a fault has made slow.
    slow_disk: Micros,
    /// When somebody last asked another member to lead.
    handover: Option<Micros>,
    /// Until when a disturbance may hold calls up.
    hindered: Option<Micros>,
    /// Calls that must succeed.
    calls: BTreeMap<u32, JudgedCall>,
}

/// A call that must succeed.
#[derive(Clone, Debug)]
struct JudgedCall {
    member: usize,
    since: Micros,
    /// What the logs of all members had spent on new files by then.
    new_files: BTreeMap<usize, Micros>,
    writes: bool,
    kind: Option<&'static str>,
    /// Parts of one snapshot that its member has taken meanwhile.
    parts: u64,
}

impl World {
    /// Notes whether the cluster has settled after the faults.
    pub(super) fn keep_peace(&mut self) {
        let is_over = match self.phase {
            Phase::Safety | Phase::Leader(_) | Phase::Pending(_) => false,
            Phase::Probing(_)
            | Phase::Disturbed(_)
            | Phase::CatchingUp(_)
            | Phase::Lapsing(_)
            | Phase::Watching(..)
            | Phase::Settling(_) => true,
        };
        if self.peace.term.is_some() {
            return;
        }
        if !is_over || self.now < self.peace.slow_disk || !self.agrees_on_leader() {
            self.peace.unsettled = self.now;
        } else if self.now >= self.peace.unsettled.max(self.plan.settings.duration) + SETTLED {
            let leader = self.leader().and_then(|leader| self.hosts[leader].view());
            self.peace.term = leader.map(|view| view.term);
            self.counters.count(Counter::Settled);
        }
    }

    /// The disk of a log begins an operation. If a fault makes that slow, it may outlast the fault, and cost a leader
    /// its place.
    pub(super) fn note_disk_busy(&mut self, member: usize, span: Micros) {
        if !self.hosts[member].slow.is_empty() {
            self.peace.slow_disk = self.peace.slow_disk.max(self.now + span);
        }
    }

    /// Whether the cluster has settled.
    pub(super) fn is_at_peace(&self) -> bool {
        self.peace.term.is_some()
    }

    /// Somebody asks another member to lead, which may change the term from now on.
    pub(super) fn expect_handover(&mut self) {
        self.peace.term = None;
        self.peace.unsettled = self.now;
    }

    /// The leader is asked to let another member lead, whether that can or not.
    pub(super) fn note_handover(&mut self) {
        self.peace.handover = Some(self.now);
    }

    /// Something is in the way of calls for so long. They must succeed, and may take their time.
    pub(super) fn hinder_calls(&mut self, span: Micros) {
        self.peace.hindered = Some(self.now + span);
    }

    /// A turn of consensus is over.
    pub(super) fn check_leader_stays(&self, member: usize, turn: &Turn) -> Result<(), Violation> {
        let Some(term) = self.peace.term else { return Ok(()) };
        let Turn { before, after } = turn;
        let gave_up = before.role == RoleKind::Leader && after.role != RoleKind::Leader;
        if self.hosts[member].retired || (after.term <= term && !gave_up) {
            return Ok(());
        }
        let what = format!(
            "{} turns {} in term {}, though nobody asked for another leader than that of term {term}",
            Name(member),
            after.role,
            after.term
        );
        Violation::of(Invariant::LeaderStays, what)
    }

    /// A client's call arrives at a member.
    pub(super) fn judge_call(&mut self, member: usize, number: u32, request: &Request) {
        let is_calm = self.plan.settings.calm > 0 && self.phase == Phase::Safety;
        if matches!(request, Request::MoveLeader(_)) {
            self.note_handover();
        } else if is_calm || self.writes_undisturbed(member) {
            let (since, writes) = (self.now, writes(request));
            // Before the first election is over, a call waits for that.
            self.peace.has_agreed |= !is_calm || self.agrees_on_leader();
            let kind = kind(request).filter(|_| self.peace.has_agreed);
            let new_files = self.promptness.new_files(since);
            let call = JudgedCall { member, since, new_files, writes, kind, parts: 0 };
            self.peace.calls.insert(number, call);
            self.counters.count(Counter::JudgedCalls);
        }
    }

    /// What becomes of the calls under way at a member need not be known.
    pub(super) fn spare_calls(&mut self, member: usize) {
        self.peace.calls.retain(|_, call| call.member != member);
    }

    /// A member takes the part of a snapshot that begins at `offset`.
    pub(super) fn note_snapshot_part(&mut self, member: usize, offset: u64) {
        let calls = self.peace.calls.values_mut().filter(|call| call.member == member);
        calls.for_each(|call| call.parts = if offset == 0 { 1 } else { call.parts + 1 });
    }

    /// A member answers a client's call.
    pub(super) fn check_success(&mut self, member: usize, number: u32, told: &Told) {
        let Some(call) = self.peace.calls.remove(&number) else { return };
        let Err(Failure::Unavailable(why)) = told else {
            let new_files = self.promptness.new_files_since(&call.new_files, self.now);
            self.check_lease_question(&call, new_files);
            let kind = call.kind.filter(|_| self.peace.hindered.is_none_or(|to| to < call.since));
            return self.promptness.note(kind, self.now - call.since, new_files);
        };
        let handed_over = self.peace.handover.is_some_and(|at| at + SETTLED >= call.since);
        let excused = match why {
            // It still had to read, also a log-in: nothing was proposed.
            Unavailable::LeaderChanged => handed_over,
            // Writes that a snapshot has overtaken wait on (KV-38), in a room that a plan makes small.
            Unavailable::TooManyRequests => self.disturbance.is_some(),
            // It has waited for a long snapshot. Once that is installed, the call is spared anyway.
            Unavailable::Timeout | Unavailable::TimeoutLeaderLost if call.parts >= MANY_PARTS => {
                true
            }
            _ if handed_over && call.writes => why.surely_without_effect(),
            _ => false,
        };
        if !excused {
            let invariant = match handed_over && call.writes {
                true => Invariant::HandoverKeepsWrites,
                false => Invariant::CallsSucceed,
            };
            let since = self.now - call.since;
            let what = format!("{} answers call {number} after {since} us: {why}", Name(member));
            self.fail(Violation { invariant, what });
        }
    }

    /// A hand-over that fails does not hold up questions about leases: no new leader would make up for that time.
    fn check_lease_question(&mut self, call: &JudgedCall, new_files: Micros) {
        let (settings, took) = (&self.plan.settings, self.now - call.since);
        let most = settings.election / 2 + 2 * usual_time(settings, true) + new_files;
        if call.kind == Some(LEASES)
            && took > most
            && self.hands_over_in_vain(call.member, call.since)
        {
            let what = format!("{} answers about a lease after {took} us", Name(call.member));
            self.fail(Violation { invariant: Invariant::Promptness, what });
        }
    }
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

/// What a member answers.
type Told = Result<Response, Failure>;
