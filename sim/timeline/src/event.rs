//! One event of a run, and the lane in which it happens.

use std::fmt;

use crate::{Micros, SECOND, Subject};

/// The role of a member that has no process.
pub const DOWN: &str = "down";
/// The role of a member that has not read its WAL yet.
pub const STARTING: &str = "starting";

/// Something that has happened. Programs read its fields, and only a person reads its text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// Its position in the run, from 1.
    pub number: u64,
    /// When it happened.
    pub time: Micros,
    /// Where it happened.
    pub lane: Lane,
    /// The number of the event that caused it. A timer and a line of the plan have none.
    pub cause: Option<u64>,
    /// What happened.
    pub kind: Kind,
    /// What it concerns, besides its lane.
    pub subjects: Vec<Subject>,
    /// A sentence about its lane, without the lane's name.
    pub text: String,
}

/// A member or a client. `Display` prints its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Lane {
    /// The member with this index. Index 0 is `n1`.
    Member(usize),
    /// A client, such as `c0`.
    Client(usize),
    /// Any other participant, such as `lock client 2`.
    Named(&'static str, Option<u64>),
    /// Faults and checks.
    Outside,
}

/// What happens in an event.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A member sends a message.
    Send {
        /// The type of the message.
        message: String,
        /// The index of the recipient.
        to: usize,
    },
    /// A member handles a message. The cause is the event that sent it.
    Receive {
        /// The type of the message.
        message: String,
    },
    /// A member's role or term changes.
    Role {
        /// A role of Raft, [`DOWN`] or [`STARTING`].
        role: &'static str,
        /// The term, if the member knows it.
        term: Option<u64>,
    },
    /// The voters in a member's log change.
    Voters,
    /// A leader changes its record of a follower's log.
    Progress,
    /// The entries among the subjects advance.
    Entry(EntryStep),
    /// A run has ended while a member was waiting for something.
    Waits,
    /// A client sends a request.
    Call {
        /// The number of the operation.
        number: u64,
        /// The request, in a few words.
        request: String,
    },
    /// A client learns the outcome of a request.
    Return {
        /// The number of the operation.
        number: u64,
        /// The outcome.
        outcome: CallOutcome,
        /// The result, in a few words.
        result: String,
    },
    /// A fault begins, and hits the members among the subjects.
    FaultBegins {
        /// The number of the fault.
        id: u64,
        /// What it does.
        label: String,
    },
    /// The fault with this number spares the members among the subjects, or has no target.
    FaultSkipped(u64),
    /// The fault with this number ends.
    FaultEnds(u64),
    /// A check fails.
    Violation,
    /// The likely beginning of an application's failure.
    Clue,
    /// Anything that no program needs to tell apart.
    Other(Category),
}

/// A step in the life of a log entry, on one member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum EntryStep {
    /// A leader has created it.
    Appended,
    /// It was passed to the WAL.
    Written,
    /// It is durable.
    Persisted,
    /// It was removed from the end of the log.
    Truncated,
    /// The commit index has reached it.
    Committed,
    /// The store begins to apply it.
    Applying,
    /// The store has applied it. The event has its effects.
    Applied,
}

/// How a request has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallOutcome {
    /// It succeeded.
    Ok,
    /// It had no effect.
    Rejected,
    /// It may still take effect.
    Unknown,
}

/// The groups by which a page filters the events that are not messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Category {
    /// Startup, shutdown and membership.
    Members,
    /// Elections and replication.
    Raft,
    /// File operations.
    Disk,
    /// Applying entries, the cache and the backend.
    Store,
    /// Requests, responses, watches and leases.
    Clients,
    /// Connections between members.
    Connections,
    /// Snapshots and backups.
    Snapshots,
    /// Faults and their immediate effects.
    Faults,
    /// The checks and their phases.
    Checks,
    /// The timers of a program in the lab.
    Timers,
    /// Its writes.
    Writes,
    /// What it prints.
    Stderr,
    /// What an application prints.
    Output,
}

impl Event {
    /// Creates an event without a number, a time, a cause or subjects.
    #[must_use]
    pub fn new(lane: Lane, kind: Kind, text: String) -> Self {
        Self { number: 0, time: 0, lane, cause: None, kind, subjects: Vec::new(), text }
    }

    /// Creates the event with which a fault begins, if its text needs no more than its label.
    #[must_use]
    pub fn fault_begins(id: u64, label: String) -> Self {
        let text = format!("begin fault {id} {label}");
        Self::new(Lane::Outside, Kind::FaultBegins { id, label }, text)
    }

    /// Creates the event with which a fault ends.
    #[must_use]
    pub fn fault_ends(id: u64) -> Self {
        Self::new(Lane::Outside, Kind::FaultEnds(id), format!("end fault {id}"))
    }

    /// Creates the event in which a client sends a request to a member.
    #[must_use]
    pub fn call(client: Lane, number: u64, member: usize, request: String) -> Self {
        let text = format!("asks {} #{number} {request}", Lane::Member(member));
        let subjects = [Subject::Call(number), Subject::Member(member)];
        Self::new(client, Kind::Call { number, request }, text).about(subjects)
    }

    /// Creates the event in which a client learns the outcome of a request.
    #[must_use]
    pub fn returned(client: Lane, number: u64, outcome: CallOutcome, result: String) -> Self {
        let text = format!("#{number} {result}");
        let kind = Kind::Return { number, outcome, result };
        Self::new(client, kind, text).about([Subject::Call(number)])
    }

    /// Adds subjects.
    #[must_use]
    pub fn about(mut self, subjects: impl IntoIterator<Item = Subject>) -> Self {
        self.subjects.extend(subjects);
        self
    }

    /// Sets the cause.
    #[must_use]
    pub fn caused_by(self, cause: Option<u64>) -> Self {
        Self { cause, ..self }
    }

    /// Whether one of its subjects overlaps `subject`.
    #[must_use]
    pub fn concerns(&self, subject: &Subject) -> bool {
        self.subjects.iter().any(|own| own.overlaps(subject))
    }

    /// Returns the indexes of the members among its subjects.
    pub fn members(&self) -> impl Iterator<Item = usize> {
        self.subjects.iter().filter_map(Subject::member)
    }
}

impl Kind {
    /// Returns the group in which a page shows such events. Messages have their types instead.
    #[must_use]
    pub fn category(&self) -> Category {
        match self {
            Self::Role { role: DOWN, .. }
            | Self::FaultBegins { .. }
            | Self::FaultSkipped(_)
            | Self::FaultEnds(_) => Category::Faults,
            Self::Role { role: STARTING, .. } => Category::Members,
            Self::Entry(EntryStep::Applying | EntryStep::Applied) => Category::Store,
            Self::Send { .. }
            | Self::Receive { .. }
            | Self::Role { .. }
            | Self::Voters
            | Self::Progress
            | Self::Entry(_) => Category::Raft,
            Self::Call { .. } | Self::Return { .. } => Category::Clients,
            Self::Waits | Self::Violation | Self::Clue => Category::Checks,
            Self::Other(category) => *category,
        }
    }
}

impl Category {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Members => "Members",
            Self::Raft => "Raft",
            Self::Disk => "Disk",
            Self::Store => "Store",
            Self::Clients => "Clients",
            Self::Connections => "Connections",
            Self::Snapshots => "Snapshots and backups",
            Self::Faults => "Faults",
            Self::Checks => "Checks",
            Self::Timers => "Timers",
            Self::Writes => "Writes",
            Self::Stderr => "Stderr",
            Self::Output => "Output",
        }
    }
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(index) => write!(f, "n{}", index + 1),
            Self::Client(number) => write!(f, "c{number}"),
            Self::Named(name, Some(number)) => write!(f, "{name} {number}"),
            Self::Named(name, None) => f.write_str(name),
            Self::Outside => Ok(()),
        }
    }
}

/// Prints a line of the trace: the number, the time in seconds, the lane and the text.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { number, time, lane, text, .. } = self;
        let space = if *lane == Lane::Outside { "" } else { " " };
        write!(f, "{number:>6} {:>4}.{:06} {lane}{space}{text}", time / SECOND, time % SECOND)
    }
}
