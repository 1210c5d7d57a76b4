//! Begins and ends a plan's faults, and aims them at what the nodes report.

use super::host::{self, Host, names};
use crate::keyed_rng::KeyedRng;
use crate::plan::{Aim, Fault, FaultKind, Plan};
use crate::protocol::{Millis, NodeId};
use crate::trace::{Record, Trace};

/// How long a fault waits for its trigger.
const AIM_TIMEOUT: Millis = 1000;

/// What a fault needs the run to do.
#[derive(Debug)]
pub(crate) enum Effect {
    Crash { node: NodeId, after: Millis, confirms: u64, down: Millis },
    Request(NodeId),
}

#[derive(Debug)]
pub(crate) struct Faults {
    rng: KeyedRng,
    waiting: Vec<Fault>,
    active: Vec<Active>,
    pub effects: Vec<Effect>,
    /// The node that is being added, which a fault prefers as the leader's companion.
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

/// The links that lose every message.
#[derive(Clone, Debug)]
pub(crate) enum Partition {
    /// Between this group and all other nodes.
    Around(Vec<NodeId>),
    Between(NodeId, Vec<NodeId>),
    Into(NodeId),
    OutOf(NodeId),
    /// All, except those between the first node and the others.
    Star(Vec<NodeId>),
}

impl Partition {
    fn cuts(&self, from: NodeId, to: NodeId) -> bool {
        let joins = |node: NodeId, others: &[NodeId]| {
            (from == node && others.contains(&to)) || (to == node && others.contains(&from))
        };
        match self {
            Self::Around(group) => group.contains(&from) != group.contains(&to),
            Self::Between(node, others) => joins(*node, others),
            Self::Into(node) => to == *node,
            Self::OutOf(node) => from == *node,
            Self::Star(nodes) => !joins(nodes[0], nodes),
        }
    }

    fn describe(&self) -> (String, Vec<NodeId>) {
        match self {
            Self::Around(group) => {
                (format!("cut off {} from the others", names(group)), group.clone())
            }
            Self::Between(node, others) => {
                (format!("cut the links between n{node} and {}", names(others)), vec![*node])
            }
            Self::Into(node) => (format!("drop all messages to n{node}"), vec![*node]),
            Self::OutOf(node) => (format!("drop all messages from n{node}"), vec![*node]),
            Self::Star(nodes) => {
                (format!("connect only n{} with {}", nodes[0], names(&nodes[1..])), nodes.clone())
            }
        }
    }
}

impl Faults {
    pub(crate) fn new(plan: &Plan) -> Self {
        let (rng, waiting) = (KeyedRng::new(plan.seed).named("faults"), plan.faults.clone());
        Self { rng, waiting, active: Vec::new(), effects: Vec::new(), joining: None }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.waiting.is_empty() && self.active.is_empty()
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        let mut partitions = self.active.iter().filter_map(|it| it.partition.as_ref());
        from != to && partitions.any(|partition| partition.cuts(from, to))
    }

    pub(crate) fn kinds(&self) -> impl Iterator<Item = FaultKind> {
        self.active.iter().filter_map(|it| it.kind)
    }

    pub(crate) fn has(&self, kind: FaultKind) -> bool {
        self.kinds().any(|it| it == kind)
    }

    /// Ends the faults whose time is over, and begins those that need no trigger.
    pub(crate) fn poll(&mut self, hosts: &[Host], trace: &mut Trace) {
        let now = trace.now;
        self.end(trace, |active| active.until <= now);
        self.waiting.retain(|fault| now <= fault.at + AIM_TIMEOUT);
        for fault in std::mem::take(&mut self.waiting) {
            let pick = |nodes: Vec<NodeId>| self.rng.of(fault.number).pick(&nodes);
            let node = match fault.aim {
                _ if now < fault.at => None,
                Aim::AnyNode => pick(host::running(hosts, |_| true)),
                Aim::Follower => pick(host::running(hosts, |host| !host.leads())),
                Aim::Leader => host::latest_leader(hosts),
                Aim::Campaigns
                | Aim::Votes
                | Aim::Wins
                | Aim::Commits
                | Aim::SendsBeforeDisk
                | Aim::Compacts => None,
            };
            match node {
                Some(node) => self.begin(fault, node, hosts, trace),
                None => self.waiting.push(fault),
            }
        }
    }

    /// Begins the first fault that waits for what a node has just done.
    pub(crate) fn trigger(&mut self, aim: Aim, node: NodeId, hosts: &[Host], trace: &mut Trace) {
        let is_due = |fault: &Fault| fault.aim == aim && fault.at <= trace.now;
        if let Some(position) = self.waiting.iter().position(is_due) {
            let fault = self.waiting.remove(position);
            self.begin(fault, node, hosts, trace);
        }
        if aim != Aim::Wins {
            return;
        }
        let now = trace.now;
        for active in self.active.iter_mut().filter(|it| !it.nodes.contains(&node)) {
            if let Some(FaultKind::Depose { lingers, .. }) = active.kind {
                active.until = active.until.min(now + lingers);
            }
        }
        self.end(trace, |active| active.until <= now);
    }

    /// Begins no more faults, and lets the active ones last.
    pub(crate) fn freeze(&mut self) {
        self.waiting.clear();
        for active in &mut self.active {
            (active.until, active.kind) = (Millis::MAX, None);
        }
    }

    /// Ends all faults, and replaces them with at most one partition.
    pub(crate) fn replace(&mut self, partition: Option<Partition>, trace: &mut Trace) {
        self.waiting.clear();
        self.end(trace, |_| true);
        if let Some(partition) = partition {
            let (text, nodes) = partition.describe();
            trace.push(Record::FaultBegins { number: 0, text, nodes: nodes.clone() });
            let partition = Some(partition);
            self.active.push(Active {
                number: 0,
                until: Millis::MAX,
                kind: None,
                nodes,
                partition,
            });
        }
    }

    fn end(&mut self, trace: &mut Trace, is_over: impl Fn(&Active) -> bool) {
        for active in self.active.extract_if(.., |active| is_over(active)) {
            trace.push(Record::FaultEnds(active.number));
        }
    }

    fn begin(&mut self, fault: Fault, node: NodeId, hosts: &[Host], trace: &mut Trace) {
        let partition = self.partition(fault, node, hosts);
        let mut crashed = Vec::new();
        let (text, mut nodes) = partition.as_ref().map(Partition::describe).unwrap_or_default();
        let text = match fault.kind {
            FaultKind::Isolate { .. }
            | FaultKind::Hide
            | FaultKind::DropIncoming
            | FaultKind::DropOutgoing => text,
            FaultKind::Depose { requests, .. } => {
                self.effects.extend((0..requests).map(|_| Effect::Request(node)));
                text
            }
            FaultKind::Crash { after, confirms } => {
                crashed.push((node, after, confirms));
                format!("crash n{node}")
            }
            FaultKind::CrashAll => {
                crashed.extend(host::running(hosts, |_| true).into_iter().map(|node| (node, 0, 0)));
                "crash all nodes".to_owned()
            }
            FaultKind::Loss { percent } => format!("lose {percent}% of the messages"),
            FaultKind::Delay { max } => format!("delay and reorder messages by up to {max} ms"),
            FaultKind::Duplicates => "duplicate messages".to_owned(),
            FaultKind::OldMessages => "deliver copies of old messages".to_owned(),
            FaultKind::SlowDisks => "slow down all disks".to_owned(),
            FaultKind::CloseTimers => "let timers expire near their minimum".to_owned(),
            FaultKind::FormerLeadersFirst => {
                "let the timers of former leaders expire first".to_owned()
            }
            FaultKind::LostReplies => "lose half of the replies to clients".to_owned(),
        };
        for (node, after, confirms) in crashed {
            self.effects.push(Effect::Crash { node, after, confirms, down: fault.lasts });
            nodes.push(node);
        }
        let (number, until) = (fault.number, trace.now + fault.lasts);
        trace.push(Record::FaultBegins { number, text, nodes: nodes.clone() });
        self.active.push(Active { number, until, kind: Some(fault.kind), nodes, partition });
    }

    fn partition(&self, fault: Fault, node: NodeId, hosts: &[Host]) -> Option<Partition> {
        let half = host::reports(hosts).len() / 2;
        let reachable = host::running(hosts, |host| host.id != node && !self.is_cut(node, host.id));
        let joining = self.joining.filter(|id| reachable.contains(id));
        let others = |count| self.rng.of(fault.number).sample(reachable.clone(), count);
        match fault.kind {
            FaultKind::Isolate { with_minority } | FaultKind::Depose { with_minority, .. } => {
                let mut group = match joining {
                    _ if !with_minority => Vec::new(),
                    Some(joining) => vec![joining],
                    None => others(half.saturating_sub(1)),
                };
                group.push(node);
                Some(Partition::Around(group))
            }
            FaultKind::Hide if reachable.is_empty() => Some(Partition::Around(vec![node])),
            FaultKind::Hide => Some(Partition::Between(node, others(half.max(1)))),
            FaultKind::DropIncoming => Some(Partition::Into(node)),
            FaultKind::DropOutgoing => Some(Partition::OutOf(node)),
            FaultKind::Crash { .. }
            | FaultKind::CrashAll
            | FaultKind::Loss { .. }
            | FaultKind::Delay { .. }
            | FaultKind::Duplicates
            | FaultKind::OldMessages
            | FaultKind::SlowDisks
            | FaultKind::CloseTimers
            | FaultKind::FormerLeadersFirst
            | FaultKind::LostReplies => None,
        }
    }
}
