//! Replaces the backend's contents with a snapshot, in crash-safe steps.
//!
//! ```text
//!   Write(no position)  Sync  Clear  Write(rows) Write(rows) ..  Write(position)  Sync
//!   +------------- the backend is treated as empty --------------+
//! ```
//! If startup finds no position row, it installs the snapshot file again (`snap.rs`). The position
//! is written last, and a crash loses only the newest batches, so a position never exists without
//! its rows.
//!
//! Clearing is not atomic: after a crash, any of the rows may reappear. The position's deletion is
//! therefore synced first.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::rows::{Damage, Position, Row, RowKey};
use super::snapshot::Blocks;
use crate::types::{ClusterId, LogId};

/// One step of the replacement.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RefillStep {
    /// Write these rows atomically.
    Write(Vec<Row>),
    /// Delete all rows of the backend.
    Clear,
    /// Make everything durable.
    Sync,
}

/// A replacement in progress.
#[derive(Debug)]
pub struct Refill {
    blocks: Blocks,
    position: Option<Row>,
}

impl Refill {
    /// Begins a replacement. Returns its first steps.
    #[must_use]
    pub fn begin(cluster: ClusterId) -> (Self, Vec<RefillStep>) {
        let no_position = Row { key: RowKey::Position.encode(), value: None };
        let steps = vec![RefillStep::Write(vec![no_position]), RefillStep::Sync, RefillStep::Clear];
        (Self { blocks: Blocks::new(cluster), position: None }, steps)
    }

    /// Returns the decoder, which knows the length of the next chunk.
    #[must_use]
    pub fn blocks(&self) -> &Blocks {
        &self.blocks
    }

    /// Converts the snapshot's next chunk into a step.
    pub fn part(&mut self, bytes: &[u8]) -> Result<RefillStep, Damage> {
        let mut rows = Vec::new();
        let position = RowKey::Position.encode();
        let held = &mut self.position;
        self.blocks.part(bytes, |key, value| {
            let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
            let row = Row { key, value: Some(value) };
            if row.key == position {
                *held = Some(row);
            } else {
                rows.push(row);
            }
            Ok(())
        })?;
        Ok(RefillStep::Write(rows))
    }

    /// Returns the final steps, after the last chunk.
    pub fn end(self) -> Result<Vec<RefillStep>, Damage> {
        let position = self.position.filter(|_| self.blocks.is_done());
        let position = position.ok_or_else(|| Damage::snapshot("is incomplete"))?;
        Ok(vec![RefillStep::Write(vec![position]), RefillStep::Sync])
    }
}

/// Returns the last applied entry in the value of a position row.
pub fn position_of(value: &[u8]) -> Result<LogId, Damage> {
    Position::parse(value).map(|position| position.applied)
}

/// Returns the key of the position row.
#[must_use]
pub fn position_key() -> Bytes {
    RowKey::Position.encode()
}
