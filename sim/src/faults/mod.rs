//! Injects the faults of a plan, and ends them.
//!
//! A fault begins at a fixed time, or when a member reaches a [`Moment`] for the n-th time. Moments
//! occur in the middle of a turn, so a crash can come between two messages of one round, or between
//! a write and its fsync.

mod data_loss;
pub(crate) mod effects;
pub(crate) mod partitions;
mod quorum_guard;
mod reconfiguration;

use std::fmt;
use std::mem::discriminant;

use quorate_timeline::{Category, Kind, Lane, Subject};

use self::effects::Effects;
use crate::base::counters::Counter;
use crate::cluster::event::Event;
use crate::cluster::hooks::{Hooks, Injector};
use crate::cluster::timeline::Phase;
use crate::cluster::{
    Cluster, Name, consensus, feature_levels, lifecycle, links, process, wal_writer,
};
use crate::plan::{Fault, FaultKind, InFlight, Moment, Plan, Role, Target, Trigger, Who};

impl Injector for Faults {
    fn on_moment(&mut self, cluster: &mut Cluster, hooks: &mut Hooks, member: usize, what: Moment) {
        self.trigger(cluster, hooks, member, what);
    }
}

/// The faults of a run, by their index in the plan.
#[derive(Debug)]
pub(crate) struct Faults {
    /// The faults that wait for a moment, each with the number of occurrences so far.
    waiting: Vec<(usize, u32)>,
    active: Vec<Active>,
    /// The faults as the plan states them, with their choice of a follower.
    written: Vec<Fault>,
    pub effects: Effects,
}

/// An active fault.
#[derive(Debug)]
struct Active {
    index: usize,
    /// The affected members, each with its boot number.
    targets: Vec<(usize, u64)>,
    links: Vec<(usize, usize)>,
}

impl Faults {
    /// Takes over the choice of followers, so that the rest of the run sees only plain faults.
    pub(crate) fn new(plan: &mut Plan) -> Self {
        let written = plan.faults.clone();
        plan.faults.iter_mut().for_each(|fault| fault.what = fault.what.action().clone());
        let aimed = |(index, fault): (usize, &Fault)| match fault.when {
            Trigger::Nth { .. } => Some((index, 0)),
            Trigger::At(_) => None,
        };
        Self {
            waiting: plan.faults.iter().enumerate().filter_map(aimed).collect(),
            active: Vec::new(),
            written,
            effects: Effects::default(),
        }
    }

    /// Reports a moment of a member, and begins the faults that have waited for it.
    pub(crate) fn trigger(
        &mut self,
        cluster: &mut Cluster,
        hooks: &mut Hooks,
        member: usize,
        what: Moment,
    ) {
        if what == Moment::Applies {
            self.effects.check_changes(cluster);
        }
        let mut due = Vec::new();
        for (index, count) in &mut self.waiting {
            let Trigger::Nth { who, moment, nth, after } = cluster.plan.faults[*index].when else {
                continue;
            };
            if moment != what || cluster.now < after || *count >= nth {
                continue;
            }
            let concerned = match who {
                Who::Anyone => true,
                Who::Member(number) => usize::from(number) == member + 1,
                Who::Leader => cluster.hosts[member].leads(),
            };
            *count += u32::from(concerned);
            if concerned && *count == nth {
                due.push(*index);
            }
        }
        for index in due {
            cluster.out.count(Counter::TriggeredFaults);
            self.begin_fault(cluster, hooks, index, Some(member));
        }
    }

    /// Begins a fault. If a moment triggered it, `it` is the member that reached the moment.
    pub(crate) fn begin_fault(
        &mut self,
        cluster: &mut Cluster,
        hooks: &mut Hooks,
        index: usize,
        mut it: Option<usize>,
    ) {
        if cluster.timeline.phase != Phase::Safety {
            return;
        }
        let fault = cluster.plan.faults[index].clone();
        // An application's test adds faults during the run.
        let written = self.written.get(index).unwrap_or(&fault);
        if let FaultKind::OnFollower(nth, _) = written.what {
            it = partitions::members_in(cluster, Role::Follower(nth), it).pop();
        }
        let mut targets = targets(cluster, fault.what.target(), it);
        let links = partitions::links(cluster, &fault.what, &targets, it);
        if matches!(fault.what, FaultKind::CutRoles(..)) && links.is_empty() {
            targets.clear();
        }
        cluster.out.trace.add(cluster.now, &[fault.id.into(), targets.len() as u64], || {
            let kind = Kind::FaultBegins { id: fault.id.into(), label: written.what.to_string() };
            let text = format!("begin {written}{}", Targets(&targets));
            let event = quorate_timeline::Event::new(Lane::Outside, kind, text);
            event.about(targets.iter().copied().map(Subject::Member))
        });
        if targets.is_empty() && links.is_empty() && !matches!(fault.what, FaultKind::Drop(_)) {
            skip(cluster, fault.id, None);
        }
        let mut active = Active { index, targets: Vec::new(), links };
        active.targets.extend(targets.iter().map(|member| (*member, cluster.hosts[*member].boots)));
        self.effects.begin(cluster, &active);
        let before = effects::immediate(cluster);
        apply_fault(cluster, hooks, fault.id, &fault.what, &targets, &active.links);
        self.effects.credit(cluster, index, before);
        self.active.push(active);
        cluster.schedule_after(fault.lasts, Event::FaultEnds { index });
    }

    /// Ends a fault.
    pub(crate) fn end_fault(&mut self, cluster: &mut Cluster, hooks: &mut Hooks, index: usize) {
        let Some(found) = self.active.iter().position(|active| active.index == index) else {
            return;
        };
        let active = self.active.swap_remove(found);
        let fault = cluster.plan.faults[index].clone();
        let event = || quorate_timeline::Event::fault_ends(fault.id.into());
        cluster.out.trace.add(cluster.now, &[fault.id.into()], event);
        self.effects.end(cluster, index);
        let hit = active.targets.iter().map(|(member, _)| *member).collect::<Vec<_>>();
        let same_process = |(member, boot): &(usize, u64)| {
            (cluster.hosts[*member].boots == *boot).then_some(*member)
        };
        let survivors: Vec<usize> = active.targets.iter().filter_map(same_process).collect();
        match fault.what {
            FaultKind::FailingDisk(_) | FaultKind::FullDisk(_) => hit.iter().for_each(|member| {
                cluster.hosts[*member].failing.retain(|id| *id != fault.id);
                cluster.hosts[*member].full.retain(|id| *id != fault.id);
                cluster.schedule_at(cluster.now, Event::Start { host: *member });
            }),
            FaultKind::LowDiskSpace(_) => hit.iter().for_each(|member| {
                cluster.hosts[*member].low_space.retain(|id| *id != fault.id);
            }),
            FaultKind::Crash(_)
            | FaultKind::PowerLoss(_)
            | FaultKind::Wipe(_)
            | FaultKind::LoseBackend(_)
            | FaultKind::Corrupt(..) => {
                for host in hit {
                    if self.overlapping(cluster, host, &fault.what).is_none() {
                        cluster.schedule_at(cluster.now, Event::Start { host });
                    }
                }
            }
            FaultKind::OldCopy(_) => {
                let before = effects::immediate(cluster);
                for member in hit {
                    data_loss::restore_stale_copy(cluster, hooks, member, fault.id);
                }
                self.effects.credit(cluster, index, before);
            }
            FaultKind::Stop(_) => {
                survivors.iter().for_each(|member| process::crash(cluster, hooks, *member, false));
                hit.iter().for_each(|member| {
                    cluster.schedule_at(cluster.now, Event::Start { host: *member });
                });
            }
            FaultKind::Pause(_) => {
                survivors.iter().for_each(|member| process::stall_all(cluster, *member, false));
            }
            FaultKind::Stall(_, actor) => {
                survivors.iter().for_each(|member| process::stall(cluster, *member, actor, false));
            }
            FaultKind::SlowDisk(..) => hit.iter().for_each(|member| {
                cluster.hosts[*member].slow.retain(|(id, _)| *id != fault.id);
                wal_writer::reschedule(cluster, hooks, *member);
            }),
            FaultKind::Isolate { .. } | FaultKind::Cut(..) | FaultKind::CutRoles(..) => {
                cluster.network.cut(&active.links, false);
                cluster.network.connections.end_rejecting(fault.id);
            }
            FaultKind::Loss(..)
            | FaultKind::Duplicate(..)
            | FaultKind::Reorder(..)
            | FaultKind::Delay(..) => {
                cluster.network.end_fault(fault.id);
            }
            FaultKind::Undialable(_) | FaultKind::AddressChange(_) => {
                hit.iter()
                    .for_each(|member| cluster.network.connections.set_undialable(*member, false));
            }
            FaultKind::OneWay(_) => hit.iter().for_each(|member| {
                cluster.network.connections.set_one_way(*member, false);
            }),
            FaultKind::Drift(..) => hit.iter().for_each(|member| {
                let other = self.overlapping(cluster, *member, &fault.what);
                let ppm = if let Some(FaultKind::Drift(_, ppm)) = other { *ppm } else { 0 };
                drift(cluster, &[*member], ppm);
            }),
            FaultKind::IdleConnections(_)
            | FaultKind::Jump(..)
            | FaultKind::Timeout(_)
            | FaultKind::Drop(_)
            | FaultKind::Members(..)
            | FaultKind::OnFollower(..) => {}
        }
    }

    /// Returns the latest active fault of the same kind as `ended` that still holds for a member.
    fn overlapping<'a>(
        &self,
        cluster: &'a Cluster,
        member: usize,
        ended: &FaultKind,
    ) -> Option<&'a FaultKind> {
        let kind = |active: &Active| &cluster.plan.faults[active.index].what;
        let holds = |active: &&Active| {
            discriminant(kind(active)) == discriminant(ended)
                && active.targets.iter().any(|(target, _)| *target == member)
        };
        self.active.iter().filter(holds).max_by_key(|active| active.index).map(kind)
    }

    /// Ends all faults, and starts the members that are down.
    pub(crate) fn end_all_faults(&mut self, cluster: &mut Cluster, hooks: &mut Hooks) {
        for index in self.active.iter().map(|active| active.index).collect::<Vec<_>>() {
            self.end_fault(cluster, hooks, index);
        }
        self.waiting.clear();
        cluster.network.heal();
        for host in 0..cluster.hosts.len() {
            feature_levels::upgrade(cluster, hooks, host);
            cluster.schedule_at(cluster.now, Event::Start { host });
        }
    }
}

/// Records that a fault spares a member that the cluster needs, or else that it has no target.
fn skip(cluster: &mut Cluster, id: u32, spared: Option<usize>) {
    cluster.out.trace.add(cluster.now, &[id.into()], || {
        let reason = match spared {
            Some(member) => format!("{} is spared, or the cluster could not recover", Name(member)),
            None => "it has no target at this time".to_owned(),
        };
        let (kind, text) = (Kind::FaultSkipped(id.into()), format!("skip fault {id}: {reason}"));
        quorate_timeline::Event::new(Lane::Outside, kind, text).about(spared.map(Subject::Member))
    });
}

/// Displays the members that a fault affects, as a suffix of its trace line.
struct Targets<'a>(&'a [usize]);

impl fmt::Display for Targets<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lead = ", hits";
        self.0
            .iter()
            .try_for_each(|member| write!(f, "{} {}", std::mem::take(&mut lead), Name(*member)))
    }
}

pub(crate) fn schedule_faults(cluster: &mut Cluster) {
    for index in 0..cluster.plan.faults.len() {
        if let Trigger::At(time) = cluster.plan.faults[index].when {
            cluster.schedule_at(time, Event::FaultBegins { index });
        }
    }
}

fn apply_fault(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    id: u32,
    what: &FaultKind,
    targets: &[usize],
    links: &[(usize, usize)],
) {
    match what {
        FaultKind::Crash(_) => {
            targets.iter().for_each(|member| process::crash(cluster, hooks, *member, false));
        }
        FaultKind::PowerLoss(_) => {
            targets.iter().for_each(|member| process::crash(cluster, hooks, *member, true));
        }
        FaultKind::Stop(_) => {
            targets.iter().for_each(|member| lifecycle::stop(cluster, hooks, *member));
        }
        FaultKind::Pause(_) => {
            cluster.out.add(Counter::Pauses, targets.len() as u64);
            targets.iter().for_each(|member| process::stall_all(cluster, *member, true));
        }
        FaultKind::Stall(_, actor) => {
            cluster.out.add(Counter::Stalls, targets.len() as u64);
            targets.iter().for_each(|member| process::stall(cluster, *member, *actor, true));
        }
        FaultKind::SlowDisk(_, times) => {
            cluster.out.add(Counter::SlowDisks, targets.len() as u64);
            targets
                .iter()
                .for_each(|member| cluster.hosts[*member].slow.push((id, u64::from(*times))));
        }
        FaultKind::FailingDisk(_) => {
            targets.iter().for_each(|member| cluster.hosts[*member].failing.push(id));
        }
        FaultKind::FullDisk(_) => {
            targets.iter().for_each(|member| cluster.hosts[*member].full.push(id));
        }
        FaultKind::LowDiskSpace(_) => {
            targets.iter().for_each(|member| cluster.hosts[*member].low_space.push(id));
        }
        FaultKind::Wipe(_) => {
            targets.iter().for_each(|member| data_loss::wipe(cluster, hooks, *member, id));
        }
        FaultKind::LoseBackend(_) => {
            targets.iter().for_each(|member| data_loss::lose_backend(cluster, hooks, *member, id));
        }
        FaultKind::OldCopy(_) => {
            targets.iter().for_each(|member| data_loss::copy_directory(cluster, hooks, *member));
        }
        FaultKind::Corrupt(_, files) => {
            targets
                .iter()
                .for_each(|member| data_loss::corrupt(cluster, hooks, *member, *files, id));
        }
        FaultKind::Isolate { in_flight, .. }
        | FaultKind::Cut(_, in_flight)
        | FaultKind::CutRoles(_, in_flight) => {
            partitions::partition(cluster, links, *in_flight);
            if cluster.plan.settings.rejecting_firewalls
                && matches!(
                    what,
                    FaultKind::Cut(_, InFlight::Drops) | FaultKind::CutRoles(_, InFlight::Drops)
                )
            {
                links::reject(cluster, id, links);
            }
        }
        FaultKind::Loss(target, _)
        | FaultKind::Duplicate(target, _)
        | FaultKind::Reorder(target, ..)
        | FaultKind::Delay(target, ..) => {
            let one = (*target != Target::All).then(|| targets.first().copied());
            // If there is no leader, a fault that targets the leader affects no member rather than
            // all.
            if one != Some(None) {
                cluster.network.inject(id, what, one.flatten());
            }
        }
        FaultKind::Undialable(_) => {
            targets
                .iter()
                .for_each(|member| cluster.network.connections.set_undialable(*member, true));
        }
        FaultKind::AddressChange(_) => targets.iter().for_each(|member| {
            cluster.network.connections.set_undialable(*member, true);
            cluster.network.connections.mute_all(*member);
        }),
        FaultKind::OneWay(_) => targets.iter().for_each(|member| {
            let affected = cluster.network.connections.set_one_way(*member, true);
            cluster.out.add(Counter::OneWayConnections, affected);
        }),
        FaultKind::IdleConnections(_) => {
            targets.iter().for_each(|member| links::open_silent_connections(cluster, *member));
        }
        FaultKind::Drift(_, ppm) => drift(cluster, targets, *ppm),
        FaultKind::Jump(_, by) => jump(cluster, targets, *by),
        FaultKind::Timeout(_) => {
            targets.iter().for_each(|member| consensus::force_timeout(cluster, *member));
        }
        FaultKind::Drop(message) => {
            if let Some(envelope) = cluster.network.drop_one(*message) {
                cluster.out.count(Counter::PartitionedInFlight);
                cluster.log_outside(Category::Faults, format_args!("drop {envelope}"));
            } else {
                skip(cluster, id, None);
            }
        }
        FaultKind::OnFollower(..) => unreachable!("`Faults::new` has unwrapped it"),
        FaultKind::Members(_, op) => {
            targets
                .iter()
                .for_each(|member| reconfiguration::change_members(cluster, id, *op, *member));
        }
    }
}

fn targets(cluster: &Cluster, target: Option<Target>, it: Option<usize>) -> Vec<usize> {
    let all = 0..cluster.hosts.len();
    match target {
        None => Vec::new(),
        Some(Target::All) => all.collect(),
        Some(Target::It) => it.into_iter().collect(),
        Some(Target::Leader) => cluster.leader().into_iter().collect(),
        Some(Target::Member(number)) => {
            all.filter(|member| member + 1 == usize::from(number)).collect()
        }
    }
}

fn drift(cluster: &mut Cluster, targets: &[usize], ppm: i64) {
    for member in targets {
        cluster.out.add(Counter::ClockDrifts, u64::from(ppm != 0));
        cluster.hosts[*member].clock.set_rate(cluster.now, ppm);
        consensus::set_tick_timer(cluster, *member);
    }
}

fn jump(cluster: &mut Cluster, targets: &[usize], by: i64) {
    for member in targets {
        cluster.out.count(Counter::ClockJumps);
        let host = &mut cluster.hosts[*member];
        let before = host.clock.local(cluster.now);
        host.clock.jump(cluster.now, by);
        // Like its ticks, the monotonic clock of a process never goes back.
        host.clock_origin += before.saturating_sub(host.clock.local(cluster.now));
        consensus::set_tick_timer(cluster, *member);
    }
}
