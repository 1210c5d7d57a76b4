//! Writes a file of bbolt, etcd's database, from its beginning to its end.
//!
//! ```text
//!   page 0, 1   meta    where the root is, how many pages there are, a checksum
//!   page 2      the list of free pages, which is empty
//!   page 3 ..   trees: each leaf as soon as it is full, each branch behind its children
//!   last page   the root: the name of each bucket, and the page at which its tree begins
//!
//!   page        id (8) flags (2) count (2) overflow (4) | elements, 16 bytes each | their keys and values
//! ```
//! Numbers are little-endian, as on the machines that etcd runs on. A page that is larger than the
//! others overflows into the ids behind it; only a single large pair makes one, or two long keys in a
//! branch.
//!
//! The first pages name the last one. So the same trees are built twice: first to count their pages,
//! then to write them.
//!
//! Not here: what is in the buckets (`tables.rs`).

use alloc::vec;
use alloc::vec::Vec;
use core::mem::{replace, take};

/// The size of a page.
pub const PAGE: usize = 4096;
pub const HEAD: usize = 16;
pub const ELEMENT: usize = 16;
/// What a bucket has in the place of a value: its root, and a number that etcd does not use.
pub const BUCKET: usize = 16;

pub const BRANCH: u16 = 0x01;
pub const LEAF: u16 = 0x02;
pub const META: u16 = 0x04;
const FREE: u16 = 0x10;
/// Marks an element that is a bucket.
pub const IS_BUCKET: u32 = 0x01;

pub const MAGIC: u32 = 0xed0c_daed;
pub const VERSION: u32 = 2;
/// The page with the list of free ones.
const FREE_LIST: u64 = 2;

/// The pages of a file, in order: counted, or also written.
#[derive(Debug)]
pub struct Pages {
    next: u64,
    /// What was written and not taken yet; none if pages are only counted.
    out: Option<Vec<u8>>,
}

/// A tree of pages that is built from its smallest key to its largest. The leaves are level 0.
#[derive(Debug)]
pub struct Tree(Vec<Node>);

/// A page to be. Its buffers serve for all pages of its level, one after the other.
#[derive(Debug, Default)]
struct Node {
    first: Vec<u8>,
    items: Vec<Item>,
    /// Keys and values; empty if pages are only counted.
    data: Vec<u8>,
    /// Bytes of all that, with an element for each item.
    size: usize,
}

/// The lengths of a key and its value, and what they are.
#[derive(Debug)]
struct Item {
    key: u32,
    value: u32,
    kind: Kind,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Pair,
    /// The value is the root of a bucket's tree.
    Bucket,
    /// A page of the level below.
    Child(u64),
}

impl Pages {
    /// Counts pages.
    pub fn counting() -> Self {
        Self { next: FREE_LIST + 1, out: None }
    }

    /// Writes a file that will have so many pages. The last one is its root.
    pub fn writing(total: u64) -> Self {
        let mut out = Vec::new();
        meta(&mut out, 0, total);
        meta(&mut out, 1, total);
        head(&mut out, FREE_LIST, FREE, 0, 0);
        out.resize(3 * PAGE, 0);
        Self { next: FREE_LIST + 1, out: Some(out) }
    }

    /// Whether they are only counted.
    pub fn are_counted(&self) -> bool {
        self.out.is_none()
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.next
    }

    /// What was written since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        // What comes next is about as long.
        let next = |out: &mut Vec<u8>| replace(out, Vec::with_capacity(out.len()));
        self.out.as_mut().map(next).unwrap_or_default()
    }

    /// Adds a page; returns its id.
    fn add(&mut self, level: usize, node: &Node) -> u64 {
        let (id, size) = (self.next, (HEAD + node.size).div_ceil(PAGE));
        self.next += size as u64;
        if let Some(out) = &mut self.out {
            let end = out.len() + size * PAGE;
            head(out, id, if level == 0 { LEAF } else { BRANCH }, node.items.len(), size - 1);
            node.encode(out);
            out.resize(end, 0);
        }
        id
    }
}

impl Tree {
    /// No pairs: a single leaf.
    pub fn new() -> Self {
        Self(vec![Node::default()])
    }

    /// Adds a pair. Its key is above all others.
    pub fn add(&mut self, pages: &mut Pages, key: &[u8], value: &[u8]) {
        self.push(pages, 0, key, value, Kind::Pair);
    }

    /// The same with a bucket whose tree begins at this page.
    pub fn add_bucket(&mut self, pages: &mut Pages, name: &str, root: u64) {
        let value = [root, 0].map(u64::to_le_bytes);
        self.push(pages, 0, name.as_bytes(), value.as_flattened(), Kind::Bucket);
    }

    /// Adds the pages that are not full; returns the one at which the tree begins.
    pub fn finish(mut self, pages: &mut Pages) -> u64 {
        let mut level = 0;
        while level + 1 < self.0.len() {
            // Whether it fits or not: alone in a new branch, it would make etcd panic when it deletes there.
            let node = take(&mut self.0[level]);
            let child = Kind::Child(pages.add(level, &node));
            level += 1;
            self.0[level].push(pages, &node.first, &[], child);
        }
        pages.add(level, &self.0[level])
    }

    fn push(&mut self, pages: &mut Pages, level: usize, key: &[u8], value: &[u8], kind: Kind) {
        if level == self.0.len() {
            self.0.push(Node::default());
        }
        let size = ELEMENT + key.len() + value.len();
        if !self.0[level].has_room(level, size) {
            self.end_page(pages, level);
        }
        self.0[level].push(pages, key, value, kind);
    }

    /// Adds the page of this level to the file, and its first key to the level above.
    fn end_page(&mut self, pages: &mut Pages, level: usize) {
        let mut node = take(&mut self.0[level]);
        let id = pages.add(level, &node);
        self.push(pages, level + 1, &node.first, &[], Kind::Child(id));
        node.clear();
        self.0[level] = node;
    }
}

impl Node {
    /// A branch takes two children, however long their keys are: with one, the tree would never get a root.
    fn has_room(&self, level: usize, size: usize) -> bool {
        let least = if level == 0 { 1 } else { 2 };
        self.items.len() < least || HEAD + self.size + size <= PAGE
    }

    fn push(&mut self, pages: &Pages, key: &[u8], value: &[u8], kind: Kind) {
        if self.items.is_empty() {
            self.first.extend_from_slice(key);
        }
        if !pages.are_counted() {
            self.data.extend_from_slice(key);
            self.data.extend_from_slice(value);
        }
        self.items.push(Item { key: short(key.len()), value: short(value.len()), kind });
        self.size += ELEMENT + key.len() + value.len();
    }

    fn clear(&mut self) {
        self.first.clear();
        self.items.clear();
        self.data.clear();
        self.size = 0;
    }

    /// Appends elements, keys and values to the head of the page.
    fn encode(&self, out: &mut Vec<u8>) {
        assert_eq!(
            ELEMENT * self.items.len() + self.data.len(),
            self.size,
            "a page is written of which only the size is known"
        );
        // Counted from the element itself.
        let mut position = short(ELEMENT * self.items.len());
        for Item { key, value, kind } in &self.items {
            let words = match kind {
                Kind::Pair => [0, position, *key, *value],
                Kind::Bucket => [IS_BUCKET, position, *key, *value],
                // The lower half of the number comes first.
                Kind::Child(id) => [position, *key, *id as u32, (*id >> 32) as u32],
            };
            out.extend_from_slice(words.map(u32::to_le_bytes).as_flattened());
            position = position + key + value - ELEMENT as u32;
        }
        out.extend_from_slice(&self.data);
    }
}

/// Appends the head of a page.
fn head(out: &mut Vec<u8>, id: u64, kind: u16, count: usize, overflow: usize) {
    let count = u16::try_from(count).expect("a page has room for few elements");
    out.extend(id.to_le_bytes());
    out.extend_from_slice([kind, count].map(u16::to_le_bytes).as_flattened());
    out.extend(short(overflow).to_le_bytes());
}

/// Appends one of the two pages at the beginning. etcd reads the one with the larger number.
fn meta(out: &mut Vec<u8>, number: u64, total: u64) {
    let end = out.len() + PAGE;
    head(out, number, META, 0, 0);
    let body = out.len();
    out.extend([MAGIC, VERSION, short(PAGE), 0].map(u32::to_le_bytes).as_flattened());
    out.extend([total - 1, 0, FREE_LIST, total, number].map(u64::to_le_bytes).as_flattened());
    let sum = fnv1a(&out[body..]);
    out.extend(sum.to_le_bytes());
    out.resize(end, 0);
}

pub fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

fn short(number: usize) -> u32 {
    u32::try_from(number).expect("a page is smaller than 4 GiB")
}
