//! The file that shows the next process that this one has crashed.
//!
//! It only informs the diagnosis, so no error here stops the member.

use std::fs;
use std::path::Path;

use quorate_common::clock;
use quorate_common::fs::{remove_if_there, replace_file};
use quorate_core::diagnosis::Crashes;

const FILE: &str = "member/running";

pub(crate) fn read(data_dir: &Path) -> Crashes {
    let file = fs::read(data_dir.join(FILE)).ok();
    Crashes::at_startup(file.as_deref(), clock::now().unsigned_abs())
}

/// Call it once the cluster has admitted this process, because a rejected startup changes no file.
pub(crate) fn create(data_dir: &Path, crashes: &Crashes) {
    let path = data_dir.join(FILE);
    if let Err(error) =
        replace_file(&path, &path.with_extension("new"), crashes.to_file().as_bytes())
    {
        tracing::warn!("cannot write {}, so a crash may go unreported: {error}", path.display());
    }
}

/// Call it after a graceful shutdown.
pub(crate) fn remove(data_dir: &Path) {
    let path = data_dir.join(FILE);
    if let Err(error) = remove_if_there(&path) {
        tracing::warn!(
            "cannot remove {}, so the next start reports a crash: {error}",
            path.display()
        );
    }
}
