//! Writes a bbolt file, etcd's database format, sequentially.
//!
//! ```text
//!   page 0, 1   meta: the root page, the page count, a checksum
//!   page 2      the freelist, which is empty
//!   page 3 ..   trees: each leaf as soon as it is full, each branch after its children
//!   last page   the root: each bucket's name and root page
//!
//!   page        id (8) flags (2) count (2) overflow (4) | 16-byte elements | keys and values
//! ```
//! Integers are little-endian, as on the machines that etcd runs on. An oversized page overflows
//! into the following IDs. That happens only for a single large key-value, for long keys in a
//! branch, or when [`Tree::finish`] adds the last child to a full branch.
//!
//! The meta pages refer to the last page, so the trees are built twice: first to count their pages,
//! then to write them.

use alloc::vec;
use alloc::vec::Vec;
use core::mem::{replace, take};

/// The size of a page.
pub(crate) const PAGE_SIZE: usize = 4096;
pub(crate) const HEADER_LEN: usize = 16;
pub(crate) const ELEMENT_LEN: usize = 16;
/// The size of a bucket's header: its root page, and a sequence number that etcd does not use.
pub(crate) const BUCKET_HEADER_LEN: usize = 16;

pub(crate) const BRANCH: u16 = 0x01;
pub(crate) const LEAF: u16 = 0x02;
pub(crate) const META: u16 = 0x04;
const FREE: u16 = 0x10;
/// Marks an element that is a bucket.
pub(crate) const IS_BUCKET: u32 = 0x01;

pub(crate) const MAGIC: u32 = 0xed0c_daed;
pub(crate) const VERSION: u32 = 2;
/// The page ID of the freelist.
const FREE_LIST: u64 = 2;

/// A sink that counts a file's pages, and optionally encodes them.
#[derive(Debug)]
pub(crate) struct Pages {
    next: u64,
    /// The output that has not been taken yet, or `None` when only counting.
    out: Option<Vec<u8>>,
}

/// A B+ tree that is built in ascending key order. The leaves are level 0.
#[derive(Debug)]
pub(crate) struct Tree(Vec<Node>);

/// A page under construction. Its buffers are reused for all pages of its level.
#[derive(Debug, Default)]
struct Node {
    first_key: Vec<u8>,
    items: Vec<Item>,
    /// Keys and values; empty if pages are only counted.
    data: Vec<u8>,
    /// The total size of the elements, keys and values.
    size: usize,
}

/// The header of an element.
#[derive(Debug)]
struct Item {
    key_len: u32,
    value_len: u32,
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
    /// Creates a sink that only counts pages.
    pub(crate) fn counting() -> Self {
        Self { next: FREE_LIST + 1, out: None }
    }

    /// Creates a sink for a file of `total` pages, of which the last is the root.
    pub(crate) fn writing(total: u64) -> Self {
        let mut out = Vec::new();
        write_meta(&mut out, 0, total);
        write_meta(&mut out, 1, total);
        write_header(&mut out, FREE_LIST, FREE, 0, 0);
        out.resize(3 * PAGE_SIZE, 0);
        Self { next: FREE_LIST + 1, out: Some(out) }
    }

    /// Whether pages are only counted.
    pub(crate) fn is_counting(&self) -> bool {
        self.out.is_none()
    }

    /// Returns the number of pages so far.
    pub(crate) fn count(&self) -> u64 {
        self.next
    }

    /// Takes the bytes written since the last call.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        // The next chunk will be about as large.
        let next = |out: &mut Vec<u8>| replace(out, Vec::with_capacity(out.len()));
        self.out.as_mut().map(next).unwrap_or_default()
    }

    /// Adds a page; returns its id.
    fn add(&mut self, level: usize, node: &Node) -> u64 {
        let (id, size) = (self.next, (HEADER_LEN + node.size).div_ceil(PAGE_SIZE));
        self.next += size as u64;
        if let Some(out) = &mut self.out {
            let end = out.len() + size * PAGE_SIZE;
            write_header(
                out,
                id,
                if level == 0 { LEAF } else { BRANCH },
                node.items.len(),
                size - 1,
            );
            node.encode(out);
            out.resize(end, 0);
        }
        id
    }
}

impl Tree {
    /// Creates a tree with one empty leaf.
    pub(crate) fn new() -> Self {
        Self(vec![Node::default()])
    }

    /// Appends a key-value. Keys must be added in ascending order.
    pub(crate) fn add(&mut self, pages: &mut Pages, key: &[u8], value: &[u8]) {
        self.push(pages, 0, key, value, Kind::Pair);
    }

    /// Appends a bucket with the given root page.
    pub(crate) fn add_bucket(&mut self, pages: &mut Pages, name: &str, root: u64) {
        let value = [root, 0].map(u64::to_le_bytes);
        self.push(pages, 0, name.as_bytes(), value.as_flattened(), Kind::Bucket);
    }

    /// Writes the partly filled pages, and returns the root's ID.
    pub(crate) fn finish(mut self, pages: &mut Pages) -> u64 {
        let mut level = 0;
        while level + 1 < self.0.len() {
            // Add the child even if it overflows. etcd panics when it deletes under a branch with a
            // single child.
            let node = take(&mut self.0[level]);
            let child = Kind::Child(pages.add(level, &node));
            level += 1;
            self.0[level].push(pages, &node.first_key, &[], child);
        }
        pages.add(level, &self.0[level])
    }

    fn push(&mut self, pages: &mut Pages, level: usize, key: &[u8], value: &[u8], kind: Kind) {
        if level == self.0.len() {
            self.0.push(Node::default());
        }
        let size = ELEMENT_LEN + key.len() + value.len();
        if !self.0[level].fits(level, size) {
            self.end_page(pages, level);
        }
        self.0[level].push(pages, key, value, kind);
    }

    /// Adds the page of this level to the file, and its first key to the level above.
    fn end_page(&mut self, pages: &mut Pages, level: usize) {
        let mut node = take(&mut self.0[level]);
        let id = pages.add(level, &node);
        self.push(pages, level + 1, &node.first_key, &[], Kind::Child(id));
        node.clear();
        self.0[level] = node;
    }
}

impl Node {
    /// Whether an element of `size` bytes fits. A branch always takes two children, or the tree
    /// would never converge to a root.
    fn fits(&self, level: usize, size: usize) -> bool {
        let min_items = if level == 0 { 1 } else { 2 };
        self.items.len() < min_items || HEADER_LEN + self.size + size <= PAGE_SIZE
    }

    fn push(&mut self, pages: &Pages, key: &[u8], value: &[u8], kind: Kind) {
        if self.items.is_empty() {
            self.first_key.extend_from_slice(key);
        }
        if !pages.is_counting() {
            self.data.extend_from_slice(key);
            self.data.extend_from_slice(value);
        }
        self.items.push(Item { key_len: to_u32(key.len()), value_len: to_u32(value.len()), kind });
        self.size += ELEMENT_LEN + key.len() + value.len();
    }

    fn clear(&mut self) {
        self.first_key.clear();
        self.items.clear();
        self.data.clear();
        self.size = 0;
    }

    /// Appends the elements, keys and values that follow the page header.
    fn encode(&self, out: &mut Vec<u8>) {
        assert_eq!(
            ELEMENT_LEN * self.items.len() + self.data.len(),
            self.size,
            "a page is written of which only the size is known"
        );
        // Offsets are relative to each element.
        let mut position = to_u32(ELEMENT_LEN * self.items.len());
        for Item { key_len, value_len, kind } in &self.items {
            let words = match kind {
                Kind::Pair => [0, position, *key_len, *value_len],
                Kind::Bucket => [IS_BUCKET, position, *key_len, *value_len],
                // The lower half of the number comes first.
                Kind::Child(id) => [position, *key_len, *id as u32, (*id >> 32) as u32],
            };
            out.extend_from_slice(words.map(u32::to_le_bytes).as_flattened());
            position = position + key_len + value_len - ELEMENT_LEN as u32;
        }
        out.extend_from_slice(&self.data);
    }
}

fn write_header(out: &mut Vec<u8>, id: u64, kind: u16, count: usize, overflow: usize) {
    let count = u16::try_from(count).expect("a page has few elements");
    out.extend(id.to_le_bytes());
    out.extend_from_slice([kind, count].map(u16::to_le_bytes).as_flattened());
    out.extend(to_u32(overflow).to_le_bytes());
}

/// Appends a meta page. etcd uses the one with the higher number.
fn write_meta(out: &mut Vec<u8>, number: u64, total: u64) {
    let end = out.len() + PAGE_SIZE;
    write_header(out, number, META, 0, 0);
    let body = out.len();
    out.extend([MAGIC, VERSION, to_u32(PAGE_SIZE), 0].map(u32::to_le_bytes).as_flattened());
    out.extend([total - 1, 0, FREE_LIST, total, number].map(u64::to_le_bytes).as_flattened());
    let sum = fnv1a(&out[body..]);
    out.extend(sum.to_le_bytes());
    out.resize(end, 0);
}

pub(crate) fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

fn to_u32(number: usize) -> u32 {
    u32::try_from(number).expect("a page is smaller than 4 GiB")
}
