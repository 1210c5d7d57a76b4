//! What has happened to the tree, for those who wait for changes.
//!
//! A call waits for one event, and the next call goes on behind it (`waitIndex`). What comes between the
//! two is found here, as long as it is kept: 1,000 events, and 16 MiB of them.
//!
//! Not here: who waits, and when to look again (`node/server/src/http/v2/`).

use alloc::collections::VecDeque;
use alloc::format;

use prost::Message as _;

use super::Replaced;
use super::tree::prefix;
use crate::api::wire::{V2Action, V2Event};
use crate::api::{V2Reason, V2Refusal};
use crate::store::rows::{Row, RowKey};

/// How many events are kept. All members of a cluster must keep the same ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct V2Limits {
    /// Events.
    pub events: usize,
    /// Bytes that all of them may have.
    pub bytes: usize,
}

impl Default for V2Limits {
    fn default() -> Self {
        Self { events: 1000, bytes: 16 << 20 }
    }
}

/// The last events, in order.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct History {
    events: VecDeque<V2Event>,
    bytes: usize,
    pub(super) limits: V2Limits,
}

/// The index of an event.
pub fn index(event: &V2Event) -> u64 {
    event.node.as_ref().map_or(0, |node| node.modified)
}

/// The row of an event.
pub fn row(event: &V2Event) -> Row {
    let key = RowKey::V2Event(index(event)).encode();
    Row { key, value: Some(event.encode_to_vec().into()) }
}

impl History {
    /// The index of the last change.
    pub fn index(&self) -> u64 {
        self.events.back().map_or(0, index)
    }

    /// Adds the event of a change (O2).
    pub fn push(&mut self, event: V2Event, replaced: &mut Replaced) {
        replaced.push((None, Some(row(&event))));
        self.load(event);
    }

    /// Takes the next event from its row, which is there.
    pub fn load(&mut self, event: V2Event) {
        self.bytes += event.encoded_len();
        self.events.push_back(event);
    }

    /// Drops the oldest events if there are too many. The last one stays: it holds the index.
    pub fn forget(&mut self, replaced: &mut Replaced) {
        let V2Limits { events, bytes } = self.limits;
        while (self.events.len() > events || self.bytes > bytes) && self.events.len() > 1 {
            let Some(event) = self.events.pop_front() else { return };
            self.bytes -= event.encoded_len();
            replaced.push((Some(row(&event)), None));
        }
    }

    /// The first event from `since` on that somebody hears of who waits for a key, or for whatever is in
    /// a directory; none if there was none yet.
    pub fn find(
        &self,
        path: &str,
        recursive: bool,
        since: u64,
    ) -> Result<Option<&V2Event>, V2Refusal> {
        let first = self.events.front().map_or(0, index);
        let Some(skipped) = since.checked_sub(first) else {
            let cause = format!("the requested history has been cleared [{first}/{since}]");
            return Err(V2Reason::HistoryCleared.about(cause));
        };
        let skipped = usize::try_from(skipped).unwrap_or(usize::MAX);
        let dir = prefix(path);
        Ok(self.events.iter().skip(skipped).find(|event| is_heard(event, path, &dir, recursive)))
    }

    /// All rows.
    pub fn rows(&self) -> impl Iterator<Item = Row> {
        self.events.iter().map(row)
    }
}

/// Whoever waits for a key also hears that a directory above it is gone.
fn is_heard(event: &V2Event, path: &str, dir: &str, recursive: bool) -> bool {
    let Some(node) = event.node.as_ref().filter(|_| !event.silent) else { return false };
    let is_gone = matches!(event.action(), V2Action::V2Delete | V2Action::V2Expire);
    let inside = node.path.strip_prefix(dir).filter(|_| recursive);
    node.path == path
        || inside.is_some_and(|rest| !rest.split('/').any(|name| name.starts_with('_')))
        || (is_gone && node.dir && path.starts_with(&prefix(&node.path)))
}
