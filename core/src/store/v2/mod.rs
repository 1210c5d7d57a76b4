//! The keys of API version 2: a tree of directories, apart from all other keys.
//!
//! ```text
//!   /                        index   event
//!   +- discovery                 1   create /discovery/6c00/_config/size
//!      +- 6c00                   2   create /discovery/6c00/89f2        <-- wait=true&waitIndex=2
//!         +- _config/size  3     3   set    /discovery/6c00/7a41
//!         +- 89f2   n1=http://..
//! ```
//! Clients from before version 3 of the API use them, and the discovery of founding members. Each change
//! has an index, one above that of the last change, and is kept as an event for those who wait. Moments at
//! which keys end are chosen before the proposal; that the time has come, the leader tells the log
//! (`maintenance/v2_expiry.rs`).
//!
//! The whole tree is small: a snapshot copies it at once, and so does each event its values.
//!
//! Invariants:
//! - O1. Every key but the root is in a directory that exists.
//! - O2. The indices of the kept events are consecutive, up to that of the last change.
//!
//! **Departure**: whoever waits for changes below a directory never hears of hidden keys in it, whose names
//! begin with `_`. In etcd that depends on whether the change came before the call.
//!
//! Not here: HTTP and JSON (`node/server/src/http/v2/`).

mod change;
mod history;
mod load;
mod tree;

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::effects::Recorder;
use super::rows::Row;
use super::versions::Version;
use crate::api::wire::{V2Action, V2Change, V2Event};
use crate::api::{Response, V2Answer, V2Refusal};

pub use self::history::V2Limits;

use self::history::History;
use self::tree::Tree;

/// The keys, and what has happened to them.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct V2Keys {
    tree: Tree,
    history: History,
}

/// Rows that a change replaces: what they were, and what they are now.
type Replaced = Vec<(Option<Row>, Option<Row>)>;

impl V2Keys {
    pub fn get(&self, path: &str, recursive: bool) -> V2Answer {
        let found = self.tree.get(path).map(|node| {
            let node = Some(self.tree.show(path, node, recursive));
            Some(V2Event { action: V2Action::V2Get.into(), node, ..V2Event::default() })
        });
        self.v2_answer(found)
    }

    pub fn event(&self, path: &str, recursive: bool, since: u64) -> V2Answer {
        let since = if since == 0 { self.index() + 1 } else { since };
        self.v2_answer(self.history.find(path, recursive, since).map(Option::<&_>::cloned))
    }

    pub fn index(&self) -> u64 {
        self.history.index()
    }

    pub fn set_limits(&mut self, limits: V2Limits) {
        self.history.limits = limits;
    }

    pub fn limits(&self) -> V2Limits {
        self.history.limits
    }

    pub fn next_expiry(&self) -> Option<i64> {
        self.tree.next_end().map(|(end, _)| end)
    }

    /// From the first change on, members that do not know such entries are turned away.
    pub(super) fn change_v2(
        &mut self,
        change: &V2Change,
        version: &mut Version,
        out: &mut Recorder<'_>,
    ) -> Response {
        version.require_versions(out);
        let (before, mut replaced) = (self.index(), Replaced::new());
        let outcome = self.change(change, &mut replaced);
        for (before, after) in replaced {
            out.replace(before, after);
        }
        match change::action(change) {
            V2Action::V2Expire => {
                let ended = (before..self.index()).map(|_| (V2Action::V2Expire, true));
                out.effects.v2.extend(ended);
            }
            action => out.effects.v2.push((action, outcome.is_ok())),
        }
        Response::V2(Box::new(self.v2_answer(outcome)))
    }

    fn v2_answer(&self, outcome: Result<Option<V2Event>, V2Refusal>) -> V2Answer {
        V2Answer { index: self.index(), outcome }
    }
}
