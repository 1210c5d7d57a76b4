//! Reads or defragments the data directory of a stopped member, for `quorate utl`.

mod salvage;

use std::fmt::Display;
use std::thread;

use quorate_core::startup::{
    Area, BackendError, Directory, Keyspace, Markers, StartError, replayed,
};
use quorate_core::store::{Damage, Store};
use quorate_core::types::{Index, LogId};
use quorate_core::wal::{self, Found};

pub use self::salvage::{Salvage, salvage_stopped};
use super::files::{Files, write_error};
use super::load::LAYOUT;
use crate::backend::error::salvage_advice;
use crate::backend::space::{check_space_for_merge, measure};
use crate::backend::{Recovery, SMALL_CACHE, StorageError};
use crate::datadir::DataDir;
use crate::error::{Error, ErrorKind};
use crate::supervisor::{Supervisor, fail};

/// The usual stack size of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// Runs an offline tool. A store cannot return an error when it loads a value, so such an error
/// unwinds `tool`, which removes its partial output, and is returned here.
pub fn run_tool<T: Send>(tool: impl FnOnce() -> T + Send) -> Result<T, Error> {
    let (supervisor, mut output) = (Supervisor::new(None), None);
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("utl".to_owned()).stack_size(STACK_BYTES);
        thread.spawn_scoped(scope, || supervisor.run(|| output = Some(tool()))).map(drop)
    })
    .map_err(|error| ErrorKind::System.wrap("cannot start a thread", error))?;
    supervisor.result().map(|()| output.expect("the supervisor records every failure"))
}

/// Makes the enclosing [`run_tool`] return `error`.
pub fn abort(error: Damage) -> ! {
    fail(ErrorKind::Storage, error)
}

/// Reads the keyspace with the effects of all entries in the WAL, committed or not. If a repair has
/// lost acknowledged entries, also returns the last of them.
pub fn read_stopped(data: &DataDir) -> Result<(Store, Option<LogId>), String> {
    let mut files = Files::new(data, SMALL_CACHE);
    let path = files.path(Area::Wal);
    let wal = match wal::recover(&files.wal, LAYOUT) {
        Ok(Found::Log(wal)) => wal,
        Ok(Found::Nothing) => return Err(with_advice(data, format!("no WAL in {path}"))),
        Err(corruption) => {
            let is_salvageable = salvage::is_salvageable(&corruption);
            let error = StartError::of_wal(corruption, &path).to_string();
            return Err(if is_salvageable { with_advice(data, error) } else { error });
        }
    };
    Markers::read(&files)
        .and_then(|markers| markers.check_owner(&files, wal.identity.cluster))
        .map_err(|error| error.to_string())?;
    let keyspace = Keyspace::read(&mut files, &wal).map_err(|error| with_advice(data, error))?;
    Ok((replayed(keyspace.store, &wal), wal.lost_through))
}

/// Reads a stopped member's keyspace from its backend only, ignoring the WAL.
pub fn read_without_log(data: &DataDir) -> Result<Store, String> {
    let recovery = Recovery::read(&data.store()).map_err(|error| read_error(data, error))?;
    let store = recovery.load(SMALL_CACHE).map_err(|error| read_error(data, error))?;
    if store.applied().index == Index(0) {
        return Err(format!("the backend in {} is empty", data.store().display()));
    }
    Ok(store)
}

/// Defragments a stopped member's backend. A backend with a missing or torn file is left unchanged,
/// because only the WAL could show whether data is lost.
pub fn defragment_stopped(data: &DataDir) -> Result<(), String> {
    let recovery = Recovery::read(&data.store()).map_err(|error| read_error(data, error))?;
    if let Some(corruption) = recovery.corruption() {
        return Err(format!("{corruption}; nothing was changed; start the member first"));
    }
    if recovery.position().map_err(|error| read_error(data, error))?.is_none() {
        return Ok(());
    }
    let (free, tables) = (|| measure(&data.store()).free, recovery.table_bytes());
    // Load the records to measure them only if space is tight.
    let store = (free() < tables).then(|| recovery.load(SMALL_CACHE)).transpose();
    let in_use = store.map_err(|error| read_error(data, error))?.map(|store| store.size_in_use());
    let storage = recovery.open().map_err(|error| write_error(data, &error))?;
    // Opening the backend has removed the leftovers of earlier merges.
    check_space_for_merge(in_use.unwrap_or(0).min(tables), free())?;
    storage.defragment().map_err(|error| write_error(data, &error))
}

fn read_error(data: &DataDir, error: StorageError) -> String {
    let error = BackendError::from(error).in_backend(&data.store().display().to_string());
    with_advice(data, error)
}

/// Appends the remedy, which is `--salvage`.
fn with_advice(data: &DataDir, error: impl Display) -> String {
    format!("{error}; {}", salvage_advice(data.member()))
}
