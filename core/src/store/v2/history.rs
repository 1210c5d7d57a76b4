//! The v2 event history, which serves watches.
//!
//! A request waits for one event, and the next request resumes after it (`waitIndex`). Events in
//! between are found here while they are retained: up to 1,000 events and 16 MiB.

use alloc::collections::VecDeque;
use alloc::format;

use prost::Message as _;

use super::Replaced;
use super::tree::prefix;
use crate::api::wire::{V2Action, V2Event};
use crate::api::{V2Error, V2Reason};
use crate::store::rows::{Row, RowKey};

/// The limits of the v2 event history. They must be equal on all members.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct V2Limits {
    /// The maximum number of events.
    pub events: usize,
    /// Their maximum total size, in bytes.
    pub bytes: usize,
}

impl Default for V2Limits {
    fn default() -> Self {
        Self { events: 1000, bytes: 16 << 20 }
    }
}

/// The last events, in order.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct History {
    events: VecDeque<V2Event>,
    bytes: usize,
    pub(super) limits: V2Limits,
}

/// Returns an event's index.
pub(crate) fn index(event: &V2Event) -> u64 {
    event.node.as_ref().map_or(0, |node| node.modified)
}

/// Returns an event's backend row.
pub(crate) fn row(event: &V2Event) -> Row {
    let key = RowKey::V2Event(index(event)).encode();
    Row { key, value: Some(event.encode_to_vec().into()) }
}

impl History {
    /// Returns the index of the last change.
    pub(crate) fn index(&self) -> u64 {
        self.events.back().map_or(0, index)
    }

    /// Appends the next event, and records its row.
    pub(crate) fn push(&mut self, event: V2Event, replaced: &mut Replaced) {
        replaced.push((None, Some(row(&event))));
        self.load(event);
    }

    /// Appends an event whose row already exists.
    pub(crate) fn load(&mut self, event: V2Event) {
        self.bytes += event.encoded_len();
        self.events.push_back(event);
    }

    /// Drops the oldest events if there are too many. The last one stays: it holds the index.
    pub(crate) fn trim(&mut self, replaced: &mut Replaced) {
        let V2Limits { events, bytes } = self.limits;
        while (self.events.len() > events || self.bytes > bytes) && self.events.len() > 1 {
            let event = self.events.pop_front().expect("there are several");
            self.bytes -= event.encoded_len();
            replaced.push((Some(row(&event)), None));
        }
    }

    /// Returns the first event at or after `since` that matches a watch on `path`, if any.
    pub(crate) fn find(
        &self,
        path: &str,
        recursive: bool,
        since: u64,
    ) -> Result<Option<&V2Event>, V2Error> {
        let dir = prefix(path);
        Ok(self.since(since)?.find(|event| matches_watch(event, path, &dir, recursive)))
    }

    /// Returns the events from the index `since` on, unless some are no longer retained.
    pub(super) fn since(&self, since: u64) -> Result<impl Iterator<Item = &V2Event>, V2Error> {
        let first = self.events.front().map_or(0, index);
        let Some(skipped) = since.checked_sub(first) else {
            let cause = format!("the requested history has been cleared [{first}/{since}]");
            return Err(V2Reason::HistoryCleared.with_cause(cause));
        };
        Ok(self.events.iter().skip(usize::try_from(skipped).unwrap_or(usize::MAX)))
    }

    /// Returns the rows of all events.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.events.iter().map(row)
    }

    pub(super) fn audit(&self) {
        let indexes = self.events.iter().map(index);
        assert!(indexes.is_sorted_by(|one, next| one + 1 == *next), "the events have a gap");
        let bytes: usize = self.events.iter().map(V2Event::encoded_len).sum();
        assert_eq!(self.bytes, bytes, "the size of the retained events");
    }
}

/// Whether a watch on `path` receives `event`. That includes the removal of an ancestor directory.
pub(super) fn matches_watch(event: &V2Event, path: &str, dir: &str, recursive: bool) -> bool {
    let Some(node) = event.node.as_ref().filter(|_| !event.silent) else { return false };
    let is_gone = matches!(event.action(), V2Action::V2Delete | V2Action::V2Expire);
    let inside = node.path.strip_prefix(dir).filter(|_| recursive);
    node.path == path
        || inside.is_some_and(|rest| !rest.split('/').any(|name| name.starts_with('_')))
        || (is_gone && node.dir && path.starts_with(&prefix(&node.path)))
}
