//! Disks that fail, fill up or rot, and what happens to their members.
//!
//! ```text
//!   sync fails, no room       --> the process ends, and starts again when the disk works
//!   a bit turns over          --> the process is killed; its next start mends the log, or refuses
//!                                 it (`planner.rs`)
//!   the log is lost           --> the rest of the directory tells that it took part, and it stays down
//!   the directory is lost     --> the others refuse the new one, and the member stays down
//!   the key space is lost     --> it gets that of another member (`lost_stores.rs`)
//! ```
//! After a failed sync nobody knows what is on the platter, so a process must not go on. At most a minority of the members is ever hit: otherwise the plan would
//! destroy the cluster, and not a bug.

use quorate_core::wal::FileOp;

use super::host::Host;
use super::{Event, Name, World};
use crate::clock::MILLI;
use crate::counters::Counter;
use crate::data_directory::DataDirectory;
use crate::disk::Disk;
use crate::plan::Files;

/// The names of snapshot files begin with this.
const SNAPSHOTS: &str = "snap/";
/// What a log that was damaged before had promised.
const PROMISED: &str = "promised.wal";

impl World {
    /// Lets an operation fail if there is such a fault, and ends the process. Returns whether it
    /// did.
    pub(super) fn fails(&mut self, member: usize, op: &FileOp) -> bool {
        let fate = self.fate("eio").of(member as u64).of(self.hosts[member].boots);
        let host = &mut self.hosts[member];
        let (failing, full) = (!host.failing.is_empty(), !host.full.is_empty());
        let (counter, why) = match op {
            FileOp::Sync { name } if failing => {
                let outage = host.data.log.fail_sync(name, fate.named(name));
                self.counters.add(Counter::SectorsLost, outage.lost);
                (Counter::DiskErrors, "input/output error at a sync")
            }
            FileOp::SyncDir if failing => (Counter::DiskErrors, "input/output error at a sync"),
            FileOp::Create { .. } if full => (Counter::FullDisks, "no space left for a new file"),
            FileOp::Sync { .. }
            | FileOp::SyncDir
            | FileOp::Create { .. }
            | FileOp::Write { .. }
            | FileOp::Rename { .. }
            | FileOp::Remove { .. } => return false,
        };
        self.counters.count(counter);
        self.trace.event(self.now, format_args!("{} ends: {why}", Name(member)));
        if let Some(process) = &mut self.hosts[member].process {
            process.ops.clear(); // The operations after it are never begun.
        }
        self.crash(member, false);
        true
    }

    /// Kills a member and turns over a bit in one of its files, unless too many are hit already.
    pub(super) fn rot(&mut self, member: usize, files: Files, fault: u32) {
        let is_new = files == Files::WholeLog && !self.has_joined(member);
        if self.is_spared(member) || !self.hosts[member].founded || is_new {
            return self.trace.event(self.now, format_args!("{} is spared", Name(member)));
        }
        self.crash(member, false);
        let fate = self.fate("rot").of(u64::from(fault));
        let among = |name: &str| match files {
            Files::Log | Files::WholeLog => !name.starts_with(SNAPSHOTS),
            Files::Entries => !name.starts_with(SNAPSHOTS) && name != PROMISED,
            Files::Snapshot => name.starts_with(SNAPSHOTS),
        };
        let host = &mut self.hosts[member];
        if files == Files::WholeLog {
            (host.rotten, host.rot_unread, host.data.log) = (true, true, Disk::default());
            self.counters.count(Counter::LogsLost);
            return self.trace.event(self.now, format_args!("{} has lost its log", Name(member)));
        }
        let Some((name, place)) = host.data.log.rot(among, fate) else { return };
        (host.rotten, host.rot_unread) = (true, true);
        self.counters.count(Counter::BitsRotten);
        self.trace.event(self.now, format_args!("{} has rot in {name} at {place}", Name(member)));
    }

    /// Whether this member must not lose data, because too many have already. While the cluster is
    /// being founded, no member may: those that have not joined yet need a quorum of those that
    /// have.
    pub(super) fn is_spared(&self, member: usize) -> bool {
        if self.plan.settings.reserve > 0 {
            return !self.can_lose(member);
        }
        let lost = |host: &Host| host.rotten || host.data_lost || host.store_lost;
        if !(0..self.hosts.len()).all(|member| lost(&self.hosts[member]) || self.has_joined(member))
        {
            return true;
        }
        let most = (self.hosts.len() - 1) / 2;
        !lost(&self.hosts[member]) && self.hosts.iter().filter(|host| lost(host)).count() + 1 > most
    }

    /// Kills a member and removes its data directory. This is skipped until every member has voted
    /// or followed a leader: members that have done neither would found the cluster again together
    /// with the emptied one, and could not know that they must not.
    pub(super) fn wipe(&mut self, member: usize) {
        let founders = self.plan.settings.members as usize;
        let all_promised = (0..founders).all(|member| self.oracle.has_promised(member));
        if self.is_spared(member) || !all_promised || self.would_found_again(member) {
            return self.trace.event(self.now, format_args!("{} is spared", Name(member)));
        }
        self.crash(member, false);
        self.replace_directory(member, DataDirectory::default());
        self.hosts[member].founded = false;
        self.counters.count(Counter::DirectoriesLost);
        self.trace.event(self.now, format_args!("{} has lost its data directory", Name(member)));
    }

    /// Whether a quorum of the founders would have lost their directories. They could not tell that
    /// from the beginning, whatever has become of the cluster since.
    fn would_found_again(&self, member: usize) -> bool {
        let founders = self.plan.settings.members as usize;
        let lost = self.hosts[..founders].iter().filter(|host| host.data_lost).count();
        member < founders && lost + 1 > (founders - 1) / 2
    }

    /// Kills a member, copies its data directory and starts it again. No copy is made of the only voter
    /// of a cluster that may grow: with that copy it would lead at once, before anybody could refuse it.
    pub(super) fn copy_directory(&mut self, member: usize) {
        self.crash(member, false);
        let alone = self.plan.settings.reserve > 0 && self.oracle.has_one_voter();
        let host = &mut self.hosts[member];
        host.copy = (!alone).then(|| Box::new(host.data.clone()));
        host.copy_is_rotten = host.rotten;
        host.copy_has_log = host.founded;
        host.copy_lacks_store = host.store_lost;
        self.schedule_after(MILLI, Event::Start { host: member });
    }

    /// Kills a member and gives it the copy of its data directory. This is skipped unless all
    /// others know of its start since then: one that does not could take the copy for the newest
    /// state.
    pub(super) fn bring_copy_back(&mut self, member: usize) {
        let Some(copy) = self.hosts[member].copy.take() else { return };
        // A copy from before the first log was whole is as good as no directory.
        if !self.hosts[member].copy_has_log {
            self.wipe(member);
            return self.schedule_after(MILLI, Event::Start { host: member });
        }
        self.introduce_to_all(member);
        let others = (0..self.hosts.len())
            .filter(|other| *other != member && !self.hosts[*other].in_reserve);
        if self.hosts[member].retired
            || self.is_spared(member)
            || !others.clone().all(|other| self.knows_better(other, member, &copy))
        {
            return self.trace.event(self.now, format_args!("{} is spared", Name(member)));
        }
        self.crash(member, false);
        self.replace_directory(member, *copy);
        self.hosts[member].rotten |= self.hosts[member].copy_is_rotten;
        self.hosts[member].rot_unread = self.hosts[member].copy_is_rotten;
        self.hosts[member].store_lost = self.hosts[member].copy_lacks_store;
        self.counters.count(Counter::CopiesBroughtBack);
        self.trace.event(self.now, format_args!("{} has an older data directory", Name(member)));
        self.schedule_after(MILLI, Event::Start { host: member });
    }

    pub(super) fn replace_directory(&mut self, member: usize, by: DataDirectory) {
        self.introduced.retain(|(by, _), _| *by != member); // It forgets.
        let host = &mut self.hosts[member];
        host.data = by;
        host.data_lost = true;
    }

    /// A member does not start because its log is beyond repair.
    pub(super) fn refuse_to_start(&mut self, member: usize, damage: &dyn std::fmt::Display) {
        self.trace.event(self.now, format_args!("{} refuses to start: {damage}", Name(member)));
        self.counters.count(Counter::LogsBeyondRepair);
        self.crash(member, false);
        self.hosts[member].retired = true;
    }
}
