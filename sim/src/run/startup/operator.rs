//! Executes the steps of a plan. The operator keeps its own member list, and derives from its own
//! actions which directories are stale.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::Member as MemberInfo;
use quorate_core::api::wire::member_change::Change;
use quorate_core::quorum::majority;
use quorate_core::random::Random;
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::wal::Identity;

use super::backup::{self, Backup};
use super::cluster::{Check, Cluster};
use super::copies::{RunningCopies, join_beside_copy};
use super::lost_backend::LostBackend;
use super::machine::{Flags, Process, Role, listed};
use super::member::{BACKEND_LAG, Member};
use super::mistakes;
use super::plan::{Action, MACHINES, StartupPlan, Step};
use super::settling::{Pending, contains};
use super::stale::{StaleStart, check_stays_rejected};
use super::validation::Outline;
use crate::base::ids::id;
use crate::base::violation::{Invariant, Violation};
use crate::env::data_directory::DataDirectory;
use crate::run::Narrator;

/// Ticks after which members without a quorum know no leader.
const LEADER_LOSS: u64 = 100;

pub(super) struct Operator {
    cluster: Cluster,
    random: Random,
    /// The number of initial members.
    initial: usize,
    /// The expected members, by machine.
    members: BTreeMap<usize, MemberInfo>,
    /// Counts the restores and rebuilds.
    generation: u64,
    /// Whether the cluster has had several members since the last of those.
    has_had_peers: bool,
    last_id: u64,
    copies: BTreeMap<usize, DirectoryCopy>,
    /// The result of the last `backup` step.
    backup: Option<Backup>,
    /// A backup from just before the steps that may lose the only backend.
    recent_backup: Option<Backup>,
    /// The overlap of the current step.
    overlap: Option<u64>,
    pending: Pending,
    lost_backend: Option<LostBackend>,
}

struct DirectoryCopy {
    data: DataDirectory,
    generation: u64,
    identity: Identity,
    boot: u64,
    is_sole_voter: bool,
}

impl Operator {
    pub(crate) fn run(plan: &StartupPlan, reader: Option<Narrator>) -> Check {
        let mut operator = Self {
            cluster: Cluster::new(plan, reader),
            random: Random::new(plan.seed),
            initial: plan.members,
            members: BTreeMap::new(),
            generation: 0,
            has_had_peers: false,
            last_id: 0x100,
            copies: BTreeMap::new(),
            backup: None,
            recent_backup: None,
            overlap: None,
            pending: Pending::default(),
            lost_backend: None,
        };
        operator.rebuild()?;
        let mut outline = Outline::new(plan.members);
        for step in &plan.steps {
            operator.cluster.log(format_args!("step {step}"));
            if let Some(reason) = outline.skips(*step) {
                operator.skip(&reason)?;
                continue;
            }
            operator.prepare(*step, outline.is_settled());
            operator.execute(*step)?;
            outline.apply(*step);
        }
        Ok(())
    }

    fn prepare(&mut self, step: Step, is_settled: bool) {
        self.overlap = step.overlap;
        if is_settled || step.interruption.is_some() {
            self.cluster.machines.iter_mut().for_each(|it| it.interruption = step.interruption);
        }
        if is_settled && (step.overlap.is_some() || step.action.loses_backend()) {
            self.recent_backup = self.members.keys().next().map(|at| self.back_up(*at));
        }
    }

    fn execute(&mut self, step: Step) -> Check {
        let at = step.machine;
        match (step.action, self.members.get_mut(&at)) {
            (Action::Rebuild, _) => self.rebuild(),
            (Action::Restore, _) => {
                let backup = self.backup.clone().expect("without a backup, the step is skipped");
                self.restore(backup, &Flags::bootstrap(at + 1))
            }
            (Action::Outage, _) => {
                for at in self.machines_in_use() {
                    let machine = &mut self.cluster.machines[at];
                    machine.lose_power();
                    machine.start(machine.role);
                }
                self.settle(None)
            }
            (Action::Add, None) | (Action::AddLearner, _) => {
                self.add(at, step.action == Action::AddLearner)
            }
            (Action::Add, Some(member)) => {
                member.is_learner = false;
                let promote = Change::Promote(member.id);
                self.settle(Some(promote))
            }
            (Action::AddBesideCopy, _) => self.add_beside_copy(at),
            (Action::Remove | Action::Replace, _) => {
                self.remove(at, step.action == Action::Replace)
            }
            (Action::Restart, _) => self.restart(at),
            (Action::LoseBackend | Action::LoseAnyBackend, _) => {
                let peers = self.machines_in_use();
                self.lost_backend = Some(LostBackend::inject(&mut self.cluster, at, peers));
                self.settle(None)
            }
            (Action::Diverge, _) => self.diverge(at),
            (Action::MoveDir, _) => {
                let is_sole_voter = self.other_voters(at) == 0;
                mistakes::move_directory(&mut self.cluster, at, is_sole_voter)?;
                self.settle(None)
            }
            (Action::EmptyQuorum, _) => {
                let members = self.machines_in_use();
                mistakes::empty_quorum(&mut self.cluster, &members)?;
                self.settle(None)
            }
            (Action::ForceOutdated, _) if step.partitioned => {
                mistakes::force_in_partition(&mut self.cluster, at)?;
                self.remove(at, true)
            }
            (Action::ForceOutdated, _) => {
                let downtime = self.random.below(2) * LEADER_LOSS;
                mistakes::force_beside_quorum(&mut self.cluster, at, downtime)?;
                self.settle(None)
            }
            (Action::ForceAll, _) => {
                let members = self.machines_in_use();
                let voters = Vec::from_iter(self.voters().map(|(at, _)| *at));
                mistakes::force_all(&mut self.cluster, &members, &voters, &mut self.random)?;
                self.settle(None)
            }
            (Action::LateFlags, _) => self.late_flags(at),
            (Action::Force, _) => self.force(at, step.partitioned),
            (Action::Copy, _) => {
                self.copies.insert(at, self.copy(at));
                Ok(())
            }
            (Action::Backup, _) => {
                self.backup = Some(self.back_up(at));
                Ok(())
            }
            (Action::EmptyDisk, _) => {
                self.empty_disk(step, self.cluster.machines[at].flags.clone())
            }
            (Action::OldFlags, _) => self.empty_disk(step, Flags::bootstrap(self.initial)),
            (Action::OldDisk, _) => self.old_disk(step),
            (Action::WrongDisk, _) => self.wrong_disk(at),
            (Action::PowerCut, _) => {
                self.cluster.power_cut(at);
                self.settle(None)
            }
            (Action::RunCopy | Action::RunForcedCopy, _) => {
                self.run_copies(step, vec![(at, self.copy(at).data)])
            }
            (Action::RunCopies, _) => {
                let all = self.members.keys().map(|at| (*at, self.copy(*at).data));
                self.run_copies(step, all.collect())
            }
            (Action::RunOldCopy, _) => {
                let own = (self.generation, self.member(at).identity);
                let copy = self.copies.get(&at).filter(|it| (it.generation, it.identity) == own);
                let Some(copy) = copy else { return self.skip("the copy has other IDs") };
                self.run_copies(step, vec![(at, copy.data.clone())])
            }
            (Action::RunEmpty, _) => self.run_copies(step, vec![(at, DataDirectory::default())]),
        }
    }

    fn rebuild(&mut self) -> Check {
        self.cluster.machines.iter_mut().for_each(|machine| machine.process = Process::Down);
        self.cluster.acknowledged.clear();
        self.new_cluster(&Flags::bootstrap(self.initial), |_| DataDirectory::default())
    }

    fn restore(&mut self, Backup { file, keys }: Backup, flags: &Flags) -> Check {
        self.cluster.acknowledged = keys;
        let cluster = ClusterId(self.generation << MACHINES);
        self.new_cluster(flags, |at| {
            backup::restore(file.clone(), Identity { cluster, member: id(at) }, flags.members())
        })
    }

    /// The remedy for data that no quorum can replace: stop all members, restore a recent backup on
    /// one, and add the others with empty directories.
    fn restore_and_regrow(&mut self, reason: &str) -> Check {
        let first = *self.voters().next().expect("the last voter is never removed").0;
        let n = first + 1;
        self.cluster.log(format_args!("{reason}; restoring a backup on n{n}"));
        self.cluster.machines.iter_mut().for_each(|machine| machine.process = Process::Down);
        let mut others = mem::take(&mut self.members).into_iter().filter(|(at, _)| *at != first);
        let backup = self.recent_backup.take().expect("a backup precedes the loss");
        self.restore(backup, &Flags::alone(first))?;
        others.try_for_each(|(at, member)| self.add(at, member.is_learner))
    }

    /// Old members on the other machines keep running until the new cluster serves.
    fn new_cluster(&mut self, flags: &Flags, data: impl Fn(usize) -> DataDirectory) -> Check {
        self.generation += 1;
        self.has_had_peers = flags.initial.len() > 1;
        self.members = flags.initial.iter().copied().zip(flags.members()).collect();
        self.cluster.machines.iter_mut().for_each(|machine| machine.role = Role::Outsider);
        for at in &flags.initial {
            let machine = &mut self.cluster.machines[*at];
            (machine.data, machine.flags) = (data(*at), flags.clone());
            machine.start(Role::Member);
        }
        self.settle(None)?;
        let outsiders = self.cluster.machines.iter_mut().filter(|it| it.role == Role::Outsider);
        outsiders.for_each(|machine| machine.process = Process::Down);
        Ok(())
    }

    fn add(&mut self, at: usize, is_learner: bool) -> Check {
        self.announce(at, is_learner);
        self.cluster.machines[at].start(Role::Member);
        self.settle(None)
    }

    /// Runs `member add`, and gives the machine the flags that it prints.
    fn announce(&mut self, at: usize, is_learner: bool) {
        self.has_had_peers = true;
        self.last_id += 1;
        let member = MemberInfo { is_learner, ..listed(at, NodeId(self.last_id)) };
        self.members.insert(at, member.clone());
        let flags = Flags { initial: self.machines_in_use(), existing: true, ..Flags::default() };
        let machine = &mut self.cluster.machines[at];
        (machine.data, machine.flags) = (DataDirectory::default(), flags);
        machine.added_as = Some(NodeId(member.id));
        self.pending.changes.push(Change::Add(member));
    }

    /// If the joiner has recorded the copy, it rejects the original when that restarts.
    fn add_beside_copy(&mut self, at: usize) -> Check {
        let machines = self.machines_in_use();
        let original = machines[self.random.below(machines.len() as u64) as usize];
        self.announce(at, false);
        // The copy dials the joiner only if its directory lists it.
        self.pending.advance(&mut self.cluster, &self.members, BACKEND_LAG)?;
        join_beside_copy(&mut self.cluster, at, original)?;
        self.cluster.machines[original].start(Role::Member);
        self.settle(None)
    }

    fn remove(&mut self, at: usize, add_again: bool) -> Check {
        self.cluster.machines[at].role = Role::Outsider;
        self.pending.leaving = Some(at);
        let id = self.members.remove(&at).expect("without a member, the step is skipped").id;
        // A learner that never started cannot be promoted, and its removal must not wait for that.
        self.pending.changes.retain(|change| *change != Change::Promote(id));
        self.settle(Some(Change::Remove(id)))?;
        if add_again { self.add(at, false) } else { Ok(()) }
    }

    fn restart_removed(&mut self, at: usize) -> Check {
        self.cluster.machines[at].start(Role::Stale);
        self.cluster.pass(20)?;
        if self.cluster.machines[at].member().is_some() {
            let what = format!(
                "a removed member must exit: n{} still runs 0.2 s after a restart; expected its \
                 peers to reject it",
                at + 1
            );
            return Violation::of(Invariant::Membership, what);
        }
        check_stays_rejected(&mut self.cluster, at)?;
        self.cluster.machines[at].kill();
        Ok(())
    }

    fn restart(&mut self, at: usize) -> Check {
        self.cluster.machines[at].flags.force = false;
        self.cluster.machines[at].start(Role::Member);
        self.settle(None)
    }

    /// Forces a new cluster after the others have lost their quorum. Some of them still run. If
    /// `lagging`, the member first misses the addition of a voter.
    fn force(&mut self, at: usize, lagging: bool) -> Check {
        if self.cluster.machines[at].flags.force {
            self.restart(at)?;
        }
        let spare = (0..MACHINES).find(|it| !self.members.contains_key(it));
        if let Some(spare) = spare.filter(|_| lagging && self.other_voters(at) > 1) {
            self.cluster.machines[at].partitioned = true;
            self.add(spare, false)?;
            self.cluster.pass(BACKEND_LAG)?;
        }
        self.cluster.acknowledged = self.applied_at(at);
        self.cluster.machines[at].kill();
        self.cluster.machines[at].partitioned = false;
        let mut may_survive = majority(self.voters().count()) - 1;
        let voters: Vec<usize> = self.voters().map(|(machine, _)| *machine).collect();
        let others: Vec<usize> =
            self.members.extract_if(.., |it, _| *it != at).map(|it| it.0).collect();
        self.members.values_mut().for_each(|member| member.is_learner = false);
        for other in &others {
            self.cluster.machines[*other].role = Role::Outsider;
            let is_voter = voters.contains(other);
            if self.random.below(2) == 0 || (is_voter && may_survive == 0) {
                self.cluster.machines[*other].kill();
            } else if is_voter {
                may_survive -= 1;
            }
        }
        self.cluster.machines[at].flags.force = true;
        // If a survivor has a leader or a later log, the operator insists.
        self.cluster.machines[at].flags.skips_peer_check = true;
        self.cluster.pass(LEADER_LOSS)?;
        self.cluster.machines[at].start(Role::Member);
        self.settle(None)?;
        others.into_iter().try_for_each(|other| self.restart_removed(other))
    }

    /// In the end the member is a voter, whichever remedy applies.
    fn diverge(&mut self, at: usize) -> Check {
        let (backup, others_have_quorum) = (self.back_up(at), self.others_have_quorum(at));
        mistakes::diverge(&mut self.cluster, at, others_have_quorum)?;
        if others_have_quorum {
            return self.remove(at, true);
        }
        self.recent_backup = Some(backup);
        self.restore_and_regrow("no hash has a quorum")
    }

    fn late_flags(&mut self, at: usize) -> Check {
        let members = self.machines_in_use();
        if self.member(members[0]).identity.cluster == Flags::alone(at).identity(at).cluster {
            return self.skip("the cluster began on that machine");
        }
        let shrunk = (members.len() == 1 && self.has_had_peers).then_some(members[0]);
        mistakes::list_peers_late(&mut self.cluster, at, &members, shrunk)?;
        self.settle(None)
    }

    fn copy(&self, at: usize) -> DirectoryCopy {
        let Member { identity, boot, .. } = *self.member(at);
        let (data, generation) = (self.cluster.machines[at].data.clone(), self.generation);
        DirectoryCopy {
            data,
            generation,
            identity,
            boot,
            is_sole_voter: self.other_voters(at) == 0,
        }
    }

    /// Whatever the peers have recorded about a copy shows when its original restarts.
    fn run_copies(&mut self, step: Step, directories: Vec<(usize, DataDirectory)>) -> Check {
        let originals: Vec<usize> = directories.iter().map(|(at, _)| *at).collect();
        let copies = RunningCopies {
            directories,
            others: self.members.keys().copied().filter(|at| !originals.contains(at)).collect(),
            force: step.action == Action::RunForcedCopy,
            redirected: step.partitioned.then_some(step.machine),
        };
        copies.run(&mut self.cluster, &mut self.random)?;
        originals.iter().for_each(|at| self.cluster.machines[*at].start(Role::Member));
        self.settle(None)
    }

    fn empty_disk(&mut self, Step { machine: at, partitioned, .. }: Step, flags: Flags) -> Check {
        let (current, new) = (self.member(at).identity, flags.identity(at));
        let is_related =
            new.cluster == current.cluster || (new.member == current.member && !partitioned);
        let is_detectable =
            flags.initial != [at] || new == current || (is_related && self.other_voters(at) > 0);
        self.start_stale(
            at,
            StaleStart { data: DataDirectory::default(), flags, partitioned, is_detectable },
        )
    }

    fn old_disk(&mut self, Step { machine: at, partitioned, .. }: Step) -> Check {
        let (copy, member) = (&self.copies[&at], self.member(at));
        let has_voters = self.other_voters(at) > 0;
        let is_detectable = copy.generation == self.generation;
        // The cases that are skipped are documented limitations.
        let applies = if !is_detectable {
            self.voters().count() > 1
        } else if copy.identity != member.identity {
            has_voters
        } else {
            let misleads_learner = partitioned && self.members.values().any(|it| it.is_learner);
            copy.boot != member.boot || (copy.is_sole_voter && has_voters && !misleads_learner)
        };
        let (data, flags) = (copy.data.clone(), self.flags_without_force(at));
        let stale = StaleStart { data, flags, partitioned, is_detectable };
        if applies {
            self.start_stale(at, stale)
        } else {
            self.skip("no peer has evidence against the copy")
        }
    }

    fn wrong_disk(&mut self, at: usize) -> Check {
        let other = *self.members.keys().find(|it| **it != at).expect("it has a peer");
        let (data, flags) = (self.copy(other).data, self.flags_without_force(at));
        self.start_stale(at, StaleStart { data, flags, partitioned: false, is_detectable: true })
    }

    fn start_stale(&mut self, at: usize, stale: StaleStart) -> Check {
        // After the longer downtimes, the peers have backed off as far as they ever do.
        let (current, downtime) = (self.member(at).identity, self.random.below(15).pow(2));
        stale.run(&mut self.cluster, at, current, downtime)?;
        self.settle(None)
    }

    /// Requests `change`, and waits for the effects of all steps so far. If the next step overlaps
    /// this one, waits only until that step begins.
    fn settle(&mut self, change: Option<Change>) -> Check {
        self.pending.changes.extend(change);
        if let Some(ticks) = self.overlap.take() {
            return self.pending.advance(&mut self.cluster, &self.members, ticks);
        }
        let pending = mem::take(&mut self.pending);
        let settled = pending.settle(&mut self.cluster, &self.members);
        if let Some(lost) = self.lost_backend.take() {
            let is_stuck = settled.as_ref().is_err_and(|it| it.invariant == Invariant::Liveness);
            if is_stuck && !lost.has_source(&self.cluster) {
                lost.check_unchanged(&self.cluster)?;
                return self.restore_and_regrow("no peer can replace the backend");
            }
            lost.reset_flags(&mut self.cluster);
        }
        settled?;
        pending.leaving.map_or(Ok(()), |at| self.restart_removed(at))
    }

    fn skip(&mut self, reason: &str) -> Check {
        self.cluster.log(format_args!("the step is skipped: {reason}"));
        Ok(())
    }

    fn back_up(&self, at: usize) -> Backup {
        Backup { file: backup::save(&self.member(at).store), keys: self.applied_at(at) }
    }

    fn member(&self, at: usize) -> &Member {
        self.cluster.machines[at].member().expect("all members run between two steps")
    }

    fn machines_in_use(&self) -> Vec<usize> {
        self.members.keys().copied().chain(self.pending.leaving).collect()
    }

    fn flags_without_force(&self, at: usize) -> Flags {
        Flags { force: false, ..self.cluster.machines[at].flags.clone() }
    }

    /// The acknowledged keys that a member has applied.
    fn applied_at(&self, at: usize) -> Vec<Bytes> {
        let store = &self.member(at).store;
        self.cluster.acknowledged.iter().filter(|key| contains(store, key)).cloned().collect()
    }

    fn voters(&self) -> impl Iterator<Item = (&usize, &MemberInfo)> {
        self.members.iter().filter(|(_, member)| !member.is_learner)
    }

    fn others_have_quorum(&self, at: usize) -> bool {
        self.other_voters(at) >= majority(self.voters().count())
    }

    fn other_voters(&self, at: usize) -> usize {
        self.voters().filter(|(machine, _)| **machine != at).count()
    }
}
