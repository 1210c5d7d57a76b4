//! Reversible corruption of a stopped member's data directory.
//!
//! - flip: inverts one bit in the written part of a file.
//! - wipe: moves the directory aside.
//! - old: replaces the directory with an earlier copy.

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// A corruption, with the information needed to undo it.
#[derive(Debug)]
pub(crate) enum Corruption {
    /// One bit was inverted.
    Flipped {
        file: PathBuf,
        /// The byte offset.
        at: u64,
        /// The bit's index, where 0 is the least significant.
        bit: u8,
    },
    /// The directory was replaced or removed.
    Replaced {
        /// The data directory's path.
        data: PathBuf,
        /// Where the original was moved to.
        aside: PathBuf,
    },
}

impl Corruption {
    /// Flips one bit in a file under `data`, chosen by the given random number.
    ///
    /// # Errors
    /// No file has any content, or I/O fails.
    pub(crate) fn flip(data: &Path, random: u64) -> io::Result<Self> {
        let mut files = Vec::new();
        collect(data, &mut files)?;
        files.sort();
        let index = |count: u64| usize::try_from(random % count.max(1)).unwrap_or(0);
        let Some(file) = files.get(index(files.len() as u64)) else {
            return Err(io::Error::other(format!("no non-empty file in {}", data.display())));
        };
        let length = written_len(file)?;
        let flipped = Self::Flipped {
            file: file.clone(),
            at: (random >> 16) % length,
            bit: u8::try_from(random >> 8 & 7).expect("three bits"),
        };
        flipped.toggle_bit()?;
        Ok(flipped)
    }

    /// Moves `data` aside, and optionally moves another directory into its place.
    ///
    /// # Errors
    /// It cannot be moved.
    pub(crate) fn replace(data: &Path, replacement: Option<&Path>) -> io::Result<Self> {
        let aside = data.with_extension("aside");
        fs::rename(data, &aside)?;
        if let Some(other) = replacement {
            fs::rename(other, data)?;
        }
        Ok(Self::Replaced { data: data.to_owned(), aside })
    }

    /// Returns the path of the corrupted file, relative to `data`.
    pub(crate) fn file(&self, data: &Path) -> Option<String> {
        match self {
            Self::Flipped { file, .. } => {
                Some(file.strip_prefix(data).unwrap_or(file).display().to_string())
            }
            Self::Replaced { .. } => None,
        }
    }

    /// Flips the bit back, or restores the original directory.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn undo(self) -> io::Result<()> {
        match &self {
            Self::Flipped { .. } => self.toggle_bit(),
            Self::Replaced { data, aside } => {
                remove(data)?;
                fs::rename(aside, data)
            }
        }
    }

    fn toggle_bit(&self) -> io::Result<()> {
        let Self::Flipped { file, at, bit } = self else { return Ok(()) };
        let mut file = OpenOptions::new().read(true).write(true).open(file)?;
        let mut byte = [0];
        file.seek(SeekFrom::Start(*at))?;
        file.read_exact(&mut byte)?;
        file.seek(SeekFrom::Start(*at))?;
        file.write_all(&[byte[0] ^ 1 << bit])
    }
}

/// Recursively collects the files that contain a nonzero byte.
fn collect(directory: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, files)?;
        } else if written_len(&path)? > 0 {
            files.push(path);
        }
    }
    Ok(())
}

/// Returns a file's length without the trailing zeros of preallocation.
fn written_len(file: &Path) -> io::Result<u64> {
    let bytes = fs::read(file)?;
    Ok(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1))
}

/// Removes a directory recursively, if it exists.
///
/// # Errors
/// It is there and cannot be removed.
pub(crate) fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Copies a stopped member's directory.
///
/// # Errors
/// It cannot be read, or the disk is full.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    // Some servers reject a directory that other users can read.
    fs::set_permissions(to, fs::metadata(from)?.permissions())?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (path, copied) = (entry.path(), to.join(entry.file_name()));
        if path.is_dir() {
            copy(&path, &copied)?;
        } else {
            fs::copy(&path, &copied)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
