//! The faults and requests of one run. A seed generates a plan, and shrinking removes its parts.

mod generator;
mod pace;
mod themes;

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

pub(crate) use self::pace::Pace;
pub(crate) use self::themes::CYCLE;
use crate::protocol::{Millis, NodeId, Options};
use crate::stage::Stage;

/// How long a calm run lasts before the usual checks of progress.
pub(crate) const CALM_DURATION: Millis = 5000;
/// The clients that retry their requests, in stages 5 and 6.
pub(crate) const CLIENTS: u64 = 3;
pub(crate) const KEYS: [&str; 2] = ["x", "y"];

#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub stage: Stage,
    pub options: Options,
    pub pace: Pace,
    pub seed: u64,
    pub nodes: NodeId,
    /// Whether the checks for a run without faults apply. Shrinking does not change it.
    pub is_calm: bool,
    /// Whether the first check of progress must do without the latest leader.
    pub loses_leader: bool,
    pub faults: Vec<Fault>,
    /// In the order of their times.
    pub requests: Vec<Request>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Fault {
    pub number: u64,
    /// When it begins, or begins to wait for its trigger.
    pub at: Millis,
    pub lasts: Millis,
    pub aim: Aim,
    pub kind: FaultKind,
}

/// Chooses a fault's node and moment from what the nodes report.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Aim {
    AnyNode,
    Follower,
    Leader,
    /// The node of another fault, this long after that has begun.
    After {
        fault: u64,
        delay: Millis,
    },
    /// These wait until a node does something, and strike before its messages arrive.
    Campaigns,
    Votes,
    Wins,
    Commits,
    SendsBeforeDisk,
    Compacts,
    Truncates,
    /// A leader has accepted a request to add or remove a node.
    ChangesMembers,
    /// A node still claims to lead, although a write has succeeded in a later term.
    IsOutdated,
    /// A node wins or commits, although an earlier write of its own is unconfirmed.
    ActsBeforeDisk,
    /// A write is durable and the next one is not. Each pair of sets of keys is used once in a run.
    IsBetweenWrites,
}

impl Aim {
    /// Whether its moment may never come, so that the run does not wait for it.
    pub(crate) fn is_optional(self) -> bool {
        use Aim::*;
        matches!(self, After { .. } | IsOutdated | ActsBeforeDisk | IsBetweenWrites)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FaultKind {
    /// Cuts off the node, possibly with others, up to half of all nodes.
    Isolate {
        with_minority: bool,
    },
    /// The same, until `lingers` after another node has won an election. The isolated leader gets
    /// this many requests.
    Depose {
        with_minority: bool,
        requests: u64,
        lingers: Millis,
    },
    /// Cuts the links between the node and a minority.
    Hide,
    DropIncoming,
    DropOutgoing,
    /// Connects the node with those that do not lead, and nothing else, until it wins.
    Favor,
    /// The messages on one of the node's links arrive only when the fault ends.
    HoldLink {
        is_incoming: bool,
    },
    /// The same for all its links, in both directions.
    HoldAll,
    /// The node and its disk do nothing. Its inputs wait.
    Pause,
    StallDisk,
    StallTimers,
    /// The node crashes after this long. Until then, its disk confirms at most this many writes.
    Crash {
        after: Millis,
        confirms: u64,
    },
    CrashAll,
    Loss {
        percent: u64,
    },
    Delay {
        max: Millis,
    },
    Duplicates,
    /// Delivers copies of old messages to a node whose state has just changed.
    OldMessages,
    SlowDisks,
    /// Timers expire at the start of their range.
    CloseTimers,
    /// The timers of nodes that have led before expire first, so the same few keep winning.
    FormerLeadersFirst,
    LostReplies,
    /// The operator does not retry the membership change that is outstanding.
    PostponeChange,
    /// These happen at once. The node gets a write, a read of each key, or copies of the last
    /// messages that it was sent while it had its current role.
    Write,
    Read,
    Replay,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Request {
    pub number: u64,
    pub at: Millis,
    pub kind: RequestKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKind {
    Propose,
    Append { client: u64, key: &'static str },
    Get { client: u64, key: &'static str },
    Add,
    Remove { is_leader: bool },
}

/// One thing that shrinking can remove.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Part {
    Fault(u64),
    Request(u64),
}

/// What remains of a seed's plan, written as `n3,f2,r7`: three nodes, fault 2 and request 7.
#[derive(Clone, Debug)]
pub(crate) struct Keep {
    pub nodes: NodeId,
    pub parts: BTreeSet<Part>,
}

impl Plan {
    /// Returns the parts that are due by `end`, faults first.
    pub(crate) fn parts_until(&self, end: Millis) -> Vec<Part> {
        let faults = self.faults.iter().filter(|it| it.at <= end).map(|it| Part::Fault(it.number));
        let requests = self.requests.iter().filter(|it| it.at <= end);
        faults.chain(requests.map(|it| Part::Request(it.number))).collect()
    }

    pub(crate) fn reduced(&self, keep: &Keep) -> Self {
        let mut plan = Self { nodes: keep.nodes, ..self.clone() };
        plan.faults.retain(|fault| keep.parts.contains(&Part::Fault(fault.number)));
        plan.requests.retain(|request| keep.parts.contains(&Part::Request(request.number)));
        plan
    }

    pub(crate) fn size(&self) -> String {
        let count = |number: usize, noun: &str| {
            format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
        };
        let (faults, requests) =
            (count(self.faults.len(), "fault"), count(self.requests.len(), "request"));
        format!("{} nodes, {faults} and {requests}", self.nodes)
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.nodes)?;
        self.parts.iter().try_for_each(|part| match part {
            Part::Fault(number) => write!(f, ",f{number}"),
            Part::Request(number) => write!(f, ",r{number}"),
        })
    }
}

impl FromStr for Keep {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = || {
            let mut words = text.split(',');
            let nodes = words.next()?.strip_prefix('n')?.parse().ok();
            let parts = words.map(|word| match word.split_at_checked(1)? {
                ("f", number) => number.parse().ok().map(Part::Fault),
                ("r", number) => number.parse().ok().map(Part::Request),
                _ => None,
            });
            let nodes = nodes.filter(|nodes| (3..=5).contains(nodes))?;
            Some(Self { nodes, parts: parts.collect::<Option<_>>()? })
        };
        parse().ok_or("expected a list such as n3,f2,r7, from the replay command of a failure")
    }
}
