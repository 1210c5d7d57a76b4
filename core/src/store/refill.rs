//! Replaces the durable copy by a snapshot, in steps. A crash may come between any two of them.
//!
//! ```text
//!   Write(no position)  Sync  Clear  Write(rows) Write(rows) ..  Write(position)  Sync
//!   +-- from here on the table counts as empty -------------------+  and from here as the snapshot
//! ```
//! A table without a position row was being replaced: the next start finds the snapshot's file and
//! begins again (`snap.rs`). The position is written last, when all other rows are there. A crash
//! loses only the newest batches, so it never leaves a position without those rows.
//!
//! Clearing is not atomic: after a crash, some or all of the rows may be back. So the removal of
//! the position is synced before it.
//!
//! Not here: the execution of the steps (the driver).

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
    /// Delete all rows of the table.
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

    /// The decoder of the parts, which knows the length of the next one.
    #[must_use]
    pub fn blocks(&self) -> &Blocks {
        &self.blocks
    }

    /// Turns the next part of the snapshot into a step.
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

    /// The last steps, after the last part.
    pub fn end(self) -> Result<Vec<RefillStep>, Damage> {
        let position = self.position.filter(|_| self.blocks.is_done());
        let position = position.ok_or_else(|| Damage::snapshot("is incomplete"))?;
        Ok(vec![RefillStep::Write(vec![position]), RefillStep::Sync])
    }
}

/// The last applied entry of a table, from the value of its position row.
pub fn position_of(value: &[u8]) -> Result<LogId, Damage> {
    Position::parse(value).map(|position| position.applied)
}

/// The key of the position row.
#[must_use]
pub fn position_key() -> Bytes {
    RowKey::Position.encode()
}
