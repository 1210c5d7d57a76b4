//! Carries out the steps of a plan. The operator keeps its own member list, and derives from its
//! own actions which directories are stale.

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::{Member as Listed, RangeRequest};
use quorate_core::api::wire::member_change::Change;
use quorate_core::api::wire::{MemberChange, command};
use quorate_core::quorum::Configuration;
use quorate_core::random::Random;
use quorate_core::store::{Step as RangeStep, Store};
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::wal::Identity;

use super::backup;
use super::cluster::{Check, Cluster};
use super::copies::RunningCopies;
use super::machine::{Flags, Process, Role, listed};
use super::member::{BACKEND_LAG, Member};
use super::plan::{Action, MACHINES, StartupPlan, Step};
use super::stale::{StaleStart, check_stays_rejected};
use crate::base::ids::id;
use crate::base::trace::Reader;
use crate::base::violation::{Invariant, Violation};
use crate::env::data_directory::DataDirectory;

/// Ticks between two checks of whether the cluster has settled, and how many checks it may take.
const POLL: (u64, u64) = (5, 200);

pub(super) struct Operator {
    cluster: Cluster,
    random: Random,
    /// The number of initial members.
    initial: usize,
    /// The expected members, by machine.
    members: BTreeMap<usize, Listed>,
    /// Counts the restores and rebuilds.
    generation: u64,
    last_id: u64,
    copies: BTreeMap<usize, DirectoryCopy>,
    /// The last backup, and the acknowledged keys in it.
    backup: Option<(Bytes, Vec<Bytes>)>,
}

struct DirectoryCopy {
    data: DataDirectory,
    generation: u64,
    identity: Identity,
    boot: u64,
    is_sole_voter: bool,
}

impl Operator {
    pub fn run(plan: &StartupPlan, reader: Option<Reader>) -> Check {
        let mut operator = Self {
            cluster: Cluster::new(plan, reader),
            random: Random::new(plan.seed),
            initial: plan.members,
            members: BTreeMap::new(),
            generation: 0,
            last_id: 0x100,
            copies: BTreeMap::new(),
            backup: None,
        };
        operator.rebuild()?;
        for step in &plan.steps {
            operator.cluster.log(format_args!("step {step}"));
            operator.cluster.machines.iter_mut().for_each(|it| it.interruption = step.interruption);
            operator.take(*step)?;
        }
        Ok(())
    }

    fn take(&mut self, step: Step) -> Check {
        let at = step.machine;
        match (step.action, self.members.get_mut(&at)) {
            (Action::Rebuild, _) => self.rebuild(),
            (Action::Restore, _) => self.restore(at + 1),
            (Action::Outage, _) => {
                for at in self.members.keys() {
                    self.cluster.machines[*at].lose_power();
                    self.cluster.machines[*at].start(Role::Member);
                }
                self.settle(None)
            }
            (Action::Add | Action::AddLearner, None) => {
                self.add(at, step.action == Action::AddLearner)
            }
            (Action::Add, Some(member)) if member.is_learner => {
                member.is_learner = false;
                let promote = Change::Promote(member.id);
                self.settle(Some(&promote))
            }
            (_, None) | (Action::Add | Action::AddLearner, _) => Ok(()),
            (Action::Remove | Action::Replace, _) => {
                self.remove(at, step.action == Action::Replace)
            }
            (Action::Restart, _) => self.restart(at),
            (Action::LoseBackend, _) => self.lose_backend(at),
            (Action::Force, _) => self.force(at, step.partitioned),
            (Action::Copy, _) => {
                self.copies.insert(at, self.copy(at));
                Ok(())
            }
            (Action::Backup, _) => {
                self.backup = Some((backup::save(&self.member(at).store), self.applied_at(at)));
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
                let Some(copy) = copy else { return Ok(()) };
                self.run_copies(step, vec![(at, copy.data.clone())])
            }
            (Action::RunEmpty, _) => self.run_copies(step, vec![(at, DataDirectory::default())]),
        }
    }

    fn rebuild(&mut self) -> Check {
        self.cluster.machines.iter_mut().for_each(|machine| machine.process = Process::Down);
        self.cluster.acknowledged.clear();
        self.new_cluster(self.initial, |_, _| DataDirectory::default())
    }

    /// Old members on the other machines keep running until the new cluster serves.
    fn restore(&mut self, count: usize) -> Check {
        let Some((file, keys)) = self.backup.clone() else { return Ok(()) };
        self.cluster.acknowledged = keys;
        let cluster = ClusterId(self.generation << MACHINES);
        self.new_cluster(count, |at, members| {
            backup::restore(file.clone(), Identity { cluster, member: id(at) }, members)
        })
    }

    fn new_cluster(
        &mut self,
        count: usize,
        data: impl Fn(usize, Vec<Listed>) -> DataDirectory,
    ) -> Check {
        let flags = Flags::bootstrap(count);
        self.generation += 1;
        self.members = flags.members().into_iter().enumerate().collect();
        self.cluster.machines[count..].iter_mut().for_each(|machine| machine.role = Role::Outsider);
        for machine in &mut self.cluster.machines[..count] {
            (machine.data, machine.flags) = (data(machine.index, flags.members()), flags.clone());
            machine.start(Role::Member);
        }
        self.settle(None)?;
        self.cluster.machines[count..]
            .iter_mut()
            .for_each(|machine| machine.process = Process::Down);
        Ok(())
    }

    fn add(&mut self, at: usize, is_learner: bool) -> Check {
        self.last_id += 1;
        let member = Listed { is_learner, ..listed(at, NodeId(self.last_id)) };
        self.members.insert(at, member.clone());
        let machine = &mut self.cluster.machines[at];
        machine.data = DataDirectory::default();
        machine.flags =
            Flags { initial: self.members.keys().copied().collect(), existing: true, force: false };
        machine.start(Role::Member);
        self.settle(Some(&Change::Add(member)))
    }

    fn remove(&mut self, at: usize, add_again: bool) -> Check {
        if self.other_voters(at) == 0 {
            return Ok(());
        }
        self.cluster.machines[at].role = Role::Outsider;
        let remove = self.members.remove(&at).map(|member| Change::Remove(member.id));
        self.settle(remove.as_ref())?;
        self.bring_back_removed(at)?;
        if add_again { self.add(at, false) } else { Ok(()) }
    }

    fn bring_back_removed(&mut self, at: usize) -> Check {
        self.cluster.machines[at].start(Role::Stale);
        self.cluster.pass(20)?;
        if self.cluster.machines[at].member().is_some() {
            let what = format!("n{} was removed but does not exit", at + 1);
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

    /// For this start, `--initial-cluster` names the current members, as the manual advises.
    fn lose_backend(&mut self, at: usize) -> Check {
        if self.other_voters(at) == 0 {
            return Ok(());
        }
        let machine = &mut self.cluster.machines[at];
        machine.data.store = Default::default();
        let initial =
            mem::replace(&mut machine.flags.initial, self.members.keys().copied().collect());
        machine.start(Role::Member);
        self.settle(None)?;
        self.cluster.machines[at].flags.initial = initial;
        Ok(())
    }

    /// If `lagging`, the member first misses the addition of a voter.
    fn force(&mut self, at: usize, lagging: bool) -> Check {
        if self.cluster.machines[at].flags.force {
            self.restart(at)?;
        }
        let spare = (0..MACHINES).find(|it| !self.members.contains_key(it));
        if let Some(spare) = spare.filter(|_| lagging && self.other_voters(at) > 1) {
            self.cluster.machines[at].partitioned = true;
            self.add(spare, false)?;
            self.cluster.pass(BACKEND_LAG)?;
            self.cluster.machines[at].partitioned = false;
        }
        self.cluster.acknowledged = self.applied_at(at);
        let others: Vec<usize> =
            self.members.extract_if(.., |it, _| *it != at).map(|it| it.0).collect();
        self.members.values_mut().for_each(|member| member.is_learner = false);
        for other in &others {
            self.cluster.machines[*other].role = Role::Outsider;
            if self.random.below(2) == 0 {
                self.cluster.machines[*other].kill();
            }
        }
        self.cluster.machines[at].flags.force = true;
        self.cluster.machines[at].start(Role::Member);
        self.settle(None)?;
        others.into_iter().try_for_each(|other| self.bring_back_removed(other))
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
        if !flags.initial.contains(&at) {
            return Ok(());
        }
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
        let (Some(copy), member) = (self.copies.get(&at), self.member(at)) else { return Ok(()) };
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
        if applies { self.start_stale(at, stale) } else { Ok(()) }
    }

    fn wrong_disk(&mut self, at: usize) -> Check {
        let Some(other) = self.members.keys().copied().find(|it| *it != at) else { return Ok(()) };
        let (data, flags) = (self.copy(other).data, self.flags_without_force(at));
        self.start_stale(at, StaleStart { data, flags, partitioned: false, is_detectable: true })
    }

    fn start_stale(&mut self, at: usize, stale: StaleStart) -> Check {
        if self.members.len() == 1 {
            return Ok(());
        }
        // After the longer downtimes, the peers have backed off as far as they ever do.
        let (current, downtime) = (self.member(at).identity, self.random.below(15).pow(2));
        stale.run(&mut self.cluster, at, current, downtime)?;
        self.settle(None)
    }

    /// Waits until the expected members are connected, agree on the membership, have all writes
    /// acknowledged so far, and have acknowledged a new one. Retries `change` meanwhile.
    fn settle(&mut self, change: Option<&Change>) -> Check {
        let before = self.cluster.acknowledged.len();
        let reachable = self.members.keys().filter(|at| !self.cluster.machines[**at].partitioned);
        let reachable: Vec<usize> = reachable.copied().collect();
        for poll in 0..POLL.1 {
            let via =
                self.cluster.machines[reachable[poll as usize % reachable.len()]].member_mut();
            if let Some((member, change)) = via.filter(|it| it.has_leader()).zip(change.cloned()) {
                let change =
                    MemberChange { change: Some(change), most_learners: 3, ..Default::default() };
                member.propose(command::Action::MemberChange(change));
            }
            self.cluster.pass(POLL.0)?;
            let Some(new) = self.cluster.acknowledged.get(before) else { continue };
            if reachable.iter().all(|at| self.is_settled(*at, &reachable, new)) {
                return self.check_writes(&reachable, before);
            }
        }
        Violation::of(Invariant::Liveness, "the expected members do not all serve".to_owned())
    }

    fn is_settled(&self, at: usize, peers: &[usize], key: &Bytes) -> bool {
        let Some(Member { store, .. }) = self.cluster.machines[at].member() else { return false };
        *store.configuration() == Configuration::of(self.voters().map(|(_, it)| NodeId(it.id)))
            && store.members().len() == self.members.len()
            && self.members.values().all(|member| store.has_published(NodeId(member.id)))
            && peers.iter().all(|peer| *peer == at || self.cluster.has_dialed(at, *peer))
            && contains(store, key)
    }

    fn check_writes(&mut self, machines: &[usize], count: usize) -> Check {
        // A lagging member may acknowledge an earlier write after a later one.
        self.cluster.pass(2 * POLL.0)?;
        for at in machines {
            let mut keys = self.cluster.acknowledged[..count].iter();
            if let Some(key) = keys.find(|key| !contains(&self.member(*at).store, key)) {
                let what = format!("n{} lacks the acknowledged write of {key:?}", at + 1);
                return Violation::of(Invariant::Durability, what);
            }
        }
        Ok(())
    }

    fn member(&self, at: usize) -> &Member {
        self.cluster.machines[at].member().expect("all members run between two steps")
    }

    fn flags_without_force(&self, at: usize) -> Flags {
        Flags { force: false, ..self.cluster.machines[at].flags.clone() }
    }

    /// The acknowledged keys that a member has applied.
    fn applied_at(&self, at: usize) -> Vec<Bytes> {
        let store = &self.member(at).store;
        self.cluster.acknowledged.iter().filter(|key| contains(store, key)).cloned().collect()
    }

    fn voters(&self) -> impl Iterator<Item = (&usize, &Listed)> {
        self.members.iter().filter(|(_, member)| !member.is_learner)
    }

    fn other_voters(&self, at: usize) -> usize {
        self.voters().filter(|(machine, _)| **machine != at).count()
    }
}

fn contains(store: &Store, key: &Bytes) -> bool {
    let request = RangeRequest { key: key.clone(), ..Default::default() };
    matches!(store.range(&request, None, usize::MAX), Ok(RangeStep::Done(found)) if found.count == 1)
}
