//! A B+ tree page: sorted keys in one buffer, with prefix compression.
//!
//! ```text
//!   keys   /pods/ns/a7   /pods/ns/a93   /pods/ns/b
//!
//!   bytes  / p o d s / n s /  a 7  a 9 3  b           the common prefix is stored once
//!          |-----shared-----| |---|-----|-|
//!   ends                      .   11    14 15
//!   items                    [ ]   [ ]  [ ]
//! ```
//!
//! Allocating each key separately would cost 40 more bytes per key and a cache miss per comparison.
//! A search here touches only a few adjacent cache lines.
//!
//! Invariants:
//! - Keys strictly increase.
//! - Every key starts with the shared prefix. The suffix of key `i` is
//!   `key_bytes[ends[i - 1]..ends[i]]`.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Range;

/// A page with more keys than this is split.
const MAX_KEYS: usize = 128;
/// A page with more key bytes than this is split, to bound the bytes that an insertion moves.
const MAX_KEY_BYTES: usize = 16 * 1024;
/// A page with at most this many keys is never split, or long keys would make the tree too deep.
const MIN_KEYS: usize = 8;

/// Sorted keys, each with an item.
#[derive(Clone, Debug)]
pub(crate) struct Page<T> {
    shared: usize,
    key_bytes: Vec<u8>,
    ends: Vec<u32>,
    items: Vec<T>,
    /// The position of the most recent insertion.
    newest: usize,
}

impl<T> Page<T> {
    pub(crate) fn new() -> Self {
        Self { shared: 0, key_bytes: Vec::new(), ends: Vec::new(), items: Vec::new(), newest: 0 }
    }

    /// The items, in key order.
    pub(crate) fn items(&self) -> &[T] {
        &self.items
    }

    pub(crate) fn item_mut(&mut self, position: usize) -> &mut T {
        &mut self.items[position]
    }

    /// Whether the page should be split.
    pub(crate) fn is_full(&self) -> bool {
        let keys = self.items.len();
        keys > MAX_KEYS || (keys > MIN_KEYS && self.key_bytes.len() > MAX_KEY_BYTES)
    }

    /// Returns the position of `key`, or its insertion point as the error.
    pub(crate) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let shared = &self.key_bytes[..self.shared];
        let (head, suffix) = key.split_at(key.len().min(self.shared));
        match compare(head, shared) {
            Ordering::Less => Err(0),
            Ordering::Greater => Err(self.ends.len()),
            Ordering::Equal => self.find_suffix(suffix),
        }
    }

    /// Whether the page should be merged with a neighbor.
    pub(crate) fn is_small(&self) -> bool {
        self.items.len() <= MAX_KEYS / 4 && self.key_bytes.len() <= MAX_KEY_BYTES / 4
    }

    /// Whether merging with `upper` would stay within the page limits.
    pub(crate) fn fits_with(&self, upper: &Self) -> bool {
        let keys = self.items.len() + upper.items.len();
        keys <= MIN_KEYS
            || (keys <= MAX_KEYS && self.unshared_len() + upper.unshared_len() <= MAX_KEY_BYTES)
    }

    /// Inserts a new key at the position returned by [`Self::find`].
    pub(crate) fn insert(&mut self, position: usize, key: &[u8], item: T) {
        self.shorten_prefix(key);
        let suffix = &key[self.shared..];
        let start = self.start(position);
        reserve(&mut self.key_bytes, suffix.len());
        self.key_bytes.splice(start..start, suffix.iter().copied());
        reserve(&mut self.ends, 1);
        self.ends.insert(position, to_u32(start));
        for end in &mut self.ends[position..] {
            *end += to_u32(suffix.len());
        }
        reserve(&mut self.items, 1);
        self.items.insert(position, item);
        self.newest = position;
        self.check_neighbors(position);
    }

    pub(crate) fn remove(&mut self, position: usize) -> T {
        let (start, end) = (self.start(position), self.ends[position] as usize);
        self.key_bytes.drain(start..end);
        self.ends.remove(position);
        for later in &mut self.ends[position..] {
            *later -= to_u32(end - start);
        }
        if self.ends.is_empty() {
            (self.key_bytes, self.shared) = (Vec::new(), 0);
        }
        let item = self.items.remove(position);
        self.newest = 0;
        shrink_if_sparse(&mut self.key_bytes);
        shrink_if_sparse(&mut self.ends);
        shrink_if_sparse(&mut self.items);
        item
    }

    /// Appends the keys of the next page.
    pub(crate) fn append(&mut self, upper: Self) {
        let keys: Vec<Vec<u8>> =
            (0..upper.ends.len()).map(|position| upper.key(position)).collect();
        for (key, item) in keys.into_iter().zip(upper.items) {
            self.insert(self.ends.len(), &key, item);
        }
        self.newest = 0;
    }

    /// Splits off the upper part. Returns it with its first key.
    pub(crate) fn split(&mut self) -> (Vec<u8>, Self) {
        let len = self.items.len();
        assert!(len > 1, "a page of {len} keys cannot be split");
        // With sequential insertions, splitting in the middle would leave every page half empty.
        let middle = if self.newest + 1 == len { len - 1 } else { len / 2 };
        let first = self.key(middle);
        let items = self.items.split_off(middle);
        self.items.shrink_to_fit();
        let upper = self.part(middle..len, items);
        let items = core::mem::take(&mut self.items);
        *self = self.part(0..middle, items);
        (first, upper)
    }

    pub(crate) fn last_key(&self) -> Option<Vec<u8>> {
        self.ends.len().checked_sub(1).map(|position| self.key(position))
    }

    fn find_suffix(&self, suffix: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.ends.len());
        while low < high {
            let middle = low.midpoint(high);
            match compare(self.suffix(middle), suffix) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Shortens the shared prefix until `key` begins with it too.
    fn shorten_prefix(&mut self, key: &[u8]) {
        if self.ends.is_empty() {
            self.key_bytes = Vec::from(key);
            self.shared = key.len();
        }
        let shared = shared_len(&self.key_bytes[..self.shared], key);
        if shared < self.shared {
            (self.key_bytes, self.ends) = self.pack(0..self.ends.len(), shared);
            self.shared = shared;
        }
    }

    /// Builds a page from the keys at `positions`, with their longest common prefix.
    fn part(&self, positions: Range<usize>, items: Vec<T>) -> Self {
        let shared = shared_len(&self.key(positions.start), &self.key(positions.end - 1));
        let (key_bytes, ends) = self.pack(positions, shared);
        Self { shared, key_bytes, ends, items, newest: 0 }
    }

    /// Builds `key_bytes` and `ends` for the keys at `positions`, with a prefix of `shared` bytes.
    fn pack(&self, positions: Range<usize>, shared: usize) -> (Vec<u8>, Vec<u32>) {
        let mut ends = Vec::with_capacity(positions.len());
        let mut key_bytes = positions.clone().next().map_or(Vec::new(), |first| self.key(first));
        key_bytes.truncate(shared);
        for position in positions {
            key_bytes.extend_from_slice(&self.key(position)[shared..]);
            ends.push(to_u32(key_bytes.len()));
        }
        key_bytes.shrink_to_fit();
        (key_bytes, ends)
    }

    /// Returns the total key length without prefix compression.
    fn unshared_len(&self) -> usize {
        self.key_bytes.len() + self.shared * self.ends.len().saturating_sub(1)
    }

    fn check_neighbors(&self, position: usize) {
        let below = position == 0 || self.suffix(position - 1) < self.suffix(position);
        let above =
            position + 1 == self.ends.len() || self.suffix(position) < self.suffix(position + 1);
        assert!(below && above, "keys must increase");
    }

    fn key(&self, position: usize) -> Vec<u8> {
        [&self.key_bytes[..self.shared], self.suffix(position)].concat()
    }

    fn suffix(&self, position: usize) -> &[u8] {
        &self.key_bytes[self.start(position)..self.ends[position] as usize]
    }

    fn start(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(self.shared, |before| self.ends[before] as usize)
    }
}

/// Avoids calling `memcmp` in the common case that a string is empty or the first bytes differ.
fn compare(a: &[u8], b: &[u8]) -> Ordering {
    match (a.first(), b.first()) {
        (Some(first), Some(other)) if first == other => a.cmp(b),
        (first, other) => first.cmp(&other),
    }
}

/// The length of the common prefix of two strings.
pub(crate) fn shared_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Grows in small increments, because doubling would waste a third of the pages' memory.
fn reserve<T>(vec: &mut Vec<T>, more: usize) {
    if vec.capacity() - vec.len() < more {
        vec.reserve_exact(more.max(vec.len() / 8).max(4));
    }
}

/// Shrinks once more than half the capacity is unused, which bounds both copying and waste.
fn shrink_if_sparse<T>(vec: &mut Vec<T>) {
    if vec.capacity() > 2 * vec.len() {
        vec.shrink_to_fit();
    }
}

fn to_u32(len: usize) -> u32 {
    u32::try_from(len).expect("the keys of a page are far shorter than 4 GiB")
}
