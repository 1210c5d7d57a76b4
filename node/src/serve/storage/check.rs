//! Compares fjall's tables, and the lists of them, with their checksums before fjall opens them.
//!
//! ```text
//!   store/version                  the format
//!         keyspaces/1/current      which list counts, and its checksum
//!                     v7           the list: which tables there are, and their checksums
//!                     tables/12    rows in order
//! ```
//! fjall trusts a damaged list: it removes every table that is not on it. And if it cannot read a
//! table, its error does not say which one. An error from here names the file, so that it can be
//! restored.
//!
//! Not here: the journals (`journal.rs`).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::error::StorageError;
use super::journal;
use crate::serve::disk::{remove_all_if_there, remove_if_there, sync_directory};

const VERSION: &str = "version";
const KEYSPACES: &str = "keyspaces";
const CURRENT: &str = "current";
pub const TABLES: &str = "tables";

/// The content of the file `version`.
const FORMAT: [u8; 4] = *b"FJL\x03";
/// The only kind of checksum that there is.
const XXH3: u8 = 0;

/// Compares all files of a store but its journals with their checksums. Returns a file or directory
/// that every store has, if it is missing: then the store was never finished because of a crash, or
/// all of it is lost.
pub fn check(store: &Path) -> Result<Option<PathBuf>, StorageError> {
    let keyspaces = store.join(KEYSPACES);
    if !keyspaces.exists() || list(&keyspaces)?.is_empty() {
        return Ok(Some(keyspaces));
    }
    check_format(&store.join(VERSION))?;
    let mut missing = None;
    for keyspace in list(&keyspaces)?.into_iter().filter(|path| path.is_dir()) {
        if !is_number(&keyspace) {
            return Err(damaged(&keyspace, "no key space has such a name"));
        }
        let (current, tables) = (keyspace.join(CURRENT), keyspace.join(TABLES));
        if current.exists() {
            check_keyspace(&keyspace)?;
        } else if tables.exists() && !list(&tables)?.is_empty() {
            return Err(damaged(&current, "it is missing"));
        } else {
            missing = Some(current);
        }
    }
    Ok(missing)
}

/// Removes the rest of a store that holds nothing. fjall creates a new one only where there is no
/// file.
pub fn clear(store: &Path) -> io::Result<()> {
    remove_tables(store)?;
    let mut files = journal::list(store)?.into_iter().chain([store.join(VERSION)]);
    files.try_for_each(|file| remove_if_there(&file))
}

/// Removes all tables, after one rename: a crash never leaves a store with some of them.
pub fn remove_tables(store: &Path) -> io::Result<()> {
    let (keyspaces, aside) = (store.join(KEYSPACES), aside(store));
    remove_all_if_there(&aside)?; // A start that was killed may have left it.
    if keyspaces.exists() {
        fs::rename(keyspaces, &aside)?;
    }
    remove_all_if_there(&aside)
}

/// A temporary directory beside a store. If this process leaves it behind, the next one removes it.
pub fn aside(store: &Path) -> PathBuf {
    store.with_extension("check")
}

fn check_format(version: &Path) -> Result<(), StorageError> {
    let (named, what) = (read(version)?, "it does not name the format that this release reads");
    if named.starts_with(&FORMAT[..3]) && named.get(3) > FORMAT.last() {
        // Not damage: a later release may have written all of it.
        return Err(StorageError::Failed(format!("{}: {what}", version.display())));
    }
    if named == FORMAT { Ok(()) } else { Err(damaged(version, what)) }
}

/// Removes the tables that are on no list, as fjall does when it opens the store. A merge that fails leaves them.
/// Only for a store that has passed [`check`].
pub fn remove_unlisted(store: &Path) -> Result<(), StorageError> {
    for keyspace in list(&store.join(KEYSPACES))?.into_iter().filter(|path| path.is_dir()) {
        sync_directory(&keyspace)?; // An earlier list may name them, and must not come back.
        let (tables, listed) = (keyspace.join(TABLES), listed(&current_list(&keyspace)?)?);
        let kept: BTreeSet<_> = listed.iter().map(|(it, _)| tables.join(it.to_string())).collect();
        list(&tables)?
            .iter()
            .filter(|table| !kept.contains(*table))
            .try_for_each(fs::remove_file)?;
    }
    Ok(())
}

/// The file with the list that counts.
fn current_list(keyspace: &Path) -> Result<PathBuf, StorageError> {
    let current = &keyspace.join(CURRENT);
    let named = read(current)?;
    let parts = named.split_first_chunk::<8>();
    let parts = parts.and_then(|(number, rest)| Some((number, rest.split_first_chunk::<16>()?)));
    let Some((number, (sum, [XXH3]))) = parts else {
        return Err(damaged(current, "it does not name a list of tables"));
    };
    let list_file = keyspace.join(format!("v{}", u64::from_le_bytes(*number)));
    if !list_file.exists() {
        let what = format!("it is missing, and {} names it", current.display());
        return Err(damaged(&list_file, &what));
    }
    if xxh3_128(&read(&list_file)?) != u128::from_le_bytes(*sum) {
        let what = format!("it does not match its checksum in {}", current.display());
        return Err(damaged(&list_file, &what));
    }
    Ok(list_file)
}

fn check_keyspace(keyspace: &Path) -> Result<(), StorageError> {
    let (list_file, tables) = (current_list(keyspace)?, keyspace.join(TABLES));
    for (number, sum) in listed(&list_file)? {
        let table = tables.join(number.to_string());
        if checksum(&table).map_err(|error| failed(&table, &error))? != sum {
            let what = format!("it does not match its checksum in {}", list_file.display());
            return Err(damaged(&table, &what));
        }
    }
    match list(&tables)?.into_iter().find(|table| !is_number(table)) {
        Some(stranger) => Err(damaged(&stranger, "no table has such a name")),
        None => Ok(()),
    }
}

/// Reads a list: the numbers of the tables, with their checksums.
fn listed(list: &Path) -> Result<Vec<(u64, u128)>, StorageError> {
    let malformed = || damaged(list, "it holds no list of tables that this release reads");
    let archive = sfa::Reader::new(list).map_err(|_| malformed())?;
    let section = archive.toc().section(TABLES.as_bytes()).ok_or_else(malformed)?;
    let mut bytes = Vec::new();
    section.buf_reader(list)?.read_to_end(&mut bytes)?;
    read_list(&mut &bytes[..]).ok_or_else(malformed)
}

/// Levels of runs of tables.
pub(super) fn read_list(rest: &mut &[u8]) -> Option<Vec<(u64, u128)>> {
    let mut tables = Vec::new();
    for _level in 0..take::<1>(rest)?[0] {
        for _run in 0..take::<1>(rest)?[0] {
            for _table in 0..u32::from_le_bytes(take(rest)?) {
                let number = u64::from_le_bytes(take(rest)?);
                let [XXH3] = take(rest)? else { return None };
                tables.push((number, u128::from_le_bytes(take(rest)?)));
                let _sequence_number: [u8; 8] = take(rest)?;
            }
        }
    }
    Some(tables)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, left) = rest.split_first_chunk()?;
    *rest = left;
    Some(*taken)
}

fn checksum(path: &Path) -> io::Result<u128> {
    let (mut file, mut sum, mut block) = (File::open(path)?, Xxh3::new(), vec![0; 1 << 20]);
    loop {
        match file.read(&mut block)? {
            0 => return Ok(sum.digest128()),
            read => sum.update(&block[..read]),
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, StorageError> {
    fs::read(path).map_err(|error| failed(path, &error))
}

fn list(directory: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let entries = fs::read_dir(directory).map_err(|error| failed(directory, &error))?;
    Ok(entries.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?)
}

fn is_number(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().parse::<u64>().is_ok())
}

fn failed(path: &Path, error: &io::Error) -> StorageError {
    match error.kind() {
        io::ErrorKind::NotFound => damaged(path, "it is missing"),
        _ => StorageError::Failed(format!("{}: {error}", path.display())),
    }
}

fn damaged(file: &Path, what: &str) -> StorageError {
    StorageError::damage(format!("{}: {what}", file.display()))
}
