//! Reports to the core whether the member's directories still exist, and acts on its decision.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_core::member::DirectoryState;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use crate::datadir::paths::{CHECK_INTERVAL, OpenDirectory};
use crate::error::ErrorKind;
use crate::member::Member;
use crate::supervisor::fail;

/// Runs until a directory is lost, or the runtime shuts down.
pub(crate) async fn check_directories(member: Arc<Member>, directories: Vec<OpenDirectory>) {
    let directories: Vec<_> = directories.into_iter().map(Arc::new).collect();
    loop {
        sleep(CHECK_INTERVAL).await;
        for directory in &directories {
            let checked = Arc::clone(directory);
            let Ok(check) = spawn_blocking(move || checked.check()).await else { return };
            let path = directory.path.display();
            match member.report_directory(check) {
                DirectoryState::Present => {}
                DirectoryState::LastCopy => {
                    member.is_last_copy.store(true, Ordering::Relaxed);
                    return tracing::error!(
                        "{path} was deleted or moved, so this member now rejects writes. It is the \
                         sole voter, and may have the last copy of the data: do not stop it before \
                         you have run `quorate ctl snapshot save FILE`. Then stop it, and restore FILE. \
                         A directory that was only renamed, within one file system, can be moved back instead"
                    );
                }
                DirectoryState::Lost => fail(
                    ErrorKind::Storage,
                    format_args!(
                        "{path} was deleted or moved, so this member would lose its votes and \
                         acknowledged writes: if it was moved, move it back and start the member \
                         again. {}",
                        member.directory.advice.replace()
                    ),
                ),
            }
        }
    }
}
