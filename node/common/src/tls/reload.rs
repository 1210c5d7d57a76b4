//! A value that is loaded from files, and reloaded when one of them changes.
//!
//! If a reload fails, the old value stays in use, and every later check retries. The error is
//! logged once per change. A certificate that is partly written, replaced before its key, or not
//! yet readable is therefore harmless.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The minimum time between checks of the files.
const PAUSE: Duration = Duration::from_secs(1);

/// A file's inode, size and modification time.
type Stamp = Option<(u64, u64, i64, i64)>;

/// A value with the function that loads it.
pub struct Reloaded<T> {
    files: Vec<PathBuf>,
    make: Box<dyn Fn() -> Result<T, String> + Send + Sync>,
    state: Mutex<State<T>>,
}

struct State<T> {
    value: Arc<T>,
    stamps: Vec<Stamp>,
    /// Whether the last reload failed.
    has_failed: bool,
    looked: Instant,
}

impl<T> Reloaded<T> {
    /// Loads the initial value.
    pub fn new(
        files: Vec<PathBuf>,
        make: impl Fn() -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        // Before the files are read, so that no change is missed.
        let (stamps, looked) = (stamps(&files), Instant::now());
        let state =
            Mutex::new(State { value: Arc::new(make()?), stamps, has_failed: false, looked });
        Ok(Self { files, make: Box::new(make), state })
    }

    /// Returns the value, reloading it first if necessary.
    pub fn get(&self) -> Arc<T> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.looked.elapsed() >= PAUSE {
            state.looked = Instant::now();
            self.look(&mut state);
        }
        Arc::clone(&state.value)
    }

    fn look(&self, state: &mut State<T>) {
        let before = std::mem::replace(&mut state.stamps, stamps(&self.files));
        let has_changed = before != state.stamps;
        if !has_changed && !state.has_failed {
            return;
        }
        let made = (self.make)();
        state.has_failed = made.is_err();
        match made {
            Ok(value) => {
                state.value = Arc::new(value);
                tracing::info!("reloaded the TLS certificates");
            }
            Err(why) if has_changed => {
                tracing::warn!(
                    "cannot reload the TLS certificates, keeping the previous ones: {why}"
                );
            }
            Err(_) => {}
        }
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Stamp> {
    let stamp = |path: &PathBuf| {
        let data = path.metadata().ok()?;
        Some((data.ino(), data.size(), data.mtime(), data.mtime_nsec()))
    };
    files.iter().map(stamp).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Fixing a file's owner does not change its stamp.
    #[test]
    fn files_that_could_not_be_read_are_tried_again() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let attempts = AtomicU32::new(0);
        let make = move || match attempts.fetch_add(1, Ordering::Relaxed) {
            1 => Err("permission denied".to_owned()),
            attempt => Ok(attempt),
        };
        let reloaded = Reloaded::new(vec![file.path().to_owned()], make).unwrap();
        std::fs::write(file.path(), "new").unwrap();
        let look = || {
            let mut state = reloaded.state.lock().unwrap();
            reloaded.look(&mut state);
            *state.value
        };
        assert_eq!([look(), look(), look()], [0, 2, 2]);
    }
}
