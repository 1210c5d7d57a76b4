//! Backend errors, which distinguish corruption from system failures.
//!
//! An operator may discard data that is reported as corrupt. A full disk, a denied permission or a
//! failing device is no reason to do so.

use std::path::Path;
use std::{fmt, fs, io};

use quorate_common::shell;
use quorate_core::store::Damage;

use crate::error::ErrorKind;
use crate::supervisor::fail;

/// An error reading or writing the backend.
#[derive(Debug)]
pub enum StorageError {
    /// Data is corrupt or missing.
    Corrupt(String),
    /// A system call failed, or the storage engine stopped as a result.
    Failed(String),
}

impl StorageError {
    /// Creates a corruption error.
    pub fn corrupt(reason: impl fmt::Display) -> Self {
        Self::Corrupt(reason.to_string())
    }
}

impl From<io::Error> for StorageError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            // This is how fjall reports a truncated or missing file.
            io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData | io::ErrorKind::NotFound => {
                Self::Corrupt(error.to_string())
            }
            _ => Self::Failed(error.to_string()),
        }
    }
}

impl From<fjall::Error> for StorageError {
    fn from(error: fjall::Error) -> Self {
        match error {
            fjall::Error::Io(error) | fjall::Error::Storage(fjall::LsmError::Io(error)) => {
                error.into()
            }
            fjall::Error::Poisoned => Self::Failed("the storage engine stopped".to_owned()),
            fjall::Error::Locked => Self::Failed("in use by another process".to_owned()),
            other => Self::Corrupt(other.to_string()),
        }
    }
}

impl From<Damage> for StorageError {
    fn from(damage: Damage) -> Self {
        Self::corrupt(damage)
    }
}

impl fmt::Display for StorageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Corrupt(reason) | Self::Failed(reason) => f.write_str(reason),
        }
    }
}

impl std::error::Error for StorageError {}

/// Returns the remedy for corruption in `path`, which is under a data directory's `member/`.
pub(crate) fn salvage_advice(path: &Path) -> String {
    let root = path.ancestors().find(|path| path.ends_with("member")).and_then(Path::parent);
    format!(
        "if no other member has the data, save what is readable from the stopped member with \
         `quorate utl snapshot save --salvage --data-dir {} FILE`, adding its --wal-dir if it has one",
        shell::quote(root.unwrap_or(Path::new("DIR")))
    )
}

/// The disk is considered full if a write of this size fails.
const PROBE_BYTES: usize = 1 << 20;

/// Stops the member after a failed backend write.
pub(crate) fn fail_write(path: &Path, error: &StorageError) -> ! {
    let advice = match error {
        StorageError::Corrupt(_) => format!("; {}", salvage_advice(path)),
        StorageError::Failed(_) => String::new(),
    };
    // fjall does not report why its worker exited, so probe for a full disk.
    let error = error.to_string();
    let reason = probe(path).err().map(|error| error.to_string());
    let reason = reason.filter(|reason| !error.contains(reason.as_str()));
    let full = reason.map(|reason| format!(" ({reason})")).unwrap_or_default();
    fail(
        ErrorKind::Storage,
        format_args!(
            "cannot write to the backend in {}: {error}{full}; exiting to avoid corruption; \
             acknowledged writes are in the WAL, so restart the member once the disk is fixed\
             {advice}",
            path.display()
        ),
    )
}

/// Writes a file and removes it, to see whether the disk is full.
fn probe(path: &Path) -> io::Result<()> {
    let probe = path.with_extension("probe");
    let written = fs::write(&probe, vec![1; PROBE_BYTES]);
    let removed = fs::remove_file(&probe);
    written.and(removed)
}
