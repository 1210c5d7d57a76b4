//! A repaired WAL needs no second repair, and an idle member would survive a power loss unchanged.

use quorate_core::snap::SnapshotFiles;
use quorate_core::startup::{self, Incarnation, Roster};
use quorate_core::types::HardState;
use quorate_core::wal::{self, Found, Recovered};
use quorate_timeline::Subject;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::host::{Host, Stage};
use crate::cluster::{Cluster, Name};

/// Reads disks as a restart would.
pub(crate) struct Restart;

impl Checker for Restart {
    /// The identity file can be read back, and from now on the member would notice a missing WAL.
    fn on_roster_saved(&mut self, cluster: &Cluster, member: usize, roster: &Roster) -> Check {
        let disk = &cluster.hosts[member].data.identity;
        if startup::read(disk).as_ref() != Ok(&Some(roster.clone())) {
            let what = format!("{} cannot read back its identity file", Name(member));
            return Violation::of(Invariant::Durability, what);
        }
        let without_log = Roster::start(Some(roster.clone()), None, Incarnation(1), 1);
        if roster.has_joined() && without_log.is_ok() {
            let what = format!("{} would rejoin the cluster without its WAL", Name(member));
            return Violation::of(Invariant::Durability, what);
        }
        Ok(())
    }

    /// Checks that a recovered WAL is durable, and that a second startup would find no torn batch.
    fn on_wal_recovered(
        &mut self,
        cluster: &Cluster,
        member: usize,
        repaired: &Recovered,
    ) -> Check {
        if !cluster.hosts[member].data.log.is_durable() {
            let what = format!("{} starts from WAL data that was not fsynced", Name(member));
            return Violation::of(Invariant::Durability, what);
        }
        if repaired.torn == 0 {
            return Ok(());
        }
        let reason = match wal::recover(&cluster.hosts[member].data.log, cluster.layout()) {
            Ok(Found::Log(again)) if again.torn == 0 => return Ok(()),
            Ok(Found::Log(again)) => format!("{} bytes of a torn batch", again.torn),
            Ok(Found::Nothing) => "no log".to_owned(),
            Err(error) => error.to_string(),
        };
        let what = format!("{} repaired its WAL, but a restart would find {reason}", Name(member));
        Violation::of(Invariant::MemberMustStart, what)
    }

    /// Checks that each member would recover its current state after a power loss.
    fn on_settled(&mut self, cluster: &Cluster) -> Check {
        for (member, host) in cluster.hosts.iter().enumerate().filter(|(_, host)| !host.retired) {
            if let Err(reason) = check_recovery(cluster, member, host) {
                let what = format!(
                    "{} is idle, but would not survive a power loss: {reason}",
                    Name(member)
                );
                return Err(Violation::new(Invariant::MemberMustStart, what)
                    .about([Subject::Member(member)]));
            }
        }
        Ok(())
    }
}

fn check_recovery(cluster: &Cluster, member: usize, host: &Host) -> Result<(), String> {
    let Some(process) = host.process.as_ref().filter(|it| it.ops.is_empty()) else {
        return Ok(());
    };
    let Stage::Running(running) = &process.stage else { return Ok(()) };
    if host.corrupted || running.unsynced.is_some() || !running.writes.is_empty() {
        return Ok(());
    }
    let mut data = host.data.clone();
    let rng = cluster.keyed_rng("restart check").of(member as u64);
    data.log.lose_power(rng.named("log"));
    data.snapshots.lose_power(rng.named("snapshots"));
    let found = wal::recover(&data.log, cluster.layout()).map_err(|error| error.to_string())?;
    let Found::Log(recovered) = found else { return Err("its WAL is missing".to_owned()) };
    let last = recovered.entries.last().map_or(recovered.base, quorate_core::raft::Entry::id);
    let view = running.view;
    let now = (HardState { term: view.term, vote: view.vote }, view.base, view.last);
    if (recovered.hard, recovered.base, last) != now {
        let (hard, base) = (recovered.hard, recovered.base);
        return Err(format!(
            "its WAL has {hard} and entries {base} to {last}; expected {} and entries {} to {}",
            now.0, now.1, now.2
        ));
    }
    let files = SnapshotFiles::open(&data.snapshots)?;
    files.decide(recovered.base, Some(host.data.synced_position())).map(|_| ())
}
