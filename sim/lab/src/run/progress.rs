//! Decides whether nodes that are connected without loss have made the progress that they must.

use super::cluster::Cluster;
use super::host::{self, Host};
use crate::checks::{Check, Property, Stuck, Violation};
use crate::protocol::{LOG_LIMIT, Millis, NodeId, names};
use crate::stage::Stage;

pub(crate) const PROGRESS_TIMEOUT: Millis = 10_000;
/// The time between the new requests that the checks of progress send.
pub(crate) const PROBE_INTERVAL: Millis = 50;

/// What some nodes must achieve, beside having a leader whose term they agree on.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Goal {
    /// A new request succeeds, and so do those that are being retried.
    Serve,
    /// Without any request, each node applies what the leader knows to be committed.
    CatchUpQuietly,
    /// They serve, and each node applies this many entries and compacts its log.
    CatchUp(u64),
}

pub(crate) struct Progress<'a> {
    pub cluster: &'a Cluster<'a>,
    pub nodes: &'a [NodeId],
    pub since: Millis,
}

impl Progress<'_> {
    /// The error is what the run fails with if the goal is still not reached at the timeout.
    pub(crate) fn check(&self, goal: Goal) -> Check {
        let leader = self.check_leader()?;
        match goal {
            _ if self.cluster.plan.stage == Stage::Elections => Ok(()),
            Goal::Serve => self.check_requests(),
            Goal::CatchUpQuietly => {
                let entries = "that the leader has committed, and there are no new requests";
                self.check_applied(leader.report.commit, entries)
            }
            Goal::CatchUp(commit) => {
                self.check_requests()?;
                self.check_applied(commit, "that were committed before")?;
                self.check_compacted()
            }
        }
    }

    fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.cluster.hosts.iter().filter(|host| self.nodes.contains(&host.id))
    }

    /// A node whose addition has not succeeded yet may lead, but need not hear from the leader.
    fn members(&self) -> impl Iterator<Item = &Host> {
        self.hosts().filter(|host| self.cluster.clients.joining() != Some(host.id))
    }

    fn check_leader(&self) -> Result<&Host, Violation> {
        let Some(leader) = host::latest_leader(self.hosts()) else {
            let idle =
                Vec::from_iter(self.hosts().filter(|it| it.timers.is_empty()).map(|it| it.id));
            let mut what = "there is no leader".to_owned();
            if !idle.is_empty() {
                what += &format!(", and no timer is pending at {}", names(&idle));
            }
            return Err(self.stuck(Property::Progress, None, &what));
        };
        let leader = &self.cluster.hosts[usize::from(leader) - 1];
        let term = leader.report.term;
        let Some(Host { id, report, .. }) = self.members().find(|it| it.report.term != term) else {
            return Ok(leader);
        };
        let what =
            format!("n{id} is in term {}, while n{} leads term {term}", report.term, leader.id);
        Err(self.stuck(Property::Progress, Some(*id), &what))
    }

    fn check_requests(&self) -> Check {
        let clients = &self.cluster.clients;
        if clients.last_success < Some(self.since) {
            let rate = 1000 / PROBE_INTERVAL;
            let what = format!("none of the new requests, {rate} per second, has succeeded");
            return Err(self.stuck(Property::Progress, None, &what));
        }
        let Some(request) = clients.unfinished() else { return Ok(()) };
        let what =
            format!("request {request} has not succeeded, although its client keeps retrying");
        Err(self.stuck(Property::Progress, None, &what))
    }

    #[track_caller]
    fn check_applied(&self, commit: u64, entries: &str) -> Check {
        let logs = &self.cluster.checkers.logs;
        let Some(Host { id, .. }) = self.members().find(|host| logs.applied(host.id) < commit)
        else {
            return Ok(());
        };
        let what = format!(
            "n{id} has applied only {} of the {commit} entries {entries}",
            logs.applied(*id)
        );
        let stuck = Stuck { since: self.since.max(logs.applied_at(*id)), nodes: vec![*id] };
        Err(Violation { stuck: Some(stuck), ..self.stuck(Property::Progress, None, &what) })
    }

    fn check_compacted(&self) -> Check {
        let Cluster { plan, checkers, .. } = self.cluster;
        for Host { id, report, .. } in self.hosts().filter(|_| plan.stage >= Stage::Snapshots) {
            let retained = checkers.logs.applied(*id).saturating_sub(report.snapshot.index);
            if retained > LOG_LIMIT {
                let what = format!(
                    "n{id} keeps {retained} applied entries in its log; the limit is {LOG_LIMIT}"
                );
                return Err(Violation {
                    stuck: None,
                    ..self.stuck(Property::BoundedStorage, None, &what)
                });
            }
        }
        Ok(())
    }

    #[track_caller]
    fn stuck(&self, property: Property, node: Option<NodeId>, missing: &str) -> Violation {
        let (nodes, seconds) = (names(self.nodes), PROGRESS_TIMEOUT / 1000);
        let what =
            format!("{nodes} have been connected without loss for {seconds} s, but {missing}");
        let nodes = node.map_or_else(|| self.nodes.to_vec(), |node| vec![node]);
        let stuck = Stuck { since: self.since, nodes };
        Violation { stuck: Some(stuck), ..property.violation(what) }
    }
}
