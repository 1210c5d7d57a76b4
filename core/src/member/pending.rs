//! Pending requests of local clients, and the total size of their commands.
//!
//! The member is not notified when a client cancels. The command stays until it times out, although
//! `router/waiters.rs` no longer accounts for it, so its bytes are also tracked here.

use alloc::collections::BTreeMap;

use super::proposals::Pending;

/// Pending requests, by request number.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingRequests {
    all: BTreeMap<u64, Pending>,
    bytes: u64,
}

impl PendingRequests {
    pub(crate) fn insert(&mut self, n: u64, pending: Pending) {
        self.bytes += pending.bytes;
        self.bytes -= self.all.insert(n, pending).map_or(0, |former| former.bytes);
    }

    pub(crate) fn remove(&mut self, n: u64) -> Option<Pending> {
        self.all.remove(&n).inspect(|pending| self.bytes -= pending.bytes)
    }

    pub(crate) fn contains(&self, n: u64) -> bool {
        self.all.contains_key(&n)
    }

    pub(crate) fn get_mut(&mut self, n: u64) -> Option<&mut Pending> {
        self.all.get_mut(&n)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut Pending)> {
        self.all.iter_mut().map(|(n, pending)| (*n, pending))
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Returns the total size of the commands as received.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn audit(&self) {
        let bytes: u64 = self.all.values().map(|pending| pending.bytes).sum();
        assert_eq!(self.bytes, bytes, "the size of the pending commands");
    }
}
