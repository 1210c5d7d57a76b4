//! Predicts the outcome of a startup from its scenario, by the rules of `docs/troubleshooting.md`.
//!
//! Only the recovery of the WAL comes from the core. It has its own randomized tests.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::api::etcdserverpb::Member;
use quorate_core::types::NodeId;
use quorate_core::version::Release;
use quorate_core::wal::{self, Damage, Found};

use super::directory::Health;
use super::history::{History, ids};
use super::scenario::{IdentityFile, Scenario, WalState, running_cluster};
use super::{IDENTITY, LAYOUT, OWN};
use crate::wal::disk::Disk;

/// The error is the name of an `ErrorKind`.
type Check = Result<(), &'static str>;

#[derive(Default)]
pub(crate) struct Outcome {
    pub error: Option<&'static str>,
    /// The names of the notices and searches, in order.
    pub events: Vec<&'static str>,
    pub base: usize,
    pub applied: usize,
    pub last: usize,
    pub lacks_store: bool,
    pub has_joined: bool,
    /// The peer URL of each member.
    pub members: BTreeMap<NodeId, String>,
    /// Whether it knows the members only from a peer.
    pub is_unlisted: bool,
    /// Whether a bootstrap needs every initial member.
    pub needs_all_members: bool,
    pub cut_off: BTreeSet<NodeId>,
    /// If it is the sole voter: the peers that have been voters since the backend's last entry.
    pub former_voters: Option<BTreeSet<NodeId>>,
    has_lost_entries: bool,
    is_torn: bool,
    resumes: bool,
}

impl Outcome {
    pub(crate) fn predict(scenario: &Scenario, history: &History, wal: &Disk) -> Self {
        let mut outcome = Self { applied: scenario.applied, ..Self::default() };
        outcome.cut_off.extend(scenario.cut_off);
        outcome.error = outcome.start(scenario, history, wal).err();
        outcome
    }

    /// Whether the WAL has, or once had, more than the bootstrap entry.
    pub(crate) fn has_data(&self) -> bool {
        self.base > 0 || self.last > 1
    }

    fn start(&mut self, scenario: &Scenario, history: &History, wal: &Disk) -> Check {
        fail_if(
            matches!(scenario.identity, IdentityFile::Corrupted | IdentityFile::LaterFormat),
            "StateLost",
        )?;
        self.has_joined =
            matches!(scenario.identity, IdentityFile::Joined | IdentityFile::Rejected);
        self.read_wal(scenario, history, wal)?;
        check_owner(scenario)?;
        self.needs_all_members = !scenario.options.bootstrap_with_quorum && !self.has_data();
        let forces = scenario.options.force_new_cluster && !scenario.was_forced && self.has_data();
        fail_if(scenario.identity == IdentityFile::Rejected && !forces, "Rejected")?;
        let is_static = !(2..=self.last).any(|index| history.changes_membership(index));
        if self.base == 0 && self.last > 0 && is_static && history.lists_own(1) {
            check_flags(scenario, &urls(history.stores[1].members()))?;
        }
        self.read_backend(scenario, forces)?;
        self.find_members(scenario, history, forces)?;
        check_flags(scenario, &self.members)?;
        fail_if(scenario.options.release < Release::FIRST, "Version")?;
        self.events.extend(self.is_torn.then_some("TornTail"));
        self.finish_earlier_force(history);
        self.apply_force_flag(scenario, history);
        self.events.extend(self.resumes.then_some("ResumingSnapshot"));
        let is_exempt = scenario.has_no_quota && scenario.options.quota.is_none();
        self.events.extend(is_exempt.then_some("NoQuota"));
        Ok(())
    }

    fn read_wal(&mut self, scenario: &Scenario, history: &History, disk: &Disk) -> Check {
        match wal::recover(disk, LAYOUT) {
            Ok(Found::Nothing) => self.create_wal(scenario),
            Ok(Found::Log(wal)) => {
                self.base = wal.base.index.0 as usize;
                self.last = self.base + wal.entries.len();
                (self.is_torn, self.has_lost_entries) = (wal.torn > 0, wal.lost_through.is_some());
                // Releases without an identity file left only the WAL as evidence.
                let initial_term = self.last.min(1) as u64;
                self.has_joined |= wal.hard.vote.is_some() || wal.hard.term.0 > initial_term;
                Ok(())
            }
            Err(corruption) => {
                let repaired = repair(scenario, history, disk, &corruption)?;
                self.events.push("RepairingWal");
                self.read_wal(scenario, history, &repaired)
            }
        }
    }

    fn create_wal(&mut self, scenario: &Scenario) -> Check {
        fail_if(self.has_joined, "StateLost")?;
        fail_if(scenario.backend == Health::Unreadable, "Io")?;
        fail_if(scenario.backend == Health::Corrupted || scenario.applied > 0, "StateLost")?;
        if scenario.options.joins_existing {
            self.events.extend(["SearchByUrl", "Joining"]);
        } else {
            self.events.push("Bootstrapping");
            self.last = 1;
        }
        Ok(())
    }

    fn read_backend(&mut self, scenario: &Scenario, forces: bool) -> Check {
        let mut health = scenario.backend;
        if health == Health::Intact && self.applied < self.base {
            let snapshot = scenario.snapshot.filter(|_| self.base == scenario.base);
            health = snapshot.unwrap_or(Health::Corrupted);
            (self.applied, self.resumes) = (self.base, health == Health::Intact);
        }
        match health {
            Health::Intact => {
                let has_other_term = scenario.wal == WalState::Forked && self.applied > self.base;
                return fail_if(self.applied > self.last || has_other_term, "Mismatch");
            }
            Health::Unreadable => return Err("Io"),
            Health::Corrupted if self.base == 0 => self.events.push("RebuildingBackend"),
            Health::Corrupted => {
                fail_if(forces, "BackendCorrupt")?;
                self.events.push("SearchForBackend");
                let is_old_cluster = !self.cut_off.is_disjoint(&ids(&running_cluster().members));
                fail_if(is_old_cluster, "BackendCorrupt")?;
                self.events.push("FetchingBackend");
                self.lacks_store = true;
            }
        }
        self.applied = 0;
        Ok(())
    }

    /// Any unapplied change may be uncommitted, so the member needs both old and new peers.
    fn find_members(&mut self, scenario: &Scenario, history: &History, forces: bool) -> Check {
        self.members = urls(&running_cluster().members);
        if self.lacks_store {
            return Ok(());
        }
        fail_if(history.stores[self.applied].has_removed(OWN), "Rejected")?;
        let first = self.applied.max(1);
        let Some(latest) = (first..=self.last).rfind(|index| history.lists_own(*index)) else {
            fail_if(forces, "Mismatch")?;
            let is_recorded = self.has_joined || scenario.identity == IdentityFile::Joining;
            let search = if self.last == 0 && !is_recorded { "SearchByUrl" } else { "SearchById" };
            self.events.extend((scenario.wal != WalState::Missing).then_some(search));
            self.is_unlisted = true;
            return Ok(());
        };
        self.members = urls(history.stores[latest].members());
        for (id, url) in urls(history.stores[first].members()) {
            if history.lists_own(first) && self.members.values().all(|taken| *taken != url) {
                self.members.entry(id).or_insert(url);
            }
        }
        Ok(())
    }

    fn finish_earlier_force(&mut self, history: &History) {
        if self.lacks_store {
            return;
        }
        for index in (self.applied + 1..=self.last).filter(|index| history.is_own_force(*index)) {
            self.cut_off.extend(peers(history, index - 1));
            self.applied = index;
            self.members.retain(|id, _| *id == OWN);
        }
        let voters = |index: usize| history.stores[index].configuration().all();
        if voters(self.last).eq([OWN]) && !self.has_lost_entries {
            let former = (self.applied..self.last).flat_map(voters);
            self.former_voters = Some(former.filter(|id| *id != OWN).collect());
        }
    }

    fn apply_force_flag(&mut self, scenario: &Scenario, history: &History) {
        if !scenario.options.force_new_cluster {
            return;
        }
        let peers = peers(history, self.last);
        let notice = if scenario.was_forced {
            "ForceLeftOver"
        } else if !self.has_data() {
            "ForceWithoutData"
        } else if peers.is_empty() && !self.has_lost_entries {
            "AlreadyAlone"
        } else {
            self.last += 1;
            (self.applied, self.former_voters) = (self.last, Some(BTreeSet::new()));
            self.members.retain(|id, _| *id == OWN);
            self.cut_off.extend(peers);
            "Forcing"
        };
        self.events.push(notice);
    }
}

/// A repair may lose entries only if a peer can replicate them again.
fn repair(
    scenario: &Scenario,
    history: &History,
    disk: &Disk,
    corruption: &Damage,
) -> Result<Disk, &'static str> {
    if wal::owner(disk).is_some() {
        check_owner(scenario)?;
    }
    fail_if(scenario.backend == Health::Unreadable, "Io")?;
    fail_if(scenario.wal == WalState::StrayFile, "StrayFile")?;
    let applied = if scenario.backend == Health::Intact { scenario.applied } else { 0 };
    let store = &history.stores[applied];
    let repair = wal::plan_repair(disk, store.applied(), corruption).map_err(|_| "StateLost")?;
    let has_peers = scenario.options.names_peers || store.configuration().all().count() > 1;
    fail_if(repair.lost.is_some() && !has_peers, "StateLost")?;
    let mut repaired = disk.clone();
    repaired.run_all(&repair.plan);
    Ok(repaired)
}

/// A marker of another cluster beside this cluster's WAL is a leftover, and proves nothing.
fn check_owner(scenario: &Scenario) -> Check {
    let is_foreign = match (scenario.owner, scenario.wal_owner) {
        (Some((cluster, _)), _) if cluster != IDENTITY.cluster => true,
        (Some(own), Some(wal)) => wal.0 == own.0 && wal.1 != own.1,
        (None, _) | (_, None) => false,
    };
    fail_if(is_foreign, "Mismatch")
}

fn check_flags(scenario: &Scenario, members: &BTreeMap<NodeId, String>) -> Check {
    fail_if(scenario.advertised != OWN && members.contains_key(&scenario.advertised), "Mismatch")
}

fn fail_if(condition: bool, error: &'static str) -> Check {
    if condition { Err(error) } else { Ok(()) }
}

fn peers(history: &History, index: usize) -> BTreeSet<NodeId> {
    &ids(history.stores[index].members()) - &[OWN].into()
}

pub(crate) fn urls(members: &[Member]) -> BTreeMap<NodeId, String> {
    members.iter().map(|it| (NodeId(it.id), it.peer_ur_ls.concat())).collect()
}
