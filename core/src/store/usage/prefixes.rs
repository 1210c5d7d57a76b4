//! Groups keys by their leading segments.
//!
//! ```text
//!   key         /a/1   /a/b/1   /a/b/c/1   /a/z   /x
//!   depth 2     /a/    /a/b/    /a/b/      /a/    /
//! ```
//!
//! Keys arrive in order, so a group is complete as soon as a key lacks its prefix. The open groups
//! are therefore all prefixes of one key, and there are at most `depth + 2` of them.

use alloc::vec::Vec;

use super::ranking::Ranking;
use super::{Usage, UsageEntry, UsageQuery};

#[derive(Debug)]
pub(crate) struct Prefixes {
    /// The length of the prefix that all keys share.
    base: usize,
    separator: u8,
    depth: usize,
    /// The group of the last key.
    last: Vec<u8>,
    /// The incomplete groups, as increasing lengths of prefixes of `last`.
    open: Vec<(usize, Usage)>,
    ranking: Ranking,
}

impl Prefixes {
    pub(crate) fn new(query: &UsageQuery) -> Self {
        Self {
            base: query.prefix.len(),
            separator: query.separator,
            depth: query.depth.min(UsageQuery::MAX_DEPTH),
            last: Vec::new(),
            open: Vec::new(),
            ranking: Ranking::new(query),
        }
    }

    /// Adds a key, which must sort after all earlier ones.
    pub(crate) fn add(&mut self, key: &[u8], usage: Usage) {
        let group = self.group_of(key);
        self.close(|prefix| !group.starts_with(prefix));
        match self.open.last_mut() {
            Some((len, sum)) if *len == group.len() => *sum += usage,
            Some(_) | None => self.open.push((group.len(), usage)),
        }
        self.last.clear();
        self.last.extend_from_slice(group);
    }

    pub(crate) fn into_entries(mut self) -> Vec<UsageEntry> {
        self.close(|_| true);
        self.ranking.into_entries()
    }

    /// Returns `key` through the separator that ends its last segment within the depth. A separator
    /// directly after the base ends no segment.
    fn group_of<'a>(&self, key: &'a [u8]) -> &'a [u8] {
        let start = self.base + usize::from(key.get(self.base) == Some(&self.separator));
        let ends = (start..key.len()).filter(|at| key[*at] == self.separator);
        &key[..ends.take(self.depth).last().map_or(start, |end| end + 1)]
    }

    fn close(&mut self, is_complete: impl Fn(&[u8]) -> bool) {
        while let Some((len, usage)) = self.open.pop_if(|(len, _)| is_complete(&self.last[..*len]))
        {
            self.ranking.offer(&self.last[..len], usage);
        }
    }
}
