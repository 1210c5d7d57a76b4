//! The files of a fuzz target, in `target/reached/fuzz/<name>/`.
//!
//! ```text
//!   corpus/    inputs that added coverage; the next search starts from them
//!   running    the current input, length-prefixed, in case the process dies
//!   found/     failing inputs
//! ```

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

const WORKSPACE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

pub(crate) struct Files {
    name: &'static str,
    directory: PathBuf,
}

/// The file that holds the current input.
pub(crate) struct Running(File);

impl Files {
    pub(crate) fn of(name: &'static str) -> Self {
        Self { name, directory: Path::new(WORKSPACE).join("target/reached/fuzz").join(name) }
    }

    /// Loads the inputs saved by earlier searches.
    pub(crate) fn corpus(&self) -> Vec<Vec<u8>> {
        let Ok(files) = fs::read_dir(self.directory.join("corpus")) else { return Vec::new() };
        let mut paths: Vec<PathBuf> = files.flatten().map(|file| file.path()).collect();
        paths.sort_unstable();
        paths.iter().map(|path| read(path)).collect()
    }

    pub(crate) fn add_to_corpus(&self, input: &[u8]) {
        self.write("corpus", input);
    }

    /// Saves a failing input, and returns the failure message.
    pub(crate) fn report(&self, input: &[u8], failure: &str) -> String {
        let file = self.write("found", input);
        let file = file.canonicalize().unwrap_or(file);
        let file = file.to_string_lossy();
        let input_file = shlex::try_quote(&file).expect("a path has no NUL byte");
        let name = self.name;
        format!(
            "{name}: {failure}\n  input:  {file} ({len} bytes)\n  replay: make fuzz TARGET={name} INPUT={input_file}",
            len = input.len()
        )
    }

    pub(crate) fn running(&self) -> Running {
        fs::create_dir_all(&self.directory).expect("a directory for the inputs");
        let file = File::create(self.directory.join("running"));
        Running(file.expect("a file for the input that is read"))
    }

    /// Returns how long the current input has been running.
    pub(crate) fn running_for(&self) -> Option<Duration> {
        let written = fs::metadata(self.directory.join("running")).ok()?.modified().ok()?;
        written.elapsed().ok()
    }

    /// Removes the `running` file, and returns the input that it held, if any.
    pub(crate) fn take_running_input(&self) -> Option<Vec<u8>> {
        let file = self.directory.join("running");
        let bytes = fs::read(&file).ok()?;
        fs::remove_file(&file).expect("a file of this target");
        let (length, input) = bytes.split_first_chunk()?;
        Some(input[..usize::try_from(u64::from_le_bytes(*length)).ok()?].to_vec())
    }

    fn write(&self, kind: &str, input: &[u8]) -> PathBuf {
        let directory = self.directory.join(kind);
        let file = directory.join(format!("{:016x}", hash(input)));
        fs::create_dir_all(&directory)
            .and_then(|()| fs::write(&file, input))
            .unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        file
    }
}

impl Running {
    pub(crate) fn set(&self, input: &[u8]) {
        let length = (input.len() as u64).to_le_bytes();
        let written = self.0.write_all_at(&[&length, input].concat(), 0);
        written.expect("the input that is read can be written");
    }
}

pub(crate) fn read(file: &Path) -> Vec<u8> {
    fs::read(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// FNV-1a: the same in all builds.
fn hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| {
        (sum ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

/// Returns this thread's CPU time, or the wall time elapsed if that is unavailable.
pub(crate) fn cpu_time(since: std::time::Instant) -> Duration {
    let stats = fs::read_to_string("/proc/thread-self/schedstat");
    let nanoseconds = stats.and_then(|text| {
        let first = text.split(' ').next().and_then(|word| word.parse().ok());
        first.ok_or_else(|| io::Error::from(ErrorKind::InvalidData))
    });
    nanoseconds.map_or_else(|_| since.elapsed(), Duration::from_nanos)
}
