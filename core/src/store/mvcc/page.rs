//! A node of the index: neighbouring keys with a common prefix, packed.
//!
//! ```text
//!   keys   /pods/ns/a7   /pods/ns/a93   /pods/ns/b
//!
//!   text   / p o d s / n s /  a 7  a 9 3  b           the common prefix is stored once
//!          |-----shared-----| |---|-----|-|
//!   ends                      .   11    14 15
//!   items                    [ ]   [ ]  [ ]
//! ```
//! A string on the heap for each key would cost 40 bytes more, and a cache miss for every
//! comparison; here a search touches a few neighbouring cache lines.
//!
//! Invariants:
//! - P1. The keys rise strictly.
//! - P2. Every key begins with the shared prefix. The rest of key i is the text between
//!   `ends[i - 1]` and `ends[i]`.
//!
//! Not here: the tree of the pages, and what the items are (`key_index.rs`).

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Range;

/// A page with more keys than this is split.
const MAX_KEYS: usize = 128;
/// So is one with more bytes of text: an insertion moves those behind it.
const MAX_TEXT: usize = 16 * 1024;
/// But a page with at most this many keys is never split, however long they are: the tree would
/// become too deep.
const MIN_KEYS: usize = 8;

/// Neighbouring keys, with an item for each.
#[derive(Clone, Debug)]
pub struct Page<T> {
    shared: usize,
    text: Vec<u8>,
    ends: Vec<u32>,
    items: Vec<T>,
    /// The place of the key that was inserted last.
    newest: usize,
}

impl<T> Page<T> {
    /// No keys.
    pub fn new() -> Self {
        Self { shared: 0, text: Vec::new(), ends: Vec::new(), items: Vec::new(), newest: 0 }
    }

    /// The items, in key order.
    pub fn items(&self) -> &[T] {
        &self.items
    }

    /// One item, mutable.
    pub fn item_mut(&mut self, place: usize) -> &mut T {
        &mut self.items[place]
    }

    /// Whether it should be split.
    pub fn is_full(&self) -> bool {
        let keys = self.items.len();
        keys > MAX_KEYS || (keys > MIN_KEYS && self.text.len() > MAX_TEXT)
    }

    /// The place of a key, or the one where it would have to be inserted.
    pub fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let shared = &self.text[..self.shared];
        let (head, rest) = key.split_at(key.len().min(self.shared));
        match compare(head, shared) {
            Ordering::Less => Err(0),
            Ordering::Greater => Err(self.ends.len()),
            Ordering::Equal => self.find_rest(rest),
        }
    }

    /// Whether it should be merged with a neighbour.
    pub fn is_small(&self) -> bool {
        self.items.len() <= MAX_KEYS / 4 && self.text.len() <= MAX_TEXT / 4
    }

    /// Whether one page can hold these keys and those of the next page without being full.
    pub fn fits_with(&self, upper: &Self) -> bool {
        let keys = self.items.len() + upper.items.len();
        keys <= MIN_KEYS
            || (keys <= MAX_KEYS && self.unshared_len() + upper.unshared_len() <= MAX_TEXT)
    }

    /// Inserts a new key at the place that `find` returned.
    pub fn insert(&mut self, place: usize, key: &[u8], item: T) {
        self.share(key);
        let rest = &key[self.shared..];
        let start = self.start(place);
        make_room(&mut self.text, rest.len());
        self.text.splice(start..start, rest.iter().copied());
        make_room(&mut self.ends, 1);
        self.ends.insert(place, narrow(start));
        for end in &mut self.ends[place..] {
            *end += narrow(rest.len());
        }
        make_room(&mut self.items, 1);
        self.items.insert(place, item);
        self.newest = place;
        self.check_neighbours(place);
    }

    /// Removes a key.
    pub fn remove(&mut self, place: usize) -> T {
        let (start, end) = (self.start(place), self.ends[place] as usize);
        self.text.drain(start..end);
        self.ends.remove(place);
        for later in &mut self.ends[place..] {
            *later -= narrow(end - start);
        }
        if self.ends.is_empty() {
            (self.text, self.shared) = (Vec::new(), 0);
        }
        let item = self.items.remove(place);
        self.newest = 0;
        give_room_back(&mut self.text);
        give_room_back(&mut self.ends);
        give_room_back(&mut self.items);
        item
    }

    /// Appends the keys of the next page.
    pub fn append(&mut self, upper: Self) {
        let keys: Vec<Vec<u8>> = (0..upper.ends.len()).map(|place| upper.key(place)).collect();
        for (key, item) in keys.into_iter().zip(upper.items) {
            self.insert(self.ends.len(), &key, item);
        }
        self.newest = 0;
    }

    /// Splits off the upper part. Returns it with its first key.
    pub fn split(&mut self) -> (Vec<u8>, Self) {
        let len = self.items.len();
        assert!(len > 1, "a page of {len} keys cannot be split");
        // Where keys are inserted in rising order, splitting in the middle would leave half-empty
        // pages.
        let middle = if self.newest + 1 == len { len - 1 } else { len / 2 };
        let first = self.key(middle);
        let items = self.items.split_off(middle);
        self.items.shrink_to_fit();
        let upper = self.part(middle..len, items);
        let items = core::mem::take(&mut self.items);
        *self = self.part(0..middle, items);
        (first, upper)
    }

    /// The last key, if there is one.
    pub fn last_key(&self) -> Option<Vec<u8>> {
        self.ends.len().checked_sub(1).map(|place| self.key(place))
    }

    fn find_rest(&self, rest: &[u8]) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.ends.len());
        while low < high {
            let middle = low.midpoint(high);
            match compare(self.rest(middle), rest) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Shortens the shared prefix until `key` begins with it too (P2).
    fn share(&mut self, key: &[u8]) {
        if self.ends.is_empty() {
            self.text = Vec::from(key);
            self.shared = key.len();
        }
        let shared = shared_len(&self.text[..self.shared], key);
        if shared < self.shared {
            (self.text, self.ends) = self.pack(0..self.ends.len(), shared);
            self.shared = shared;
        }
    }

    /// A page of some of these keys, with their longest common prefix.
    fn part(&self, places: Range<usize>, items: Vec<T>) -> Self {
        let shared = shared_len(&self.key(places.start), &self.key(places.end - 1));
        let (text, ends) = self.pack(places, shared);
        Self { shared, text, ends, items, newest: 0 }
    }

    /// The text and ends of some of these keys with a shared prefix of `shared` bytes.
    fn pack(&self, places: Range<usize>, shared: usize) -> (Vec<u8>, Vec<u32>) {
        let mut ends = Vec::with_capacity(places.len());
        let mut text = places.clone().next().map_or(Vec::new(), |first| self.key(first));
        text.truncate(shared);
        for place in places {
            text.extend_from_slice(&self.key(place)[shared..]);
            ends.push(narrow(text.len()));
        }
        text.shrink_to_fit();
        (text, ends)
    }

    /// The bytes of all keys if none had a shared prefix.
    fn unshared_len(&self) -> usize {
        self.text.len() + self.shared * self.ends.len().saturating_sub(1)
    }

    fn check_neighbours(&self, place: usize) {
        let below = place == 0 || self.rest(place - 1) < self.rest(place);
        let above = place + 1 == self.ends.len() || self.rest(place) < self.rest(place + 1);
        assert!(below && above, "P1: a key is at the wrong place");
    }

    fn key(&self, place: usize) -> Vec<u8> {
        [&self.text[..self.shared], self.rest(place)].concat()
    }

    fn rest(&self, place: usize) -> &[u8] {
        &self.text[self.start(place)..self.ends[place] as usize]
    }

    fn start(&self, place: usize) -> usize {
        place.checked_sub(1).map_or(self.shared, |before| self.ends[before] as usize)
    }
}

/// The order of two strings. Most differ in their first byte or are empty, which takes no call to the C library.
fn compare(a: &[u8], b: &[u8]) -> Ordering {
    match (a.first(), b.first()) {
        (Some(first), Some(other)) if first == other => a.cmp(b),
        (first, other) => first.cmp(&other),
    }
}

/// The length of the common prefix of two strings.
pub fn shared_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Grows in small steps: doubling would leave a third of all pages empty.
fn make_room<T>(vec: &mut Vec<T>, more: usize) {
    if vec.capacity() - vec.len() < more {
        vec.reserve_exact(more.max(vec.len() / 8).max(4));
    }
}

/// Shrinks when more than half is empty: seldom, and never far behind.
fn give_room_back<T>(vec: &mut Vec<T>) {
    if vec.capacity() > 2 * vec.len() {
        vec.shrink_to_fit();
    }
}

fn narrow(len: usize) -> u32 {
    u32::try_from(len).expect("the keys of a page are far shorter than 4 GiB")
}
