//! The properties that the lab checks. The checkers only observe, and know nothing of the messages.

pub(crate) mod calm;
pub(crate) mod logs;
pub(crate) mod reads;

/// A failed check.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    pub property: Property,
    pub what: String,
    /// The log entry that it concerns.
    pub index: Option<u64>,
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
    CommittedPrefix,
    // These are faults of the program, and not of its algorithm.
    Crash,
    Hang,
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
    pub(crate) fn fails(self, what: String) -> Check {
        Err(Violation { property: self, what, index: None })
    }

    pub(crate) fn fails_at(self, index: u64, what: String) -> Check {
        Err(Violation { property: self, what, index: Some(index) })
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
                | CommittedPrefix
        )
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
                "§5.4.2, Figure 8",
                "An entry is committed only if every node that could still win an election has it.",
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
            Self::Protocol => {
                ("Valid Output", "the protocol", "Each line on stdout follows the protocol.")
            }
        };
        Description { name, source, expected }
    }
}
