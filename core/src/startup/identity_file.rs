//! The identity file, which stores the `Roster` as checksummed text.
//!
//! ```text
//!   quorate identity 1
//!   own 5f3a.. 7 91c0.. joined             directory, number and token of the start
//!   earlier 4d02.. 77b1..                  tokens of the starts before, the newest first
//!   member 8e9e.. 77b1.. 3 4d02.. founder joined
//!   overruled 8e9e..                       a peer that objected while this member served
//!   rejected 8e9e.. copy diverged          by which peer and why, if this directory is stale
//!   separate 7c21.. 8e9e..                 the separate cluster of a listed peer, and that peer
//!   checksum 1b2c3d4e
//! ```
//! It is replaced atomically, by syncing and renaming a temporary file. Lines that begin with an
//! unknown word come from a later release, and are ignored. So are unknown words at a line's end.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::fmt::Write;

use bytes::Bytes;

use super::{Earlier, Incarnation, Known, RejectReason, Rejection, Roster, Start};
use crate::types::{ClusterId, NodeId};
use crate::wal::{FileOp, Identity, ReadDisk};

/// The name of the identity file.
pub const FILE: &str = "identity";
const TEMP_FILE: &str = "identity.draft";
const HEADER: &str = "quorate identity 1";
const JOINED: &str = "joined";
const DIVERGED: &str = "diverged";
const INITIAL_MEMBER: &str = "founder";

/// The reason why an existing identity file cannot be read.
pub type Unreadable = String;

/// Reads the identity file, if it exists.
pub fn read<D: ReadDisk>(disk: &D) -> Result<Option<Roster>, Unreadable> {
    let names = disk.list().map_err(|error| error.to_string())?;
    if !names.iter().any(|name| name == FILE) {
        return Ok(None);
    }
    let bytes = disk.read(FILE).map_err(|error| error.to_string())?;
    parse(&bytes).map(Some).ok_or_else(|| "it does not match its checksum".to_string())
}

impl Roster {
    /// Returns the file operations that persist this roster.
    #[must_use]
    pub fn save(&self) -> Vec<FileOp> {
        let (temp, bytes) = (TEMP_FILE.to_string(), Bytes::from(self.encode()));
        vec![
            FileOp::Create { name: temp.clone(), size: bytes.len() as u64, filled: true },
            FileOp::Write { name: temp.clone(), offset: 0, bytes },
            FileOp::Sync { name: temp.clone() },
            FileOp::SyncDir,
            FileOp::Rename { from: temp, to: FILE.to_string() },
            FileOp::SyncDir,
        ]
    }

    fn encode(&self) -> String {
        let mut text = format!("{HEADER}\nown {}", format_start(self.own));
        text.push_str(&format_flag(self.joined, JOINED));
        text.push_str("\nearlier");
        for token in self.earlier.known() {
            let _ = write!(text, " {token:x}"); // Writing to a string cannot fail.
        }
        for (id, known) in &self.others {
            let (founder, joined) =
                (format_flag(known.founder, INITIAL_MEMBER), format_flag(known.joined, JOINED));
            let _ = write!(text, "\nmember {id} {}{founder}{joined}", format_start(known.start));
        }
        for id in &self.overruled {
            let _ = write!(text, "\noverruled {id}");
        }
        if let Some(Rejection { by, reason, has_diverged }) = self.rejection {
            let diverged = format_flag(has_diverged, DIVERGED);
            let _ = write!(text, "\nrejected {by} {}{diverged}", reason.name());
        }
        if let Some(Identity { cluster, member }) = self.separate_peer {
            let _ = write!(text, "\nseparate {cluster} {member}");
        }
        let checksum = crc32c::crc32c(text.as_bytes());
        text + &format!("\nchecksum {checksum:x}\n")
    }
}

fn format_start(start: Start) -> String {
    format!("{} {:x} {:x}", start.directory, start.number, start.token)
}

fn format_flag(on: bool, word: &str) -> String {
    if on { format!(" {word}") } else { String::new() }
}

fn parse(bytes: &[u8]) -> Option<Roster> {
    let (text, checksum) = core::str::from_utf8(bytes).ok()?.rsplit_once("\nchecksum ")?;
    let checksum = checksum.strip_suffix('\n')?;
    if u32::from_str_radix(checksum, 16).ok()? != crc32c::crc32c(text.as_bytes()) {
        return None;
    }
    let mut lines = text.lines();
    if lines.next()? != HEADER {
        return None;
    }
    let (mut own, mut others, mut overruled) = (None, BTreeMap::new(), BTreeSet::new());
    let (mut earlier, mut rejection, mut separate_peer) = (Earlier::default(), None, None);
    for line in lines {
        let mut words = line.split(' ');
        match words.next()? {
            "own" => own = Some((parse_start(&mut words)?, words.any(|word| word == JOINED))),
            "earlier" => {
                for (token, word) in earlier.0.iter_mut().zip(words) {
                    *token = parse_hex(word)?;
                }
            }
            "member" => {
                let id = NodeId(parse_hex(words.next()?)?);
                let start = parse_start(&mut words)?;
                let flags: Vec<&str> = words.collect();
                let (founder, joined) = (flags.contains(&INITIAL_MEMBER), flags.contains(&JOINED));
                others.insert(id, Known { start, founder, joined });
            }
            "overruled" => _ = overruled.insert(NodeId(parse_hex(words.next()?)?)),
            "rejected" => {
                let by = NodeId(parse_hex(words.next()?)?);
                let reason = RejectReason::from_name(words.next()?)?;
                let has_diverged = words.any(|word| word == DIVERGED);
                rejection = Some(Rejection { by, reason, has_diverged });
            }
            "separate" => {
                let cluster = ClusterId(parse_hex(words.next()?)?);
                let member = NodeId(parse_hex(words.next()?)?);
                separate_peer = Some(Identity { cluster, member });
            }
            _ => {}
        }
    }
    let (own, joined) = own?;
    Some(Roster { own, earlier, joined, others, overruled, rejection, separate_peer })
}

fn parse_start<'a>(words: &mut impl Iterator<Item = &'a str>) -> Option<Start> {
    let mut next = || parse_hex(words.next()?);
    Some(Start { directory: Incarnation(next()?), number: next()?, token: next()? })
}

fn parse_hex(word: &str) -> Option<u64> {
    u64::from_str_radix(word, 16).ok()
}
