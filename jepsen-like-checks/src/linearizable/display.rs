//! Formats linearizability violations as sentences.

use std::fmt;

use super::fault::{ContentFault, Fault, Flaw, OrderFault, Scope, Witness};
use crate::history::{KeyValue, Micros, OpNumber, Revision};

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number {
            Some(OpNumber(op)) => write!(f, "operation {op} ({}, ", self.asked)?,
            None => write!(f, "{} (", self.asked)?,
        }
        match self.returned {
            Some(Micros(returned)) if self.number.is_none() => write!(f, "by {returned} us")?,
            Some(Micros(returned)) => write!(f, "{} to {returned} us", self.invoked.0)?,
            None => write!(f, "from {} us, no response", self.invoked.0)?,
        }
        match self.revision {
            Some(Revision(revision)) => write!(f, ", revision {revision})"),
            None => f.write_str(")"),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Order(fault) => fault.fmt(f),
            Self::Content(fault) => fault.fmt(f),
            Self::NoPlacement(unknown, closest) => write!(
                f,
                "every ordering of the {unknown} indeterminate writes contradicts a response; the \
                 ordering that got furthest fails here: {closest}",
            ),
            Self::NoOrder { required, placed, stuck } => write!(
                f,
                "no linearization is consistent with all responses; the longest has {placed} of \
                 {required} operations and cannot be extended with {stuck}",
            ),
        }
    }
}

impl fmt::Display for OrderFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RevisionOutOfRange(op, Revision(min)) => write!(
                f,
                "{op}: revisions start at 1 and increase with each write, so the revision of this \
                 response must be at least {min}",
            ),
            Self::MustBeRejected(op, reason) => {
                write!(f, "{op} succeeded, but must be rejected in every state: {reason}")
            }
            Self::UnjustRejection { earlier, read } => write!(
                f,
                "{read} was rejected for a future revision, but {earlier} had already returned",
            ),
            Self::DuplicateRevision(first, second) => {
                write!(f, "{first} and {second} are two writes with the same revision")
            }
            Self::WriteOrder { earlier, later } => write!(
                f,
                "{earlier} returned before {later} was invoked, but has the higher revision",
            ),
            Self::StaleRead { earlier, read } => write!(
                f,
                "{read} was invoked after {earlier} had returned, but read an older revision",
            ),
            Self::ReadFromFuture { read, write } => write!(
                f,
                "{read} returned before {write} was invoked, but its revision includes that write",
            ),
            Self::RevisionWentBack { scope, earlier, later } => write!(
                f,
                "{later} has a lower revision than {earlier}, which had already returned: the \
                 revision decreased {scope}",
            ),
            Self::NobodyWrote(Revision(revision), op) => write!(
                f,
                "{op} shows that revision {revision} exists, but no remaining write can have \
                 created it",
            ),
            Self::WrongShape(op) => {
                write!(f, "{op}: the responses do not match the operations of the reported branch",)
            }
            Self::WrongGrant(op, lease, ttl) => {
                write!(
                    f,
                    "{op} was granted lease {lease} with TTL {ttl} s, which does not match the \
                     request"
                )
            }
            Self::NoReason(op, reason) => {
                write!(
                    f,
                    "{op} was rejected ({reason}), but that error did not apply at any time \
                     during the request",
                )
            }
            Self::MarkWentBack(earlier, later) => write!(
                f,
                "{later} succeeded although {earlier} had already compacted that revision",
            ),
            Self::CompactedRead { compaction, read } => {
                write!(f, "{read} read a revision that {compaction} had already compacted",)
            }
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Session => "within one session",
            Self::RealTime => "in real time",
            Self::Endpoint => "at one endpoint",
        })
    }
}

impl fmt::Display for ContentFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Revision(at) = self.at;
        write!(f, "{} must reflect revision {at}, but {}", self.op, self.flaw)
    }
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverWritten(kv) => {
                write!(f, "it returned {}, which was never written", Kv(kv))
            }
            Self::RejectedWriteSeen(kv, rejected) => {
                write!(f, "it returned {}, whose only source is a rejected put: {rejected}", Kv(kv))
            }
            Self::LostWrite(write, shown) => {
                write!(f, "it missed {write} and returned {}", OptionalKv(shown))
            }
            Self::MixedRevisions { older, replaced: Revision(replaced), newer } => write!(
                f,
                "it mixes revisions: it returned {}, which was replaced at revision {replaced}, \
                 together with {}",
                Kv(older),
                Kv(newer),
            ),
            Self::NewerThanRevision(kv) => {
                write!(f, "it returned {}, which is newer", Kv(kv))
            }
            Self::WrongAlgebra(field, expected, kv) => {
                write!(f, "it returned {}, whose {field} must be {expected}", Kv(kv))
            }
            Self::WrongPair(expected, seen) => {
                write!(f, "it returned {} instead of {}", OptionalKv(seen), OptionalKv(expected))
            }
            Self::OutsideRange(kv) => {
                write!(f, "it returned {}, which is outside the requested range", Kv(kv))
            }
            Self::OutOfOrder(kv) => {
                write!(f, "it returned {} out of order", Kv(kv))
            }
            Self::TooManyPairs(count, limit) => {
                write!(f, "it returned {count} key-values, exceeding the limit of {limit}")
            }
            Self::WrongCount(expected, seen) => {
                write!(f, "it returned count={seen} instead of {expected}")
            }
            Self::WrongMore(expected) => write!(
                f,
                "it returned more={}, although the result was {}",
                !expected,
                if *expected { "truncated" } else { "complete" },
            ),
            Self::WrongPrevKv(expected, seen) => {
                write!(f, "its prev_kv is {} instead of {}", OptionalKv(seen), OptionalKv(expected),)
            }
            Self::WrongDeleted(expected, seen) => {
                write!(f, "it returned deleted={seen} instead of {expected}")
            }
            Self::WrongBranch(holds) => write!(
                f,
                "it took the {} branch, although its condition was {}",
                if *holds { "failure" } else { "success" },
                if *holds { "true" } else { "false" },
            ),
            Self::WrongHeader(Revision(expected), Revision(seen)) => {
                write!(f, "a nested response has header revision {seen} instead of {expected}",)
            }
            Self::NothingKept(key) => {
                write!(f, "it used ignore_value or ignore_lease on {key}, which did not exist")
            }
            Self::DeadLease(lease) => write!(f, "it requires lease {lease}, which did not exist"),
            Self::AliveLease(lease) => {
                write!(f, "it granted lease {lease}, which existed throughout the request")
            }
            Self::KeysOfLease(lease, keys) if keys.is_empty() => {
                write!(
                    f,
                    "lease {lease} had no keys, so its removal cannot have created a revision"
                )
            }
            Self::KeysOfLease(lease, keys) => {
                write!(f, "keys of lease {lease} still exist after its removal:")?;
                keys.iter().try_for_each(|key| write!(f, " {key}"))
            }
        }
    }
}

/// Formats a key-value on one line.
struct Kv<'a>(&'a KeyValue);

impl fmt::Display for Kv<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let KeyValue { key, value, create_revision: create, mod_revision: modified, .. } = self.0;
        write!(f, "{key} = {value} (created at {}, modified at {}", create.0, modified.0)?;
        write!(f, ", version {}", self.0.version)?;
        if let Some(lease) = self.0.lease {
            write!(f, ", lease {}", lease.id())?;
        }
        f.write_str(")")
    }
}

/// Formats a key-value that may be absent.
struct OptionalKv<'a>(&'a Option<KeyValue>);

impl fmt::Display for OptionalKv<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(kv) => Kv(kv).fmt(f),
            None => f.write_str("no key-value"),
        }
    }
}
