//! Naming, retention and compression of rotated log files.
//!
//! ```text
//!   server.log  -->  server-2026-01-02T03-04-05.678.log  -->  server-2026-01-02T03-04-05.678.log.gz
//!                    named as in etcd                         compressed in the background
//! ```
//! A compressed file may be incomplete as long as the uncompressed one exists.

use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};
use std::{io, thread};

use chrono::{Local, Utc};
use flate2::Compression;
use flate2::write::GzEncoder;

use super::file::{MODE, inherited_permissions};

const GZIP_SUFFIX: &str = ".gz";

/// The retention policy for rotated log files.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackupPolicy {
    /// The maximum age. `None` means unlimited.
    pub age: Option<Duration>,
    /// The maximum number of files. `None` means unlimited.
    pub number: Option<usize>,
    /// Whether file names use local time instead of UTC.
    pub is_local: bool,
    /// Whether the files are compressed with gzip.
    pub is_compressed: bool,
}

/// The rotated files of one log output.
pub(crate) struct Backups {
    /// The active log file.
    path: PathBuf,
    policy: BackupPolicy,
    /// Held by the thread that compresses.
    compression_lock: Arc<Mutex<()>>,
}

impl Backups {
    /// Manages the backups of the log file at `path`.
    pub(crate) fn new(path: &Path, policy: BackupPolicy) -> Self {
        Self { path: path.to_owned(), policy, compression_lock: Arc::default() }
    }

    /// Returns the path for a file that is rotated now.
    pub(crate) fn next_path(&self) -> PathBuf {
        let now =
            if self.policy.is_local { Local::now().naive_local() } else { Utc::now().naive_utc() };
        let (prefix, suffix) = affixes(&self.path);
        let time = now.format("%Y-%m-%dT%H-%M-%S%.3f");
        self.path.with_file_name(format!("{prefix}{time}{suffix}"))
    }

    /// Deletes expired files, and starts compressing the rest if configured. A failure leaves the
    /// file unchanged.
    pub(crate) fn clean_up(&self) {
        let mut files = self.list();
        let is_old = |path: &Path| {
            let written = fs::metadata(path).and_then(|data| data.modified()).ok();
            let since = written.and_then(|time| SystemTime::now().duration_since(time).ok());
            self.policy.age.is_some_and(|age| since.is_some_and(|since| since > age))
        };
        let mut nth = 0;
        files.retain(|path| {
            nth += 1;
            let keep = self.policy.number.is_none_or(|max| nth <= max) && !is_old(path);
            if !keep {
                let _ = fs::remove_file(path);
            }
            keep
        });
        files.retain(|path| !is_compressed(path));
        if self.policy.is_compressed && !files.is_empty() {
            let lock = Arc::clone(&self.compression_lock);
            let compress = move || {
                let _guard = lock.lock().unwrap_or_else(PoisonError::into_inner);
                files.iter().for_each(|path| drop(compress(path)));
            };
            // On failure, the next rotation retries.
            let _ = thread::Builder::new().name("log-files".to_owned()).spawn(compress);
        }
    }

    /// Lists the rotated files, newest first. A file that is being compressed appears once.
    fn list(&self) -> Vec<PathBuf> {
        let dir = self.path.parent().filter(|dir| !dir.as_os_str().is_empty());
        let Ok(entries) = fs::read_dir(dir.unwrap_or(Path::new("."))) else { return Vec::new() };
        let (prefix, suffix) = affixes(&self.path);
        let time = |name: &str| {
            let name = name.strip_suffix(GZIP_SUFFIX).unwrap_or(name);
            let time = name.strip_prefix(&*prefix)?.strip_suffix(&*suffix)?;
            is_timestamp(time).then(|| time.to_owned())
        };
        let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut names: Vec<_> = names.filter_map(|name| Some((time(&name)?, name))).collect();
        // For equal timestamps, the uncompressed file sorts first.
        names.sort_unstable_by(|(a, one), (b, other)| b.cmp(a).then(one.cmp(other)));
        names.dedup_by(|(a, _), (b, _)| a == b);
        names.into_iter().map(|(_, name)| self.path.with_file_name(name)).collect()
    }
}

/// Replaces a file by a compressed one.
fn compress(path: &Path) -> io::Result<()> {
    let mut plain = File::open(path)?;
    let target = compressed(path);
    let file = File::options().write(true).create(true).truncate(true).mode(MODE).open(&target)?;
    let mut encoder = GzEncoder::new(file, Compression::default());
    let written = io::copy(&mut plain, &mut encoder).and_then(|_| encoder.finish());
    let finished = written.and_then(|file| {
        file.set_permissions(inherited_permissions(&plain.metadata()?))?;
        file.sync_all()
    });
    if finished.is_err() {
        let _ = fs::remove_file(&target);
    }
    finished?;
    fs::remove_file(path)
}

fn compressed(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(GZIP_SUFFIX);
    PathBuf::from(name)
}

fn is_compressed(path: &Path) -> bool {
    path.as_os_str().as_encoded_bytes().ends_with(GZIP_SUFFIX.as_bytes())
}

/// Returns the text before and after the timestamp in a rotated file's name.
fn affixes(path: &Path) -> (String, String) {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let end = path.extension().map(|end| format!(".{}", end.to_string_lossy()));
    (format!("{stem}-"), end.unwrap_or_default())
}

/// Returns whether `text` has the form 2026-01-02T03-04-05.678.
fn is_timestamp(text: &str) -> bool {
    let form = b"0000-00-00T00-00-00.000";
    let fits = |(byte, form): (u8, &u8)| match form {
        b'0' => byte.is_ascii_digit(),
        other => byte == *other,
    };
    text.len() == form.len() && text.bytes().zip(form).all(fits)
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::time::Instant;

    use flate2::read::GzDecoder;

    use super::*;
    use crate::logging::Rotation;
    use crate::logging::file::LogFile;

    fn names(dir: &Path) -> Vec<String> {
        let names = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<String> = names.map(|name| name.into_string().unwrap()).collect();
        names.sort_unstable();
        names
    }

    fn write(log: &mut LogFile, lines: &[&str]) {
        for line in lines {
            log.write_all(line.as_bytes()).unwrap();
            thread::sleep(Duration::from_millis(2));
        }
    }

    #[test]
    fn rotation_adds_a_timestamp_and_deletes_excess_backups() {
        let dir = tempfile::tempdir().unwrap();
        for name in
            ["q-2020-01-01T00-00-00.000.log", "q-2020-01-01T00-00-01.000.log.gz", "q-other.log"]
        {
            fs::write(dir.path().join(name), name).unwrap();
        }
        let path = dir.path().join("q.log");
        let retention = BackupPolicy { number: Some(1), ..BackupPolicy::default() };
        let mut log = LogFile::open(&path, Some(Rotation { bytes: 10, kept: retention })).unwrap();
        write(&mut log, &["first\n", "1\n", "second\n", "a line that is too long\n", "last\n"]);
        assert_eq!(fs::read_to_string(&path).unwrap(), "last\n");
        let names = names(dir.path());
        assert_eq!(names.len(), 3, "{names:?}");
        assert!(names.contains(&"q-other.log".to_owned()), "deleted an unrelated file: {names:?}");
        let backup = names.iter().find(|name| name.len() == "q-2020-01-01T00-00-00.000.log".len());
        let text = fs::read_to_string(dir.path().join(backup.unwrap())).unwrap();
        assert_eq!(text, "a line that is too long\n");
    }

    #[test]
    fn backups_expire_by_age() {
        let dir = tempfile::tempdir().unwrap();
        for (name, days) in [("q-2026-01-01T00-00-00.000", 3), ("q-2026-01-02T00-00-00.000", 1)] {
            let file = File::create(dir.path().join(name)).unwrap();
            file.set_modified(SystemTime::now() - Duration::from_secs(days * 86_400)).unwrap();
        }
        let retention =
            BackupPolicy { age: Some(Duration::from_secs(2 * 86_400)), ..BackupPolicy::default() };
        Backups::new(&dir.path().join("q"), retention).clean_up();
        assert_eq!(names(dir.path()), ["q-2026-01-02T00-00-00.000"]);
    }

    #[test]
    fn backups_are_compressed_even_if_a_crash_interrupted_compression() {
        let dir = tempfile::tempdir().unwrap();
        let left = dir.path().join("q-2020-01-01T00-00-00.000.log");
        fs::write(&left, "left\n").unwrap();
        fs::write(compressed(&left), "half").unwrap();
        let path = dir.path().join("q.log");
        let retention =
            BackupPolicy { is_compressed: true, number: Some(2), ..BackupPolicy::default() };
        let mut log = LogFile::open(&path, Some(Rotation { bytes: 10, kept: retention })).unwrap();
        write(&mut log, &["first line\n", "second line\n"]);
        let begin = Instant::now();
        let done = loop {
            let names = names(dir.path());
            if names.len() == 3
                && names.iter().filter(|name| name.ends_with(".log.gz")).count() == 2
            {
                break names;
            }
            assert!(begin.elapsed() < Duration::from_secs(20), "{names:?}");
            thread::sleep(Duration::from_millis(5));
        };
        let texts = done[..2].iter().map(|name| {
            let mut text = String::new();
            let file = File::open(dir.path().join(name)).unwrap();
            GzDecoder::new(file).read_to_string(&mut text).unwrap();
            text
        });
        assert_eq!(texts.collect::<Vec<_>>(), ["left\n", "first line\n"]);
    }
}
