//! The properties that the lab checks. The checkers only observe, and know nothing of the messages.

pub(crate) mod calm;
pub(crate) mod evidence;
pub(crate) mod logs;
pub(crate) mod quorums;
pub(crate) mod reads;

use std::panic::Location;

use crate::protocol::{Millis, NodeId};

/// A failed check.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub property: Property,
    pub what: String,
    /// The log entry that it concerns.
    pub index: Option<u64>,
    /// The term whose election it concerns.
    pub term: Option<u64>,
    pub stuck: Option<Stuck>,
    /// The check that has failed. A property has several, with different symptoms.
    pub check: &'static Location<'static>,
}

/// Where a cluster has stopped making progress.
#[derive(Clone, Debug)]
pub(crate) struct Stuck {
    pub since: Millis,
    /// The one node that lags, or all that are connected.
    pub nodes: Vec<NodeId>,
}

pub(crate) type Check = Result<(), Violation>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Property {
    ElectionSafety,
    StateMachineSafety,
    Acknowledgment,
    ApplyOrder,
    StateMachine,
    Linearizability,
    ExactlyOnce,
    Progress,
    StableLeader,
    MessageBudget,
    BoundedStorage,
    // These are rules. A run continues after one, to show the damage that it can do.
    TermOrder,
    AppendOnly,
    LogMatching,
    LeaderCompleteness,
    CommitRule,
    Figure8,
    CommittedPrefix,
    CommitOrder,
    Truncation,
    Election,
    ElectionRestriction,
    Replication,
    Persistence,
    SnapshotSource,
    // These are faults of the program, and not of its algorithm.
    Crash,
    Hang,
    Resources,
    Protocol,
}

/// How the summary introduces a property.
pub(crate) struct Description {
    pub name: &'static str,
    /// The part of the Raft paper, or of the handout.
    pub source: &'static str,
    pub expected: &'static str,
}

impl Property {
    #[track_caller]
    pub(crate) fn violation(self, what: String) -> Violation {
        let check = Location::caller();
        Violation { property: self, what, index: None, term: None, stuck: None, check }
    }

    #[track_caller]
    pub(crate) fn fails(self, what: String) -> Check {
        Err(self.violation(what))
    }

    #[track_caller]
    pub(crate) fn fails_at(self, index: u64, what: String) -> Check {
        Err(Violation { index: Some(index), ..self.violation(what) })
    }

    #[track_caller]
    pub(crate) fn fails_in(self, term: u64, what: String) -> Check {
        Err(Violation { term: Some(term), ..self.violation(what) })
    }

    pub(crate) fn is_rule(self) -> bool {
        use Property::*;
        matches!(
            self,
            TermOrder
                | AppendOnly
                | LogMatching
                | LeaderCompleteness
                | CommitRule
                | Figure8
                | CommittedPrefix
                | CommitOrder
                | Truncation
                | Election
                | ElectionRestriction
                | Replication
                | Persistence
                | SnapshotSource
        )
    }

    /// Whether a run that fails this way takes seconds, so that the lab avoids repeating it.
    pub(crate) fn is_costly(self) -> bool {
        matches!(self, Self::Hang | Self::Resources)
    }

    pub(crate) fn describe(self) -> Description {
        let (name, source, expected) = match self {
            Self::ElectionSafety => {
                ("Election Safety", "§5.2, Figure 3", "At most one leader is elected in a term.")
            }
            Self::StateMachineSafety => (
                "State Machine Safety",
                "§5.4.3, Figure 3",
                "A committed entry is never lost: no node commits or applies another at its index.",
            ),
            Self::Acknowledgment => (
                "Reply After Commit",
                "§5.3, Figure 2",
                "A request succeeds only after its own entry is committed.",
            ),
            Self::ApplyOrder => (
                "Apply In Order",
                "§5.3, Figure 2",
                "A process applies each committed entry once, in the order of the log.",
            ),
            Self::StateMachine => (
                "Snapshot Content",
                "§7",
                "A snapshot, and each result, is the state after exactly the entries up to its index.",
            ),
            Self::Linearizability => (
                "Linearizability",
                "§8",
                "A read returns every append that finished before it began, in one order for all clients.",
            ),
            Self::ExactlyOnce => {
                ("Exactly Once", "§8", "An append takes effect once, however often it is retried.")
            }
            Self::Progress => (
                "Progress",
                "§5.6",
                "Once a majority is connected, it elects a leader and serves requests, and nodes catch up.",
            ),
            Self::StableLeader => (
                "Stable Leader",
                "§5.2",
                "Without faults, a leader is elected within 3 s, and its heartbeats prevent further elections.",
            ),
            Self::MessageBudget => (
                "Message Budget",
                "§5.3",
                "Nodes send messages for timers, requests and retries, but not in an endless exchange.",
            ),
            Self::BoundedStorage => (
                "Bounded Storage",
                "§7",
                "Snapshots replace applied entries, in memory and on disk.",
            ),
            Self::TermOrder => {
                ("Terms Increase", "§5.1, Figure 2", "A process's current term never decreases.")
            }
            Self::AppendOnly => (
                "Leader Append-Only",
                "§5.3, Figure 3",
                "A leader never overwrites or deletes entries in its log.",
            ),
            Self::LogMatching => (
                "Log Matching",
                "§5.3, Figure 3",
                "If two logs have an entry with the same index and term, they are equal up to it.",
            ),
            Self::LeaderCompleteness => (
                "Leader Completeness",
                "§5.4, Figure 3",
                "A leader has every entry that was committed in an earlier term.",
            ),
            Self::CommitRule => (
                "Safe Commit",
                "§5.3, §5.4",
                "An entry is committed only if every node that could still win an election has it.",
            ),
            Self::Figure8 => (
                "Safe Commit",
                "§5.4.2, Figure 8",
                "A majority does not commit an entry of an earlier term, because it can still be overwritten.",
            ),
            Self::CommitOrder => {
                ("Commit Index Increases", "Figure 2", "A process's commit index never decreases.")
            }
            Self::Truncation => (
                "Truncate Only Conflicts",
                "§5.3, Figures 2 and 13",
                "A follower keeps the entries that match its leader's, because it may have acknowledged them.",
            ),
            Self::Election => (
                "Elected By A Majority",
                "§5.2",
                "A candidate wins only with votes of its own term from a majority.",
            ),
            Self::ElectionRestriction => (
                "Election Restriction",
                "§5.4.1",
                "A node votes only for a candidate whose log is at least as up-to-date as its own.",
            ),
            Self::Replication => (
                "Committed By A Majority",
                "§5.3",
                "An entry is committed only once a majority has acknowledged it.",
            ),
            Self::Persistence => (
                "Stored Before Responding",
                "§5.5, Figure 2",
                "A node's term, vote and log are durable before other nodes rely on them.",
            ),
            Self::SnapshotSource => (
                "Real Snapshots",
                "§7",
                "A snapshot comes from the node's own state machine, its disk or another node, and is stored.",
            ),
            Self::CommittedPrefix => (
                "Committed Entries Stay",
                "§5.3, Figure 2",
                "A node's log or snapshot has every entry up to its own commit index.",
            ),
            Self::Crash => ("No Crash", "the protocol", "The program runs until its stdin ends."),
            Self::Hang => (
                "No Hang",
                "the protocol",
                "The program finishes each step, with a limited output.",
            ),
            Self::Resources => (
                "Resource Limits",
                "the protocol",
                "A run stays within its limits of time and memory.",
            ),
            Self::Protocol => {
                ("Valid Output", "the protocol", "Each line on stdout follows the protocol.")
            }
        };
        Description { name, source, expected }
    }
}
