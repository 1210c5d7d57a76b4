//! Every readable version of every backend row, and the choice of a checkpoint among them.
//!
//! Each batch ends with a position, whose digest shows whether the rows up to that batch are
//! complete. An older complete checkpoint is preferred if the WAL has the entries since. Values
//! stay in the files.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use bytes::Bytes;

use super::{Files, span};
use crate::store::cluster::Cluster;
use crate::store::rows::{Position, RowKey, hash_of};
use crate::store::versions::Version;
use crate::store::{Damage, Store, position_key};
use crate::types::{Index, LogId};
use crate::wal::Extracted;

/// What the driver has found in the backend's files.
#[derive(Debug, Default)]
pub struct Inventory {
    /// The rows, in any order. A batch contributes only its last version of a key.
    pub rows: Vec<RowVersion>,
    /// Redundant and possibly outdated rows, which are used only to fill holes.
    pub spares: Vec<RowVersion>,
    /// The rows of journal batches that fail their checksum, for [`Self::corrections`] only.
    pub unverified: Vec<RowVersion>,
    /// The unreadable parts.
    pub holes: Vec<Hole>,
    /// The last applied entry, if it is known without a position.
    pub(super) applied: Option<LogId>,
}

/// A write or deletion of a row.
#[derive(Clone, Debug)]
pub struct RowVersion {
    /// The row's key.
    pub key: Box<[u8]>,
    /// The number of its batch. A higher one takes precedence.
    pub sequence: u64,
    pub(super) value: Option<Location>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Location {
    pub file: u32,
    len: u32,
    pub offset: u64,
    pub hash: u64,
}

/// A range of row keys in which versions may be missing.
#[derive(Debug)]
pub struct Hole {
    /// The file and offset, for messages.
    pub place: String,
    /// The exclusive lower bound.
    pub after: Vec<u8>,
    /// The inclusive upper bound.
    pub through: Vec<u8>,
    /// The first batch that it affects, if that is later than all tables.
    pub sequence: Option<u64>,
    /// Whether it is known not to contain the row [`Hole::AUTH_STATE`].
    pub lacks_auth_state: bool,
}

/// The rows of the chosen checkpoint.
pub(super) struct Selection {
    /// In key order.
    pub rows: Vec<(Box<[u8]>, Location)>,
    /// The newest readable position. It is outdated if `applied` differs from its entry.
    pub position: Position,
    pub applied: Option<LogId>,
    pub is_complete: bool,
    pub holes: Vec<Hole>,
}

#[derive(Clone, Copy)]
pub(super) struct Checkpoint {
    /// `None` for the empty store.
    pub sequence: Option<u64>,
    position: Position,
    /// The position's digest minus that of the rows: 0 if they are complete.
    pub deficit: u64,
}

/// Returns a value that orders positions by age, or `None` if the row is not a valid position.
#[must_use]
pub fn progress_of(key: &[u8], value: &[u8]) -> Option<(Index, Option<i64>)> {
    let position = (RowKey::parse(key) == Ok(RowKey::Position)).then(|| Position::parse(value));
    position?.ok().map(|position| (position.applied.index, position.removed))
}

/// Whether an unverified row of the right length is evidently not auth data. Every auth change
/// writes the auth state, so the rows with an equally short key must also have a matching value.
#[must_use]
pub fn is_not_auth(key: &[u8], value: &[u8]) -> bool {
    match RowKey::parse(key) {
        Ok(RowKey::Position) => Store::new().position_row().weight() == key.len() + value.len(),
        Ok(RowKey::Members) => Cluster::parse(key, value).is_ok(),
        Ok(RowKey::Version) => Version::parse(key, value).is_ok(),
        Ok(RowKey::Record(..) | RowKey::Lease(_) | RowKey::Alarm(_) | RowKey::V2Event(_)) => true,
        Ok(RowKey::V2Node(path)) => path.starts_with('/'),
        Ok(RowKey::Role(_) | RowKey::Auth | RowKey::User(_)) | Err(_) => false,
    }
}

impl RowVersion {
    /// Describes a row whose `value` is at `offset` in `file`. `None` is a deletion.
    #[must_use]
    pub fn new(key: &[u8], value: Option<&[u8]>, file: u32, offset: u64, sequence: u64) -> Self {
        let value = value.map(|value| {
            let len = u32::try_from(value.len()).expect("a row is smaller than 4 GiB");
            Location { file, len, offset, hash: hash_of(key, value) }
        });
        Self { key: key.into(), sequence, value }
    }
}

impl Location {
    pub(crate) fn read(&self, key: &[u8], files: &dyn Files) -> Result<Bytes, Damage> {
        let value = files.read(self.file, self.offset, self.len as usize)?;
        if hash_of(key, &value) != self.hash {
            return Err(Damage::table("a file changed while it was being read".into()));
        }
        Ok(value)
    }
}

impl Hole {
    /// The key of the row that exists once any user or role has existed.
    pub const AUTH_STATE: &[u8] = b"s";
    /// Sorts after the records, leases and alarms, and before all auth rows.
    pub const BEFORE_AUTH: &[u8] = b"q";

    /// Creates a hole that covers all keys after `after`.
    #[must_use]
    pub fn new(place: String, after: &[u8]) -> Self {
        let (after, through) = (after.into(), vec![u8::MAX]);
        Self { place, after, through, sequence: None, lacks_auth_state: false }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        *self.after < *key && *key <= *self.through
    }

    /// Whether it overlaps the rows from kind `first` to kind `last` (`rows.rs`).
    pub(super) fn overlaps(&self, first: u8, last: u8) -> bool {
        self.after.first() <= Some(&last) && self.through.first() >= Some(&first)
    }

    /// Names what it may have contained.
    pub(super) fn describe(&self) -> String {
        let revision = |key| match RowKey::parse(key) {
            Ok(RowKey::Record(at, _)) => Some(at.main),
            Ok(_) | Err(_) => None,
        };
        let keys = match (revision(&self.after), revision(&self.through)) {
            (Some(first), Some(last)) => format!("keys of revision {}", span(&(first, last))),
            (Some(first), None) => format!("keys from revision {first} on"),
            (None, Some(last)) => format!("keys up to revision {last}"),
            (None, None) => "keys".into(),
        };
        let kinds = [(b'k', keys.as_str()), (b'l', "leases"), (b'n', "alarms")];
        let kinds = kinds.into_iter().filter(|(kind, _)| self.overlaps(*kind, *kind));
        let names: Vec<_> = kinds.map(|(_, name)| name).collect();
        let content = if names.is_empty() { "metadata".into() } else { names.join(", ") };
        format!("{} is unreadable, and may have contained {content}", self.place)
    }
}

impl Inventory {
    pub(super) fn select(
        mut self,
        log: &Extracted,
        files: &dyn Files,
    ) -> Result<Selection, Damage> {
        let mut chosen = self.choose(log, files)?;
        if chosen.is_none_or(|checkpoint| checkpoint.deficit != 0) {
            let fills = |row: &RowVersion| self.holes.iter().any(|hole| hole.contains(&row.key));
            self.rows.extend(self.spares.drain(..).filter(fills));
            chosen = self.choose(log, files)?;
        }
        let position = match chosen {
            Some(checkpoint) => {
                self.rows.retain(|row| Some(row.sequence) <= checkpoint.sequence);
                self.holes.retain(|hole| hole.sequence <= checkpoint.sequence);
                self.applied = Some(checkpoint.position.applied);
                checkpoint.position
            }
            None => self.newest_position(files)?,
        };
        let Self { mut rows, holes, applied, .. } = self;
        rows.dedup_by(|older, newer| older.key == newer.key);
        let rows = rows.into_iter().filter_map(|row| Some((row.key, row.value?))).collect();
        let is_complete = chosen.is_some_and(|checkpoint| checkpoint.deficit == 0);
        Ok(Selection { rows, position, applied, is_complete, holes })
    }

    pub(super) fn newest_position(&mut self, files: &dyn Files) -> Result<Position, Damage> {
        Ok(self.checkpoints(files)?[0].position)
    }

    /// Returns `None` if the newest rows have no position, and the WAL cannot replace them.
    fn choose(&mut self, log: &Extracted, files: &dyn Files) -> Result<Option<Checkpoint>, Damage> {
        let checkpoints = self.checkpoints(files)?;
        let last_before = |limit: u64| {
            let last = self.rows.iter().map(|row| row.sequence).filter(|it| *it < limit).max();
            checkpoints.iter().find(|checkpoint| checkpoint.sequence == last)
        };
        let newest = last_before(u64::MAX);
        let target = match newest {
            Some(newest) => newest.position.applied.index,
            None if log.is_end_lost => return Ok(None),
            None => log.last.index.max(checkpoints[0].position.applied.index),
        };
        let complete = checkpoints.iter().find(|checkpoint| checkpoint.deficit == 0);
        let before_holes = self.holes.iter().filter_map(|hole| last_before(hole.sequence?));
        let mut candidates = complete.into_iter().chain(before_holes).chain(newest);
        Ok(candidates.find(|it| log.covers(it.position.applied.index, target)).copied())
    }

    /// Sorts the rows, and returns the checkpoints from the newest to the empty store.
    pub(super) fn checkpoints(&mut self, files: &dyn Files) -> Result<Vec<Checkpoint>, Damage> {
        self.rows.sort_unstable_by(|a, b| (&a.key, b.sequence).cmp(&(&b.key, a.sequence)));
        let (key, mut positions) = (position_key(), BTreeMap::new());
        // How each batch changes the digest.
        let mut deltas = BTreeMap::<u64, u64>::new();
        for versions in self.rows.chunk_by(|a, b| a.key == b.key) {
            let mut previous = 0;
            for row in versions.iter().rev() {
                let delta = deltas.entry(row.sequence).or_default();
                if *row.key != *key {
                    let hash = row.value.map_or(0, |value| value.hash);
                    (*delta, previous) = (delta.wrapping_add(hash).wrapping_sub(previous), hash);
                } else if let Some(value) = row.value {
                    positions.insert(row.sequence, Position::parse(&value.read(&key, files)?)?);
                }
            }
        }
        let position = Store::new().position();
        let mut checkpoints = vec![Checkpoint { sequence: None, position, deficit: 0 }];
        let mut sum = 0_u64;
        for (sequence, delta) in deltas {
            sum = sum.wrapping_add(delta);
            if let Some(position) = positions.remove(&sequence) {
                let (sequence, deficit) = (Some(sequence), position.sum.wrapping_sub(sum));
                checkpoints.push(Checkpoint { sequence, position, deficit });
            }
        }
        checkpoints.reverse();
        Ok(checkpoints)
    }
}
