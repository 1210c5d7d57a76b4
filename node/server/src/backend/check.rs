//! Verifies the checksums of fjall's tables and manifests before fjall opens them.
//!
//! ```text
//!   store/version                  the format version
//!         keyspaces/1/current      the number and checksum of the current manifest
//!                     v7           a manifest: the tables and their checksums
//!                     tables/12    sorted rows
//! ```
//!
//! fjall trusts a corrupt manifest, and deletes every table that it omits. Its errors also do not
//! say which table is unreadable. These errors name the file, so that it can be restored.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::thread;

use quorate_common::fs::{remove_all_if_there, remove_if_there, sync_directory};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::error::StorageError;
use super::reader::TableReader;
use super::{KEYSPACE, journal, stray};

const VERSION: &str = "version";
pub(crate) const KEYSPACES: &str = "keyspaces";
/// The name of `keyspaces` while it is being removed.
const TRASH: &str = "keyspaces.removing";
const CURRENT: &str = "current";
pub(crate) const TABLES: &str = "tables";
/// The keyspace in which fjall records the names and IDs of the others.
pub(crate) const CATALOG: u64 = 0;

/// The content of the file `version`.
const FORMAT: [u8; 4] = *b"FJL\x03";
/// The only supported checksum type.
const XXH3: u8 = 0;
/// The number of tables that are verified at once.
const THREADS: usize = 4;

/// A table as the manifest lists it.
pub(crate) struct ListedTable {
    number: u64,
    pub checksum: u128,
    /// Added to the sequence number of every row.
    pub sequence_offset: u64,
}

impl ListedTable {
    /// Returns the table's path within the directory `keyspace`.
    pub(crate) fn path(&self, keyspace: &Path) -> PathBuf {
        keyspace.join(TABLES).join(self.number.to_string())
    }
}

/// Tables with disjoint key ranges, in key order.
pub(crate) type Run = Vec<ListedTable>;

/// The result of [`check`].
pub(crate) enum Checked {
    /// This file or directory is missing: a crash interrupted the creation of the backend, or its
    /// data is lost.
    Missing(PathBuf),
    /// fjall has not created our keyspace yet.
    Empty,
    /// Our keyspace, with all checksums verified.
    Keyspace { id: u64, directory: PathBuf, runs: Vec<Run> },
}

/// Verifies the checksums of the manifests and tables in use, and ignores all other files.
pub(crate) fn check(store: &Path) -> Result<Checked, StorageError> {
    let keyspaces = store.join(KEYSPACES);
    if !exists(&keyspaces)? || list(&keyspaces)?.is_empty() {
        return Ok(Checked::Missing(keyspaces));
    }
    check_format(&store.join(VERSION))?;
    let catalog = check_keyspace(&keyspaces, CATALOG)?;
    let Checked::Keyspace { directory, runs, .. } = &catalog else { return Ok(catalog) };
    find_keyspace_id(directory, runs)?
        .map_or(Ok(Checked::Empty), |id| check_keyspace(&keyspaces, id))
}

/// Returns the ID of our keyspace, if the catalog is intact and contains it.
pub(super) fn keyspace_id(keyspaces: &Path) -> Option<u64> {
    match check_keyspace(keyspaces, CATALOG).ok()? {
        Checked::Keyspace { directory, runs, .. } => find_keyspace_id(&directory, &runs).ok()?,
        Checked::Missing(_) | Checked::Empty => None,
    }
}

/// The catalog maps `n` and a big-endian ID to the name of a keyspace.
fn find_keyspace_id(catalog: &Path, runs: &[Run]) -> Result<Option<u64>, StorageError> {
    for row in TableReader::open(catalog, runs)?.range(b"n", b"o") {
        let (key, name) = row?;
        if let Some(id) = key.last_chunk().filter(|_| *name == *KEYSPACE.as_bytes()) {
            return Ok(Some(u64::from_be_bytes(*id)));
        }
    }
    Ok(None)
}

/// Whether a directory contains any part of a backend, rather than nothing or only stray files.
pub(crate) fn has_backend(store: &Path) -> io::Result<bool> {
    let has = |name| store.join(name).try_exists();
    Ok(has(VERSION)? || has(KEYSPACES)? || store.exists() && !journal::list(store)?.is_empty())
}

/// Removes the remaining files of an empty backend, which would keep fjall from creating a new one.
pub(crate) fn clear(store: &Path) -> io::Result<()> {
    stray::move_aside(store, None)?;
    remove_tables(store)?;
    let mut files = journal::list(store)?.into_iter().chain([store.join(VERSION)]);
    files.try_for_each(|file| remove_if_there(&file))
}

/// Removes all tables. Their directory is renamed first, so a crash never leaves only some.
pub(crate) fn remove_tables(store: &Path) -> io::Result<()> {
    let (keyspaces, trash) = (store.join(KEYSPACES), store.join(TRASH));
    remove_leftovers(store);
    if keyspaces.exists() {
        fs::rename(keyspaces, &trash)?;
    }
    remove_all_if_there(&trash)
}

/// Removes the temporary directories of a killed process. Earlier releases used `store.check`, which
/// belongs to root if `utl` created it.
pub(crate) fn remove_leftovers(store: &Path) {
    for directory in [store.join(TRASH), store.with_extension("check")] {
        if let Err(error) = remove_all_if_there(&directory) {
            tracing::warn!("cannot remove the unused {}: {error}", directory.display());
        }
    }
}

fn check_format(version: &Path) -> Result<(), StorageError> {
    let (contents, reason) = (read(version)?, "unrecognized format version");
    if contents.starts_with(&FORMAT[..3]) && contents.get(3) > FORMAT.last() {
        // Not corruption: a newer release may have written this backend.
        let remedy = "run the release that wrote it";
        return Err(StorageError::Failed(format!("{}: {reason}; {remedy}", version.display())));
    }
    if contents == FORMAT { Ok(()) } else { Err(corrupt(version, reason)) }
}

/// Removes the tables that are not in the manifest, as fjall does on open. A failed merge leaves
/// them behind.
pub(crate) fn remove_unlisted(store: &Path) -> Result<(), StorageError> {
    let Checked::Keyspace { directory, runs, .. } = check(store)? else { return Ok(()) };
    sync_directory(&directory)?; // An older manifest may list them, and must not reappear.
    let listed: BTreeSet<_> = runs.iter().flatten().map(|table| table.path(&directory)).collect();
    let mut unlisted = table_files(&directory)?.into_iter().filter(|file| !listed.contains(file));
    Ok(unlisted.try_for_each(fs::remove_file)?)
}

/// Returns the path of the current manifest, after verifying its checksum.
pub(super) fn current_manifest(keyspace: &Path) -> Result<PathBuf, StorageError> {
    let current = &keyspace.join(CURRENT);
    let contents = read(current)?;
    let parts = contents.split_first_chunk::<8>();
    let parts = parts.and_then(|(number, rest)| Some((number, rest.split_first_chunk::<16>()?)));
    let Some((number, (sum, [XXH3]))) = parts else {
        return Err(corrupt(current, "invalid reference to the table manifest"));
    };
    let manifest = keyspace.join(format!("v{}", u64::from_le_bytes(*number)));
    if !exists(&manifest)? {
        let reason = format!("the file is missing, but {} refers to it", current.display());
        return Err(corrupt(&manifest, &reason));
    }
    if xxh3_128(&read(&manifest)?) != u128::from_le_bytes(*sum) {
        let reason = format!("the file does not match its checksum in {}", current.display());
        return Err(corrupt(&manifest, &reason));
    }
    Ok(manifest)
}

fn check_keyspace(keyspaces: &Path, id: u64) -> Result<Checked, StorageError> {
    let directory = keyspaces.join(id.to_string());
    let current = directory.join(CURRENT);
    if !exists(&current)? && table_files(&directory)?.is_empty() {
        return Ok(Checked::Missing(current));
    }
    let manifest = current_manifest(&directory)?;
    let runs = read_manifest(&manifest)?;
    let verify = |table: &&ListedTable| {
        let file = table.path(&directory);
        if checksum(&file).map_err(|error| io_error(&file, &error))? == table.checksum {
            return Ok(());
        }
        let reason = format!("the file does not match its checksum in {}", manifest.display());
        Err(corrupt(&file, &reason))
    };
    let tables: Vec<_> = runs.iter().flatten().collect();
    thread::scope(|scope| {
        let shares = tables.chunks(tables.len().div_ceil(THREADS).max(1));
        let threads: Vec<_> =
            shares.map(|share| scope.spawn(|| share.iter().try_for_each(verify))).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("a checksum does not panic"))
    })?;
    Ok(Checked::Keyspace { id, directory, runs })
}

/// Returns all table files of a keyspace, including those missing from its manifest.
fn table_files(keyspace: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let tables = keyspace.join(TABLES);
    let mut files = if exists(&tables)? { list(&tables)? } else { Vec::new() };
    let number = |file: &Path| parse_number(file.file_name()?.to_str()?);
    files.retain(|file| number(file).is_some() && !file.is_dir());
    Ok(files)
}

pub(super) fn read_manifest(list: &Path) -> Result<Vec<Run>, StorageError> {
    let malformed = || corrupt(list, "invalid or unsupported table manifest");
    let archive = sfa::Reader::new(list).map_err(|_| malformed())?;
    let section = archive.toc().section(TABLES.as_bytes()).ok_or_else(malformed)?;
    let mut bytes = Vec::new();
    section.buf_reader(list)?.read_to_end(&mut bytes)?;
    parse_runs(&mut &bytes[..]).ok_or_else(malformed)
}

/// Decodes a manifest's table section: levels, each with runs of tables.
pub(super) fn parse_runs(rest: &mut &[u8]) -> Option<Vec<Run>> {
    let mut runs = Vec::new();
    for _level in 0..take::<1>(rest)?[0] {
        for _run in 0..take::<1>(rest)?[0] {
            let mut run = Run::new();
            for _table in 0..u32::from_le_bytes(take(rest)?) {
                let number = u64::from_le_bytes(take(rest)?);
                let [XXH3] = take(rest)? else { return None };
                let checksum = u128::from_le_bytes(take(rest)?);
                let sequence_offset = u64::from_le_bytes(take(rest)?);
                run.push(ListedTable { number, checksum, sequence_offset });
            }
            runs.push(run);
        }
    }
    Some(runs)
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, left) = rest.split_first_chunk()?;
    *rest = left;
    Some(*taken)
}

fn checksum(path: &Path) -> io::Result<u128> {
    let (mut file, mut sum, mut block) = (File::open(path)?, Xxh3::new(), vec![0; 128 << 10]);
    loop {
        match file.read(&mut block)? {
            0 => return Ok(sum.digest128()),
            read => sum.update(&block[..read]),
        }
    }
}

fn read(path: &Path) -> Result<Vec<u8>, StorageError> {
    fs::read(path).map_err(|error| io_error(path, &error))
}

fn list(directory: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let entries = fs::read_dir(directory).map_err(|error| io_error(directory, &error))?;
    Ok(entries.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?)
}

/// Unlike `Path::exists`, does not mistake an inaccessible file for a lost one.
fn exists(path: &Path) -> Result<bool, StorageError> {
    path.try_exists().map_err(|error| io_error(path, &error))
}

/// Parses a number as fjall writes it in file names: without a sign or leading zeros.
pub(crate) fn parse_number(digits: &str) -> Option<u64> {
    digits.parse().ok().filter(|number: &u64| number.to_string() == digits)
}

fn io_error(path: &Path, error: &io::Error) -> StorageError {
    match error.kind() {
        io::ErrorKind::NotFound => corrupt(path, "the file is missing"),
        io::ErrorKind::PermissionDenied => StorageError::Failed(format!(
            "{}: {error}; the whole data directory must belong to the member's user (chown -R)",
            path.display()
        )),
        _ => StorageError::Failed(format!("{}: {error}", path.display())),
    }
}

fn corrupt(file: &Path, reason: &str) -> StorageError {
    StorageError::corrupt(format!("{}: {reason}", file.display()))
}
