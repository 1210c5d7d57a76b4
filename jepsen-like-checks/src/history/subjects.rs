//! The keys and leases that a request or a response concerns, as the subjects of an event.

use quorate_timeline::{CallOutcome, Subject};

use super::{KeyRange, Lease, Outcome, Request, Response, TxnOperation};

impl Request {
    /// Returns its keys and its lease.
    #[must_use]
    pub fn subjects(&self) -> Vec<Subject> {
        let mut subjects = Vec::from_iter(self.ranges().into_iter().map(Subject::from));
        subjects.extend(self.lease().map(|lease| Subject::Lease(lease.id())));
        if matches!(self, Self::Compact(_)) {
            subjects.push(Subject::Compaction);
        }
        subjects
    }

    /// Returns all key ranges in it.
    pub(crate) fn ranges(&self) -> Vec<KeyRange<'_>> {
        match self {
            Self::Txn(txn) => {
                let operations = txn.operations().filter_map(TxnOperation::keys);
                operations.chain(txn.compares().map(|compare| compare.keys())).collect()
            }
            Self::Put(_)
            | Self::Range(_)
            | Self::DeleteRange(_)
            | Self::Compact(_)
            | Self::LeaseGrant(_)
            | Self::LeaseRevoke(_)
            | Self::LeaseKeepAlive(_)
            | Self::LeaseTimeToLive(_)
            | Self::LeaseLeases(_) => self.keys().into_iter().collect(),
        }
    }

    /// Returns the lease that it names, outside of a transaction.
    pub(crate) fn lease(&self) -> Option<Lease> {
        match self {
            Self::Put(put) => put.lease,
            Self::LeaseGrant(grant) => grant.lease,
            Self::LeaseRevoke(revoke) => Some(revoke.lease),
            Self::LeaseKeepAlive(keep) => Some(keep.lease),
            Self::LeaseTimeToLive(left) => Some(left.lease),
            Self::Range(_)
            | Self::DeleteRange(_)
            | Self::Txn(_)
            | Self::Compact(_)
            | Self::LeaseLeases(_) => None,
        }
    }
}

impl Outcome {
    /// Returns the lease that it grants, whose ID the store may have chosen.
    #[must_use]
    pub fn subject(&self) -> Option<Subject> {
        let Self::Ok { response: Response::LeaseGrant(grant), .. } = self else { return None };
        Some(Subject::Lease(grant.lease.id()))
    }
}

impl From<&Outcome> for CallOutcome {
    fn from(outcome: &Outcome) -> Self {
        match outcome {
            Outcome::Ok { .. } => Self::Ok,
            Outcome::Rejected { .. } => Self::Rejected,
            Outcome::Unknown { .. } => Self::Unknown,
        }
    }
}

impl From<KeyRange<'_>> for Subject {
    fn from(keys: KeyRange<'_>) -> Self {
        match keys {
            KeyRange::One(key) => Self::keys(key, &[]),
            KeyRange::Span(key, end) => Self::keys(key, end),
            KeyRange::From(key) => Self::keys(key, &[0]),
        }
    }
}
