//! Reads a bbolt file, etcd's database format.
//!
//! ```text
//!   page 0, 1   meta; the higher transaction ID wins:  root, page size, page count
//!   root        "key": page 97    "lease": page 12    "meta": inline    ..
//!   page 97     branch: each child's first key and page   ..   leaf: keys and values
//! ```
//! Only the pages from the root to the current leaf are in memory.
//!
//! The file is untrusted, and any inconsistency is an error that names the page. Keys must strictly
//! increase, and a traversal reads no more pages than the file has, so it terminates even if pages
//! form a cycle.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::pages::{
    BRANCH, BUCKET_HEADER_LEN, ELEMENT_LEN, HEADER_LEN, IS_BUCKET, LEAF, MAGIC, META, VERSION,
    fnv1a,
};
use crate::store::Damage;

/// The size of a meta page's body, which is followed by its checksum.
const META_BODY: usize = 56;
/// Page sizes that a system may have.
const PAGE_SIZES: [u64; 8] = [4096, 16_384, 65_536, 8192, 32_768, 512, 1024, 2048];
/// No valid tree is this deep.
const MAX_DEPTH: usize = 32;

/// A file that supports random access.
pub trait ReadAt {
    /// Returns the file's length in bytes.
    fn size(&self) -> u64;
    /// Reads exactly `length` bytes at `offset`.
    fn read_at(&self, offset: u64, length: usize) -> Result<Bytes, String>;
}

/// A file in memory.
impl ReadAt for Bytes {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn read_at(&self, offset: u64, length: usize) -> Result<Bytes, String> {
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let end = from.checked_add(length).filter(|end| *end <= self.len());
        end.map(|end| self.slice(from..end)).ok_or_else(|| "the file is truncated".into())
    }
}

/// An open bbolt file.
#[derive(Debug)]
pub struct Database<F> {
    file: F,
    page_size: u64,
    page_count: u64,
    root: u64,
}

/// A key and its value, or a bucket's name and header.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    is_bucket: bool,
}

/// A cursor over a bucket's key-values, in key order.
#[derive(Debug)]
pub struct Pairs<'a, F> {
    database: &'a Database<F>,
    /// The pages from the root to the current leaf, each with the index of its next element.
    path: Vec<(Page, usize)>,
    last: Option<Bytes>,
    pages_read: u64,
}

/// A meta page.
struct Meta {
    page_size: u64,
    root: u64,
    page_count: u64,
    txid: u64,
}

#[derive(Debug)]
struct Page {
    bytes: Bytes,
    is_leaf: bool,
    count: usize,
    /// Its number, for errors.
    id: u64,
}

enum Element {
    Pair(Pair),
    Child(u64),
}

impl<F: ReadAt> Database<F> {
    /// Opens a database at its newest valid meta page.
    pub fn open(file: F) -> Result<Self, Damage> {
        let first = Meta::read(&file, 0)?;
        let second = match &first {
            Some(first) => Meta::read(&file, first.page_size)?,
            None => {
                let metas =
                    PAGE_SIZES.iter().filter_map(|size| Meta::read(&file, *size).transpose());
                metas.take(1).collect::<Result<Vec<_>, _>>()?.pop()
            }
        };
        let newest = first.into_iter().chain(second).max_by_key(|meta| meta.txid);
        let Some(Meta { page_size, root, page_count, .. }) = newest else {
            return Err(corruption("not an etcd database, or its header is corrupted".into()));
        };
        let (size, expected) = (file.size(), page_count.saturating_mul(page_size));
        if size < expected {
            return Err(corruption(format!(
                "the database is truncated: found {size} of {expected} bytes"
            )));
        }
        Ok(Self { file, page_size, page_count, root })
    }

    /// Returns the size of all pages. A checksum may follow them in the file.
    pub fn size(&self) -> u64 {
        self.page_count * self.page_size
    }

    /// Returns the buckets, ordered by name.
    pub fn buckets(&self) -> Result<Vec<Pair>, Damage> {
        let (mut all, mut pairs) = (Vec::new(), self.walk(self.read(self.root)?));
        while let Some(pair) = pairs.next_pair()? {
            if !pair.is_bucket {
                return Err(corruption(format!("\"{}\" is not a bucket", pair.key.escape_ascii())));
            }
            all.push(pair);
        }
        Ok(all)
    }

    /// Opens the bucket with this name, if it exists.
    pub fn bucket(&self, name: &str) -> Result<Option<Pairs<'_, F>>, Damage> {
        let bucket = self.buckets()?.into_iter().find(|bucket| bucket.key == name.as_bytes());
        bucket.map(|bucket| self.pairs(&bucket)).transpose()
    }

    /// Returns a cursor over `bucket`.
    pub fn pairs(&self, bucket: &Pair) -> Result<Pairs<'_, F>, Damage> {
        let name = bucket.key.escape_ascii();
        let Some(root) =
            bucket.value.first_chunk().filter(|_| bucket.value.len() >= BUCKET_HEADER_LEN)
        else {
            return Err(corruption(format!("bucket \"{name}\" has no root")));
        };
        match u64::from_le_bytes(*root) {
            // A small bucket is stored inline, after its header.
            0 => Ok(self.walk(Page::parse(bucket.value.slice(BUCKET_HEADER_LEN..), 0)?)),
            id => Ok(self.walk(self.read(id)?)),
        }
    }

    fn walk(&self, top: Page) -> Pairs<'_, F> {
        Pairs { database: self, path: alloc::vec![(top, 0)], last: None, pages_read: 0 }
    }

    fn read(&self, id: u64) -> Result<Page, Damage> {
        let invalid = |what: &str| corruption(format!("page {id} of the database {what}"));
        if id < 2 || id >= self.page_count {
            return Err(invalid("is referenced but does not exist"));
        }
        let length = |pages: u64| {
            usize::try_from(pages * self.page_size).map_err(|_| invalid("is too large"))
        };
        let bytes = self.file.read_at(id * self.page_size, length(1)?).map_err(corruption)?;
        let (stored_id, overflow) = (read_u64(&bytes, 0), u64::from(read_u32(&bytes, 12)));
        if stored_id != Some(id) {
            return Err(invalid("is corrupted: wrong page ID"));
        }
        if overflow == 0 {
            return Page::parse(bytes, id);
        }
        if overflow >= self.page_count - id {
            return Err(invalid("is corrupted: it extends past the end of the file"));
        }
        let bytes =
            self.file.read_at(id * self.page_size, length(overflow + 1)?).map_err(corruption)?;
        Page::parse(bytes, id)
    }
}

impl<F: ReadAt> Pairs<'_, F> {
    /// Returns the next key-value, or `None` at the end.
    pub fn next_pair(&mut self) -> Result<Option<Pair>, Damage> {
        while let Some((page, next)) = self.path.last_mut() {
            if *next == page.count {
                self.path.pop();
                continue;
            }
            let (id, element) = (page.id, page.element(*next)?);
            *next += 1;
            match element {
                Element::Child(child) => self.descend(id, child)?,
                Element::Pair(pair) => {
                    if self.last.as_ref().is_some_and(|last| *last >= pair.key) {
                        return Err(corruption(format!(
                            "page {id} of the database is not in order"
                        )));
                    }
                    self.last = Some(pair.key.clone());
                    return Ok(Some(pair));
                }
            }
        }
        Ok(None)
    }

    /// Returns the last key-value, without visiting the others.
    pub fn last(mut self) -> Result<Option<Pair>, Damage> {
        while let Some((page, _)) = self.path.last() {
            let Some(last) = page.count.checked_sub(1) else { return Ok(None) };
            match page.element(last)? {
                Element::Child(child) => self.descend(page.id, child)?,
                Element::Pair(pair) => return Ok(Some(pair)),
            }
        }
        Ok(None)
    }

    /// Skips the leaves before the one that would contain `key`. Call it before the first pair.
    pub(super) fn seek(&mut self, key: &[u8]) -> Result<(), Damage> {
        while let Some((page, next)) = self.path.last_mut().filter(|(page, _)| page.count > 0) {
            let is_before = |index: &usize| page.separator(*index).is_some_and(|it| it <= key);
            let index = (1..page.count).take_while(is_before).count();
            let (id, Element::Child(child)) = (page.id, page.element(index)?) else { break };
            *next = index + 1;
            self.descend(id, child)?;
        }
        Ok(())
    }

    fn descend(&mut self, from: u64, child: u64) -> Result<(), Damage> {
        self.pages_read += 1;
        if self.path.len() == MAX_DEPTH || self.pages_read > self.database.page_count {
            return Err(corruption(format!("page {from} of the database is a child of itself")));
        }
        self.path.push((self.database.read(child)?, 0));
        Ok(())
    }
}

impl Meta {
    /// Reads the meta page at `offset`, if there is a valid one.
    fn read(file: &impl ReadAt, offset: u64) -> Result<Option<Self>, Damage> {
        let length = HEADER_LEN + META_BODY + 8;
        if file.size() < offset.saturating_add(length as u64) {
            return Ok(None);
        }
        let bytes = file.read_at(offset, length).map_err(corruption)?;
        let (head, body) = bytes.split_at(HEADER_LEN);
        let word = |at| read_u32(body, at);
        let long = |at| read_u64(body, at).unwrap_or(0);
        let page_size = u64::from(word(8));
        let is_valid = read_u32(head, 8) & 0xffff == u32::from(META)
            && (word(0), word(4)) == (MAGIC, VERSION)
            && long(META_BODY) == fnv1a(&body[..META_BODY])
            && page_size.is_power_of_two()
            && page_size >= 512;
        let meta = Self { page_size, root: long(16), page_count: long(40), txid: long(48) };
        Ok(is_valid.then_some(meta))
    }
}

impl Page {
    fn parse(bytes: Bytes, id: u64) -> Result<Self, Damage> {
        let kind = read_u32(&bytes, 8);
        let (flags, count) = (kind & 0xffff, kind >> 16);
        let is_leaf = flags == u32::from(LEAF);
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let fits = HEADER_LEN + count * ELEMENT_LEN <= bytes.len();
        if !fits || !(is_leaf || flags == u32::from(BRANCH)) {
            return Err(corruption(format!("page {id} of the database has an invalid header")));
        }
        Ok(Self { bytes, is_leaf, count, id })
    }

    /// Returns the first key of a branch's child.
    fn separator(&self, index: usize) -> Option<&[u8]> {
        let at = HEADER_LEN + index * ELEMENT_LEN;
        let (offset, len) =
            (read_u32(&self.bytes, at) as usize, read_u32(&self.bytes, at + 4) as usize);
        self.bytes.get(at..)?.get(offset..)?.get(..len).filter(|_| !self.is_leaf)
    }

    fn element(&self, index: usize) -> Result<Element, Damage> {
        let at = HEADER_LEN + index * ELEMENT_LEN;
        let word = |offset| read_u32(&self.bytes, at + offset) as usize;
        let slice = |from: usize, length: usize| {
            let end = from.checked_add(length).filter(|end| *end <= self.bytes.len());
            let what = || corruption(format!("page {} of the database is corrupted", self.id));
            end.map(|end| self.bytes.slice(from..end)).ok_or_else(what)
        };
        if !self.is_leaf {
            return Ok(Element::Child(read_u64(&self.bytes, at + 8).unwrap_or(0)));
        }
        // Offsets are relative to the element.
        let (from, length) = (at + word(4), word(8));
        let key = slice(from, length)?;
        let value = slice(from + length, word(12))?;
        let is_bucket = read_u32(&self.bytes, at) & IS_BUCKET != 0;
        Ok(Element::Pair(Pair { key, value, is_bucket }))
    }
}

/// Reads a little-endian `u32`, or 0 if it is out of bounds.
fn read_u32(bytes: &[u8], at: usize) -> u32 {
    let word = bytes.get(at..).and_then(|rest| rest.first_chunk());
    word.map_or(0, |word| u32::from_le_bytes(*word))
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    let word = bytes.get(at..).and_then(|rest| rest.first_chunk());
    word.map(|word| u64::from_le_bytes(*word))
}

fn corruption(what: String) -> Damage {
    Damage::table(what)
}
