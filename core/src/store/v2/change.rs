//! Applies v2 writes, and creates their events.
//!
//! ```text
//!   PUT     prevExist=false     create              the key must not exist
//!           prevValue, -Index   compare and swap    the key must match
//!           prevExist=true      update              the key must exist
//!           otherwise           set                 always creates a new node
//!   POST                        create              named after the index
//!   DELETE  prevValue, -Index   compare and delete
//!           otherwise           delete              a directory needs dir or recursive
//!   TTL                         expire
//! ```
//! A failed change does not advance the index.

use alloc::format;
use alloc::string::String;

use super::tree::{Node, parent, prefix};
use super::{Replaced, V2Keys};
use crate::api::wire::v2_change::Change;
use crate::api::wire::{V2Action, V2Change, V2Delete, V2Event, V2Node, V2Put};
use crate::api::{V2Error, V2Reason};

const CHECKED: &str = "a change was checked before it was proposed";

/// The leader proposes another entry if more keys are due.
const EXPIRIES_PER_ENTRY: usize = 100;

/// Returns the v2 action that a change requests.
pub(crate) fn action(change: &V2Change) -> V2Action {
    let compares = |value: &str, index| index > 0 || !value.is_empty();
    match change.change.as_ref().expect(CHECKED) {
        Change::Append(_) | Change::Put(V2Put { exists: Some(false), .. }) => V2Action::V2Create,
        Change::Put(put) if compares(&put.previous_value, put.previous_index) => {
            V2Action::V2CompareAndSwap
        }
        Change::Put(V2Put { exists: Some(true), .. }) => V2Action::V2Update,
        Change::Put(_) => V2Action::V2Set,
        Change::Delete(delete) if compares(&delete.previous_value, delete.previous_index) => {
            V2Action::V2CompareAndDelete
        }
        Change::Delete(_) => V2Action::V2Delete,
        Change::Expire(_) => V2Action::V2Expire,
    }
}

impl V2Keys {
    /// Applies a change, and returns its event. An expiry records one event per key, and returns
    /// none.
    pub(super) fn change(
        &mut self,
        change: &V2Change,
        replaced: &mut Replaced,
    ) -> Result<Option<V2Event>, V2Error> {
        // Trim first, because this change's events have no rows yet that could be deleted.
        self.history.trim(replaced);
        let (path, action) = (change.path.as_str(), action(change));
        let event = match change.change.as_ref().expect(CHECKED) {
            Change::Put(put) => match action {
                V2Action::V2Create | V2Action::V2Set => self.create(path, put, action, replaced)?,
                _ => self.write(path, put, action, replaced)?,
            },
            Change::Append(put) => {
                let path = format!("{}{:020}", prefix(path), self.next_index());
                self.create(&path, put, action, replaced)?
            }
            Change::Delete(delete) => self.delete(path, delete, action, replaced)?,
            Change::Expire(now) => {
                self.expire(*now, replaced);
                return Ok(None);
            }
        };
        self.history.push(event.clone(), replaced);
        Ok(Some(event))
    }

    fn next_index(&self) -> u64 {
        self.history.index() + 1
    }

    /// Creates a key or directory, and any missing parents. A set replaces an existing key.
    fn create(
        &mut self,
        path: &str,
        put: &V2Put,
        action: V2Action,
        replaced: &mut Replaced,
    ) -> Result<V2Event, V2Error> {
        check_root(path)?;
        let before = match self.tree.get(path) {
            Ok(_) if action != V2Action::V2Set => return Err(V2Reason::KeyExists.with_cause(path)),
            Ok(node) if node.is_dir() => return Err(V2Reason::NotFile.with_cause(path)),
            Ok(node) => Some(node.clone()),
            Err(error) if error.reason == V2Reason::KeyNotFound && !put.refresh => None,
            Err(error) => return Err(error),
        };
        let index = self.next_index();
        let kept = before.as_ref().filter(|_| put.refresh).and_then(|node| node.value.clone());
        let value = (!put.dir).then(|| kept.unwrap_or_else(|| put.value.clone()));
        let node = Node { value, expiration: put.expiration, modified: index, created: index };
        let previous = before.map(|node| node.message(path));
        let event = event(action, node.message(path), previous, put.refresh);
        self.make_directories(path, index, replaced);
        self.tree.insert(path, node, replaced);
        Ok(event)
    }

    /// Creates the missing parent directories of `path`.
    fn make_directories(&mut self, path: &str, index: u64, replaced: &mut Replaced) {
        if let Some(dir) = parent(path)
            && self.tree.get(dir).is_err()
        {
            self.make_directories(dir, index, replaced);
            let node = Node { value: None, expiration: None, modified: index, created: index };
            self.tree.insert(dir, node, replaced);
        }
    }

    /// Updates an existing node. For a directory, only the expiration can change.
    fn write(
        &mut self,
        path: &str,
        put: &V2Put,
        action: V2Action,
        replaced: &mut Replaced,
    ) -> Result<V2Event, V2Error> {
        check_root(path)?;
        let before = self.tree.get(path)?;
        if before.is_dir() && (action != V2Action::V2Update || !put.value.is_empty()) {
            return Err(V2Reason::NotFile.with_cause(path));
        }
        check_previous(before, &put.previous_value, put.previous_index)?;
        let previous = Some(before.message(path));
        let (index, mut node) = (self.next_index(), before.clone());
        node.expiration = put.expiration;
        if !node.is_dir() {
            node.modified = index;
            node.value = node.value.filter(|_| put.refresh).or_else(|| Some(put.value.clone()));
        }
        let message = V2Node { modified: index, ..node.message(path) };
        self.tree.insert(path, node, replaced);
        Ok(event(action, message, previous, put.refresh))
    }

    fn delete(
        &mut self,
        path: &str,
        delete: &V2Delete,
        action: V2Action,
        replaced: &mut Replaced,
    ) -> Result<V2Event, V2Error> {
        if action == V2Action::V2Delete {
            check_root(path)?;
        }
        let node = self.tree.get(path)?;
        let takes_dir = action == V2Action::V2Delete && (delete.dir || delete.recursive);
        if node.is_dir() && !takes_dir {
            // etcd reports the root with an empty name.
            return Err(V2Reason::NotFile.with_cause(path.trim_end_matches('/')));
        }
        if node.is_dir() && !delete.recursive && !self.tree.is_empty(path) {
            return Err(V2Reason::DirectoryNotEmpty.with_cause(path));
        }
        check_previous(node, &delete.previous_value, delete.previous_index)?;
        Ok(self.remove(path, action, replaced))
    }

    /// Removes the nodes that have expired by `now`, earliest first.
    fn expire(&mut self, now: i64, replaced: &mut Replaced) {
        for _ in 0..EXPIRIES_PER_ENTRY {
            let due = self.tree.next_expiration().filter(|(expiry, _)| *expiry <= now);
            let Some(path) = due.map(|(_, path)| String::from(path)) else { return };
            let event = self.remove(&path, V2Action::V2Expire, replaced);
            self.history.push(event, replaced);
        }
    }

    /// Removes an existing node, and returns its event.
    fn remove(&mut self, path: &str, action: V2Action, replaced: &mut Replaced) -> V2Event {
        let node = self.tree.get(path).expect("it was found just now");
        let previous = node.message(path);
        let (value, expiration, modified) = (None, None, self.next_index());
        let gone = V2Node { value, expiration, modified, ..previous.clone() };
        self.tree.remove(path, replaced);
        event(action, gone, Some(previous), false)
    }
}

fn event(action: V2Action, node: V2Node, previous: Option<V2Node>, silent: bool) -> V2Event {
    V2Event { action: action.into(), node: Some(node), previous, silent }
}

fn check_root(path: &str) -> Result<(), V2Error> {
    if path == "/" { Err(V2Reason::RootReadOnly.with_cause(path)) } else { Ok(()) }
}

/// Checks `prevValue` and `prevIndex`. The error's cause shows both sides of each failed
/// comparison.
fn check_previous(node: &Node, value: &str, index: u64) -> Result<(), V2Error> {
    let current = node.value.as_deref().unwrap_or_default();
    let value_mismatch =
        (!value.is_empty() && value != current).then(|| format!("[{value} != {current}]"));
    let modified = node.modified;
    let index_mismatch =
        (index > 0 && index != modified).then(|| format!("[{index} != {modified}]"));
    match (value_mismatch, index_mismatch) {
        (None, None) => Ok(()),
        (Some(one), None) | (None, Some(one)) => Err(V2Reason::CompareFailed.with_cause(one)),
        (Some(one), Some(other)) => {
            Err(V2Reason::CompareFailed.with_cause(format!("{one} {other}")))
        }
    }
}
