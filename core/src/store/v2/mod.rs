//! The v2 API's keyspace: a directory tree, separate from the v3 keys.
//!
//! ```text
//!   /                        index   event
//!   +- discovery                 1   create /discovery/6c00/_config/size
//!      +- 6c00                   2   create /discovery/6c00/89f2        <-- wait=true&waitIndex=2
//!         +- _config/size  3     3   set    /discovery/6c00/7a41
//!         +- 89f2   n1=http://..
//! ```
//! It serves legacy clients and cluster discovery. Each change gets the next index, and is kept as
//! an event for watchers. Expiration times are chosen before the proposal, and the leader proposes
//! the expiry (`maintenance/v2_expiry.rs`).
//!
//! The tree is assumed to be small: a snapshot copies it in one step, and each event copies its
//! values.
//!
//! Invariants:
//! - Every node except the root has a parent directory.
//! - The retained events have consecutive indexes, ending at the last change.
//!
//! Difference from etcd: a recursive watch never reports hidden keys, whose names begin with `_`.
//! In etcd, that depends on whether the change preceded the request.

mod change;
mod history;
mod load;
mod tree;
mod watchers;

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::effects::Recorder;
use super::rows::Row;
use super::versions::Version;
use crate::api::wire::{V2Action, V2Change, V2Event};
use crate::api::{Response, V2Error, V2Response};
use crate::audit;

pub use self::history::V2Limits;
pub use self::watchers::{V2WatcherId, V2Watchers};

use self::history::History;
use self::tree::Tree;

/// The v2 tree and its event history.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct V2Keys {
    tree: Tree,
    history: History,
}

/// The rows that a change replaces, before and after.
type Replaced = Vec<(Option<Row>, Option<Row>)>;

impl V2Keys {
    pub(crate) fn get(&self, path: &str, recursive: bool) -> V2Response {
        let found = self.tree.get(path).map(|node| {
            let node = Some(self.tree.list(path, node, recursive));
            Some(V2Event { action: V2Action::V2Get.into(), node, ..V2Event::default() })
        });
        self.v2_response(found)
    }

    pub(crate) fn event(&self, path: &str, recursive: bool, since: u64) -> V2Response {
        let since = if since == 0 { self.index() + 1 } else { since };
        self.v2_response(self.history.find(path, recursive, since).map(Option::<&_>::cloned))
    }

    pub(crate) fn index(&self) -> u64 {
        self.history.index()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.tree.is_empty("/")
    }

    pub(crate) fn set_limits(&mut self, limits: V2Limits) {
        self.history.limits = limits;
    }

    pub(crate) fn limits(&self) -> V2Limits {
        self.history.limits
    }

    pub(crate) fn next_expiry(&self) -> Option<i64> {
        self.tree.next_expiration().map(|(expiry, _)| expiry)
    }

    /// Applies a v2 change. The first one locks out members whose release does not support such
    /// entries.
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
                let expired = (before..self.index()).map(|_| (V2Action::V2Expire, true));
                out.effects.v2.extend(expired);
            }
            action => out.effects.v2.push((action, outcome.is_ok())),
        }
        Response::V2(Box::new(self.v2_response(outcome)))
    }

    fn v2_response(&self, outcome: Result<Option<V2Event>, V2Error>) -> V2Response {
        V2Response { index: self.index(), outcome }
    }

    pub(super) fn check_invariants(&self, clock: u64) {
        if audit::is_due(clock, || self.index() as usize) {
            self.tree.audit();
            self.history.audit();
        }
    }
}
