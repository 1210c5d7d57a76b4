//! The requests of this member's clients that wait for an answer, and the bytes of their commands.
//!
//! Nobody tells the member when a client gives up. Its command stays until its time is over, though it no longer counts
//! among the calls that wait (`router/waiters.rs`). So the bytes are counted here, too.
//!
//! Not here: what becomes of a command (`proposals.rs`).

use alloc::collections::BTreeMap;

use super::proposals::Pending;

/// By the numbers of their ids.
#[derive(Clone, Debug, Default)]
pub struct PendingRequests {
    all: BTreeMap<u64, Pending>,
    bytes: u64,
}

impl PendingRequests {
    pub fn insert(&mut self, n: u64, pending: Pending) {
        self.bytes += pending.bytes;
        self.bytes -= self.all.insert(n, pending).map_or(0, |former| former.bytes);
    }

    pub fn remove(&mut self, n: u64) -> Option<Pending> {
        self.all.remove(&n).inspect(|pending| self.bytes -= pending.bytes)
    }

    pub fn contains(&self, n: u64) -> bool {
        self.all.contains_key(&n)
    }

    pub fn get_mut(&mut self, n: u64) -> Option<&mut Pending> {
        self.all.get_mut(&n)
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut Pending)> {
        self.all.iter_mut().map(|(n, pending)| (*n, pending))
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Those of all commands, as they came.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}
