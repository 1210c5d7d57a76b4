//! All members have the same cluster version at each entry. It follows the releases that they run,
//! and decreases only to the target of a downgrade.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::raft::RoleKind;
use quorate_core::version::{ClusterVersion, Running};
use quorate_core::wal::Write;

use crate::base::counters::Counter;
use crate::base::time::{Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{AppliedEntry, Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// How long, in addition to some election timeouts, a leader may assume that a restarted member
/// still runs its earlier release. A partition may delay the handshake.
const STALE_RELEASE_GRACE: Micros = 5 * SECOND;

/// The cluster version after each applied entry.
#[derive(Debug, Default)]
pub(crate) struct VersionRules {
    applied: BTreeMap<u64, ClusterVersion>,
}

impl Checker for VersionRules {
    /// Checks that members agree on the version, and that it moves only in the permitted direction.
    fn on_store_change(&mut self, cluster: &Cluster, member: usize) -> Check {
        let Some(store) = cluster.hosts[member].store().filter(|_| cluster.has_versions()) else {
            return Ok(());
        };
        let (at, version) = (store.applied().index.0, store.version());
        let known = *self.applied.entry(at).or_insert(version);
        let before = at.checked_sub(1).and_then(|at| self.applied.get(&at).copied());
        let before = before.unwrap_or(version);
        let name = Name(member);
        let what = if known != version {
            format!(
                "{name} has cluster version {version} at entry {at}; expected {known}, as on \
                 other members"
            )
        } else if version.release < before.release && before.target != Some(version.release) {
            format!(
                "entry {at} lowers the cluster version from {before} to {version} without a \
                 downgrade"
            )
        } else if version.release > before.release && before.target.is_some() {
            format!(
                "entry {at} raises the cluster version from {before} to {version} during a \
                 downgrade"
            )
        } else {
            return Ok(());
        };
        Violation::of(Invariant::ClusterVersion, what)
    }

    /// Checks that the version follows an entry that reports the members' releases (CL-15).
    fn on_first_apply(&mut self, _: &Cluster, _: usize, applied: &AppliedEntry) -> Check {
        let (at, command) = (applied.entry.index.0, applied.command);
        let Some(Action::Running(seen)) = command.action else { return Ok(()) };
        let (applied, seen) = (&self.applied, Running::try_from(seen));
        let (Some(before), Some(after), Ok(seen)) =
            (applied.get(&(at - 1)), applied.get(&at), seen)
        else {
            return Ok(());
        };
        let mut expected = *before;
        match before.target {
            None => expected.release = before.release.max(seen.earliest),
            Some(target) if target != before.release => {
                expected.release =
                    if seen.earliest == before.release { target } else { before.release };
            }
            Some(target) => {
                expected.target =
                    before.target.filter(|_| [seen.earliest, seen.latest] != [target; 2]);
            }
        }
        if *after == expected {
            return Ok(());
        }
        let what = format!(
            "entry {at} changes the cluster version from {before} to {after}; expected \
                     {expected}"
        );
        Violation::of(Invariant::ClusterVersion, what)
    }

    /// Checks that a leader records only releases that the members have reported to it.
    fn on_write(&mut self, cluster: &Cluster, member: usize, turn: &Turn, write: &Write) -> Check {
        if !cluster.has_versions() || turn.after.role != RoleKind::Leader {
            return Ok(());
        }
        for entry in write.entries.iter().filter(|entry| entry.term == turn.after.term) {
            let command = Command::decode(entry.command.clone()).unwrap_or_default();
            let Some(Action::Running(seen)) = command.action else { continue };
            let Ok(Running { earliest, .. }) = Running::try_from(seen) else { continue };
            cluster.out.tally(Counter::VersionsChanged, 1);
            let trusted = STALE_RELEASE_GRACE + 4 * cluster.plan.settings.election_timeout;
            let wrong = |other: &usize| {
                let handshake = cluster.releases.met.get(&(member, *other)).copied();
                let (own, present) = (cluster.hosts[member].boot(), cluster.hosts[*other].boot());
                // Learners are included, because the new version could lock them out too.
                let (is_silent, is_known) = match handshake {
                    Some((by, boot)) => (Some(by) != own, Some(boot) == present),
                    None => (true, false),
                };
                let runs = cluster.releases.runs.get(other);
                let is_earlier = runs.is_some_and(|(release, since)| {
                    let age = cluster.time_of(member).usable_since(since[member]);
                    *release < earliest && (is_known || age > trusted)
                });
                is_silent || is_earlier
            };
            let members = cluster.hosts[member].store().map(|store| store.members().to_vec());
            let mut members = members.into_iter().flatten().map(|it| it.id as usize - 1);
            if let Some(other) = members.find(wrong) {
                let what = format!(
                    "leader {} records in entry {} that all members run {earliest} or later, but \
                     the current process of {} has not reported that",
                    Name(member),
                    entry.index,
                    Name(other)
                );
                return Violation::of(Invariant::ClusterVersion, what);
            }
        }
        Ok(())
    }
}
