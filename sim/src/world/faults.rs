//! What a fault does when it begins and when it ends.
//!
//! ```text
//!   at its time ----------------------------+
//!   the n-th time that something happens ---+--> targets --> begins .. lasts .. ends
//! ```
//! A moment that a fault can wait for is reported right where it happens, in the middle of a turn.
//! So a crash can come between two messages of one round, or between a write and its sync.
//!
//! Not here: which faults a seed draws (`plan/draw.rs`).

use std::fmt;

use super::clients::Reply;
use super::host::{Process, Stage};
use super::liveness::Phase;
use super::{Event, Name, ProcessChange, World};
use crate::counters::Counter;
use crate::plan::{
    Actor, Direction, Fault, FaultKind, InFlight, Moment, Plan, Target, Trigger, Who,
};

/// The faults of a run, by their index in the plan.
#[derive(Debug)]
pub struct Faults {
    /// Faults that wait for a moment, and how often it has come already.
    aimed: Vec<(usize, u32)>,
    active: Vec<Active>,
}

/// A fault in force.
#[derive(Debug)]
struct Active {
    index: usize,
    /// The members that it hit, each with the start of its process.
    targets: Vec<(usize, u64)>,
    links: Vec<(usize, usize)>,
}

impl Faults {
    pub fn new(plan: &Plan) -> Self {
        let aimed = |(index, fault): (usize, &Fault)| match fault.when {
            Trigger::Nth { .. } => Some((index, 0)),
            Trigger::At(_) => None,
        };
        Self {
            aimed: plan.faults.iter().enumerate().filter_map(aimed).collect(),
            active: Vec::new(),
        }
    }
}

impl World {
    pub(super) fn schedule_faults(&mut self) {
        for index in 0..self.plan.faults.len() {
            if let Trigger::At(time) = self.plan.faults[index].when {
                self.schedule_at(time, Event::FaultBegins { index });
            }
        }
    }

    /// Reports a moment of a member, and begins the faults that have waited for it.
    pub(super) fn moment(&mut self, member: usize, what: Moment) {
        let mut due = Vec::new();
        for (index, count) in &mut self.faults.aimed {
            let Trigger::Nth { who, moment, nth, after } = self.plan.faults[*index].when else {
                continue;
            };
            if moment != what || self.now < after || *count >= nth {
                continue;
            }
            let concerned = match who {
                Who::Anyone => true,
                Who::Member(number) => usize::from(number) == member + 1,
                Who::Leader => self.hosts[member].leads(),
            };
            *count += u32::from(concerned);
            if concerned && *count == nth {
                due.push(*index);
            }
        }
        for index in due {
            self.counters.count(Counter::AimedFaults);
            self.begin_fault(index, Some(member));
        }
    }

    /// Begins a fault. If it has waited for a moment, `it` is the member for which that came.
    pub(super) fn begin_fault(&mut self, index: usize, it: Option<usize>) {
        if self.phase != Phase::Safety {
            return;
        }
        let fault = self.plan.faults[index].clone();
        let targets = self.targets(fault.what.target(), it);
        self.trace.event(self.now, format_args!("begin {fault}{}", Targets(&targets)));
        let mut active = Active { index, targets: Vec::new(), links: Vec::new() };
        active.targets.extend(targets.iter().map(|member| (*member, self.hosts[*member].boots)));
        active.links = self.links(&fault.what, &targets);
        self.apply_fault(fault.id, &fault.what, &targets, &active.links);
        self.faults.active.push(active);
        self.schedule_after(fault.lasts, Event::FaultEnds { index });
    }

    fn apply_fault(
        &mut self,
        id: u32,
        what: &FaultKind,
        targets: &[usize],
        links: &[(usize, usize)],
    ) {
        match what {
            FaultKind::Crash(_) => targets.iter().for_each(|member| self.crash(*member, false)),
            FaultKind::PowerLoss(_) => targets.iter().for_each(|member| self.crash(*member, true)),
            FaultKind::Stop(_) => targets.iter().for_each(|member| self.stop(*member)),
            FaultKind::Pause(_) => {
                self.counters.add(Counter::Pauses, targets.len() as u64);
                targets.iter().for_each(|member| self.stall_all(*member, true));
            }
            FaultKind::Stall(_, actor) => {
                self.counters.add(Counter::Stalls, targets.len() as u64);
                targets.iter().for_each(|member| self.stall(*member, *actor, true));
            }
            FaultKind::SlowDisk(_, times) => {
                self.counters.add(Counter::SlowDisks, targets.len() as u64);
                targets
                    .iter()
                    .for_each(|member| self.hosts[*member].slow.push((id, u64::from(*times))));
            }
            FaultKind::FailingDisk(_) => {
                targets.iter().for_each(|member| self.hosts[*member].failing.push(id));
            }
            FaultKind::FullDisk(_) => {
                targets.iter().for_each(|member| self.hosts[*member].full.push(id));
            }
            FaultKind::Wipe(_) => targets.iter().for_each(|member| self.wipe(*member)),
            FaultKind::LoseStore(_) => targets.iter().for_each(|member| self.lose_store(*member)),
            FaultKind::OldCopy(_) => targets.iter().for_each(|member| self.copy_directory(*member)),
            FaultKind::Rot(_, files) => {
                targets.iter().for_each(|member| self.rot(*member, *files, id));
            }
            FaultKind::Isolate { in_flight, .. } | FaultKind::Cut(_, in_flight) => {
                self.cut(links, *in_flight);
            }
            FaultKind::Loss(target, _)
            | FaultKind::Duplicate(target, _)
            | FaultKind::Reorder(target, ..)
            | FaultKind::Delay(target, ..) => {
                let one = (*target != Target::All).then(|| targets.first().copied());
                // Without a leader, a fault of the leader hits nobody, and not everybody.
                if one != Some(None) {
                    self.network.begin_fault(id, what, one.flatten());
                }
            }
            FaultKind::Undialled(_) => {
                targets
                    .iter()
                    .for_each(|member| self.network.connections.set_undialable(*member, true));
            }
            FaultKind::Moved(_) => targets.iter().for_each(|member| {
                self.network.connections.set_undialable(*member, true);
                self.network.connections.mute_all(*member);
            }),
            FaultKind::OneWay(_) => targets.iter().for_each(|member| {
                let met = self.network.connections.set_one_way(*member, true);
                self.counters.add(Counter::OneWayConnections, met);
            }),
            FaultKind::Strangers(_) => {
                targets.iter().for_each(|member| self.connect_strangers(*member));
            }
            FaultKind::Drift(_, ppm) => self.drift(targets, *ppm),
            FaultKind::Jump(_, by) => self.jump(targets, *by),
            FaultKind::Members(_, op) => {
                targets.iter().for_each(|member| self.change_members(id, *op, *member));
            }
        }
    }

    /// Ends a fault.
    pub(super) fn end_fault(&mut self, index: usize) {
        let Some(found) = self.faults.active.iter().position(|active| active.index == index) else {
            return;
        };
        let active = self.faults.active.swap_remove(found);
        let fault = self.plan.faults[index].clone();
        self.trace.event(self.now, format_args!("end fault {}", fault.id));
        let hit = active.targets.iter().map(|(member, _)| *member).collect::<Vec<_>>();
        let same_process =
            |(member, boot): &(usize, u64)| (self.hosts[*member].boots == *boot).then_some(*member);
        let survivors: Vec<usize> = active.targets.iter().filter_map(same_process).collect();
        match fault.what {
            FaultKind::FailingDisk(_) | FaultKind::FullDisk(_) => hit.iter().for_each(|member| {
                self.hosts[*member].failing.retain(|id| *id != fault.id);
                self.hosts[*member].full.retain(|id| *id != fault.id);
                self.schedule_at(self.now, Event::Start { host: *member });
            }),
            FaultKind::Crash(_)
            | FaultKind::PowerLoss(_)
            | FaultKind::Wipe(_)
            | FaultKind::LoseStore(_)
            | FaultKind::Rot(..) => {
                hit.iter()
                    .for_each(|member| self.schedule_at(self.now, Event::Start { host: *member }));
            }
            FaultKind::OldCopy(_) => hit.iter().for_each(|member| self.bring_copy_back(*member)),
            FaultKind::Stop(_) => {
                survivors.iter().for_each(|member| self.crash(*member, false));
                hit.iter()
                    .for_each(|member| self.schedule_at(self.now, Event::Start { host: *member }));
            }
            FaultKind::Pause(_) => {
                survivors.iter().for_each(|member| self.stall_all(*member, false));
            }
            FaultKind::Stall(_, actor) => {
                survivors.iter().for_each(|member| self.stall(*member, actor, false));
            }
            FaultKind::SlowDisk(..) => hit.iter().for_each(|member| {
                self.hosts[*member].slow.retain(|(id, _)| *id != fault.id);
                self.hurry_log(*member);
            }),
            FaultKind::Isolate { .. } | FaultKind::Cut(..) => {
                self.network.cut(&active.links, false);
            }
            FaultKind::Loss(..)
            | FaultKind::Duplicate(..)
            | FaultKind::Reorder(..)
            | FaultKind::Delay(..) => {
                self.network.end_fault(fault.id);
            }
            FaultKind::Undialled(_) | FaultKind::Moved(_) => {
                hit.iter()
                    .for_each(|member| self.network.connections.set_undialable(*member, false));
            }
            FaultKind::OneWay(_) => hit.iter().for_each(|member| {
                self.network.connections.set_one_way(*member, false);
            }),
            FaultKind::Drift(..) => self.drift(&hit, 0),
            FaultKind::Strangers(_) | FaultKind::Jump(..) | FaultKind::Members(..) => {}
        }
    }

    /// Ends all faults, and starts the members that are down.
    pub(super) fn end_all_faults(&mut self) {
        for index in self.faults.active.iter().map(|active| active.index).collect::<Vec<_>>() {
            self.end_fault(index);
        }
        self.faults.aimed.clear();
        self.network.heal();
        for host in 0..self.hosts.len() {
            self.schedule_at(self.now, Event::Start { host });
        }
    }

    fn targets(&self, target: Option<Target>, it: Option<usize>) -> Vec<usize> {
        let all = 0..self.hosts.len();
        match target {
            None => Vec::new(),
            Some(Target::All) => all.collect(),
            Some(Target::It) => it.into_iter().collect(),
            Some(Target::Leader) => self.leader().into_iter().collect(),
            Some(Target::Member(number)) => {
                all.filter(|member| member + 1 == usize::from(number)).collect()
            }
        }
    }

    /// The links that a fault cuts.
    fn links(&self, what: &FaultKind, targets: &[usize]) -> Vec<(usize, usize)> {
        let members = self.hosts.len();
        match what {
            FaultKind::Cut(links, _) => {
                let places = links.iter().map(|(from, to)| (usize::from(*from), usize::from(*to)));
                let known = places.filter(|(from, to)| {
                    (1..=members).contains(from) && (1..=members).contains(to)
                });
                known.map(|(from, to)| (from - 1, to - 1)).collect()
            }
            FaultKind::Isolate { with, direction, .. } => {
                let Some(first) = targets.first() else { return Vec::new() };
                let inside: Vec<usize> =
                    (0..=usize::from(*with)).map(|step| (first + step) % members).collect();
                links_around(members, &inside, *direction)
            }
            FaultKind::Crash(_)
            | FaultKind::PowerLoss(_)
            | FaultKind::Stop(_)
            | FaultKind::Pause(_)
            | FaultKind::Stall(..)
            | FaultKind::SlowDisk(..)
            | FaultKind::FailingDisk(_)
            | FaultKind::FullDisk(_)
            | FaultKind::Wipe(_)
            | FaultKind::LoseStore(_)
            | FaultKind::OldCopy(_)
            | FaultKind::Rot(..)
            | FaultKind::Loss(..)
            | FaultKind::Duplicate(..)
            | FaultKind::Reorder(..)
            | FaultKind::Delay(..)
            | FaultKind::Undialled(_)
            | FaultKind::Moved(_)
            | FaultKind::OneWay(_)
            | FaultKind::Strangers(_)
            | FaultKind::Drift(..)
            | FaultKind::Jump(..)
            | FaultKind::Members(..) => Vec::new(),
        }
    }

    fn cut(&mut self, links: &[(usize, usize)], in_flight: InFlight) {
        self.network.cut(links, true);
        if in_flight == InFlight::Drops {
            let dropped = self.network.drop_in_flight(links);
            self.counters.add(Counter::CutInFlight, dropped);
        }
        if links.is_empty() {
            return;
        }
        self.counters.count(Counter::Cuts);
        let mutual = links.iter().all(|(from, to)| links.contains(&(*to, *from)));
        self.counters.add(Counter::OneWayCuts, u64::from(!mutual));
        self.counters.add(Counter::PartialCuts, u64::from(is_partial(self.hosts.len(), links)));
    }

    /// Ends a process, with all that is only in its memory. Its machine may lose power, too.
    pub(super) fn crash(&mut self, member: usize, power: bool) {
        let fate = self.fate("crash").of(member as u64).of(self.hosts[member].boots);
        let host = &mut self.hosts[member];
        let Some(process) = host.process.take() else { return };
        self.changes.push(ProcessChange::Killed(member));
        self.end_connections(member, process.boot, power);
        let host = &mut self.hosts[member];
        let what = if power { "loses power" } else { "is killed" };
        self.trace.event(self.now, format_args!("{} {what}", Name(member)));
        self.counters.count(if power { Counter::PowerLosses } else { Counter::Crashes });
        if let Some(op) = process.ops.front() {
            host.data.log.interrupt(op, fate.named("interrupt"));
        }
        if let Some(op) = process.snapshot_op() {
            host.data.snapshots.interrupt(op, fate.named("interrupt shelf"));
        }
        if power {
            let outage = host.data.log.lose_power(fate.named("disk"));
            self.counters.add(Counter::SectorsLost, outage.lost);
            self.counters.add(Counter::SectorsKept, outage.kept);
            self.counters.add(Counter::NamesLost, outage.names);
            host.data.snapshots.lose_power(fate.named("shelf"));
            host.data.identity.lose_power(fate.named("identity"));
        }
        let gone = host.data.store.crash(fate.named("vault"), power);
        self.counters.add(Counter::Fallbacks, u64::from(gone > 0));
        if let Stage::Running(running) = &process.stage {
            let cut = running.store.has_to_sweep();
            self.counters.add(Counter::SweepsCut, u64::from(cut));
        }
        self.note_new_files(member);
        self.break_streams(member);
        self.break_keepers(member);
        self.break_locks(member);
        self.lose_calls(process);
    }

    fn lose_calls(&mut self, process: Process) {
        match process.stage {
            Stage::Starting(_) | Stage::Waiting(_) => {
                self.counters.count(Counter::StartCrashes);
            }
            Stage::Running(mut running) => {
                let waiting = running.waiters.stop();
                for item in waiting.chain(running.calls) {
                    self.reply(item.origin(), Reply::Lost);
                }
            }
        }
    }

    fn stall_all(&mut self, member: usize, on: bool) {
        Actor::ALL.iter().for_each(|actor| self.stall(member, *actor, on));
    }

    fn stall(&mut self, member: usize, actor: Actor, on: bool) {
        let make_up = self.hosts[member].stall(actor, on, self.now);
        if make_up {
            self.wake(member, actor);
        }
        if !on && actor == Actor::Consensus && !self.hosts[member].is_stalled(actor) {
            self.set_tick_timer(member);
        }
    }

    fn drift(&mut self, targets: &[usize], ppm: i64) {
        for member in targets {
            self.counters.add(Counter::ClockDrifts, u64::from(ppm != 0));
            self.hosts[*member].clock.set_rate(self.now, ppm);
            self.set_tick_timer(*member);
        }
    }

    fn jump(&mut self, targets: &[usize], by: i64) {
        for member in targets {
            self.counters.count(Counter::ClockJumps);
            self.hosts[*member].clock.jump(self.now, by);
            self.set_tick_timer(*member);
        }
    }
}

/// The members that a fault hits, as the end of its line in the trace.
struct Targets<'a>(&'a [usize]);

impl fmt::Display for Targets<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lead = ", hits";
        self.0
            .iter()
            .try_for_each(|member| write!(f, "{} {}", std::mem::take(&mut lead), Name(*member)))
    }
}

impl FaultKind {
    /// The members that it hits; none for a cut, which names links.
    fn target(&self) -> Option<Target> {
        match self {
            Self::Crash(target)
            | Self::PowerLoss(target)
            | Self::Stop(target)
            | Self::Pause(target)
            | Self::Stall(target, _)
            | Self::SlowDisk(target, _)
            | Self::FailingDisk(target)
            | Self::FullDisk(target)
            | Self::Wipe(target)
            | Self::LoseStore(target)
            | Self::OldCopy(target)
            | Self::Rot(target, _)
            | Self::Isolate { target, .. }
            | Self::Loss(target, _)
            | Self::Duplicate(target, _)
            | Self::Reorder(target, ..)
            | Self::Delay(target, ..)
            | Self::Undialled(target)
            | Self::Moved(target)
            | Self::OneWay(target)
            | Self::Strangers(target)
            | Self::Drift(target, _)
            | Self::Jump(target, _)
            | Self::Members(target, _) => Some(*target),
            Self::Cut(..) => None,
        }
    }
}

/// The links between these members and all others.
pub(super) fn links_around(
    members: usize,
    inside: &[usize],
    direction: Direction,
) -> Vec<(usize, usize)> {
    let outside = (0..members).filter(|member| !inside.contains(member));
    let mut links = Vec::new();
    for out in outside {
        for within in inside {
            match direction {
                Direction::Both => links.extend([(*within, out), (out, *within)]),
                Direction::Out => links.push((*within, out)),
                Direction::In => links.push((out, *within)),
            }
        }
    }
    links
}

/// Whether two members that cannot reach each other can both still reach a third one.
fn is_partial(members: usize, links: &[(usize, usize)]) -> bool {
    let open = |one, other| !links.contains(&(one, other)) && !links.contains(&(other, one));
    links.iter().any(|(from, to)| {
        (0..members)
            .any(|third| third != *from && third != *to && open(third, *from) && open(third, *to))
    })
}
