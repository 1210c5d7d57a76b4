//! Converts the v2 tree and history to and from backend rows.

use alloc::vec::Vec;

use prost::Message as _;

use super::V2Keys;
use super::history::{index, row};
use super::tree::{Node, parent};
use crate::api::v2_path;
use crate::api::wire::{V2Event, V2Node};
use crate::store::rows::{Damage, Row};

impl V2Keys {
    /// Returns all v2 rows, in key order.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row> {
        self.tree.rows().chain(self.history.rows())
    }

    /// Loads a node's row. Its parent directory must already be loaded.
    pub(crate) fn load_node(&mut self, key: &[u8], path: &str, value: &[u8]) -> Result<(), Damage> {
        let corrupt = |what: &str| Damage::row(key, what);
        let malformed = || corrupt("is not a valid v2 key");
        let message = V2Node::decode(value).map_err(|_| malformed())?;
        let V2Node { value: content, expiration, modified, created, .. } = message;
        let node = Node { value: content, expiration, modified, created };
        if node.row(path).value.as_deref() != Some(value) || v2_path(path) != path {
            return Err(malformed());
        }
        let dir = parent(path).ok_or_else(malformed)?;
        if !self.tree.get(dir).is_ok_and(Node::is_dir) {
            return Err(corrupt("has no parent directory"));
        }
        self.tree.insert(path, node, &mut Vec::new());
        Ok(())
    }

    /// Loads an event's row. Indexes must be consecutive.
    pub(crate) fn load_event(&mut self, key: &[u8], at: u64, value: &[u8]) -> Result<(), Damage> {
        let corrupt = |what: &str| Damage::row(key, what);
        let event = V2Event::decode(value).map_err(|_| corrupt("is not a valid v2 event"))?;
        let last = self.history.index();
        if index(&event) != at || at == 0 || (last > 0 && at != last + 1) {
            return Err(corrupt("is not the next event"));
        }
        if row(&event).value.as_deref() != Some(value) {
            return Err(corrupt("is not a canonically encoded v2 event"));
        }
        self.history.load(event);
        Ok(())
    }
}
