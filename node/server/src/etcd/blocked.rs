//! Entries that cannot be replayed, and how to get past them.
//!
//! The remedy is the same for all: once etcd has persisted an entry's result, the entry is not
//! replayed. A Raft snapshot does that in every release, without credentials and despite alarms. A
//! clean stop is not enough, because etcd 3.4 advances its consistent index only with some writes.

use std::fmt;

/// An entry whose result is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Blocked {
    pub index: u64,
    pub cause: Cause,
}

/// Why the result of an entry is unknown.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cause {
    UnknownKind,
    UnknownRelease,
    Unsupported,
    Authorization,
    Alarms,
    FailedRange,
    NestedPut,
    AuthChange,
    LearnerLimit,
    UpdatedLearner,
}

impl fmt::Display for Blocked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.cause {
            Cause::UnknownKind => "its kind is unknown",
            Cause::UnknownRelease => "an etcd newer than 3.7 wrote it",
            Cause::Unsupported => "it is malformed, or exceeds a limit of Quorate",
            Cause::Authorization => "only some patch releases of etcd authorize this write",
            Cause::Alarms => {
                "during an alarm, etcd admits this request or not depending on when it restarted"
            }
            Cause::FailedRange => {
                "a read in this transaction fails, so etcd applies its writes on some members only"
            }
            Cause::NestedPut => {
                "only some patch releases of etcd apply a nested put during a NOSPACE alarm, and \
                 later writes depend on it"
            }
            Cause::AuthChange => {
                "patch releases of etcd apply this user or role change differently"
            }
            Cause::LearnerLimit => "whether etcd added this learner depends on --max-learners",
            Cause::UpdatedLearner => {
                "patch releases of etcd treat a learner differently after its peer URLs changed"
            }
        };
        write!(
            f,
            "cannot determine the result of WAL entry {}: {cause}; to make etcd persist the \
             result, restart it with --snapshot-count=1, and stop it with SIGTERM once it is ready",
            self.index
        )
    }
}
