//! The errors that the model can return, with etcd's messages.
//!
//! The checkers accept any other error, such as "no leader" or "no space", at any time.

use std::fmt;

/// An error with which a store must reject a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RejectReason {
    /// A key of length zero.
    EmptyKey,
    /// A read above the current revision, or a compaction there.
    FutureRevision,
    /// A read below the compact revision, or a compaction that is not above it.
    Compacted,
    /// A put with `ignore_value` or `ignore_lease` on a key that does not exist.
    KeyNotFound,
    /// A put with both `ignore_value` and a value.
    ValueProvided,
    /// A put with both `ignore_lease` and a lease.
    LeaseProvided,
    /// A lease that does not exist.
    LeaseNotFound,
    /// A grant with the ID of an existing lease.
    LeaseExists,
    /// A grant for longer than 9,000,000,000 s.
    TtlTooLarge,
    /// A transaction that changes a key twice (TX-8).
    DuplicateKey,
}

impl RejectReason {
    /// Returns etcd's error message.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::EmptyKey => "etcdserver: key is not provided",
            Self::FutureRevision => "etcdserver: mvcc: required revision is a future revision",
            Self::Compacted => "etcdserver: mvcc: required revision has been compacted",
            Self::KeyNotFound => "etcdserver: key not found",
            Self::ValueProvided => "etcdserver: value is provided",
            Self::LeaseProvided => "etcdserver: lease is provided",
            Self::LeaseNotFound => "etcdserver: requested lease not found",
            Self::LeaseExists => "etcdserver: lease already exists",
            Self::TtlTooLarge => "etcdserver: too large lease TTL",
            Self::DuplicateKey => "etcdserver: duplicate key given in txn request",
        }
    }

    /// Parses one of etcd's error messages.
    #[must_use]
    pub fn of(text: &str) -> Option<Self> {
        const ALL: [RejectReason; 10] = [
            RejectReason::EmptyKey,
            RejectReason::FutureRevision,
            RejectReason::Compacted,
            RejectReason::KeyNotFound,
            RejectReason::ValueProvided,
            RejectReason::LeaseProvided,
            RejectReason::LeaseNotFound,
            RejectReason::LeaseExists,
            RejectReason::TtlTooLarge,
            RejectReason::DuplicateKey,
        ];
        ALL.into_iter().find(|reason| reason.text() == text)
    }
}

impl fmt::Display for RejectReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}
