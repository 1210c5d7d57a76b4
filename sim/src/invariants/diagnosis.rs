//! Compares the diagnosis with the true cause (`diagnosis-check`).
//!
//! It is made from each member's view alone, and from all views together.
//!
//! - A calm cluster has no problems, and tolerates the failure of any minority.
//! - No diagnosis ever blames a healthy member or link.
//! - Within ten election timeouts of the fault's first effect, every diagnosis that includes a healthy
//!   member's view names the fault, and the tolerance that remains.
//! - A member hides its leader from clients once its disk has hung for 10 s, and only until it works.

use std::collections::BTreeSet;
use std::slice;

use quorate_core::diagnosis::{Diagnosis, Kind, Subject, Writes, diagnose};
use quorate_core::types::NodeId;
use quorate_core::wal::Write;

use crate::base::counters::Counter;
use crate::base::ids::{id, index_of};
use crate::base::time::{Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, Name, observations};
use crate::plan::Actor;
use crate::plan::lasting_fault::LastingFault;

const ELECTION_TIMEOUTS: u64 = 10;
const HANG_TIMEOUT: Micros = 10 * SECOND;

#[derive(Debug, Default)]
pub(crate) struct Diagnoses {
    /// `None` until the cluster has formed.
    next_check: Option<Micros>,
    /// When a member with a faulty disk first wrote an entry.
    first_write: Option<Micros>,
    /// The members whose view has named the fault. `None` stands for all views together.
    named_by: BTreeSet<Option<usize>>,
}

fn applies(cluster: &Cluster) -> bool {
    // The playground's download does without the diagnosis.
    !cfg!(target_family = "wasm")
        && cluster.plan.settings.diagnosis_check
        && cluster.timeline.phase == Phase::Safety
}

fn active_fault(cluster: &Cluster) -> Option<LastingFault> {
    LastingFault::of(&cluster.plan).filter(|fault| cluster.now >= fault.start)
}

impl Checker for Diagnoses {
    fn on_write(&mut self, cluster: &Cluster, member: usize, _: &Turn, write: &Write) -> Check {
        if applies(cluster)
            && !write.entries.is_empty()
            && active_fault(cluster).is_some_and(|fault| fault.members == [member])
        {
            self.first_write.get_or_insert(cluster.now);
        }
        Ok(())
    }

    fn on_turn_end(&mut self, cluster: &Cluster, _: usize, turn: &Turn, _: bool) -> Check {
        if !applies(cluster) {
            return Ok(());
        }
        let election = cluster.plan.settings.election_timeout;
        if turn.committed() {
            self.next_check.get_or_insert(cluster.now + 3 * election);
        }
        if self.next_check.is_none_or(|at| cluster.now < at) {
            return Ok(());
        }
        self.next_check = Some(cluster.now + election / 8);
        let fault = active_fault(cluster);
        let serving =
            (0..cluster.hosts.len()).filter(|it| !cluster.hosts[*it].is_stalled(Actor::Router));
        let views = Vec::from_iter(serving.filter_map(|it| observations::view(cluster, it)));
        let single =
            views.iter().map(|it| (Some(index_of(NodeId(it.member_id))), slice::from_ref(it)));
        for (source, views) in single.chain([(None, &views[..])]) {
            let diagnosis = diagnose(views);
            if let Err(what) = self.check(cluster, fault.as_ref(), source, &diagnosis) {
                let source = source.map_or("all members".to_owned(), |it| Name(it).to_string());
                let problems = Vec::from_iter(diagnosis.problems.iter().map(|it| &it.text));
                let what = format!(
                    "the diagnosis from {source} {what}: {} {problems:?}",
                    diagnosis.summary
                );
                return Violation::of(Invariant::Diagnosis, what);
            }
        }
        (0..cluster.hosts.len()).try_for_each(|it| self.check_hang(cluster, fault.as_ref(), it))
    }

    fn on_settled(&mut self, cluster: &Cluster) -> Check {
        let mut members =
            (0..cluster.hosts.len()).filter(|_| cluster.plan.settings.diagnosis_check);
        members.try_for_each(|it| self.check_hang(cluster, None, it))
    }
}

impl Diagnoses {
    fn check(
        &mut self,
        cluster: &Cluster,
        fault: Option<&LastingFault>,
        source: Option<usize>,
        diagnosis: &Diagnosis,
    ) -> Result<(), &'static str> {
        let Diagnosis { writes, problems, .. } = diagnosis;
        let tolerates = |tolerance| *writes == Writes::Available { tolerance };
        let minority = (cluster.hosts.len() - 1) / 2;
        let Some(fault) = fault else {
            let is_healthy = problems.is_empty() && tolerates(minority);
            return is_healthy.then_some(()).ok_or("finds fault with a calm cluster");
        };
        let faulty = BTreeSet::from_iter(fault.members.iter().copied().map(id));
        let is_fair = |subject: &Subject| match subject {
            Subject::Cluster => true,
            Subject::Member(member) => faulty == [*member].into(),
            Subject::Links(a, others) => others.iter().all(|b| faulty.is_subset(&[*a, *b].into())),
        };
        if !problems.iter().all(|problem| is_fair(&problem.subject)) {
            return Err("blames a healthy member or link");
        } else if *writes == Writes::Unknown
            && diagnosis.unable.iter().any(|it| !faulty.contains(it))
        {
            return Err("says that a healthy member cannot serve");
        } else if source.is_some_and(|source| fault.members == [source]) {
            return Ok(());
        }
        let mut truthful = problems.iter().filter(|problem| fault.kinds.contains(&problem.kind));
        let is_named = truthful.any(|it| BTreeSet::from_iter(it.subject.members()) == faulty);
        let has_tolerance = match fault.kinds[0] {
            Kind::SlowDisk => tolerates(minority) || tolerates(minority - 1),
            Kind::SlowLink => tolerates(minority),
            // A quorum of three or more includes a member that reaches both ends.
            Kind::Partition if cluster.hosts.len() > 3 => tolerates(minority),
            _ => tolerates(minority - 1),
        };
        if is_named && has_tolerance && self.named_by.insert(source) && source.is_none() {
            cluster.out.tally(Counter::FaultsDiagnosed, 1);
        }
        let effect = if fault.kinds.contains(&Kind::HungDisk) {
            self.first_write
        } else {
            Some(fault.start)
        };
        let allowed = ELECTION_TIMEOUTS * cluster.plan.settings.election_timeout;
        // A disk is slow only while it is in use. Any other fault must stay named.
        let is_right =
            self.named_by.contains(&source) && (is_named || fault.kinds[0] == Kind::SlowDisk);
        let is_due = effect.is_some_and(|at| cluster.now > at + allowed);
        (is_right || !is_due)
            .then_some(())
            .ok_or("lacks the fault or the tolerance after ten election timeouts")
    }

    fn check_hang(&self, cluster: &Cluster, fault: Option<&LastingFault>, member: usize) -> Check {
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        let election = cluster.plan.settings.election_timeout;
        let fault = fault.filter(|it| it.members == [member] && it.kinds.contains(&Kind::HungDisk));
        let may_hide = fault.is_some_and(|it| cluster.now + election >= it.start + HANG_TIMEOUT);
        let must_hide = fault.is_some_and(|it| it.kinds == [Kind::HungDisk])
            && self.first_write.is_some_and(|at| cluster.now > at + HANG_TIMEOUT + election);
        let what = if running.disks.is_hung && !may_hide {
            "rejects clients that require a leader, although its disk has not hung for 10 s"
        } else if must_hide && running.hub.leader.1 {
            "keeps its watchers waiting, although its disk has hung for 10 s"
        } else {
            return Ok(());
        };
        Violation::of(Invariant::Isolation, format!("{} {what}", Name(member)))
    }
}
