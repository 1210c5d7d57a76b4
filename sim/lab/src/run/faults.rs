//! Begins and ends a plan's faults, and aims them at what the nodes report.

use super::host::{self, Host};
use super::partition::Partition;
use crate::keyed_rng::KeyedRng;
use crate::plan::{Aim, Fault, FaultKind, Plan};
use crate::protocol::{Millis, NodeId};
use crate::trace::{Record, Trace};

/// How long a fault waits for its trigger, at the usual pace.
const AIM_TIMEOUT: Millis = 1000;

/// What a fault needs the run to do.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Effect {
    Crash {
        node: NodeId,
        after: Millis,
        confirms: u64,
        down: Millis,
    },
    Write(NodeId),
    Read(NodeId),
    Replay(NodeId),
    PostponeChange {
        until: Millis,
    },
    /// Call [`Faults::poll`] at this time.
    Wake(Millis),
}

#[derive(Debug)]
pub(crate) struct Faults {
    rng: KeyedRng,
    aim_timeout: Millis,
    waiting: Vec<Fault>,
    /// The faults that follow one that has begun, and the node of that one.
    following: Vec<(Fault, NodeId)>,
    active: Vec<Active>,
    pub effects: Vec<Effect>,
    /// The node that is being added, which a fault prefers as a companion until it has a term.
    pub joining: Option<NodeId>,
}

#[derive(Debug)]
struct Active {
    number: u64,
    until: Millis,
    /// `None` for a partition that is not part of the plan.
    kind: Option<FaultKind>,
    nodes: Vec<NodeId>,
    partition: Option<Partition>,
}

impl Active {
    fn holds_back(&self) -> bool {
        matches!(self.kind, Some(FaultKind::HoldLink { .. } | FaultKind::HoldAll))
    }

    fn includes(&self, from: NodeId, to: NodeId) -> bool {
        from != to && self.partition.as_ref().is_some_and(|links| links.includes(from, to))
    }
}

impl Faults {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            rng: KeyedRng::new(plan.seed).named("faults"),
            aim_timeout: plan.pace.scale(AIM_TIMEOUT),
            waiting: plan.faults.clone(),
            following: Vec::new(),
            active: Vec::new(),
            effects: Vec::new(),
            joining: None,
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.waiting.iter().all(|fault| fault.aim.is_optional())
            && self.following.is_empty()
            && self.active.is_empty()
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.active.iter().any(|it| !it.holds_back() && it.includes(from, to))
    }

    pub(crate) fn is_held(&self, from: NodeId, to: NodeId) -> bool {
        self.active.iter().any(|it| it.holds_back() && it.includes(from, to))
    }

    pub(crate) fn kinds(&self) -> impl Iterator<Item = FaultKind> {
        self.active.iter().filter_map(|it| it.kind)
    }

    pub(crate) fn has(&self, kind: FaultKind) -> bool {
        self.kinds().any(|it| it == kind)
    }

    pub(crate) fn has_at(&self, kind: FaultKind, node: NodeId) -> bool {
        self.active.iter().any(|it| it.kind == Some(kind) && it.nodes.contains(&node))
    }

    /// Ends the faults whose time is over, and begins those that need no trigger.
    pub(crate) fn poll(&mut self, hosts: &[Host], trace: &mut Trace) {
        let now = trace.now;
        self.end(trace, |active| active.until <= now);
        self.waiting.retain(|fault| fault.aim.is_optional() || now <= fault.at + self.aim_timeout);
        while let Some((position, node)) = self.find_due(hosts, now) {
            let fault = self.waiting.remove(position);
            self.begin(fault, node, hosts, trace);
        }
        self.begin_following(hosts, trace);
    }

    /// Returns the position and the node of a fault that can begin without a trigger.
    fn find_due(&self, hosts: &[Host], now: Millis) -> Option<(usize, NodeId)> {
        let mut due = self.waiting.iter().enumerate().filter(|(_, fault)| fault.at <= now);
        due.find_map(|(position, fault)| {
            let pick = |nodes: Vec<NodeId>| self.rng.of(fault.number).pick(&nodes);
            let node = match fault.aim {
                Aim::AnyNode => pick(host::running(hosts, |_| true)),
                Aim::Follower => pick(host::running(hosts, |host| !host.leads())),
                Aim::Leader => host::latest_leader(hosts),
                Aim::After { .. }
                | Aim::Campaigns
                | Aim::Votes
                | Aim::Wins
                | Aim::Commits
                | Aim::SendsBeforeDisk
                | Aim::Compacts
                | Aim::Truncates
                | Aim::ChangesMembers
                | Aim::IsOutdated
                | Aim::ActsBeforeDisk
                | Aim::IsBetweenWrites => None,
            };
            Some((position, node?))
        })
    }

    fn begin_following(&mut self, hosts: &[Host], trace: &mut Trace) {
        while let Some(position) = self.following.iter().position(|(it, _)| it.at <= trace.now) {
            let (fault, node) = self.following.remove(position);
            self.begin(fault, node, hosts, trace);
        }
    }

    /// Begins the first fault that waits for what a node has just done. Returns whether there was one.
    pub(crate) fn trigger(
        &mut self,
        aim: Aim,
        node: NodeId,
        hosts: &[Host],
        trace: &mut Trace,
    ) -> bool {
        if aim == Aim::Wins {
            self.on_win(node, trace);
        }
        let is_due = |fault: &Fault| fault.aim == aim && fault.at <= trace.now;
        let Some(position) = self.waiting.iter().position(is_due) else { return false };
        let fault = self.waiting.remove(position);
        self.begin(fault, node, hosts, trace);
        self.begin_following(hosts, trace);
        true
    }

    /// Ends the faults that last until an election is won.
    fn on_win(&mut self, winner: NodeId, trace: &mut Trace) {
        let now = trace.now;
        for active in &mut self.active {
            if let Some(FaultKind::Depose { lingers, .. }) = active.kind
                && !active.nodes.contains(&winner)
            {
                active.until = active.until.min(now + lingers);
            } else if active.kind == Some(FaultKind::Favor) {
                active.until = now;
            }
        }
        self.end(trace, |active| active.until <= now);
    }

    /// Begins no more faults, and lets the active partitions last.
    pub(crate) fn freeze(&mut self) {
        self.waiting.clear();
        self.following.clear();
        for active in &mut self.active {
            active.until = Millis::MAX;
            active.kind = None;
        }
    }

    /// Ends all faults, and replaces them with at most one partition.
    pub(crate) fn replace(&mut self, partition: Option<Partition>, trace: &mut Trace) {
        self.freeze();
        self.end(trace, |_| true);
        if let Some((text, nodes)) = partition.as_ref().map(Partition::describe) {
            trace.push(Record::FaultBegins { number: 0, text, nodes: nodes.clone() });
            let until = Millis::MAX;
            self.active.push(Active { number: 0, until, kind: None, nodes, partition });
        }
    }

    fn end(&mut self, trace: &mut Trace, is_over: impl Fn(&Active) -> bool) {
        for active in self.active.extract_if(.., |active| is_over(active)) {
            trace.push(Record::FaultEnds(active.number));
        }
    }

    fn begin(&mut self, fault: Fault, node: NodeId, hosts: &[Host], trace: &mut Trace) {
        self.schedule_following(fault.number, node, trace.now);
        let (number, until) = (fault.number, trace.now + fault.lasts);
        let partition = self.partition(fault, node, hosts);
        let (text, mut nodes) = partition.as_ref().map(Partition::describe).unwrap_or_default();
        let mut crash = |node, after, confirms| {
            self.effects.push(Effect::Crash { node, after, confirms, down: fault.lasts });
            nodes.push(node);
        };
        let text = match fault.kind {
            FaultKind::Write => return self.effects.push(Effect::Write(node)),
            FaultKind::Read => return self.effects.push(Effect::Read(node)),
            FaultKind::Replay => return self.effects.push(Effect::Replay(node)),
            FaultKind::Isolate { .. }
            | FaultKind::Hide
            | FaultKind::DropIncoming
            | FaultKind::DropOutgoing
            | FaultKind::Favor => text,
            FaultKind::Depose { requests, .. } => {
                self.effects.extend((0..requests).map(|_| Effect::Write(node)));
                text
            }
            FaultKind::HoldLink { .. } => {
                format!("hold back the messages from n{} to n{}", nodes[0], nodes[1])
            }
            FaultKind::HoldAll => format!("hold back all messages to and from n{node}"),
            FaultKind::Pause => {
                nodes.push(node);
                format!("pause n{node}")
            }
            FaultKind::StallDisk => {
                nodes.push(node);
                format!("stall the disk of n{node}")
            }
            FaultKind::StallTimers => {
                nodes.push(node);
                format!("delay the timers of n{node}")
            }
            FaultKind::Crash { after, confirms } => {
                crash(node, after, confirms);
                format!("crash n{node}")
            }
            FaultKind::CrashAll => {
                host::running(hosts, |_| true).into_iter().for_each(|node| crash(node, 0, 0));
                "crash all nodes".to_owned()
            }
            FaultKind::Loss { percent } => format!("lose {percent}% of the messages"),
            FaultKind::Delay { max } => format!("delay messages by up to {max} ms"),
            FaultKind::Duplicates => "duplicate messages".to_owned(),
            FaultKind::OldMessages => "deliver copies of old messages".to_owned(),
            FaultKind::SlowDisks => "slow down all disks".to_owned(),
            FaultKind::CloseTimers => "let timers expire near their minimum".to_owned(),
            FaultKind::FormerLeadersFirst => {
                "let the timers of former leaders expire first".to_owned()
            }
            FaultKind::LostReplies => "lose half of the replies to clients".to_owned(),
            FaultKind::PostponeChange => {
                self.effects.push(Effect::PostponeChange { until });
                "keep the operator from retrying its change".to_owned()
            }
        };
        self.effects.push(Effect::Wake(until));
        trace.push(Record::FaultBegins { number, text, nodes: nodes.clone() });
        self.active.push(Active { number, until, kind: Some(fault.kind), nodes, partition });
    }

    fn schedule_following(&mut self, number: u64, node: NodeId, now: Millis) {
        for fault in std::mem::take(&mut self.waiting) {
            if let Aim::After { fault: earlier, delay } = fault.aim
                && earlier == number
            {
                self.effects.push(Effect::Wake(now + delay));
                self.following.push((Fault { at: now + delay, ..fault }, node));
            } else {
                self.waiting.push(fault);
            }
        }
    }

    fn partition(&self, fault: Fault, node: NodeId, hosts: &[Host]) -> Option<Partition> {
        let half = host::reports(hosts).len() / 2;
        let is_reachable = |host: &Host| host.id != node && !self.is_cut(node, host.id);
        let leader = host::latest_leader(hosts);
        let followers = host::running(hosts, |host| is_reachable(host) && Some(host.id) != leader);
        let rng = self.rng.of(fault.number);
        match fault.kind {
            FaultKind::Isolate { with_minority } | FaultKind::Depose { with_minority, .. } => {
                let is_new = |host: &Host| Some(host.id) == self.joining && host.report.term == 0;
                let followers =
                    followers.into_iter().filter(|id| Some(*id) != self.joining).collect();
                let mut group =
                    match host::running(hosts, |it| is_reachable(it) && is_new(it)).pop() {
                        _ if !with_minority => Vec::new(),
                        Some(joining) => vec![joining],
                        None => rng.sample(followers, half.saturating_sub(1)),
                    };
                group.push(node);
                Some(Partition::Around(group))
            }
            FaultKind::Hide | FaultKind::Favor if followers.is_empty() => {
                Some(Partition::Around(vec![node]))
            }
            FaultKind::Hide => Some(Partition::Between(node, rng.sample(followers, half.max(1)))),
            FaultKind::Favor => Some(Partition::Star([vec![node], followers].concat())),
            FaultKind::DropIncoming => Some(Partition::Into(node)),
            FaultKind::DropOutgoing => Some(Partition::OutOf(node)),
            FaultKind::HoldLink { is_incoming } => {
                let others = Vec::from_iter(hosts.iter().map(|it| it.id).filter(|id| *id != node));
                let other = rng.pick(&others)?;
                let (from, to) = if is_incoming { (other, node) } else { (node, other) };
                Some(Partition::Link(from, to))
            }
            FaultKind::HoldAll => Some(Partition::Around(vec![node])),
            FaultKind::Pause
            | FaultKind::StallDisk
            | FaultKind::StallTimers
            | FaultKind::Crash { .. }
            | FaultKind::CrashAll
            | FaultKind::Loss { .. }
            | FaultKind::Delay { .. }
            | FaultKind::Duplicates
            | FaultKind::OldMessages
            | FaultKind::SlowDisks
            | FaultKind::CloseTimers
            | FaultKind::FormerLeadersFirst
            | FaultKind::LostReplies
            | FaultKind::PostponeChange
            | FaultKind::Write
            | FaultKind::Read
            | FaultKind::Replay => None,
        }
    }
}
