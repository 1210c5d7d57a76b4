//! Reads files on a failing disk.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::store::salvage::{Correction, Files};
use quorate_core::store::{Damage, ReadAt};
use quorate_core::wal::SECTOR;
use rustix::io::Errno;

use crate::error::ErrorKind;
use crate::supervisor::fail;

/// The minimum size of a read.
const WINDOW: usize = 256 << 10;
/// Replaces unreadable bytes. Zeros would look like the unwritten end of a WAL or journal.
const FILLER: u8 = 0xff;

/// A file whose unreadable sectors read as corrupt ones. A lost file is empty.
pub(crate) struct FaultyFile {
    file: Option<File>,
    size: u64,
    correction: Option<Correction>,
    /// The offset and result of the last read.
    window: RefCell<(u64, Bytes)>,
}

/// The files that rows were found in.
#[derive(Debug, Default)]
pub(crate) struct ScannedFiles {
    paths: Vec<PathBuf>,
    correction: Option<Correction>,
    /// One descriptor is enough, because consecutive revisions are mostly in the same file.
    current: Mutex<Option<(u32, File)>>,
}

/// Returns `None` if `path` is lost, and an error if the operator can make it readable.
pub(crate) fn unless_lost<T>(path: &Path, result: io::Result<T>) -> io::Result<Option<T>> {
    let fixable = [Errno::ACCESS, Errno::PERM, Errno::MFILE, Errno::NFILE, Errno::NOMEM];
    match result {
        Err(error) if Errno::from_io_error(&error).is_some_and(|it| fixable.contains(&it)) => {
            Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display())))
        }
        result => Ok(result.ok()),
    }
}

impl FaultyFile {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let opened = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let (size, file) = unless_lost(path, opened)?.unzip();
        Ok(Self { file, size: size.unwrap_or(0), correction: None, window: RefCell::default() })
    }

    /// Returns `None` if the range exceeds the file.
    pub(crate) fn read(&self, offset: u64, len: usize) -> Option<Bytes> {
        let left = self.size.checked_sub(offset).filter(|left| *left >= len as u64)?;
        let (start, window) = &mut *self.window.borrow_mut();
        if offset < *start || offset + len as u64 > *start + window.len() as u64 {
            let skipped = offset % SECTOR as u64;
            let mut bytes = vec![0; (skipped + left.min(len.max(WINDOW) as u64)) as usize];
            fill(self.file.as_ref()?, offset - skipped, &mut bytes);
            correct(self.correction, offset - skipped, &mut bytes);
            (*start, *window) = (offset - skipped, bytes.into());
        }
        let from = (offset - *start) as usize;
        Some(window.slice(from..from + len))
    }

    /// Returns the offset of the next nonzero byte that `matches`.
    pub(crate) fn find(&self, mut from: u64, matches: impl Fn(u8) -> bool) -> Option<u64> {
        static ZEROS: [u8; 16 << 10] = [0; 16 << 10];
        while from < self.size {
            let bytes = self.read(from, (self.size - from).min(ZEROS.len() as u64) as usize)?;
            if *bytes != ZEROS[..bytes.len()]
                && let Some(at) = bytes.iter().position(|byte| *byte != 0 && matches(*byte))
            {
                return Some(from + at as u64);
            }
            from += bytes.len() as u64;
        }
        None
    }
}

pub(super) fn fill(file: &impl FileExt, offset: u64, bytes: &mut [u8]) {
    if file.read_exact_at(bytes, offset).is_err() {
        for (sector, offset) in bytes.chunks_mut(SECTOR).zip((offset..).step_by(SECTOR)) {
            if file.read_exact_at(sector, offset).is_err() {
                sector.fill(FILLER);
            }
        }
    }
}

fn correct(correction: Option<Correction>, start: u64, bytes: &mut [u8]) {
    if let Some(Correction { offset, mask, .. }) = correction
        && (start..start + bytes.len() as u64).contains(&offset)
    {
        bytes[(offset - start) as usize] ^= mask;
    }
}

impl ReadAt for FaultyFile {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_at(&self, offset: u64, length: usize) -> Result<Bytes, String> {
        self.read(offset, length).ok_or_else(|| "the file is truncated".to_owned())
    }
}

impl ScannedFiles {
    /// Prepares another scan, which numbers the files as before and sees them with `correction`.
    pub(crate) fn restart(&mut self, correction: Option<Correction>) {
        *self = Self { correction, ..Self::default() };
    }

    /// Opens a file for scanning, and assigns its number.
    pub(crate) fn open(&mut self, path: &Path) -> io::Result<(u32, FaultyFile)> {
        let number = u32::try_from(self.paths.len()).map_err(io::Error::other)?;
        self.paths.push(path.to_owned());
        let correction = self.correction.filter(|it| it.file == number);
        Ok((number, FaultyFile { correction, ..FaultyFile::open(path)? }))
    }
}

impl Files for ScannedFiles {
    fn read(&self, number: u32, offset: u64, len: usize) -> Result<Bytes, Damage> {
        let path = &self.paths[number as usize];
        let failed = |error| {
            Damage::table(format!(
                "{} became unreadable: {error}; retry, or copy the data directory to another disk",
                path.display()
            ))
        };
        let mut current = self.current.lock();
        let file = match current.take() {
            Some((open, file)) if open == number => file,
            Some(_) | None => File::open(path).map_err(failed)?,
        };
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, offset).map_err(failed)?;
        correct(self.correction.filter(|it| it.file == number), offset, &mut bytes);
        *current = Some((number, file));
        Ok(bytes.into())
    }

    fn abort(&self, error: Damage) -> ! {
        fail(ErrorKind::Storage, error)
    }
}
