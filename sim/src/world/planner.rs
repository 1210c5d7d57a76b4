//! Drives the core's startup planner, and checks its decisions against the injected faults.
//!
//! WAL operations take time, so a fault can come between any two. The other operations take effect
//! at once; startup plans (`crate::startup`) interrupt those too.

use std::collections::VecDeque;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::startup::{
    ErrorKind, Notice, Operation, Options, Planner, Refusal, RunningCluster, StartError, Started,
    Step,
};
use quorate_core::wal::Identity;

use super::boot::must_start;
use super::host::Stage;
use super::{CLUSTER, Name, World, id, initial_members};
use crate::counters::Counter;
use crate::data_directory::Reading;
use crate::history::History;
use crate::verdict::{Invariant, Violation};

/// A startup in progress.
#[derive(Debug)]
pub struct Startup {
    planner: Planner,
    pending: VecDeque<Operation>,
    /// Whether it waits for a peer that lists this member.
    pub is_searching: bool,
}

impl World {
    pub(super) fn new_startup(&self, member: usize) -> Startup {
        let initial = self.plan.settings.members as usize;
        let mut options = Options::new(self.layout(), self.release_of(member));
        options.joins_existing = member >= initial;
        options.names_peers = options.joins_existing || initial > 1;
        let token = self.fate("start").of(member as u64).of(self.hosts[member].boots).number();
        let planner = Planner::new(options, self.incarnation(member), token);
        Startup { planner, pending: VecDeque::new(), is_searching: false }
    }

    /// Runs a startup until it has to wait for the disk or for a peer.
    pub(super) fn continue_startup(&mut self, member: usize) -> Result<(), Violation> {
        let identity = Identity { cluster: CLUSTER, member: id(member) };
        let recent = History::recent(self.plan.settings.recent);
        loop {
            let host = &mut self.hosts[member];
            let Some(process) = &mut host.process else { return Ok(()) };
            let Stage::Starting(startup) = &mut process.stage else { return Ok(()) };
            if !process.ops.is_empty()
                && !matches!(startup.pending.front(), Some(Operation::Wal(_)))
            {
                self.go_on_with_log(member);
                return Ok(());
            }
            match startup.pending.pop_front() {
                Some(Operation::Wal(op)) => process.ops.push_back(op),
                Some(Operation::Report(notice)) => self.check_notice(member, &notice)?,
                Some(operation) => host.data.execute(operation, self.planted),
                None => {
                    let planted = (self.planted, id(member));
                    let mut dir = Reading { data: &host.data, planted, recent };
                    match startup.planner.step(&mut dir, |it: &Member| it.id == id(member).0) {
                        Ok(Step::Execute(operations)) => startup.pending = operations.into(),
                        Ok(Step::Bootstrap) => {
                            let members = initial_members(self.plan.settings.members as usize);
                            startup.planner.bootstrap(identity, members);
                        }
                        Ok(Step::FindCluster { .. }) if self.search(member, identity) => {}
                        Ok(Step::FindCluster { .. }) => return Ok(()),
                        Ok(Step::Start(started)) => return self.finish_startup(member, started),
                        Err(error) => return self.fail_startup(member, &error),
                    }
                }
            }
        }
    }

    /// Returns whether a peer lists the member. If none does, the search is repeated later.
    fn search(&mut self, member: usize, identity: Identity) -> bool {
        let cluster = self.cluster_as_reported(member);
        let Some(process) = &mut self.hosts[member].process else { return false };
        let Stage::Starting(startup) = &mut process.stage else { return false };
        startup.is_searching = cluster.is_none();
        let Some(cluster) = cluster else {
            self.schedule_join_tick(member);
            return false;
        };
        startup.planner.cluster_found(identity, cluster);
        true
    }

    /// The cluster according to the first reachable peer that lists the member.
    pub(super) fn cluster_as_reported(&self, member: usize) -> Option<RunningCluster> {
        let identity = Identity { cluster: CLUSTER, member: id(member) };
        (0..self.hosts.len())
            .filter(|peer| *peer != member && self.network.is_open(member, *peer))
            .filter_map(|peer| RunningCluster::of(CLUSTER, self.hosts[peer].store()?))
            .find(|cluster| cluster.identify(Some(identity), |_| false).is_some())
    }

    /// A repair would hide a bug, so each one needs a fault that explains it.
    fn check_notice(&mut self, member: usize, notice: &Notice) -> Result<(), Violation> {
        self.trace.event(self.now, format_args!("{} reports: {notice}", Name(member)));
        let host = &mut self.hosts[member];
        match notice {
            Notice::Bootstrapping | Notice::Joining(_) if host.founded => {
                return must_start(member, &"its log is gone");
            }
            Notice::RepairingWal(damage, _) if !host.rotten => return must_start(member, damage),
            Notice::RepairingWal(_, lost) => {
                host.mended = true;
                self.counters.count(Counter::RotFound);
                self.counters.count(Counter::LogsMended);
                self.counters.add(Counter::EntriesLost, u64::from(lost.is_some()));
            }
            Notice::RebuildingBackend(cause) | Notice::FetchingBackend(cause)
                if !host.store_lost =>
            {
                return must_start(member, cause);
            }
            Notice::TornTail(_) => self.counters.count(Counter::TornTails),
            Notice::ResumingSnapshot(_) => self.counters.count(Counter::SnapshotsResumed),
            _ => {}
        }
        Ok(())
    }

    fn fail_startup(&mut self, member: usize, error: &StartError) -> Result<(), Violation> {
        let host = &self.hosts[member];
        match error.kind {
            ErrorKind::StateLost if host.rotten => {
                self.counters.count(Counter::RotFound);
                self.refuse_to_start(member, error);
            }
            ErrorKind::Version(too_early) => self.replace_release(member, too_early),
            ErrorKind::Rejected(_, it) if it.reason == Refusal::Removed && host.dismissed => {
                self.end_removed(member);
            }
            _ => return must_start(member, error),
        }
        Ok(())
    }

    fn finish_startup(&mut self, member: usize, started: Box<Started>) -> Result<(), Violation> {
        if !self.hosts[member].data.log.is_durable() {
            let what = format!("{} starts from bytes that are not synced", Name(member));
            return Violation::of(Invariant::Durability, what);
        }
        self.check_repairs(member, &started.wal)?;
        self.begin_admission(member, started)
    }
}
