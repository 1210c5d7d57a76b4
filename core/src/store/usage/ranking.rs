//! Keeps the largest of the prefixes or keys that are offered to it.

use alloc::vec::Vec;
use core::cmp::Reverse;

use super::{Usage, UsageEntry, UsageOrder, UsageQuery};

#[derive(Debug)]
pub(crate) struct Ranking {
    order: UsageOrder,
    top: usize,
    /// Largest first, and by name among equal sizes.
    entries: Vec<UsageEntry>,
}

impl Ranking {
    pub(crate) fn new(query: &UsageQuery) -> Self {
        Self { order: query.order, top: query.top.min(UsageQuery::MAX_TOP), entries: Vec::new() }
    }

    pub(crate) fn offer(&mut self, name: &[u8], usage: Usage) {
        let kept = &name[..name.len().min(UsageEntry::MAX_NAME)];
        let rank = (Reverse(self.size(usage)), kept);
        let precedes = |it: &UsageEntry| (Reverse(self.size(it.usage)), &it.name[..]) <= rank;
        let position = self.entries.partition_point(precedes);
        if position < self.top {
            let is_truncated = kept.len() < name.len();
            self.entries.truncate(self.top - 1);
            self.entries.insert(position, UsageEntry { name: kept.to_vec(), is_truncated, usage });
        }
    }

    pub(crate) fn into_entries(self) -> Vec<UsageEntry> {
        self.entries
    }

    fn size(&self, usage: Usage) -> u64 {
        match self.order {
            UsageOrder::Total => usage.live_bytes + usage.history_bytes,
            UsageOrder::Live => usage.live_bytes,
            UsageOrder::History => usage.history_bytes,
        }
    }
}
