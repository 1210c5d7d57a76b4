//! Scans the files of a corrupt backend for the rows that still match a checksum.
//!
//! Tables and journals store values uncompressed, so the scan records only where each one is. The
//! core's `store::salvage` decides what the rows add up to. Nothing here writes.

mod file;
mod journals;
mod tables;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;

use quorate_core::store::salvage::Inventory;
use quorate_core::types::Index;

pub(crate) use self::file::{FaultyFile, ScannedFiles};
use super::check::{KEYSPACES, keyspace_id};

/// The ID that fjall gives to its first keyspace.
const FIRST_KEYSPACE: u64 = 1;

/// Limits the number of scans. More than one candidate is rare.
const MAX_CORRECTIONS: usize = 8;

/// Orders positions by age.
type Progress = (Index, Option<i64>);

/// Scans the backend in `store`. Fails only on errors that are not corruption, such as a denied
/// permission.
pub(crate) fn scan(store: &Path, files: &mut ScannedFiles) -> io::Result<Inventory> {
    let inventory = scan_once(store, files)?;
    let unverified = inventory.unverified.len();
    if unverified == 0 {
        return Ok(inventory);
    }
    let corrections = inventory.corrections(files).map_err(io::Error::other)?;
    for correction in corrections.into_iter().take(MAX_CORRECTIONS) {
        files.restart(Some(correction));
        let inventory = scan_once(store, files)?;
        if inventory.unverified.len() < unverified {
            return Ok(inventory);
        }
    }
    files.restart(None);
    scan_once(store, files)
}

fn scan_once(store: &Path, files: &mut ScannedFiles) -> io::Result<Inventory> {
    let keyspaces = store.join(KEYSPACES);
    let keyspace = keyspace_id(&keyspaces).unwrap_or(FIRST_KEYSPACE);
    let mut inventory = Inventory::default();
    let progress = tables::scan(&keyspaces.join(keyspace.to_string()), files, &mut inventory)?;
    journals::scan(store, keyspace, progress, files, &mut inventory)?;
    Ok(inventory)
}
