//! Builds the events of the trace whose kinds, subjects or causes a report uses.
//!
//! Nothing here changes the run. What a member decides is observed from its inputs, its outputs and
//! its state, so the core knows nothing of events.

pub(crate) mod calls;
pub(crate) mod raft;
pub(crate) mod store;
pub(crate) mod waiting;
pub(crate) mod watches;

use std::collections::{BTreeMap, VecDeque};

use quorate_core::quorum::Configuration;
use quorate_core::types::{Index, LeaseId, LogId, NodeId, Ticks};
use quorate_core::watch::{StreamId, WatchId};
use quorate_timeline::{Category, Event, Kind, Lane};

/// What the trace has last shown of a process. It stays empty without a reader.
#[derive(Debug, Default)]
pub(crate) struct Shown {
    /// The messages in the inbox: the digest of each, and the event that sent it.
    arrivals: VecDeque<(u64, Option<u64>)>,
    /// The WAL writes that are not durable yet.
    writes: VecDeque<PendingWrite>,
    voters: Configuration,
    /// The match index and the mode of each follower.
    progress: BTreeMap<NodeId, (Index, &'static str)>,
    deadlines: BTreeMap<LeaseId, Ticks>,
    /// The group of each watcher.
    watchers: BTreeMap<(StreamId, WatchId), &'static str>,
}

#[derive(Debug)]
struct PendingWrite {
    number: u64,
    event: u64,
    entries: Vec<LogId>,
}

/// Creates an event of a member.
pub(crate) fn of(member: usize, kind: Kind, text: String) -> Event {
    Event::new(Lane::Member(member), kind, text)
}

/// Creates an event of a member that has only a category.
pub(crate) fn other(member: usize, category: Category, text: String) -> Event {
    of(member, Kind::Other(category), text)
}
