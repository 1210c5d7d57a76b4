//! Members that run different releases, and operators who begin and cancel downgrades, in plans with
//! versions.
//!
//! ```text
//!   a process starts      with a release of its own; too early a one is refused, and replaced
//!   members meet          and tell each other what they run
//!   an operator           asks for a downgrade every so often, also for impossible ones
//!   after the faults      none is under way: the version becomes the earliest release
//! ```
//! The version is compared with that of all other members at the same entry, and may go back only to
//! the target of a downgrade (V1).
//!
//! Not here: when the version changes (core's `member/versions.rs`).

use std::collections::BTreeMap;

use prost::Message;
use quorate_core::api::etcdserverpb::DowngradeRequest;
use quorate_core::api::etcdserverpb::downgrade_request::DowngradeAction;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::member::Input;
use quorate_core::raft::RoleKind;
use quorate_core::router::Request;
use quorate_core::types::NodeId;
use quorate_core::version::{ClusterVersion, Release, Running, TooEarly};
use quorate_core::wal::Write;

use super::liveness::Phase;
use super::{Event, Name, World, id};
use crate::clock::{MILLI, Micros, SECOND};
use crate::counters::Counter;
use crate::ids::index_of;
use crate::oracle::Turn;
use crate::verdict::{Invariant, Violation};

/// What a process may run, as minor versions of 3. The usual ones come more often.
const MINORS: [u64; 7] = [5, 6, 6, 7, 7, 7, 8];
/// A process that was refused is started with another release after this.
const REPLACED: Micros = 100 * MILLI;
/// So long a leader may believe that a member runs what it ran before it was started again, besides
/// election timeouts: it may have been paused.
const BELIEF: Micros = 5 * SECOND;

/// What is known of versions in a run.
#[derive(Debug, Default)]
pub struct Versions {
    /// The version behind each applied entry.
    applied: BTreeMap<u64, ClusterVersion>,
    /// What the present process of each machine runs, and since when.
    runs: BTreeMap<usize, (Release, Micros)>,
    /// What the next process of a machine is to run.
    wanted: BTreeMap<usize, Release>,
    /// For two members that have met, the starts of their processes.
    met: BTreeMap<(usize, usize), (u64, u64)>,
    /// The number of the operator's last call.
    asked: u64,
}

impl World {
    fn has_versions(&self) -> bool {
        self.plan.settings.versions > 0
    }

    /// A process starts, with some release.
    pub(super) fn choose_release(&mut self, member: usize) {
        if !self.has_versions() {
            return;
        }
        let fate = self.fate("release").of(member as u64).of(self.hosts[member].boots);
        let minor = MINORS[fate.below(MINORS.len() as u64) as usize];
        let wanted = self.versions.wanted.remove(&member);
        let release = wanted.unwrap_or(Release { major: 3, minor });
        self.versions.runs.insert(member, (release, self.now));
        self.trace.event(self.now, format_args!("{} runs {release}", Name(member)));
    }

    /// Ends a member that runs too early a release for its cluster (V2), and has it replaced.
    pub(super) fn end_if_too_early(&mut self, member: usize) {
        let Some((release, _)) = self.versions.runs.get(&member) else { return };
        let store = self.hosts[member].store();
        let Some(Err(why)) = store.map(|store| store.version().admit(*release)) else { return };
        self.replace_release(member, why);
    }

    pub(super) fn release_of(&self, member: usize) -> Release {
        self.versions.runs.get(&member).map_or(Release::FIRST, |(release, _)| *release)
    }

    /// Restarts a member with a release that its cluster accepts.
    pub(super) fn replace_release(&mut self, member: usize, why: TooEarly) {
        self.trace.event(self.now, format_args!("{} ends: {why}", Name(member)));
        self.counters.count(Counter::ReleasesRefused);
        self.versions.wanted.insert(member, why.cluster);
        self.crash(member, false);
        self.schedule_after(REPLACED, Event::Start { host: member });
    }

    /// A store has applied an entry, or has replaced another one.
    pub(super) fn check_version(&mut self, member: usize) -> Result<(), Violation> {
        let Some(store) = self.hosts[member].store().filter(|_| self.has_versions()) else {
            return Ok(());
        };
        let (at, version) = (store.applied().index.0, store.version());
        let known = *self.versions.applied.entry(at).or_insert(version);
        let before = at.checked_sub(1).and_then(|at| self.versions.applied.get(&at).copied());
        let before = before.unwrap_or(version);
        let name = Name(member);
        let what = if known != version {
            format!("{name} at entry {at}: version {version}; another member has {known}")
        } else if version.release < before.release && before.target != Some(version.release) {
            format!("entry {at} takes version {before} back to {version}")
        } else if version.release > before.release && before.target.is_some() {
            format!("entry {at} raises version {before} to {version}")
        } else {
            return Ok(());
        };
        Violation::of(Invariant::ClusterVersion, what)
    }

    /// An entry was applied. If it tells what the members run, the version follows that (CL-15).
    pub(super) fn check_version_follows(
        &self,
        at: u64,
        command: &Command,
    ) -> Result<(), Violation> {
        let Some(Action::Running(seen)) = command.action else { return Ok(()) };
        let (applied, seen) = (&self.versions.applied, Running::try_from(seen));
        let (Some(before), Some(after), Ok(seen)) =
            (applied.get(&(at - 1)), applied.get(&at), seen)
        else {
            return Ok(());
        };
        let mut right = *before;
        match before.target {
            None => right.release = before.release.max(seen.earliest),
            Some(target) if target != before.release => {
                right.release =
                    if seen.earliest == before.release { target } else { before.release };
            }
            Some(target) => {
                right.target =
                    before.target.filter(|_| [seen.earliest, seen.latest] != [target; 2]);
            }
        }
        if *after == right {
            return Ok(());
        }
        let what = format!("entry {at} takes version {before} to {after}, and not to {right}");
        Violation::of(Invariant::ClusterVersion, what)
    }

    /// A leader writes what it has seen of the members.
    pub(super) fn check_seen_releases(
        &mut self,
        member: usize,
        write: &Write,
        turn: &Turn,
    ) -> Result<(), Violation> {
        if !self.has_versions() || turn.after.role != RoleKind::Leader {
            return Ok(());
        }
        for entry in write.entries.iter().filter(|entry| entry.term == turn.after.term) {
            let command = Command::decode(entry.command.clone()).unwrap_or_default();
            let Some(Action::Running(seen)) = command.action else { continue };
            let Ok(Running { earliest, .. }) = Running::try_from(seen) else { continue };
            self.counters.count(Counter::VersionsChanged);
            let trusted = BELIEF + 4 * self.plan.settings.election;
            let wrong = |other: &usize| {
                let told = self.versions.met.get(&(member, *other)).copied();
                let (own, present) = (self.hosts[member].boot(), self.hosts[*other].boot());
                // A learner may be turned away as well.
                let (is_silent, is_known) = match told {
                    Some((by, boot)) => (Some(by) != own, Some(boot) == present),
                    None => (true, false),
                };
                let runs = self.versions.runs.get(other);
                let is_earlier = runs.is_some_and(|(release, since)| {
                    *release < earliest && (is_known || since + trusted < self.now)
                });
                is_silent || is_earlier
            };
            let members = self.hosts[member].store().map(|store| store.members().to_vec());
            let mut members = members.into_iter().flatten().map(|it| it.id as usize - 1);
            if let Some(other) = members.find(wrong) {
                let what = format!("{entry} says that {} runs {earliest} or later", Name(other));
                return Violation::of(Invariant::ClusterVersion, what);
            }
        }
        Ok(())
    }

    /// Time has passed for a member.
    pub(super) fn pass_version_time(&mut self, member: usize) {
        if !self.has_versions() {
            return;
        }
        self.meet_releases(member);
        let turn = self.now / self.plan.settings.versions;
        if self.phase == Phase::Safety && turn > self.versions.asked {
            self.versions.asked = turn;
            self.ask_for_downgrade(member, turn);
        }
    }

    /// A member is told what the others run, and itself, once for each start of their processes.
    fn meet_releases(&mut self, member: usize) {
        let Some(own) = self.hosts[member].boot() else { return };
        for other in 0..self.hosts.len() {
            let Some(boot) = self.hosts[other].boot() else { continue };
            let reached = other == member || self.network.is_open(member, other);
            let met = Some(&(own, boot)) == self.versions.met.get(&(member, other));
            let Some((release, _)) = self.versions.runs.get(&other).filter(|_| reached && !met)
            else {
                continue;
            };
            let Some(running) = self.hosts[member].running() else { return };
            running.inbox.push(Input::Runs(id(other), Some(*release)));
            self.versions.met.insert((member, other), (own, boot));
        }
    }

    fn ask_for_downgrade(&mut self, member: usize, turn: u64) {
        let Some(store) = self.hosts[member].store() else { return };
        let previous = store.version().release.previous();
        let previous = previous.map_or_else(String::new, |release| {
            if turn.is_multiple_of(2) { release.whole() } else { release.to_string() }
        });
        let (action, version) = match self.fate("downgrade").of(turn).below(8) {
            0..=3 => (DowngradeAction::Enable, previous),
            4 => (DowngradeAction::Validate, previous),
            5 => (DowngradeAction::Enable, "3.1".to_owned()),
            _ => (DowngradeAction::Cancel, String::new()),
        };
        if self.plan.settings.oddities > 0 && self.fate("downgrade twice").of(turn).below(4) == 0 {
            self.call_about_downgrade(member, action, version.clone());
        }
        self.call_about_downgrade(member, action, version);
    }

    fn call_about_downgrade(&mut self, member: usize, action: DowngradeAction, version: String) {
        let request = Request::Downgrade(DowngradeRequest { action: action.into(), version });
        self.ask_as_operator(member, request);
    }

    /// Cancels a downgrade that a member knows of.
    pub(super) fn cancel_downgrade(&mut self, member: usize) {
        let store = self.hosts[member].store();
        if store.is_some_and(|store| store.version().target.is_some()) {
            self.call_about_downgrade(member, DowngradeAction::Cancel, String::new());
        }
    }

    /// Whether the version is the earliest release that a member runs. If one is down for good, nobody
    /// knows what it may come back with, and the version stays.
    pub(super) fn version_is_settled(&self) -> bool {
        let store = self.leader().and_then(|leader| self.hosts[leader].store());
        let Some(store) = store.filter(|_| self.has_versions()) else { return true };
        let listed = || store.members().iter().map(|member| index_of(NodeId(member.id)));
        let runs = listed().filter_map(|member| self.versions.runs.get(&member));
        let earliest = runs.map(|(release, _)| *release).min();
        let ClusterVersion { release, target } = store.version();
        listed().any(|member| self.hosts[member].retired)
            || target.is_none() && Some(release) == earliest
    }
}
