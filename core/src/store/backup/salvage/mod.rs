//! Builds a store for a backup from the readable parts of a corrupt data directory.
//!
//! ```text
//!   tables, journals (the driver) --+
//!   snapshot.rs --------------------+--> inventory.rs --> base.rs --> replay.rs --> Store
//!   the WAL (`wal/extract.rs`) ------------------------------------------^
//! ```
//!
//! Invariants:
//! - Every value in the result has passed a checksum.
//! - If no loss is reported, the rows matched the digest in their position row, and every later
//!   entry was applied.
//! - Users, roles and the auth state are current, or omitted on request.
//! - After a loss, all history is compacted at a revision that no client has seen.

mod base;
mod correct;
mod inventory;
mod replay;
mod snapshot;

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

pub use self::correct::Correction;
pub use self::inventory::{Hole, Inventory, RowVersion, is_not_auth, progress_of};

use crate::store::{Auth, Damage, Store};
use crate::wal::Extracted;

/// The number of items that a message lists.
const MAX_LISTED: usize = 20;

/// The files that an [`Inventory`] refers to, numbered by the driver.
pub trait Files: fmt::Debug + Send + Sync {
    /// Reads bytes that were readable before.
    fn read(&self, file: u32, offset: u64, len: usize) -> Result<Bytes, Damage>;
    /// Reports a read error that occurs while the salvaged store is in use.
    fn abort(&self, error: Damage) -> !;
}

/// The result of [`salvage`].
#[derive(Debug)]
pub struct Salvaged {
    /// Suitable only for a backup. It reads its values from the files.
    pub store: Store,
    /// What is missing or uncertain. Contains no values or secrets.
    pub losses: Vec<String>,
    /// Whether clients may have seen a higher revision than the store's.
    pub is_revision_unknown: bool,
    /// Whether the files have v2 keys that the store lacks.
    pub lacks_v2_keys: bool,
}

/// Why no store was salvaged.
#[derive(Debug)]
pub enum Error {
    /// The users, roles or auth state may be incomplete or outdated, for this reason.
    Auth(String),
    /// The files are unusable.
    Unusable(Damage),
}

/// Combines the readable rows and entries. `without_auth` omits all auth data.
pub fn salvage(
    inventory: Inventory,
    log: &Extracted,
    files: Arc<dyn Files>,
    without_auth: bool,
) -> Result<Salvaged, Error> {
    if inventory.rows.is_empty() && log.entries.is_empty() {
        return Err(Damage::table("neither the backend nor the WAL is readable".into()).into());
    }
    let selection = inventory.select(log, &*files)?;
    let mut state = base::load(selection, log, files)?;
    state.replay(log)?;
    match state.auth_doubt.take() {
        _ if without_auth => remove_auth(&mut state.store),
        Some(reason) => return Err(Error::Auth(reason)),
        None => {}
    }
    Ok(state.finish())
}

/// Removes all users and roles from a store that is about to be backed up, and disables auth.
pub fn remove_auth(store: &mut Store) {
    store.auth.rows().for_each(|row| store.tally.remove_row(&row));
    store.auth = Arc::new(Auth::new());
}

/// Joins the first items, and counts the others.
fn list(mut items: impl Iterator<Item = String>) -> String {
    let listed = items.by_ref().take(MAX_LISTED).collect::<Vec<_>>().join(", ");
    match items.count() {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

fn span<T: fmt::Display + PartialEq>((first, last): &(T, T)) -> String {
    if first == last { format!("{first}") } else { format!("{first} to {last}") }
}

impl From<Damage> for Error {
    fn from(damage: Damage) -> Self {
        Self::Unusable(damage)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auth(reason) => write!(f, "auth data may be unreadable: {reason}"),
            Self::Unusable(damage) => damage.fmt(f),
        }
    }
}

impl core::error::Error for Error {}
