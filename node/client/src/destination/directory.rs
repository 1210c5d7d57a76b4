//! Objects as files that only their owner can read. Several members may share the root.

use std::error::Error;
use std::fmt;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use quorate_common::fs::{make_directory, remove_if_there, replace_file, sync_directory};
use quorate_core::archive::{Listed, MAX_OBJECT_BYTES, is_archive_directory};

use super::{MAX_OBJECTS, if_found};

/// The prefix of the files in the root that are still being written.
const DRAFT: &str = ".quorate-upload-";
/// An older draft was left by a crash.
const MAX_DRAFT_AGE: Duration = Duration::from_secs(3600);

/// Adds the directory to an error, and keeps its code for `is_transient`.
#[derive(Debug)]
struct ListError {
    directory: PathBuf,
    source: io::Error,
}

impl fmt::Display for ListError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot list {}: {}", self.directory.display(), self.source)
    }
}

impl Error for ListError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.source)
    }
}

pub(crate) fn put(root: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    make_directory(path.parent().unwrap_or(root))?;
    let draft = root.join(format!("{DRAFT}{:016x}", RandomState::new().hash_one(path)));
    replace_file(path, &draft, content)
}

/// Truncates an oversized file, which then fails its verification.
pub(crate) fn get(path: &Path) -> io::Result<Bytes> {
    let mut content = Vec::new();
    File::open(path)?.take(MAX_OBJECT_BYTES + 1).read_to_end(&mut content)?;
    Ok(content.into())
}

/// Follows symbolic links, and tolerates files and directories that are deleted meanwhile. A
/// directory that cannot hold objects is listed like a file, because it may be unreadable or a cycle.
pub(crate) fn list(root: &Path, directory: &Path) -> io::Result<Vec<Listed>> {
    let (mut objects, mut pending) = (Vec::new(), vec![directory.to_owned()]);
    while let Some(directory) = pending.pop().filter(|_| objects.len() <= MAX_OBJECTS) {
        let entries = if_found(fs::read_dir(&directory))
            .map_err(|source| io::Error::other(ListError { directory, source }))?;
        for entry in entries.into_iter().flatten() {
            let path = entry?.path();
            let name = path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned();
            let metadata = path.metadata().or_else(|_| path.symlink_metadata());
            let Some(metadata) = if_found(metadata)? else { continue };
            if metadata.is_dir() && is_archive_directory(&name) {
                pending.push(path);
            } else if name != "lost+found" && !name.starts_with(DRAFT) {
                let modified = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
                let modified = u64::try_from(modified.as_millis()).unwrap_or(u64::MAX);
                objects.push(Listed { name, size: metadata.len(), modified });
            }
        }
    }
    Ok(objects)
}

/// Returns the names in a directory, which need not exist.
pub(crate) fn names(directory: &Path) -> io::Result<Vec<String>> {
    let entries = if_found(fs::read_dir(directory))?.into_iter().flatten().take(MAX_OBJECTS);
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Also removes the directories that become empty, and with them any old drafts.
pub(crate) fn delete(root: &Path, path: &Path) -> io::Result<()> {
    remove_if_there(path)?;
    let parents = path.ancestors().skip(1);
    let removed = parents.take_while(|parent| *parent != root && fs::remove_dir(parent).is_ok());
    let Some(parent) = removed.last().and_then(Path::parent) else { return Ok(()) };
    sync_directory(parent)?;
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(DRAFT)
            && entry.metadata()?.modified()?.elapsed().is_ok_and(|age| age > MAX_DRAFT_AGE)
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
