//! The end of a run: the faults are over, and the cluster must show that it works.
//!
//! ```text
//!   Safety        the time of the faults
//!   Leader        all members know one leader
//!   Pending       clients' calls and changes of the members are answered, and all members are listed with their URLs
//!   Probing       each member has served a put and a read
//!   Disturbed     a follower is disturbed, and the others do not notice (only in some runs)
//!   CatchingUp    a follower that was cut off catches up while others write (only in some runs)
//!   Lapsing       leases that nobody renews have expired
//!   Watching      watchers have seen everything, and observers of elections the last leader
//!   Settling      all stores are equal
//! ```
//! A cluster that answers nobody violates no safety property. So each phase has a deadline.
//!
//! Not here: what the clients saw (`judge.rs`), the follower that must catch up (`catch_up.rs`), what must
//! not be noticed (`peace.rs`, `disturbance.rs`).

use std::fmt;

use quorate_checks::history;
use quorate_core::raft::RoleKind;
use quorate_core::store::Store;
use quorate_core::types::{LeaseId, Seconds};

use super::catch_up::CATCH_UP;
use super::host::Host;
use super::{Event, World};
use crate::clock::{MILLI, Micros, SECOND};
use crate::verdict::{Invariant, Violation};

/// The time between two checks of the progress.
const CHECK_EVERY: Micros = 10 * MILLI;
/// Each step takes at most so many election timeouts,
const ELECTIONS: u64 = 20;
/// plus this: a member gives up a request after 5 s and two election timeouts.
const EXTRA: Micros = 8 * SECOND;

/// The time between two changes of leader while the long lease is to expire,
const LEADER_CHANGE: Micros = 5 * SECOND;
/// and how many changes that may take: under each leader at least half of this time counts.
const LEADER_CHANGES: u64 = 5;
/// The id of the long lease.
pub(super) const LONG_LEASE: LeaseId = LeaseId(77);
/// Leases with a longer TTL may outlive the run.
const LONG_TTL: Seconds = Seconds(10);
/// How long it may take until all other leases have expired: their TTL and what a new leader adds.
const LEASE_EXPIRY: Micros = 12 * SECOND;

/// The phases of a run, each with its deadline.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// There are faults.
    Safety,
    /// Members must agree on a leader.
    Leader(Micros),
    /// Clients that wait must be answered.
    Pending(Micros),
    /// Each member must serve a put and a read.
    Probing(Micros),
    /// A follower is disturbed, and the others must not notice.
    Disturbed(Micros),
    /// A follower that was cut off must catch up.
    CatchingUp(Micros),
    /// The leases, which nobody renews any more, must expire.
    Lapsing(Micros),
    /// All watchers must see everything up to this revision.
    Watching(Micros, i64),
    /// The stores must become equal.
    Settling(Micros),
}

impl World {
    /// Ends the faults when their time is over; from then on, checks the progress.
    pub(super) fn inspect(&mut self) -> Result<(), Violation> {
        let deadline = match self.phase {
            Phase::Safety => {
                self.heal();
                None
            }
            Phase::Leader(deadline)
            | Phase::Pending(deadline)
            | Phase::Probing(deadline)
            | Phase::Disturbed(deadline)
            | Phase::CatchingUp(deadline)
            | Phase::Lapsing(deadline)
            | Phase::Watching(deadline, _)
            | Phase::Settling(deadline) => Some(deadline),
        };
        while self.is_done(self.phase) {
            if matches!(self.phase, Phase::Settling(_)) {
                self.judge_progress()?;
                self.judge_retention()?;
                return self.compare_stores();
            }
            self.enter_next_phase();
        }
        let late = matches!(self.phase, Phase::Leader(_)) && self.must_be_connected();
        if late && !self.are_connected() {
            let what = format!("members are not connected in time: {}", self.situation());
            return Violation::of(Invariant::Liveness, what);
        }
        if deadline.is_some_and(|deadline| self.now > deadline) {
            let mut what = format!("{} in time: {}", self.phase, self.situation());
            if let Phase::Watching(_, newest) = self.phase {
                if self.clients.have_seen(newest) {
                    let what = "an observer does not hear who leads in the end".to_owned();
                    return Violation::of(Invariant::TrueLeader, what);
                }
                what.extend(self.clients.laggard(newest).map(|late| format!("; {late}")));
            }
            let (phase, left) = (self.phase, self.leftover());
            if let (Phase::Settling(_), Some(left)) = (phase, left) {
                return Violation::of(Invariant::NothingKept, format!("{left}; {what}"));
            }
            let unlisted = self.unlisted();
            if !unlisted.is_empty() {
                what = format!("{what}; not known where: {}", unlisted.join(", "));
            }
            return Violation::of(self.phase.invariant(), what);
        }
        if let Some(leader) = self.leader() {
            self.disarm_alarm(leader);
            self.cancel_downgrade(leader);
        }
        self.keep_peace();
        match self.phase {
            Phase::Disturbed(_) => self.disturb(),
            Phase::Watching(_, newest) => self.hurry_streams(newest),
            Phase::Lapsing(_) => self.change_leader(),
            Phase::CatchingUp(_) => self.follow_catch_up(),
            Phase::Safety
            | Phase::Leader(_)
            | Phase::Pending(_)
            | Phase::Probing(_)
            | Phase::Settling(_) => {}
        }
        self.schedule_after(CHECK_EVERY, Event::Inspect);
        Ok(())
    }

    /// The time in which the cluster was healthy, for the judges.
    pub(super) fn healthy(&self) -> Option<history::Record> {
        let from = history::Micros(self.healthy_since?);
        let until = history::Micros(self.now);
        Some(history::Record::Healthy(history::Healthy { from, until }))
    }

    fn heal(&mut self) {
        self.trace.event(self.now, format_args!("heal"));
        self.end_all_faults();
        self.phase = Phase::Leader(self.deadline());
    }

    fn deadline(&self) -> Micros {
        let settings = &self.plan.settings;
        self.now + ELECTIONS * settings.election + settings.patience + EXTRA
    }

    fn is_done(&mut self, phase: Phase) -> bool {
        match phase {
            Phase::Safety => false,
            Phase::Leader(_) => self.agrees_on_leader() && self.are_connected(),
            Phase::Pending(_) => {
                self.clients.are_idle()
                    && self.locks.are_idle()
                    && self.unlisted().is_empty()
                    && self.members_are_settled()
                    && self.version_is_settled()
            }
            Phase::Probing(_) => self.clients.are_content(),
            Phase::Disturbed(_) => self.is_undisturbed(),
            Phase::CatchingUp(_) => self.has_caught_up(),
            Phase::Lapsing(_) => self.have_lapsed(),
            Phase::Watching(_, newest) => {
                self.clients.have_seen(newest) && self.locks.observers.know_the_last()
            }
            Phase::Settling(_) => self.is_settled() && self.leftover().is_none(),
        }
    }

    fn enter_next_phase(&mut self) {
        let deadline = self.deadline();
        let is_probed = matches!(self.phase, Phase::Probing(_));
        let is_disturbed = is_probed && self.has_disturbance();
        let catches_up = is_probed && !is_disturbed && self.begin_catch_up();
        self.phase = match self.phase {
            Phase::Safety => Phase::Leader(deadline),
            Phase::Leader(_) => {
                self.healthy_since = Some(self.now);
                self.revision_then = Some(self.newest_revision());
                Phase::Pending(deadline)
            }
            Phase::Pending(_) => {
                self.next_leader_change = Some(self.now + LEADER_CHANGE);
                self.open_probers();
                Phase::Probing(deadline)
            }
            Phase::Probing(_) if is_disturbed => Phase::Disturbed(deadline + CATCH_UP),
            Phase::Probing(_) if catches_up => Phase::CatchingUp(deadline + CATCH_UP),
            Phase::Probing(_) | Phase::Disturbed(_) | Phase::CatchingUp(_) => {
                self.catch_up = None;
                let long = self.plan.settings.long_lease > 0;
                Phase::Lapsing(
                    deadline + LEASE_EXPIRY + if long { LEADER_CHANGES * LEADER_CHANGE } else { 0 },
                )
            }
            Phase::Lapsing(_) => Phase::Watching(deadline, self.newest_revision()),
            Phase::Watching(..) | Phase::Settling(_) => Phase::Settling(deadline),
        };
        self.trace.event(self.now, format_args!("phase {}", self.phase.name()));
    }

    /// The members that are not down for good.
    fn in_service(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| !host.retired)
    }

    pub(super) fn agrees_on_leader(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let id = Some(super::id(leader));
        self.in_service().all(|host| host.view().is_some_and(|view| view.leader == id))
    }

    /// Whether all leases that should have expired are gone.
    fn have_lapsed(&self) -> bool {
        let stores = self.in_service().filter_map(|host| host.store());
        let mut leases = stores.flat_map(|store| store.leases());
        leases.all(|(id, span)| span.ttl > LONG_TTL && id != LONG_LEASE)
    }

    /// Moves leadership every so often: a long lease must expire all the same (LE-14).
    fn change_leader(&mut self) {
        let due = self.next_leader_change.is_some_and(|until| self.now >= until);
        if self.plan.settings.long_lease == 0 || !due {
            return;
        }
        self.next_leader_change = Some(self.now + LEADER_CHANGE);
        let Some(leader) = self.leader() else { return };
        let members = self.hosts.len();
        let mut others = (1..members).map(|step| (leader + step) % members);
        let Some(successor) = others.find(|member| !self.hosts[*member].retired) else { return };
        self.expect_handover();
        self.ask_to_lead(leader, successor);
    }

    pub(super) fn newest_revision(&self) -> i64 {
        self.in_service().filter_map(|host| host.store()).map(Store::revision).max().unwrap_or(1)
    }

    /// Whether every member has applied the whole log, and has no request left to answer.
    fn is_settled(&self) -> bool {
        let Some(view) = self.leader().and_then(|member| self.hosts[member].view()) else {
            return false;
        };
        let all = view.last.index;
        let settled = |host: &Host| {
            host.store().is_some_and(|store| store.applied().index == all)
                && host.view().is_some_and(|view| view.pending == 0)
                && host.waiting() == 0
        };
        view.commit == all && self.in_service().all(settled)
    }

    /// Watchers that want it have heard of their progress, if the cluster was healthy for long enough: an interval
    /// may pass because there was an event in it.
    fn judge_progress(&self) -> Result<(), Violation> {
        let since = self.now.saturating_sub(3 * self.plan.settings.progress + SECOND / 10);
        if self.healthy_since.is_none_or(|healthy| healthy > since) {
            return Ok(());
        }
        // Before its start is reached, a watcher is told nothing; nor while it or its stream is behind.
        let kept_up =
            |member: &usize| self.hosts[*member].hub_behind_at().is_none_or(|at| at < since);
        let members: Vec<usize> = (0..self.hosts.len()).filter(kept_up).collect();
        match self.clients.neglected(&members, self.revision_then.unwrap_or(0), since) {
            Some(what) => Violation::of(Invariant::WatchProgress, format!("no news for {what}")),
            None => Ok(()),
        }
    }

    fn compare_stores(&mut self) -> Result<(), Violation> {
        let hashes: Vec<(u64, u64)> = self
            .hosts
            .iter()
            .filter_map(|host| host.store())
            .map(|store| (store.state_hash(), store.full_hash()))
            .collect();
        self.trace.event(self.now, format_args!("equal? {hashes:016x?}"));
        if hashes.windows(2).any(|pair| pair[0] != pair[1]) {
            let what = format!("rolling and full hashes at the end: {hashes:016x?}");
            return Violation::of(Invariant::ReplicaEquality, what);
        }
        self.check_disks()?;
        self.check_messages_at_peace()?;
        self.check_promptness()?;
        self.verdict = Some(Ok(()));
        Ok(())
    }

    fn situation(&self) -> String {
        let show = |(member, host): (usize, &Host)| match host.view() {
            None => format!("n{} does not run", member + 1),
            Some(view) => {
                let leader = view.leader.map_or_else(|| "-".to_owned(), |id| id.to_string());
                let role = match view.role {
                    RoleKind::Follower => "follower",
                    RoleKind::PreCandidate => "pre-candidate",
                    RoleKind::Candidate => "candidate",
                    RoleKind::Leader => "leader",
                };
                format!(
                    "n{} {role} term={} leader={leader} last={} commit={} applied={} waiting={}",
                    member + 1,
                    view.term,
                    view.last,
                    view.commit,
                    view.applied,
                    view.pending
                )
            }
        };
        self.hosts.iter().enumerate().map(show).collect::<Vec<_>>().join("; ")
    }
}

impl Phase {
    /// The invariant that is broken if the phase does not end in time.
    fn invariant(self) -> Invariant {
        match self {
            Self::Lapsing(_) => Invariant::LeaseEnds,
            Self::Watching(..) => Invariant::WatchReliable,
            Self::Safety
            | Self::Leader(_)
            | Self::Pending(_)
            | Self::Probing(_)
            | Self::Disturbed(_)
            | Self::CatchingUp(_)
            | Self::Settling(_) => Invariant::Liveness,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Safety => "safety",
            Self::Leader(_) => "leader",
            Self::Pending(_) => "pending",
            Self::Probing(_) => "probing",
            Self::Disturbed(_) => "disturbed",
            Self::CatchingUp(_) => "racing",
            Self::Lapsing(_) => "lapsing",
            Self::Watching(..) => "watching",
            Self::Settling(_) => "settling",
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Safety => "faults do not end",
            Self::Leader(_) => "members do not agree on a leader",
            Self::Pending(_) => "clients of the plan are not answered, or members not known",
            Self::Probing(_) => "a put and a read through each member are not answered",
            Self::Disturbed(_) => {
                "a disturbed follower, or who writes at the others, does not come to rest"
            }
            Self::CatchingUp(_) => {
                "a follower that was cut off does not catch up while others write"
            }
            Self::Lapsing(_) => "leases that nobody renews do not end",
            Self::Watching(..) => "watchers do not see everything",
            Self::Settling(_) => "stores do not become equal",
        })
    }
}
