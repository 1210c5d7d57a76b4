//! What a cluster at rest still holds, in memory and on its disks.
//!
//! ```text
//!   in memory     nothing is under way, and the log is no longer than the plan wants it
//!   on the disk   no snapshot, no file of the log that a start can do without
//!                 a loss of power now, and the member comes back as it is
//! ```
//! What is left when nobody waits for anything will never be used. One such thing does no harm, but each
//! fault leaves another one. So a run ends only when all of it is gone. A member without a leader is not at rest, but
//! may stay so for long: it keeps no command whose client has had its answer.
//!
//! Not here: whether the stores are equal (`liveness.rs`), which files of a log are needed (`spare_files.rs`).

use quorate_core::snap::SnapshotFiles;
use quorate_core::types::HardState;
use quorate_core::wal::{self, Found, ReadDisk, Recovered};

use super::host::{Host, Stage};
use super::spare_files::spare_files;
use super::{Name, World};
use crate::verdict::{Invariant, Violation};

impl World {
    /// Something that a member still holds, if there is anything.
    pub(super) fn left_over(&self) -> Option<String> {
        let hosts = self.hosts.iter().enumerate().filter(|(_, host)| !host.retired);
        hosts
            .filter_map(|(member, host)| Some((member, self.left_over_at(host)?)))
            .next()
            .map(|(member, (what, count))| format!("{} still has {count} {what}", Name(member)))
    }

    fn left_over_at(&self, host: &Host) -> Option<(&'static str, u64)> {
        let running = host.as_running()?;
        if let Some((what, count)) = running.consensus.under_way().next() {
            return Some((what, count as u64));
        }
        if running.inbox.all().is_empty() && !running.received.is_empty() {
            return Some(("messages that count and do not wait", 1));
        }
        let view = running.view;
        // Entries that changed nothing may wait for the next ones that do.
        let kept = running.stored.0.saturating_sub(view.base.index.0);
        if kept >= self.plan.settings.tail + self.plan.settings.discard.max(1) {
            return Some(("entries in its log", kept));
        }
        let Ok(snapshots) = host.data.snapshots.list();
        if !snapshots.is_empty() {
            return Some(("files of snapshots", snapshots.len() as u64));
        }
        let spare = spare_files(&host.data.log, self.layout());
        (spare > 0).then_some(("spare files of its log", spare))
    }

    /// A member without a leader has no more commands to propose than requests.
    pub(super) fn check_proposals(&mut self, member: usize) -> Result<(), Violation> {
        let leaderless = self.hosts[member].running().filter(|it| it.view.leader.is_none());
        let Some(running) = leaderless else { return Ok(()) };
        let commands = running.consensus.under_way().find(|(what, _)| *what == "proposals");
        let (commands, requests) = (commands.map_or(0, |(_, count)| count), running.view.pending);
        if commands > requests {
            let what =
                format!("{} keeps {commands} commands for {requests} requests", Name(member));
            return Err(Violation { invariant: Invariant::NothingKept, what });
        }
        Ok(())
    }

    /// A start has removed the remains of a torn batch: another one must find none.
    pub(super) fn check_repairs(
        &self,
        member: usize,
        repaired: &Recovered,
    ) -> Result<(), Violation> {
        if repaired.torn == 0 {
            return Ok(());
        }
        let why = match wal::recover(&self.hosts[member].data.log, self.layout()) {
            Ok(Found::Log(again)) if again.torn == 0 => return Ok(()),
            Ok(Found::Log(again)) => format!("{} bytes of a torn batch", again.torn),
            Ok(Found::Nothing) => "no log".to_owned(),
            Err(damage) => damage.to_string(),
        };
        let what = format!("{} has repaired its log, and would find {why}", Name(member));
        Violation::of(Invariant::MemberMustStart, what)
    }

    /// If all members lost power now, each would come back as it is.
    pub(super) fn check_disks(&self) -> Result<(), Violation> {
        for (member, host) in self.hosts.iter().enumerate().filter(|(_, host)| !host.retired) {
            if let Err(why) = self.comes_back(member, host) {
                let what = format!("{} is at rest, and would not come back: {why}", Name(member));
                return Violation::of(Invariant::MemberMustStart, what);
            }
        }
        Ok(())
    }

    fn comes_back(&self, member: usize, host: &Host) -> Result<(), String> {
        let Some(process) = host.process.as_ref().filter(|it| it.ops.is_empty()) else {
            return Ok(());
        };
        let Stage::Running(running) = &process.stage else { return Ok(()) };
        if host.rotten || running.unsynced.is_some() || !running.writes.is_empty() {
            return Ok(());
        }
        let mut data = host.data.clone();
        let fate = self.fate("rest").of(member as u64);
        data.log.lose_power(fate.named("log"));
        data.snapshots.lose_power(fate.named("snapshots"));
        let found = wal::recover(&data.log, self.layout()).map_err(|damage| damage.to_string())?;
        let Found::Log(back) = found else { return Err("its log is gone".to_owned()) };
        let last = back.entries.last().map_or(back.base, quorate_core::raft::Entry::id);
        let view = running.view;
        let now = (HardState { term: view.term, vote: view.vote }, view.base, view.last);
        if (back.hard, back.base, last) != now {
            let (hard, base) = (back.hard, back.base);
            return Err(format!("its log is {hard} {base} to {last}, and was {now:?}"));
        }
        let files = SnapshotFiles::open(&data.snapshots)?;
        files.decide(back.base, Some(host.data.synced_position())).map(|_| ())
    }
}
