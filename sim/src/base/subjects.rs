//! Converts the core's IDs to the subjects of events and violations.

use quorate_core::types::{Index, LeaseId, LogId, NodeId, RequestId};
use quorate_core::watch::StreamId;
use quorate_timeline::Subject;

use super::ids::index_of;

/// Every entry at this index, whatever its term.
pub(crate) fn index(index: Index) -> Subject {
    Subject::Entry { index: index.0, term: None }
}

pub(crate) fn entry(id: LogId) -> Subject {
    Subject::Entry { index: id.index.0, term: Some(id.term.0) }
}

pub(crate) fn node(id: NodeId) -> Subject {
    Subject::Member(index_of(id))
}

pub(crate) fn request(id: RequestId) -> Subject {
    Subject::Request { member: id.member.0, boot: id.boot, number: id.n }
}

pub(crate) fn call(number: u32) -> Subject {
    Subject::Call(number.into())
}

pub(crate) fn lease(id: LeaseId) -> Subject {
    Subject::Lease(id.0)
}

/// A negative watch ID addresses the whole stream.
pub(crate) fn watcher(stream: StreamId, id: i64) -> Subject {
    Subject::Watcher { stream: stream.0, id: (id >= 0).then_some(id) }
}

pub(crate) fn stream(stream: StreamId) -> Subject {
    Subject::Watcher { stream: stream.0, id: None }
}
