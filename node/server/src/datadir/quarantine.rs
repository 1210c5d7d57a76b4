//! Keeps a corrupted backend while the member waits for its replacement. No peer may be able to
//! send one, and then `utl snapshot save --salvage` needs these files.

use std::path::{Path, PathBuf};
use std::{fs, io};

use quorate_common::fs::{make_directory, remove_all_if_there, sync_directory};

use crate::backend::space::measure;
use crate::datadir::LOST_AND_FOUND;

/// The directory in `member/`.
pub(crate) const QUARANTINE: &str = "store.corrupted";
/// Free space per byte of the backend: for the copy, a snapshot and the new tables.
const SPACE_FACTOR: u64 = 3;

/// Links or copies the backend's files before they are deleted. It must not prevent the repair, so
/// a failure or a lack of space is only logged.
pub(crate) fn keep(member: &Path) {
    let (store, kept) = (member.join("store"), member.join(QUARANTINE));
    // After a restart during the repair, the backend is empty.
    if kept.exists() {
        return;
    }
    let draft = kept.with_extension("draft");
    let result = remove_all_if_there(&draft).and_then(|()| mirror(&store, &draft, &kept));
    if let Err(error) = result.and_then(|()| sync_directory(member)) {
        let _ = remove_all_if_there(&draft);
        tracing::warn!("cannot keep the corrupted backend in {}: {error}", kept.display());
    }
}

/// Deletes the kept files, once the member serves again.
pub(crate) fn discard(member: &Path) {
    let kept = member.join(QUARANTINE);
    if let Err(error) = remove_all_if_there(&kept) {
        tracing::warn!("cannot delete {}: {error}", kept.display());
    }
}

fn mirror(store: &Path, draft: &Path, kept: &Path) -> io::Result<()> {
    let mut files = Vec::new();
    let bytes = list(store, Path::new(""), &mut files)?;
    if measure(store).usable() < SPACE_FACTOR * bytes {
        return Err(io::Error::other("its replacement needs the disk space"));
    }
    make_directory(draft)?;
    for file in files {
        let (from, to) = (store.join(&file), draft.join(&file));
        let directory = to.parent().unwrap_or(draft);
        make_directory(directory)?;
        if fs::hard_link(&from, &to).is_err() {
            fs::copy(&from, &to).and_then(|_| fs::File::open(&to)?.sync_all())?;
        }
        sync_directory(directory)?;
    }
    fs::rename(draft, kept)
}

/// Collects the files below `root/directory`, relative to `root`. Returns their total size.
fn list(root: &Path, directory: &Path, files: &mut Vec<PathBuf>) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(root.join(directory))? {
        let entry = entry?;
        let (path, metadata) = (directory.join(entry.file_name()), entry.metadata()?);
        if metadata.is_file() {
            bytes += metadata.len();
            files.push(path);
        } else if metadata.is_dir() && !path.ends_with(LOST_AND_FOUND) {
            bytes += list(root, &path, files)?;
        }
    }
    Ok(bytes)
}
