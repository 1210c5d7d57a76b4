//! Damage to a stopped member's directory, and how it is made good again.
//!
//! ```text
//! flip   one bit of one byte, somewhere in the written part of one of its files
//! wipe   the directory is gone: it is moved aside
//! old    the directory is what it was at an earlier stop
//! ```
//!
//! Not here: what the member may do about it (`expected.rs`), full disks (`faults/disk.rs`).

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// What was done, and what is needed to undo it.
#[derive(Debug)]
pub enum Damage {
    /// One bit is not what it was.
    Flipped {
        /// Of this file,
        file: PathBuf,
        /// in this byte,
        at: u64,
        /// from the lowest on.
        bit: u8,
    },
    /// The directory is another one, or none.
    Replaced {
        /// Where it was,
        data: PathBuf,
        /// and where it is.
        aside: PathBuf,
    },
}

impl Damage {
    /// Flips one bit below `data`. `draw` decides which.
    ///
    /// # Errors
    /// There is nothing written below it, or it cannot be read.
    pub fn flip(data: &Path, draw: u64) -> io::Result<Self> {
        let mut files = Vec::new();
        collect(data, &mut files)?;
        files.sort();
        let index = |count: u64| usize::try_from(draw % count.max(1)).unwrap_or(0);
        let Some(file) = files.get(index(files.len() as u64)) else {
            return Err(io::Error::other(format!("no non-empty file in {}", data.display())));
        };
        let written = written(file)?;
        let flipped = Self::Flipped {
            file: file.clone(),
            at: (draw >> 16) % written,
            bit: u8::try_from(draw >> 8 & 7).expect("three bits"),
        };
        flipped.turn()?;
        Ok(flipped)
    }

    /// Takes the directory away, and puts another one in its place, if there is one.
    ///
    /// # Errors
    /// It cannot be moved.
    pub fn replace(data: &Path, by: Option<&Path>) -> io::Result<Self> {
        let aside = data.with_extension("aside");
        fs::rename(data, &aside)?;
        if let Some(other) = by {
            fs::rename(other, data)?;
        }
        Ok(Self::Replaced { data: data.to_owned(), aside })
    }

    /// The damaged file, below the member's directory.
    pub fn file(&self, data: &Path) -> Option<String> {
        match self {
            Self::Flipped { file, .. } => {
                Some(file.strip_prefix(data).unwrap_or(file).display().to_string())
            }
            Self::Replaced { .. } => None,
        }
    }

    /// Makes it good again: everything is as it was at the stop, but for what a start changed.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn undo(self) -> io::Result<()> {
        match &self {
            Self::Flipped { .. } => self.turn(),
            Self::Replaced { data, aside } => {
                remove(data)?;
                fs::rename(aside, data)
            }
        }
    }

    fn turn(&self) -> io::Result<()> {
        let Self::Flipped { file, at, bit } = self else { return Ok(()) };
        let mut file = OpenOptions::new().read(true).write(true).open(file)?;
        let mut byte = [0];
        file.seek(SeekFrom::Start(*at))?;
        file.read_exact(&mut byte)?;
        file.seek(SeekFrom::Start(*at))?;
        file.write_all(&[byte[0] ^ 1 << bit])
    }
}

/// All files below a directory that hold something.
fn collect(directory: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            collect(&path, files)?;
        } else if written(&path)? > 0 {
            files.push(path);
        }
    }
    Ok(())
}

/// Where the zeros begin that a file made ahead ends with.
fn written(file: &Path) -> io::Result<u64> {
    let bytes = fs::read(file)?;
    Ok(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1))
}

/// Removes a directory with all that is in it, if there is one.
///
/// # Errors
/// It is there and cannot be removed.
pub fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Copies a stopped member's directory.
///
/// # Errors
/// It cannot be read, or there is no room.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    // Some servers refuse a directory that others may read.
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
