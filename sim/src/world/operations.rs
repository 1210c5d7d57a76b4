//! What operators and members do about room and history, in plans with a quota or a retention.
//!
//! ```text
//!   retention   the leader compacts by itself: an operation of the history, like that of a client;
//!               also a new one, as soon as its process is older than that
//!   quota       a member without room raises an alarm; operators disarm it now and then
//!               after the faults: the quota is lifted, and the alarms are disarmed for good
//! ```
//! Not here: when a member compacts (core's `AutoCompaction`), which writes fit (`capacity.rs`).

use std::collections::VecDeque;

use quorate_checks::history::{self, ClientId, OpNumber, Operation, Outcome};
use quorate_core::actors::{AutoCompaction, CompactionInput, CompactionStep, Retention};
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::{AlarmRequest, CompactionRequest};
use quorate_core::api::{Failure, Refusal};
use quorate_core::planted::Bug;
use quorate_core::raft::RoleKind;
use quorate_core::router::{Call, Caller, Request, Response};
use quorate_core::types::Ticks;

use super::calls::CallOrigin;
use super::clients::Reply;
use super::liveness::Phase;
use super::{Name, World};
use crate::clock::{SECOND, TICK};
use crate::counters::Counter;
use crate::record;
use crate::verdict::{Invariant, Violation};

/// The number of the first compaction by a member: above those of all clients.
const FIRST: u32 = 4_000_000_000;
/// The same for the numbers of clients.
const CLIENT: u64 = 1000;
/// Revisions that are kept where they are counted.
const KEPT: i64 = 20;
/// Looks at the store that take twice the retention, and some more: core looks ten times in that time.
const LOOKS: usize = 25;

/// The automatic compaction of a process.
#[derive(Debug)]
pub struct Compactor {
    machine: AutoCompaction,
    retention: u64,
    /// Ticks since the process runs.
    now: u64,
    /// When its store had which revision, back to the retention.
    revisions: VecDeque<(u64, i64)>,
    /// Whether it keeps so many revisions, however old they are.
    counts: bool,
    /// The revisions at the last looks since it has compacted.
    looks: VecDeque<i64>,
    /// The revision to which it was to compact last.
    last: i64,
}

impl Compactor {
    /// That of a process that starts; none without a retention.
    pub fn new(retention: u64, counts: bool, planted: Option<Bug>) -> Option<Self> {
        let ticks = retention / TICK;
        let kept = if counts {
            Retention::Revisions(KEPT, Ticks(ticks))
        } else {
            Retention::Time(Ticks(ticks))
        };
        let machine = AutoCompaction::new(kept, planted);
        let (revisions, looks) = (VecDeque::new(), VecDeque::new());
        let compactor =
            Self { machine, retention: ticks, now: 0, revisions, counts, looks, last: 0 };
        (ticks > 0).then_some(compactor)
    }

    fn note(&mut self, ticks: u64, revision: i64) {
        self.now += ticks;
        self.revisions.push_back((self.now, revision));
        let oldest = self.now.saturating_sub(self.retention);
        while self.revisions.get(1).is_some_and(|(at, _)| *at <= oldest) {
            self.revisions.pop_front();
        }
    }

    /// Whether a revision was not the present one any more when the retention began (G1).
    fn may_compact(&self, revision: i64) -> bool {
        if self.counts {
            return self.revisions.back().is_some_and(|(_, newest)| revision + KEPT <= *newest);
        }
        let oldest = self.revisions.front();
        oldest.is_some_and(|(at, had)| at + self.retention <= self.now && revision <= *had)
    }

    /// Notes a look at the store. Returns whether some history has been too old for so long that a leader must
    /// give it up, whoever led before.
    fn must_compact(&mut self, revision: i64) -> bool {
        self.looks.push_back(revision);
        let oldest = if self.looks.len() > LOOKS { self.looks.pop_front() } else { None };
        !self.counts && oldest.is_some_and(|oldest| oldest > self.last)
    }
}

impl World {
    /// History that was old when the cluster became healthy is gone when that was long ago (KV-30). A
    /// compaction that a fault has left without an answer is waited for like any other call.
    pub(super) fn judge_retention(&self) -> Result<(), Violation> {
        let by_time = Some(self.plan.settings.history_kept).filter(|_| !self.keeps_revisions());
        let (kept, healthy) = (by_time.unwrap_or(0), self.healthy_since);
        let Some((since, revision)) = healthy.zip(self.revision_then).filter(|_| kept > 0) else {
            return Ok(());
        };
        let compacted =
            self.hosts.iter().filter_map(|it| it.store()).map(|it| it.compact_revision());
        let compacted = compacted.max().unwrap_or(revision);
        let since = since.max(self.compacts_again_since.unwrap_or(since));
        if self.now < since + 6 * kept + SECOND || compacted >= revision {
            return Ok(());
        }
        let what = format!("history from before {revision} is still there, up to {compacted}");
        Violation::of(Invariant::Retention, what)
    }

    /// A connection that died in a fault can unseat the leader after the healing. Nobody compacts without one.
    pub(super) fn note_late_election(&mut self) {
        if matches!(self.phase, Phase::Pending(_)) {
            self.compacts_again_since = Some(self.now);
        }
    }

    /// Whether members count the revisions that they keep, and not their time.
    pub(super) fn keeps_revisions(&self) -> bool {
        self.plan.settings.oddities > 0 && self.fate("retention").below(3) == 0
    }

    /// Time has passed for a member.
    pub(super) fn pass_compaction_time(&mut self, member: usize, ticks: u64) {
        let revision = self.hosts[member].store().map_or(0, |store| store.revision());
        let Some(running) = self.hosts[member].running() else { return };
        let Some(compactor) = &mut running.compactor else { return };
        compactor.note(ticks, revision);
        self.step_compaction(member, CompactionInput::Tick(Ticks(ticks)));
    }

    fn step_compaction(&mut self, member: usize, input: CompactionInput) {
        let Some(running) = self.hosts[member].running() else { return };
        let Some(compactor) = &mut running.compactor else { return };
        match compactor.machine.step(input) {
            CompactionStep::Wait(_) => {}
            CompactionStep::Look => {
                let leads = running.view.role == RoleKind::Leader;
                let revision = running.store.revision();
                compactor.note(0, revision);
                let (due, before) = (compactor.must_compact(revision), self.own_compactions.len());
                self.step_compaction(member, CompactionInput::Seen { revision, leads });
                if due && leads && self.own_compactions.len() == before {
                    let what = format!("{} leads, and keeps history that is too old", Name(member));
                    self.fail(Violation { invariant: Invariant::Retention, what });
                }
            }
            CompactionStep::Compact(revision) if compactor.may_compact(revision) => {
                compactor.last = revision;
                self.compact(member, revision);
            }
            CompactionStep::Compact(revision) => {
                let what = format!("{} gives up history before {revision}", Name(member));
                self.fail(Violation { invariant: Invariant::Retention, what });
            }
        }
    }

    fn compact(&mut self, member: usize, revision: i64) {
        let request = Request::Compact(CompactionRequest { revision, physical: false });
        let number = FIRST + self.own_compactions.len() as u32;
        self.own_compactions.push(Operation {
            number: OpNumber(number.into()),
            client: ClientId(CLIENT + member as u64),
            endpoint: None,
            invoked: history::Micros(self.now),
            request: record::request(&request).expect("the history has compactions"),
            outcome: Outcome::Unknown { why: "the member has ended".to_owned() },
        });
        self.counters.count(Counter::OwnCompactions);
        let call = Call { caller: Caller::System, request };
        self.put_call(member, CallOrigin::Compaction(number), call);
    }

    /// A member's own compaction was answered.
    pub(super) fn tell_compaction(
        &mut self,
        member: usize,
        number: u32,
        told: Result<Response, Failure>,
    ) {
        let done = matches!(told, Ok(_) | Err(Failure::Refused(Refusal::Compacted)));
        let reply = told.map_or_else(Reply::Failed, Reply::of);
        let operation = &mut self.own_compactions[(number - FIRST) as usize];
        operation.outcome = record::outcome(&reply, self.now).expect("the history has compactions");
        if !done && self.healthy_since.is_some_and(|healthy| operation.invoked.0 < healthy) {
            self.compacts_again_since = Some(self.now);
        }
        let running = self.hosts[member].running().filter(|_| done);
        running.and_then(|it| it.compactor.as_mut()).into_iter().for_each(|it| it.looks.clear());
        self.step_compaction(member, CompactionInput::Answered(done));
    }

    /// The operations of members, for the history.
    pub(super) fn own_operations(&mut self) -> impl Iterator<Item = history::Record> + use<> {
        std::mem::take(&mut self.own_compactions).into_iter().map(history::Record::Operation)
    }

    /// Disarms an alarm that a member knows of.
    pub(super) fn disarm_alarm(&mut self, member: usize) {
        let alarms = self.hosts[member].store().map(|store| store.alarms(0));
        let Some(alarm) = alarms.into_iter().flatten().next() else { return };
        let action = AlarmAction::Deactivate.into();
        let request = AlarmRequest { action, member_id: alarm.member_id, alarm: alarm.alarm };
        self.ask_as_operator(member, Request::Alarm(request));
    }
}
