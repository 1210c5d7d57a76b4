//! Moves stray files out of fjall's way before it opens the backend.
//!
//! NFS, backup tools and operators leave files in a data directory. Depending on name and location,
//! fjall panics on such a file, reports corruption or deletes it. Those files move to
//! `store/stray-N/`; all others stay. Each move is one rename, so a crash at any point is harmless.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::check::{CATALOG, KEYSPACES, TABLES, parse_number};
use super::journal;

/// Moves the stray files below `store`. `keyspace` is the ID of the keyspace with our rows; if it is
/// unknown, every numbered keyspace is assumed to be fjall's.
pub(crate) fn move_aside(store: &Path, keyspace: Option<u64>) -> io::Result<()> {
    for stray in find(store, keyspace)? {
        let shown = stray.display();
        let target = move_one(store, &stray).map_err(|error| {
            io::Error::other(format!(
                "cannot move the stray file {shown}: {error}; it is not part of the data, move it \
                 out of the data directory"
            ))
        })?;
        tracing::warn!("moved the stray file {shown} to {}", target.display());
    }
    Ok(())
}

fn find(store: &Path, keyspace: Option<u64>) -> io::Result<Vec<PathBuf>> {
    let journals = journal::list(store)?;
    let mut strays = list(store)?;
    strays.retain(|path| {
        let is_utf8 = path.file_name().is_some_and(|name| name.to_str().is_some());
        let resembles_journal = path.extension().is_some_and(|end| end.eq_ignore_ascii_case("jnl"));
        !is_utf8 || resembles_journal && !journals.contains(path)
    });
    let is_in_use = |id| id == CATALOG || keyspace.is_none_or(|keyspace| id == keyspace);
    for directory in list(&store.join(KEYSPACES))? {
        if directory.is_dir() && parse_number(&name(&directory)).is_some_and(is_in_use) {
            strays.extend(list(&directory)?.into_iter().filter(|path| takes_reserved_name(path)));
            let tables = list(&directory.join(TABLES))?;
            strays.extend(tables.into_iter().filter(|path| !is_numbered_file(path, &name(path))));
        } else {
            strays.push(directory);
        }
    }
    Ok(strays)
}

/// In a keyspace, lsm-tree treats every name that starts with `v` as a manifest, and scans `blobs`.
fn takes_reserved_name(path: &Path) -> bool {
    let name = name(path);
    name == "blobs" || name.strip_prefix('v').is_some_and(|rest| !is_numbered_file(path, rest))
}

fn is_numbered_file(path: &Path, digits: &str) -> bool {
    parse_number(digits).is_some() && !path.is_dir()
}

/// Moves a file to the first `stray-N` directory in which its name is free.
fn move_one(store: &Path, stray: &Path) -> io::Result<PathBuf> {
    let mut number = 0_u64;
    loop {
        number += 1;
        let directory = store.join(format!("stray-{number}"));
        match fs::create_dir(&directory) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let target = directory.join(stray.file_name().unwrap_or_default());
        if directory.is_dir() && target.symlink_metadata().is_err() {
            return fs::rename(stray, &target).map(|()| target);
        }
    }
}

fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    if !directory.is_dir() {
        return Ok(Vec::new());
    }
    fs::read_dir(directory)?.map(|entry| Ok(entry?.path())).collect()
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
